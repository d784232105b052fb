/** The iterator over the batches of a subscription. */
import type { RecordBatch } from '../records/decode.ts';
import type { Batcher } from './batcher.ts';
import type { PartitionReader } from './partition-reader.ts';
import type { RecordSource } from './record-source.ts';

/** @param onDelivery Called before the position moves on. */
export function batchIterator<V, K>(
  subscription: RecordSource,
  batcher: Batcher<V, K>,
  onDelivery?: (reader: PartitionReader, batch: RecordBatch<V, K>) => void,
): AsyncIterator<RecordBatch<V, K>> {
  // Later calls queue behind a batch that is being built: if all its records are skipped, its call takes the next.
  let building: Promise<RecordBatch<V, K> | undefined> | undefined;
  return {
    async next() {
      await subscription.slicer.next();
      for (;;) {
        while (building !== undefined) await Promise.allSettled([building]);
        const pending = batcher.next();
        if (pending === undefined) {
          if (await batcher.untilDue()) continue;
          return { value: undefined, done: true };
        }
        try {
          building = batcher.build(pending);
          const batch = await building;
          if (!batcher.mayDeliver(pending, batch)) continue;
          onDelivery?.(pending.reader, batch);
          batcher.pass(pending, batch.nextOffset);
          return { value: batch, done: false };
        } finally {
          building = undefined;
        }
      }
    },
    async return() {
      await subscription.close();
      return { value: undefined, done: true };
    },
  };
}
