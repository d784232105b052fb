/** Reads the batches of a partition while replicas may lag and retention may delete old records. */
import type { Topic } from '../../client/index.ts';
import { type CursorPart, formatCursor, LogError, type ReadLevel } from '../../protocol/index.ts';
import { isRefusal } from './refusal.ts';

export const READ_BYTES: number = 2 * 1024 * 1024;
/** How long a read waits for a lagging replica before it is retried on another one. */
export const WAIT_MS = 5_000;
const ATTEMPTS_MAX = 10;
/** Few failed reads are allowed, because each one has already taken the client's whole request timeout. */
const FAILURES_MAX = 2;

export type BatchRead = Awaited<ReturnType<Topic<Uint8Array>['readBatches']>>;

/** True if the requested offset is below the start of the partition. */
export function isTrimmed(
  read: BatchRead | LogError,
): read is LogError & { readonly details: { readonly earliest: number } } {
  return LogError.is(read) && read.code === 'TRIMMED' && read.details.earliest !== undefined;
}

/**
 * The offset of a proven loss before a cursor, or undefined. A source before 0.6.0 cannot prove a loss, nor
 * can one that has trimmed or damaged the evidence.
 */
export async function findFork(
  source: Topic<Uint8Array>,
  partition: number,
  end: CursorPart,
  level: ReadLevel = 'linearizable',
): Promise<number | undefined> {
  try {
    await source.readBatches({ partition, from: formatCursor([[partition, end]]), maxBytes: 1, level });
    return undefined;
  } catch (error) {
    // Without an offset, the topic was recreated, which the caller's other reads report.
    if (isRefusal(error, 'STALE_TOKEN')) return error.details.resumeOffset;
    if (isRefusal(error, 'TRIMMED', 'STORAGE_CORRUPT', 'UNSUPPORTED')) return undefined;
    throw error;
  }
}

/**
 * Reads at least one batch or gap, retrying on lagging replicas. Returns the errors TRIMMED and STORAGE_CORRUPT.
 * @throws LogError TOPIC_NOT_FOUND if `topicId` is given and the topic was recreated with another id.
 */
export async function readFrom(
  source: Topic<Uint8Array>,
  partition: number,
  offset: number,
  topicId?: number,
  maxBytes: number = READ_BYTES,
): Promise<BatchRead | LogError> {
  let failures = 0;
  for (let attempt = 1; ; attempt++) {
    try {
      // The first attempt does not wait, because a read in a gap that extends to the tail would wait in vain.
      const waitMs = attempt === 1 ? 0 : WAIT_MS;
      const read = await source.readBatches({ partition, from: { offset }, maxBytes, waitMs });
      if (topicId !== undefined && read.topicId !== topicId) {
        throw new LogError('TOPIC_NOT_FOUND', `Topic "${source.name}" was deleted and created again.`);
      }
      if (read.batches.length > 0 || read.nextOffset > offset) return read;
      if (attempt < ATTEMPTS_MAX) continue;
      throw new LogError('TIMEOUT', `Node ${read.node} does not have the record at offset ${offset} yet.`);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (isTrimmed(error) || error.code === 'STORAGE_CORRUPT') return error;
      if (!error.retriable || attempt === ATTEMPTS_MAX || ++failures === FAILURES_MAX) throw error;
    }
  }
}
