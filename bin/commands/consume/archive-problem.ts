/** Finds out whether `consume` waits for the archive. Its subscription retries silently, so this repeats its reads. */
import { type Client, LogError, type ReadOptions, type TopicInfo } from '../../../src/client/index.ts';
import { cursorIn } from '../../../src/protocol/index.ts';
import { isArchiveUnavailable } from '../../../src/protocol/refusals.ts';

/** A follower and its leader each wait four seconds for the store before they name the problem. */
export const ARCHIVE_TIMEOUT_MS = 9_000;

/** The partitions in which a read from this start may need an evicted record. */
export function evictedPartitions({ partitions }: TopicInfo, from: ReadOptions['from']): readonly number[] {
  if (from === 'latest') return [];
  const positions = cursorIn(from);
  return partitions
    .filter(({ partition, earliest, archived }) => {
      return (positions?.get(partition)?.offset ?? earliest) < (archived?.firstLocalOffset ?? 0);
    })
    .map(({ partition }) => partition);
}

/** Returns the first failure that the archive causes. Reads that are still running end with the client. */
export async function findArchiveProblem(
  client: Client,
  topic: string,
  partitions: readonly number[],
  from: NonNullable<ReadOptions['from']>,
): Promise<LogError | undefined> {
  const read = async (partition: number): Promise<void> => {
    await client
      .topic(topic)
      .readBatches({ partition, from, maxBytes: 1, level: 'any' })
      .catch((error: unknown) => {
        if (!isArchiveUnavailable(error)) return;
        const details = { archive: 'records', ...error.details };
        throw new LogError(error.code, `Partition ${partition} of ${topic} is waiting. ${error.message}`, { details });
      });
  };
  return await Promise.all(partitions.map(read)).then(
    () => undefined,
    (error: LogError) => error,
  );
}
