/** Converts records to dead letters and back. The key, value, timestamp and headers of the application are kept. */
import { recordsOf, unreadable } from '../../../broker/reads/stored-records.ts';
import type { TopicLog } from '../../../node/index.ts';
import { crc32c } from '../../../partition/index.ts';
import {
  DEAD_LETTER_HEADER,
  type DeadLetter,
  type DecodedRecord,
  headersOfCopy,
  JOB_HEADER,
  jobMarkIn,
  MARKER_HEADER,
  type NewRecord,
  ORIGIN_HEADER,
  optionsIn,
  producerHeaders,
  QUEUE_HEADER,
  readBatchHeader,
  readDeadLetter,
} from '../../../protocol/index.ts';

export type Missing = NonNullable<DeadLetter['missing']>;

/** A record, or why it cannot be read any more. */
export type Found = DecodedRecord | Missing;

/** The size of one read. It returns at least one whole batch. */
const READ_BYTES = 64 * 1024;
const NO_BYTES = new Uint8Array(0);
const ENCODER = new TextEncoder();

/**
 * Reads records of one log.
 * @param offsets In ascending order.
 * @param bytesMax Once the records have this many bytes, the rest is left out.
 * @throws LogError when the log cannot be read now.
 */
export async function readRecords(
  reads: TopicLog['reads'],
  offsets: readonly number[],
  bytesMax: number,
): Promise<readonly Found[]> {
  const found: Found[] = [];
  let bytes = 0;
  while (found.length < offsets.length && bytes < bytesMax) {
    const offset = offsets[found.length]!;
    const outcome = offset < reads.earliest ? undefined : await reads.read(offset, READ_BYTES);
    const isErased = outcome?.kind === 'batches' && outcome.batches.length === 0 && outcome.nextOffset > offset;
    if (outcome === undefined || outcome.kind === 'trimmed' || isErased) {
      found.push('trimmed');
      continue;
    }
    if (outcome.kind !== 'batches' || outcome.batches.length === 0) {
      throw unreadable(offset, outcome.kind);
    }
    for (const batch of outcome.batches) {
      const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
      if ((offsets[found.length] ?? Number.POSITIVE_INFINITY) > baseOffset + lastOffsetDelta) continue;
      const records = recordsOf(batch);
      for (let next = offsets[found.length]; next !== undefined && bytes < bytesMax; next = offsets[found.length]) {
        if (next > baseOffset + lastOffsetDelta) break;
        const record = records === undefined ? 'malformed' : (records.get(next) ?? 'trimmed');
        found.push(record);
        if (typeof record === 'object') bytes += record.value.length + (record.key?.length ?? 0);
      }
    }
  }
  return found;
}

export function deadLetter(found: Found, about: DeadLetter): NewRecord {
  if (typeof found === 'string') {
    return { value: NO_BYTES, headers: [headerOf(DEAD_LETTER_HEADER, JSON.stringify({ ...about, missing: found }))] };
  }
  // The mark itself would make the letter a named job of its own topic.
  const isNamed = jobMarkIn(found.headers)?.isNamed === true;
  const header = headerOf(DEAD_LETTER_HEADER, JSON.stringify(isNamed ? { ...about, isNamed } : about));
  // Options that do not count in the job's topic may be bound to the dead-letter topic, and would count there.
  const hasOptions = optionsIn(found, about.topic, crc32c) !== undefined;
  return { ...found, headers: [...(hasOptions ? headersOfCopy : producerHeaders)(found.headers), header] };
}

/** The record that a redrive of version 0.2.0 appends to the original topic. */
export function redriven(found: Found): NewRecord {
  const about = typeof found === 'object' ? readDeadLetter(found) : undefined;
  // The letter was trimmed after it was chosen. A placeholder that no queue takes preserves the batch's record count.
  if (typeof found === 'string' || about === undefined)
    return { value: NO_BYTES, headers: [headerOf(QUEUE_HEADER, '')] };
  const own = [headerOf(ORIGIN_HEADER, about.origin), headerOf(QUEUE_HEADER, about.queue)];
  return { ...found, headers: [...producerHeaders(originalHeaders(found)), ...own] };
}

/** The original record in a dead letter, with the id and name of its job. Undefined: the letter lacks it. */
export function recordIn(letter: DecodedRecord): DecodedRecord | undefined {
  const about = readDeadLetter(letter);
  if (about === undefined || about.missing !== undefined) return undefined;
  const mark = about.isNamed === true ? [headerOf(JOB_HEADER, 'named')] : [];
  return { ...letter, headers: [...originalHeaders(letter), ...mark, headerOf(ORIGIN_HEADER, about.origin)] };
}

/**
 * The headers of the record in a dead letter. That record may be a dead letter itself, and keeps its own header.
 * A marker is removed: only a client can have written it, and it would end a stream without permission.
 */
function originalHeaders({ headers }: DecodedRecord): DecodedRecord['headers'] {
  const last = headers.findLastIndex(({ key }) => key === DEAD_LETTER_HEADER);
  return headersOfCopy(headers.filter(({ key }, at) => at !== last && key !== MARKER_HEADER));
}

function headerOf(key: string, value: string): DecodedRecord['headers'][number] {
  return { key, value: ENCODER.encode(value) };
}
