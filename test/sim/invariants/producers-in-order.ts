/**
 * The batches of an idempotent producer are in the log once, in order and without gaps, and none belongs to a fenced
 * epoch. Checked when an entry is applied for the first time, so records that are trimmed before they are read are
 * checked too. A control entry may skip the sequence numbers of jobs whose names were taken.
 */
import { type Invariant, Violation } from './view.ts';

const KAFKA_PREFIX = Buffer.from('kafka').toString('hex');

interface Stream {
  readonly epoch: number;
  readonly nextSequence: number;
}

export function producersInOrder(): Invariant {
  /** The last applied index, by group. */
  const seen = new Map<number, number>();
  const streams = new Map<string, Stream>();
  return {
    applied({ id }, { index, kind, producer, recordCount }) {
      if (index <= (seen.get(id) ?? 0)) return;
      seen.set(id, index);
      if (producer === undefined) return;
      const { epoch, sequence } = producer;
      const key = `${id}/${producer.id}`;
      const before = streams.get(key);
      // A Kafka producer may begin with any number. kafka-oracle.ts checks that it begins with its first record.
      const first = producer.id.startsWith(KAFKA_PREFIX) ? sequence : 0;
      const due = before === undefined ? first : epoch > before.epoch ? 0 : before.nextSequence;
      streams.set(key, { epoch, nextSequence: sequence + recordCount });
      const what = `group ${id}: entry ${index} is sequence ${sequence} of epoch ${epoch}`;
      if (before !== undefined && epoch < before.epoch) throw new Violation(`${what}, and ${before.epoch} has begun`);
      const skips = kind === 'control' && sequence > due;
      if (sequence !== due && !skips) throw new Violation(`${what}, and ${due} was due`);
    },
  };
}
