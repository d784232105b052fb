/**
 * Enters the released names of redriven jobs into the table, before their records are carried. The first scan begins at
 * the first unsettled job, so a job that was dead by then has no row, and only the stream index knows its name.
 *
 * The command precedes the parcel, and repeating it changes nothing.
 */
import { expectAppended } from '../../../broker/leader-requests.ts';
import type { QueueContext } from '../context.ts';
import { encodeQueueCommand } from '../machine/index.ts';
import type { NamesLeader } from './named-records.ts';
import { releasedJobsIn } from './scanned-jobs.ts';

export async function keepRedrivenNames(
  { host }: QueueContext,
  { groupId, machine, log, admission }: NamesLeader,
  batches: readonly Uint8Array[],
): Promise<void> {
  const { admitted } = machine;
  const { secret } = admitted;
  const topic = host.catalog.topicOfGroup(groupId);
  if (secret === undefined || topic?.streams !== true) return;
  const lacksRow = (offset: number): boolean => admitted.table.rowsIn(offset, offset, 1).length === 0;
  const unknown = releasedJobsIn({ topic, groupId, admitted }, batches, lacksRow);
  for (const queue of machine.working) {
    const jobs = unknown.filter(({ offset }) => queue.find(offset)?.copy !== undefined);
    if (jobs.length === 0) continue;
    const scanned = { secret, before: 0, namesMax: admission.namesMax, jobs };
    expectAppended(await log.propose(encodeQueueCommand({ kind: 'readmit', queueId: queue.id, ...scanned })));
  }
}
