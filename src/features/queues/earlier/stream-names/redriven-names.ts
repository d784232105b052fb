/**
 * Enters the stream names of redriven jobs into the table, before their records are carried or another job asks for
 * such a name. The first scan begins at the first unsettled job, so a job that was dead by then has no row. Neither has
 * one whose record was gone. Such a name is the key of the job, so the queues find it by its key hash.
 *
 * The command precedes the parcel or the new job, and repeating it changes nothing.
 */
import { expectAppended } from '../../../../broker/leaders/leader-requests.ts';
import { crc32c } from '../../../../partition/index.ts';
import { type DecodedRecord, LogError, optionsIn } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import { readRecords } from '../../dead-letters/letters.ts';
import { recordInLetter } from '../../jobs/job-records.ts';
import { keyHashOf } from '../../key-hash.ts';
import { type NamesLeader, readJobRecord } from '../../leader/options/named-records.ts';
import { jobsWithStreamNamesIn, recordsIfNamed } from '../../leader/options/scanned-jobs.ts';
import { encodeQueueCommand, type Queues } from '../../machine/index.ts';
import { indexedReads, jobsNamed } from './name-index.ts';

/** How many redriven jobs of one key are read, newest first. Only ordinary records make it more than one. */
const JOBS_PER_KEY_MAX = 16;
/** How much of the records of dead jobs is read between two yields. */
const READ_BYTES = 256 * 1024;

export async function keepRedrivenNames(
  context: QueueContext,
  leader: NamesLeader,
  batches: readonly Uint8Array[],
): Promise<void> {
  const { groupId, machine } = leader;
  if (!machine.admitted.isOn || context.host.catalog.topicOfGroup(groupId)?.streams !== true) return;
  // A job that the scanner has yet to read must get no row, or it would replace itself.
  const isUnknown = ({ offset }: DecodedRecord): boolean => offset < machine.admitted.below && !hasRow(machine, offset);
  await enter(context, leader, batches.flatMap(recordsIfNamed).filter(isUnknown));
}

/** @returns undefined if no job needs to be read, so that the appends of a producer stay in order. */
export function restoreRedrivenHolders(
  context: QueueContext,
  leader: NamesLeader,
  names: readonly Uint8Array[],
): Promise<void> | undefined {
  const { groupId, machine, admission } = leader;
  if (names.length === 0 || !admission.isOn || context.host.catalog.topicOfGroup(groupId)?.streams !== true) return;
  const keyHashes = new Set(names.map(keyHashOf));
  const byKey = new Map<number, number[]>();
  for (const queue of machine.working) {
    for (const offset of queue.redrivenOf(keyHashes)) {
      const { keyHash } = queue.find(offset)!;
      if (!hasRow(machine, offset) && byKey.get(keyHash)?.push(offset) === undefined) byKey.set(keyHash, [offset]);
    }
  }
  const offsets = [...byKey.values()].flatMap((ofKey) => ofKey.sort((a, b) => b - a).slice(0, JOBS_PER_KEY_MAX));
  return offsets.length === 0 ? undefined : restore(context, leader, [...new Set(offsets)]);
}

async function restore(context: QueueContext, leader: NamesLeader, offsets: readonly number[]): Promise<void> {
  const { machine, admission } = leader;
  // The scanner admits the jobs that it has yet to read.
  await admission.reach(Math.max(...offsets) + 1);
  const records: DecodedRecord[] = [];
  for (const offset of offsets.filter((one) => !hasRow(machine, one))) {
    const record = (await readJobRecord(leader, offset)) ?? (await readLetter(context, leader, offset));
    if (record !== undefined && !(await isReplaced(context, leader, record))) records.push(record);
  }
  await enter(context, leader, records);
}

async function readLetter(
  context: QueueContext,
  { groupId, machine }: NamesLeader,
  offset: number,
): Promise<DecodedRecord | undefined> {
  const copy = machine.working.map((queue) => queue.find(offset)?.copy).find((one) => one !== undefined);
  const record = await recordInLetter(context, { group: groupId, offset }, copy);
  return record && { ...record, offset };
}

/**
 * The dead jobs that a redrive would give their stream names, although they are dropped instead of started. Such a
 * job would turn away one that has passed the check of names and waits for its admission, so that neither runs.
 * @param offsets In ascending order.
 */
export async function replacedWhileDead(
  context: QueueContext,
  leader: NamesLeader,
  offsets: readonly number[],
): Promise<readonly number[]> {
  const { machine, log } = leader;
  let unread = offsets.filter((offset) => {
    const [row] = machine.admitted.table.rowsIn(offset, offset, 1);
    return row?.isNameKey === true && row.stage === 'dead';
  });
  const replaced: number[] = [];
  try {
    while (unread.length > 0) {
      await context.nextTick();
      const found = await readRecords(log.reads, unread, READ_BYTES);
      for (const record of found) {
        if (typeof record === 'object' && (await isReplaced(context, leader, record))) replaced.push(record.offset);
      }
      unread = unread.slice(found.length);
    }
  } catch (error) {
    if (!LogError.is(error)) throw error;
    // A damaged record must not block the redrive of the others, which are checked again before their leases.
    context.env.logger.debug({ err: error }, 'the streams of dead jobs cannot be checked before their redrive');
  }
  return replaced;
}

/** Whether the job is in its stream with a later one, so that it is dropped instead of started. See MarkedJobs. */
async function isReplaced(
  context: QueueContext,
  leader: NamesLeader,
  { offset, key }: DecodedRecord,
): Promise<boolean> {
  const reads = indexedReads(context, leader.groupId);
  if (key === undefined || offset < reads.earliest || (await reads.isRemoved(key, offset, reads.tail))) return false;
  const topic = context.host.catalog.topicOfGroup(leader.groupId);
  if (topic === undefined) throw new LogError('NOT_LEADER');
  const isWanted = (other: DecodedRecord): boolean => optionsIn(other, topic.name, crc32c)?.replace !== false;
  return (await jobsNamed(context, reads, key, { from: offset + 1, isWanted }).next()).done !== true;
}

async function enter({ host }: QueueContext, leader: NamesLeader, records: readonly DecodedRecord[]): Promise<void> {
  const { groupId, machine, log, admission } = leader;
  const { admitted } = machine;
  const { secret } = admitted;
  const topic = host.catalog.topicOfGroup(groupId);
  if (secret === undefined || topic === undefined) return;
  const named = jobsWithStreamNamesIn({ topic, groupId, admitted }, records);
  for (const queue of machine.working) {
    const jobs = named.filter(({ offset }) => queue.find(offset)?.copy !== undefined);
    if (jobs.length === 0) continue;
    const command = { queueId: queue.id, queueName: queue.name, secret, before: 0, namesMax: admission.namesMax, jobs };
    expectAppended(await log.propose(encodeQueueCommand({ kind: 'readmit', ...command })));
  }
}

function hasRow({ admitted }: Queues, offset: number): boolean {
  return admitted.table.rowsIn(offset, offset, 1).length > 0;
}
