/**
 * Some Kafka clients give the sequence number of a failed batch to another one. If the failed batch was stored after
 * all, the other one looks like its duplicate. So a duplicate is compared with the log before it is acknowledged.
 * The same goes for a batch with `isCompared`: two processes that start together can both find their epoch unused.
 */
import type { AnswerOf } from '../../cluster/index.ts';
import type { AppendOutcome, Partition, Replica } from '../../partition/index.ts';
import { BATCH_OVERHEAD_BYTES, Cursor, LogError, readBatchHeader } from '../../protocol/index.ts';
import { answerOf } from './append-errors.ts';
import type { JobAppend } from './job-appends.ts';

/** Converts an outcome into an answer. A false duplicate of a Kafka producer is stored without its producer. */
export async function confirmOutcome(
  partition: Partition,
  outcome: AppendOutcome,
  { batch, header, producer, demands }: Pick<JobAppend, 'batch' | 'header' | 'producer' | 'demands'>,
): Promise<AnswerOf<'append'>> {
  const answer = answerOf(outcome, producer, batch);
  if (demands.isCompared === true && producer !== undefined) {
    // A retry is one of its producer's latest batches, whose offsets the partition remembers.
    if (answer.baseOffset !== undefined && (await isRetry(partition, answer.baseOffset, batch))) return answer;
    const what = `Another producer with this id has appended other records with epoch ${producer.epoch}.`;
    const details = { epoch: producer.epoch };
    throw new LogError('PRODUCER_FENCED', `${what} Give each process its own id, or a higher epoch.`, { details });
  }
  if (!('shortSequence' in demands) || (await isStoredAt(partition, answer.baseOffset, batch))) return answer;
  return answerOf(await partition.append(batch, header, undefined, demands), undefined, batch);
}

/** Like isStoredAt(), but returns false if an intact batch at `offset` has other bounds. */
async function isRetry(replica: Replica, offset: number, batch: Uint8Array): Promise<boolean> {
  const page = await pageAt(replica, offset);
  const stored = originalIn(page, offset, batch);
  if (stored === undefined && (page === undefined || page.isCompacted)) throw originalRemoved();
  return stored !== undefined && hasSameRecords(stored, batch);
}

/**
 * Whether the batch at `offset` has these keys, values and headers. A retry may renew the timestamps.
 * @throws LogError NOT_YET if that batch cannot be read now; SEQUENCE_GAP if records of it were removed.
 */
async function isStoredAt(replica: Replica, offset: number | undefined, batch: Uint8Array): Promise<boolean> {
  const stored = offset === undefined ? undefined : originalIn(await pageAt(replica, offset), offset, batch);
  // Storing it again could put an old value of a key after the newer one that compaction has kept.
  if (stored === undefined) throw originalRemoved();
  return hasSameRecords(stored, batch);
}

type Page = Extract<Awaited<ReturnType<Replica['reads']['read']>>, { kind: 'batches' }>;

/** Returns undefined if the offset was trimmed. */
async function pageAt({ reads }: Replica, offset: number): Promise<Page | undefined> {
  const outcome = offset < reads.earliest ? undefined : await reads.read(offset, 1);
  if (outcome !== undefined && outcome.kind !== 'batches') {
    throw new LogError('NOT_YET', 'The original of a repeated batch cannot be read now.', { outcome: 'unknown' });
  }
  return outcome;
}

/** Returns the first batch of the page, if it begins at `offset` and has as many records as `batch`. */
function originalIn(page: Page | undefined, offset: number, batch: Uint8Array): Uint8Array | undefined {
  const stored = page?.batches[0];
  if (stored === undefined) return undefined;
  const { baseOffset, recordCount } = readBatchHeader(stored);
  return baseOffset === offset && recordCount === readBatchHeader(batch).recordCount ? stored : undefined;
}

function originalRemoved(): LogError {
  return new LogError('SEQUENCE_GAP', 'The original of a repeated batch was removed.', { outcome: 'unknown' });
}

/** Both batches must be uncompressed, and have the same number of records. */
export function hasSameRecords(stored: Uint8Array, batch: Uint8Array): boolean {
  const originals = contentsOf(stored);
  for (const content of contentsOf(batch)) if (Buffer.compare(content, originals.next().value) !== 0) return false;
  return true;
}

/** Yields the bytes of each record that follow its timestamp. */
function* contentsOf(batch: Uint8Array): Generator<Uint8Array> {
  const cursor = new Cursor(batch, BATCH_OVERHEAD_BYTES, batch.length);
  while (cursor.left > 0) {
    const end = cursor.length() + cursor.at;
    cursor.skipByte();
    cursor.zigzag();
    yield batch.subarray(cursor.at, end);
    cursor.at = end;
  }
}
