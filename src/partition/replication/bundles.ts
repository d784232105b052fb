/**
 * Turns a bundle of copied batches (protocol/copied-batch.ts) into the entries that separate appends would have made.
 *
 * A leader accepts all batches of a bundle or none, and answers when the last one is committed. After a crash or an
 * election, the log may hold only the first ones. Each entry has its own sequence number, so the next leader knows how
 * many offsets of a resent bundle it has, and appends the rest. That rest must begin at the tail, like any copied
 * batch, so no offset is written twice or skipped.
 */

import type { ProducerTuple } from '../../../storage/index.ts';
import { bundleHeader } from '../../protocol/copied-batch.ts';
import { wholeOf } from '../../protocol/hollow-batch.ts';
import type { QueuedAppend, QueuedBatch } from './appends.ts';

/** One append for each entry. Only the last one is to be settled, which settles the bundle. */
export function unbundle(append: QueuedAppend): readonly QueuedAppend[] {
  if (append.kind !== 'batch' || append.header.bundled === undefined) return [append];
  const { baseOffset, bundled } = append.header;
  const settle: QueuedBatch['settle'] = (outcome) =>
    append.settle(outcome.kind === 'appended' ? { ...outcome, baseOffset } : outcome);
  let at = 0;
  return bundled.map((header) => {
    const batch = wholeOf(append.batch).subarray(at, at + header.batchBytes);
    at += header.batchBytes;
    const producer = advanced(append.producer, header.baseOffset - baseOffset);
    return { kind: 'batch', batch, header, producer, settle };
  });
}

/** A bundle without its first `knownCount` offsets. Undefined if no batch begins there. */
export function restOfBundle(append: QueuedBatch, knownCount: number): QueuedBatch | undefined {
  const { baseOffset, bundled = [] } = append.header;
  const newOffset = baseOffset + knownCount;
  const first = bundled.findIndex((header) => header.baseOffset === newOffset);
  if (first === -1) return undefined;
  const header = bundleHeader(bundled.slice(first));
  const partly = { knownCount, newOffset };
  return {
    ...append,
    batch: wholeOf(append.batch).subarray(-header.batchBytes),
    header,
    producer: advanced(append.producer, knownCount),
    settle: (outcome) => append.settle(outcome.kind === 'appended' ? { ...outcome, baseOffset, partly } : outcome),
  };
}

function advanced(producer: ProducerTuple | undefined, offsets: number): ProducerTuple | undefined {
  return producer && { id: producer.id, epoch: producer.epoch, sequence: producer.sequence + offsets };
}
