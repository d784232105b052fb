/** Reads the batches of a partition while replicas may lag and retention may delete old records. */
import type { Topic } from '../../src/client/index.ts';
import { LogError } from '../../src/protocol/index.ts';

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
