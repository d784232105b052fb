/** Decodes the record in the description of a job with the codec of its queue. */
import type { JobRecord, ListedJob } from '../../protocol/index.ts';
import { textOf } from './failure.ts';
import type { QueueRef } from './taken-jobs.ts';

/** The description of a job. `value` is absent without a whole, readable `record`. `missing` then says why. */
export type WithValue<Described, V> = Described & { readonly value?: V };

const ENCODER = new TextEncoder();

/** One unreadable value does not fail a list, because an admin page must be able to show that job. */
export async function withValue<Described extends ListedJob, V>(
  job: Described,
  { topic, codec }: QueueRef<V, unknown>,
): Promise<WithValue<Described, V>> {
  const { record, partition, offset, missing = [] } = job;
  if (record === undefined) return job;
  try {
    const bytes = bytesOf(record, record.value);
    if (bytes.length < record.valueBytes) throw new Error('The value is too large for getJob(). List the job instead.');
    const headers = record.headers.map(({ key, value }) => ({ key, value: bytesOf(record, value) }));
    const value = codec.decodeValue(bytes, { topic, partition, offset, timestamp: record.timestampMs, headers });
    return { ...job, value: codec.convertValue === undefined ? value : await codec.convertValue(value) };
  } catch (error) {
    return { ...job, missing: [...missing, { part: 'record', reason: textOf(error) }] };
  }
}

function bytesOf({ encoding }: JobRecord, text: string): Uint8Array {
  return encoding === 'utf8' ? ENCODER.encode(text) : Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
}
