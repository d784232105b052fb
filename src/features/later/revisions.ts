/**
 * Changes to delayed batches that are due: records move to the partition of their key, or are dropped because their
 * topic refuses them. A batch is revised only while no append of it is in flight or has an unknown outcome.
 *
 * All records of a revision go into one batch of `.later`, which the log has whole or not at all:
 *
 *   - What moves becomes a new delayed batch of the other partition. It is due at once and cannot be canceled.
 *   - What stays becomes a copy under the old id and due time. A bucket uses the newest copy, at the same position.
 *   - If nothing stays, the old id is canceled.
 *
 * After a crash the next leader therefore finds either the old batch, and revises it, or the result.
 */
import type { CatalogTopic } from '../../machines/index.ts';
import { decodeRecords, FAILURE_TEXT_CHARS_MAX, type LogError, type NewRecord } from '../../protocol/index.ts';
import type { BucketEntry } from './bucket-rows.ts';
import {
  cancellationOf,
  type DelayedBatch,
  deliveryMarkOf,
  movedNoteOf,
  recordOf,
  replacementOf,
  type TargetBatch,
} from './records.ts';
import { batchOf, splitByKey } from './routing.ts';

export interface Revision {
  readonly original: DelayedBatch;
  /** The records that still wait for the same target. Undefined: none. */
  readonly kept: Uint8Array | undefined;
  readonly moved: readonly TargetBatch[];
  /** How many records are dropped. */
  readonly dropped: number;
  /** The batch was delivered out of order. */
  readonly isDelivered?: boolean;
  /** An earlier revision moved records of the batch, and its note is written again. */
  readonly wasMoved?: boolean;
}

/** The limit of new delayed batches per step. A single revision may exceed it. */
const MOVED_MAX = 4_000;

/** Moves the records whose keys hash to other partitions. Batches beyond MOVED_MAX are left for the next step. */
export function rerouted(topic: CatalogTopic, batches: readonly DelayedBatch[]): readonly Revision[] {
  const revisions: Revision[] = [];
  let count = 0;
  for (const original of batches) {
    const parts = splitByKey(topic, original);
    const moved = parts.filter(({ target }) => target !== original.target);
    revisions.push({
      original,
      kept: parts.find(({ target }) => target === original.target)?.batch,
      moved,
      dropped: 0,
    });
    count += moved.length;
    if (count >= MOVED_MAX) break;
  }
  return revisions;
}

/** Cancels a whole batch, without reading it. */
export function discarded(target: number, entry: BucketEntry): Revision {
  const original = { ...entry, target, batch: new Uint8Array(0) };
  return { original, kept: undefined, moved: [], dropped: entry.records };
}

/** Drops the records that an error names, or all if it names none. @param batches The batches of the refused append. */
export function withoutRefused(batches: readonly DelayedBatch[], { details }: LogError): readonly Revision[] {
  const refused = details.records === undefined ? undefined : indexesIn(String(details.records));
  let before = 0;
  return batches.flatMap((original) => {
    const records = decodeRecords(original.batch);
    const kept = records.filter((_, at) => refused?.has(before + at) === false);
    before += records.length;
    const dropped = records.length - kept.length;
    return dropped === 0 ? [] : [{ original, kept: kept.length === 0 ? undefined : batchOf(kept), moved: [], dropped }];
  });
}

function indexesIn(text: string): ReadonlySet<number> {
  // The end of a long list may be cut within a number. The next attempt is refused for the rest.
  const whole = text.split(',').slice(0, text.length < FAILURE_TEXT_CHARS_MAX ? undefined : -1);
  return new Set(whole.map(Number));
}

/** Encodes revisions as records of `.later`, the moved batches first. @param dueMs The due time of those batches. */
export function recordsOfRevisions(revisions: readonly Revision[], dueMs: number): readonly NewRecord[] {
  return [
    ...revisions.flatMap(({ moved }) => moved.map((part) => recordOf({ ...part, dueMs, isCommitted: true }))),
    ...revisions.flatMap(({ original, kept, moved, isDelivered, wasMoved }) => [
      kept === undefined
        ? (isDelivered === true ? deliveryMarkOf : cancellationOf)(original)
        : replacementOf({ ...original, batch: kept }),
      ...(moved.length > 0 || wasMoved === true ? [movedNoteOf(original)] : []),
    ]),
  ];
}
