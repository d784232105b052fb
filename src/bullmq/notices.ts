/**
 * What every worker must know before it starts a job. A worker acts on a copy that is at most FRESH_MS old, so a busy
 * one makes no request per job. A writer that waits for that long knows that all later deliveries see its change.
 */
import { sleep } from '../base/sleep.ts';
import type { Cells } from './cells.ts';
import { offsetOf } from './names.ts';
import { monotonicMs, timers } from './timing.ts';

export interface Notice {
  /** Jobs below this offset may have notes at their first delivery. */
  readonly notedBelow?: number;
  /** Set once a job has had a priority. Until then, counts and lists need not tell waiting jobs apart. */
  readonly hasPriorities?: true;
  /** BullMQ's metadata, which includes the global rate limit. */
  readonly meta?: Readonly<Record<string, string | undefined>>;
}

export const NOTICES = 'notices';
const FRESH_MS = 100;
/** One announcement also covers this many later jobs, so that a series of changes rarely waits. */
const OFFSETS_AHEAD = 1_000;

export class Notices {
  readonly #cells: Cells;
  #copy: { readonly askedMs: number; readonly notice: Promise<Notice> } | undefined;
  #announcedBelow = 0;

  constructor(cells: Cells) {
    this.#cells = cells;
  }

  async current(): Promise<Notice> {
    return (await this.#cells.get<Notice>(NOTICES)) ?? {};
  }

  recent(): Promise<Notice> {
    const askedMs = monotonicMs();
    if (this.#copy === undefined || askedMs - this.#copy.askedMs >= FRESH_MS) {
      this.#copy = { askedMs, notice: this.current() };
    }
    return this.#copy.notice;
  }

  async change(change: (notice: Notice) => Notice): Promise<void> {
    await this.#cells.update<Notice>(NOTICES, (notice = {}) => ({ ...notice, ...change(notice) }));
    this.#copy = undefined;
  }

  /** Resolves once every later delivery of the job reads its notes. */
  async announceNotes(ref: string): Promise<void> {
    const offset = offsetOf(ref);
    let below = 0;
    await this.change(({ notedBelow = 0 }) => {
      // A restore can undo an announcement.
      this.#announcedBelow = Math.min(this.#announcedBelow, notedBelow);
      below = offset < notedBelow ? notedBelow : offset + OFFSETS_AHEAD;
      return { notedBelow: below };
    });
    if (offset < this.#announcedBelow) return;
    await sleep(timers, FRESH_MS);
    this.#announcedBelow = Math.max(this.#announcedBelow, below);
  }

  async announcePriorities(): Promise<void> {
    if (!(await this.recent()).hasPriorities) await this.change(() => ({ hasPriorities: true }));
  }
}
