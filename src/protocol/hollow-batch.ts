/**
 * A batch that arrived compressed and has been checked, without its plain records. It saves a copy of the records, and
 * the memory for that copy until the commit. Code that needs the records calls wholeOf(), which expands them again.
 *
 * Invariant: the whole batch passes checkProducedBatch() unless it is too large, its records are well formed, it has no
 * header with the reserved prefix, and its compressed form is worth storing. This file needs Node.js.
 */
import assert from 'node:assert';
import { type Arrival, bufferOf, claimedBytesOf, codecIn, recordsCrcOf } from './compressed-batch.ts';
import { crc32cPortable } from './crc32c.ts';
import { decompress } from './decompress.ts';
import { BATCH_OVERHEAD_BYTES } from './record-batch.ts';

export class HollowBatch {
  /** The header of the plain batch. The leader writes the base offset and its epoch into it. */
  readonly head: Uint8Array;
  readonly compressed: Uint8Array;
  /** The size of the plain batch, which counts for quotas, admission and metrics. */
  readonly byteLength: number;

  /** Copies the header from `plain`. */
  constructor(plain: Uint8Array, compressed: Uint8Array) {
    assert(codecIn(plain) === 0 && codecIn(compressed) !== 0, 'a hollow batch has a plain and a compressed form');
    this.head = new Uint8Array(plain.subarray(0, BATCH_OVERHEAD_BYTES));
    this.compressed = compressed;
    this.byteLength = claimedBytesOf(plain);
  }
}

export type AnyBatch = Uint8Array | HollowBatch;

/** Returns bytes that begin with the header of the plain batch. */
export function headOf(batch: AnyBatch): Uint8Array {
  return batch instanceof HollowBatch ? batch.head : batch;
}

export function copyOf(batch: AnyBatch): AnyBatch {
  return batch instanceof HollowBatch ? new HollowBatch(batch.head, batch.compressed) : new Uint8Array(batch);
}

/** Returns the plain batch with its records. */
export function wholeOf(batch: AnyBatch): Uint8Array {
  if (!(batch instanceof HollowBatch)) return batch;
  const { head, compressed, byteLength } = batch;
  const body = bufferOf(compressed).subarray(BATCH_OVERHEAD_BYTES);
  return Buffer.concat([head, decompress(codecIn(compressed), body, byteLength)]);
}

interface BatchForms<Batch extends AnyBatch> {
  readonly batch: Batch;
  readonly arrival?: Arrival | undefined;
}

/** Returns the request as it would be if its batch had never been hollow. */
export function withWholeBatch<Request extends BatchForms<AnyBatch>>(
  request: Request,
): Request & BatchForms<Uint8Array> {
  const { batch } = request;
  if (!(batch instanceof HollowBatch)) return request as Request & BatchForms<Uint8Array>;
  const plain = wholeOf(batch);
  const arrival = {
    plain,
    compressed: batch.compressed,
    recordsCrc: recordsCrcOf(plain, crc32cPortable),
    isPortable: true,
  };
  return { ...request, batch: plain, arrival };
}
