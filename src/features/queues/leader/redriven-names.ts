/**
 * Enters the released names of redriven jobs into the table, before their records are carried or a job outside their
 * streams asks for such a name. The first scan begins at the first unsettled job, so a job that was dead by then has no
 * row, and only the stream index knows its name.
 *
 * The command precedes the parcel or the new job, and repeating it changes nothing.
 */
import { expectAppended } from '../../../broker/leader-requests.ts';
import { unreadable } from '../../../broker/stored-records.ts';
import type { QueueContext } from '../context.ts';
import { type Admitted, encodeQueueCommand } from '../machine/index.ts';
import type { NamedRecord, NamesLeader } from './named-records.ts';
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
  const unknown = releasedJobsIn({ topic, groupId, admitted }, batches, (offset) => lacksRow(admitted, offset));
  for (const queue of machine.working) {
    const jobs = unknown.filter(({ offset }) => queue.find(offset)?.copy !== undefined);
    if (jobs.length === 0) continue;
    const scanned = { secret, before: 0, namesMax: admission.namesMax, jobs };
    expectAppended(await log.propose(encodeQueueCommand({ kind: 'readmit', queueId: queue.id, ...scanned })));
  }
}

/** Examines only the last record of each name's stream, so that other calls read nothing. */
export async function restoreRedrivenHolders(
  context: QueueContext,
  leader: NamesLeader,
  names: readonly (NamedRecord | undefined)[],
): Promise<void> {
  const { groupId, machine, log } = leader;
  for (const job of names) {
    if (job === undefined || job.key !== undefined || job.options.isNameKey === true) continue;
    const last = context.host.get(groupId)?.reads.streamRow(Buffer.from(job.name))?.last;
    if (last === undefined || !lacksRow(machine.admitted, last)) continue;
    if (machine.working.every((queue) => queue.find(last)?.copy === undefined)) continue;
    const outcome = await log.reads.read(last, 1);
    if (outcome.kind === 'batches') await keepRedrivenNames(context, leader, outcome.batches);
    else if (outcome.kind !== 'trimmed') throw unreadable(last, outcome.kind);
  }
}

/** A job that the scanner has yet to read must get no row, or it would replace itself. */
function lacksRow({ below, table }: Admitted, offset: number): boolean {
  return offset < below && table.rowsIn(offset, offset, 1).length === 0;
}
