/**
 * Imports delayed batches from a backup or another cluster, on the leader of their partition of `.later`.
 *
 * The batches of one request are appended as one entry, and requests run one after the other. So a request that is
 * repeated after a crash or a timeout finds all of its batches in their buckets, or none. It skips a batch that is
 * pending or was imported in the same timeline, even if that has been canceled since. A batch that was canceled in an
 * earlier timeline is imported again: failback cancels it in the cluster that becomes the copy.
 *
 * An overdue batch goes into the current bucket. Once that is deleted, a repeated request imports the batch again.
 */
import { SerialQueue } from '../../base/serial-queue.ts';
import { expectLeading } from '../../broker/leaders/leader-requests.ts';
import type { InternalLog } from '../../node/index.ts';
import type { BucketCache } from './bucket-cache.ts';
import { publicIdOf } from './ids.ts';
import { bucketAt, type LaterMachine } from './machine/index.ts';
import type { DelayedBatch } from './records.ts';

export interface ImportedBatch extends Pick<DelayedBatch, 'dueMs' | 'batch' | 'isByKey' | 'isCommitted'> {
  readonly importedId: string;
}

export interface ImportTarget {
  /** The Raft group of the partition that gets the records. */
  readonly target: number;
  readonly partition: number;
  readonly timeline: number;
}

export interface ImporterParts {
  readonly machine: LaterMachine;
  readonly log: Pick<InternalLog, 'isLeading'>;
  cache(): BucketCache;
  /** The buckets that can hold a batch that was overdue when it was imported. */
  recentBuckets(): readonly number[];
  /** Resolves when the batches are committed. */
  append(batches: readonly Omit<DelayedBatch, 'id' | 'offset'>[]): Promise<void>;
}

export class Importer {
  readonly #parts: ImporterParts;
  readonly #requests = new SerialQueue();

  constructor(parts: ImporterParts) {
    this.#parts = parts;
  }

  import(to: ImportTarget, batches: readonly ImportedBatch[]): Promise<void> {
    return this.#requests.run(async () => {
      const missing = await this.#missing(to, batches);
      const { target, timeline } = to;
      if (missing.length > 0) await this.#parts.append(missing.map((batch) => ({ ...batch, target, timeline })));
      else await expectLeading(this.#parts.log);
    });
  }

  async #missing(
    { target, partition, timeline }: ImportTarget,
    batches: readonly ImportedBatch[],
  ): Promise<readonly ImportedBatch[]> {
    const { machine, cache, recentBuckets } = this.#parts;
    const missing = new Map(batches.map((batch) => [batch.importedId, batch]));
    for (const bucket of new Set([...batches.map(({ dueMs }) => bucketAt(dueMs)), ...recentBuckets()])) {
      if (!cache().isUsed(bucket)) continue;
      const loaded = await cache().load(bucket, Number.POSITIVE_INFINITY);
      await loaded.forEach(target, (entry) => {
        if (entry.importedId !== undefined && entry.timeline === timeline) missing.delete(entry.importedId);
      });
      await loaded.forEachPending(target, machine.stateOf(target), (entry) => {
        missing.delete(publicIdOf(entry, partition));
      });
    }
    return [...missing.values()];
  }
}
