/** Turns a record into a named or delayed job, for enqueue() and for outboxes. */
import type { CatalogTopic } from '../machines/index.ts';
import {
  type JobOptions,
  jobHeaderOf,
  LATER_MS_MAX,
  LogError,
  MARKER_HEADER,
  type NewRecord,
  producerHeaders,
  STREAM_NAME_BYTES_MAX,
  textProblem,
} from '../protocol/index.ts';
import { withoutStreams } from './produce.ts';

/** Whether the job needs a topic with streams, and NAMES_LEVEL. */
export function isMarked({ name, afterMs = 0 }: JobOptions): boolean {
  return name !== undefined || afterMs > 0;
}

/** Returns the key of a named job. @throws LogError INVALID */
export function keyOfName(name: string): Uint8Array {
  const problem = textProblem(name);
  if (problem !== undefined) throw new LogError('INVALID', `The name of a job ${problem}.`);
  const key = Buffer.from(name);
  if (key.length >= 1 && key.length <= STREAM_NAME_BYTES_MAX) return key;
  throw new LogError('INVALID', `The name of a job has 1 to ${STREAM_NAME_BYTES_MAX} bytes, not ${key.length}.`);
}

/** @throws LogError INVALID */
export function jobRecord(topic: CatalogTopic, record: NewRecord, options: JobOptions, nowMs: number): NewRecord {
  const { name, afterMs = 0, replace = false } = options;
  const headers = producerHeaders(record.headers ?? []);
  if (replace && name === undefined) throw new LogError('INVALID', 'replace needs the name of a job.');
  if (record.value.length === 0 && headers.some(({ key }) => key === MARKER_HEADER)) {
    throw new LogError('INVALID', 'The marker of a stream cannot be a job.');
  }
  if (!isMarked(options)) return { ...record, headers };
  if (topic.streams !== true) throw withoutStreams(topic.name);
  if (afterMs > LATER_MS_MAX) throw new LogError('INVALID', `afterMs is at most ${LATER_MS_MAX}: 90 days.`);
  // A delayed job would either block the later jobs of its key, or break their order.
  if (record.key !== undefined) {
    throw new LogError('INVALID', 'A named or delayed job cannot have a key. To delay a key, use appendLater().');
  }
  const mark = jobHeaderOf({ isNamed: name !== undefined, dueMs: afterMs === 0 ? 0 : Math.ceil(nowMs) + afterMs });
  return { ...record, key: name === undefined ? undefined : keyOfName(name), headers: [...headers, mark] };
}
