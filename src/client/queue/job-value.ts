/** Decodes the record in the description of a job with the codec of its queue. */

import type { JobRecord, ListedJob } from '../../protocol/index.ts';
import { parseExact } from '../../protocol/index.ts';
import { decodesJson } from '../records/codec.ts';
import { textOf } from './failure.ts';
import type { QueueRef } from './taken-jobs.ts';

/** The description of a job. `value` is absent without a whole, readable `record`. `missing` then says why. */
export type WithValue<Described, V> = Described & { readonly value?: V };

const ENCODER = new TextEncoder();

/**
 * Adds `value` to the job in place. A list has a thousand, so only a schema costs a promise. One
 * unreadable value does not fail a list, because an admin page must be able to show that job.
 */
export function withValue<Described extends ListedJob, V>(
  job: Described,
  queue: QueueRef<V, unknown>,
): WithValue<Described, V> | Promise<WithValue<Described, V>> {
  const { record } = job;
  const { codec } = queue;
  if (record === undefined) return job;
  const add = (value: V): WithValue<Described, V> => Object.assign(job, { value });
  const omit = (error: unknown): Described => ({
    ...job,
    missing: [...(job.missing ?? []), { part: 'record', reason: textOf(error) }],
  });
  try {
    const value = (decodesJson(codec) ? (parsed(record) as V | undefined) : undefined) ?? decoded(job, record, queue);
    return codec.convertValue === undefined ? add(value) : Promise.resolve(codec.convertValue(value)).then(add, omit);
  } catch (error) {
    return omit(error);
  }
}

/** Parses the text without the detour through bytes. @returns undefined to leave the record to the codec. */
function parsed({ encoding, value, isCut }: JobRecord): unknown {
  try {
    return encoding === 'utf8' && isCut !== true ? parseExact(value) : undefined;
  } catch {
    return undefined;
  }
}

function decoded<V>({ partition, offset }: ListedJob, record: JobRecord, { topic, codec }: QueueRef<V, unknown>): V {
  const bytes = bytesOf(record, record.value);
  if (bytes.length < record.valueBytes) throw new Error('The value is too large for getJob(). List the job instead.');
  const headers = record.headers.map(({ key, value }) => ({ key, value: bytesOf(record, value) }));
  return codec.decodeValue(bytes, { topic, partition, offset, timestamp: record.timestampMs, headers });
}

export function bytesOf({ encoding }: Pick<JobRecord, 'encoding'>, text: string): Uint8Array {
  return encoding === 'utf8' ? ENCODER.encode(text) : Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
}
