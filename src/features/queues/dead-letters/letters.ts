/**
 * The records that the relay moves: as they are read from one log, and as they are appended to the other one. Key,
 * value, timestamp and the headers of the application stay.
 */
import type { TopicLog } from '../../../node/index.ts';
import {
  DEAD_LETTER_HEADER,
  type DeadLetter,
  type DecodedRecord,
  decodeRecords,
  LogError,
  MARKER_HEADER,
  type NewRecord,
  ORIGIN_HEADER,
  QUEUE_HEADER,
  type RecordHeader,
  readBatchHeader,
} from '../../../protocol/index.ts';

export type Missing = NonNullable<DeadLetter['missing']>;

/** A record, or why it cannot be read any more. */
export type Found = DecodedRecord | Missing;

/** Of one read: at least one whole batch comes. */
const READ_BYTES = 64 * 1024;
const NO_BYTES = new Uint8Array(0);
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

/**
 * Reads records of one log.
 * @param offsets In order.
 * @param bytesMax Enough: once the records have so many bytes, the others are left out.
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
    if (outcome === undefined || outcome.kind === 'trimmed') {
      found.push('trimmed');
      continue;
    }
    if (outcome.kind !== 'batches' || outcome.batches.length === 0) {
      throw unreadable(offset, outcome.kind);
    }
    for (const batch of outcome.batches) {
      const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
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

export function unreadable(offset: number, kind: string): LogError {
  const code = kind === 'damaged' ? 'STORAGE_CORRUPT' : 'NOT_YET';
  return new LogError(code, `The record at offset ${offset} cannot be read: ${kind}.`);
}

/** Undefined: the producer made a batch that no consumer can read. */
export function recordsOf(batch: Uint8Array): ReadonlyMap<number, DecodedRecord> | undefined {
  try {
    return new Map(decodeRecords(batch).map((record) => [record.offset, record]));
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
}

export function deadLetter(found: Found, about: DeadLetter): NewRecord {
  if (typeof found === 'string') {
    return { value: NO_BYTES, headers: [headerOf(DEAD_LETTER_HEADER, JSON.stringify({ ...about, missing: found }))] };
  }
  const header = headerOf(DEAD_LETTER_HEADER, JSON.stringify(about));
  return { ...found, headers: [...found.headers.filter(isOfSender), header] };
}

/** What the header of a dead letter says. Undefined: the record is none. */
export function readDeadLetter({ headers }: DecodedRecord): DeadLetter | undefined {
  const header = headers.findLast(({ key }) => key === DEAD_LETTER_HEADER);
  if (header === undefined) return undefined;
  try {
    const about = JSON.parse(DECODER.decode(header.value)) as DeadLetter | null;
    const texts = [about?.origin, about?.topic, about?.queue];
    return texts.every((text) => typeof text === 'string') ? about! : undefined;
  } catch {
    // An application wrote it.
    return undefined;
  }
}

/** A dead letter as the topic that it came from gets it back. */
export function sentBack(found: Found): NewRecord {
  const about = typeof found === 'object' ? readDeadLetter(found) : undefined;
  // It was trimmed after it was chosen. Its place in the batch is taken by a record that is for no queue.
  if (typeof found === 'string' || about === undefined)
    return { value: NO_BYTES, headers: [headerOf(QUEUE_HEADER, '')] };
  const last = found.headers.findLastIndex(({ key }) => key === DEAD_LETTER_HEADER);
  // A marker is no job: only a client can have written one, and it would end a stream for which that had no right.
  const others = found.headers.filter(
    (header, at) => at !== last && isOfSender(header) && header.key !== MARKER_HEADER,
  );
  const own = [headerOf(ORIGIN_HEADER, about.origin), headerOf(QUEUE_HEADER, about.queue)];
  return { ...found, headers: [...others, ...own] };
}

/** The record of a dead letter, with the id of its job. Undefined: the letter has none. */
export function recordIn(letter: DecodedRecord): DecodedRecord | undefined {
  const about = readDeadLetter(letter);
  if (about === undefined || about.missing !== undefined) return undefined;
  const headers = letter.headers.filter(({ key }) => key !== DEAD_LETTER_HEADER && key !== MARKER_HEADER);
  return {
    ...letter,
    headers: [...headers.filter(isOfSender), { key: ORIGIN_HEADER, value: ENCODER.encode(about.origin) }],
  };
}

/** Not one that the relay gave to a record that was sent back. */
function isOfSender({ key }: RecordHeader): boolean {
  return key !== ORIGIN_HEADER && key !== QUEUE_HEADER;
}

function headerOf(key: string, value: string): RecordHeader {
  return { key, value: ENCODER.encode(value) };
}
