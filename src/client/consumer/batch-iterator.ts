/** The iterator over the batches of a subscription. */
import { asLogError } from '../connection/requests.ts';
import type { RecordBatch } from '../records/decode.ts';
import { isPromise } from '../records/schema.ts';
import type { PartitionReader } from './partition-reader.ts';
import { type Decoding, PendingRecords } from './pending-records.ts';
import { isDiscarded, type RecordSource } from './record-source.ts';

/** @param onDelivery Called before the position moves on. */
export function batchIterator<V, K>(
  subscription: RecordSource,
  decoding: Decoding<V, K>,
  onDelivery?: (reader: PartitionReader, batch: RecordBatch<V, K>) => void,
): AsyncIterator<RecordBatch<V, K>> {
  const pendings = new WeakMap<PartitionReader, PendingRecords<V, K>>();
  const pendingOf = (reader: PartitionReader): PendingRecords<V, K> => {
    const known = pendings.get(reader);
    if (known === undefined || isDiscarded(known)) pendings.set(reader, new PendingRecords(reader, decoding));
    return pendings.get(reader)!;
  };
  const isReady = (reader: PartitionReader): boolean => reader.hasBatch || !pendingOf(reader).isEmpty;
  // Later calls queue behind a batch that is being decoded: if all its records are skipped, its call takes the next.
  let decoded: Promise<unknown> | undefined;
  return {
    async next() {
      await subscription.slicer.next();
      for (;;) {
        while (decoded !== undefined) await decoded;
        const reader = subscription.nextReader(isReady);
        if (reader === undefined) {
          if (await subscription.untilReady(isReady)) continue;
          return { value: undefined, done: true };
        }
        const pending = pendingOf(reader);
        let batch: RecordBatch<V, K>;
        try {
          pending.fill();
          const peeked = pending.peek();
          if (isPromise(peeked)) decoded = peeked.catch(() => undefined);
          batch = isPromise(peeked) ? await peeked : peeked;
        } catch (error) {
          if (isDiscarded(pending)) continue;
          subscription.fail(asLogError(error));
          throw error;
        } finally {
          decoded = undefined;
        }
        if (isDiscarded(pending) || !subscription.mayDeliver(reader)) continue;
        if (batch.records.length > 0) onDelivery?.(reader, batch);
        pending.pass(batch.nextOffset);
        subscription.onChange();
        if (batch.records.length > 0) return { value: batch, done: false };
      }
    },
    async return() {
      await subscription.close();
      return { value: undefined, done: true };
    },
  };
}
