/** Keeps a backup from joining the records before a loss or a rollback of its source with those that replace them. */
import type { Client } from '../../client/index.ts';
import { LogError } from '../../protocol/index.ts';
import { lineageOf } from '../../protocol/lineage.ts';
import { findFork, UNCHECKED, uncheckedWarning } from '../copy/read-batches.ts';
import { ignoring } from '../copy/refusal.ts';
import type { SavedTopic } from './format.ts';
import type { BackupWriter } from './writer.ts';

interface Parts {
  readonly client: Client;
  readonly writer: BackupWriter;
  readonly withoutMajority: boolean;
  readonly report: { warn(line: string): void };
}

/**
 * @param termNow The latest known term of the partition. A fork always changes it.
 * @throws LogError STALE_TOKEN if the partition has lost records below its planned tail.
 */
export async function expectSameLog(
  { client, writer, withoutMajority, report }: Parts,
  planned: SavedTopic,
  partition: number,
  termNow: number | undefined,
): Promise<void> {
  const { tail, term } = planned.partitions[partition]!;
  if (withoutMajority || term === undefined || termNow === undefined || term === termNow) return;
  const end = { offset: tail, seen: { lineage: lineageOf(planned, partition, writer.plan.clusterId), term } };
  const source = { client, topic: planned.name, partition, isArchived: planned.archive !== undefined };
  const fork = await findFork(source, end).catch(ignoring('TOPIC_NOT_FOUND', 'PARTITION_NOT_FOUND'));
  if (fork === undefined) return;
  if (fork === UNCHECKED) return report.warn(uncheckedWarning(source, `the end of the backup at offset ${tail}`));
  const what = `${planned.name}/${partition} has lost its records from offset ${fork} on since the backup began.`;
  throw new LogError('STALE_TOKEN', `${what} This backup cannot be continued: begin a new one.`, { outcome: 'none' });
}
