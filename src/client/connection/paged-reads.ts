/**
 * Refuses a page of a compacted topic if its reader may have missed deletions. That depends on when the reader began,
 * which only some cursors say. So the client remembers that time for the end of each recent page, and a read that
 * continues a page inherits it. Any other read after offset 0 may be of any age.
 */
import { describeMissedDeletions, mayMissDeletions, type RemovedTombstones } from '../../base/missed-deletions.ts';
import { type CursorPart, LogError } from '../../protocol/index.ts';

/** The oldest page is forgotten first. */
const PAGES_MAX = 10_000;

export interface CompactedPage extends RemovedTombstones {
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
  readonly fromOffset: number;
  readonly nextOffset: number;
  /** Whether the read has started at an offset or a cursor, and not at the beginning. */
  readonly isResumed: boolean;
  /** The cursor at which the read has started, if any. */
  readonly cursor: CursorPart | undefined;
}

export class PagedReads {
  /** When the reader of a page began, by the page's end. It is -Infinity if that is unknown. */
  readonly #beganAtMs = new Map<string, number>();

  /**
   * @returns When the reader began, if the cursor after the page needs that time.
   * @throws LogError TRIMMED
   */
  check(page: CompactedPage, nowMs: number): number | undefined {
    const { topic, topicId, partition, fromOffset, nextOffset, isResumed, removedBefore = 0 } = page;
    const keyOf = (offset: number): string => `${topicId}/${partition}/${offset}`;
    const known = page.cursor?.beganAtMs ?? this.#beganAtMs.get(keyOf(fromOffset));
    const beganAtMs = isResumed ? (known ?? Number.NEGATIVE_INFINITY) : nowMs;
    if (mayMissDeletions(page, fromOffset, nowMs - beganAtMs)) {
      const what = describeMissedDeletions(topic, partition, fromOffset, page);
      const waiver = "If it keeps no state, pass onMissedDeletions: 'ignore'.";
      throw new LogError('TRIMMED', `${what} ${waiver}`, { details: { topic, partition, offset: fromOffset } });
    }
    this.#beganAtMs.delete(keyOf(nextOffset));
    this.#beganAtMs.set(keyOf(nextOffset), beganAtMs);
    if (this.#beganAtMs.size > PAGES_MAX) this.#beganAtMs.delete(this.#beganAtMs.keys().next().value!);
    return nextOffset < removedBefore ? beganAtMs : undefined;
  }
}
