/**
 * Describes what the deletion of a topic would destroy, for the prompts of the command line and the console. Whatever
 * cannot be read is reported as unknown, never as nothing.
 */

import { countOf } from '../../base/format.ts';
import { LogError, sumOfCounts, type TopicInfo } from '../../protocol/index.ts';
import type { Admin } from './admin.ts';

const GROUPS_AT_ONCE = 16;

type Lines = readonly string[];

/**
 * @param signal Ends the requests. What they have not found by then is unknown.
 * @throws LogError TOPIC_NOT_FOUND
 */
export async function previewDeletion(admin: Admin, name: string, signal: AbortSignal): Promise<Lines> {
  let topic: TopicInfo;
  try {
    topic = await admin.describeTopic(name, { signal });
  } catch (error) {
    if (LogError.is(error) && error.code === 'TOPIC_NOT_FOUND') throw error;
    return unknown('Records, groups and jobs', error);
  }
  const [groups, queues] = await Promise.all([groupLines(admin, topic, signal), queueLines(admin, name, signal)]);
  return [`Stored: ${amount(topic.partitions.map(storedIn), 'record')}`, ...groups, ...queues];
}

async function groupLines(admin: Admin, topic: TopicInfo, signal: AbortSignal): Promise<Lines> {
  const lines: string[] = [];
  const names: string[] = [];
  try {
    const caller = await admin.whoami({ signal });
    if (caller.admin !== true && caller.monitor !== true) lines.push('Groups that you may not see: unknown');
    for await (const { group, kind } of admin.listGroups({ signal })) if (kind === 'group') names.push(group);
  } catch (error) {
    lines.push(...unknown('Groups that could not be listed', error));
  }
  while (names.length > 0 && !signal.aborted) {
    const some = names.splice(0, GROUPS_AT_ONCE).map((group) => groupLine(admin, topic, group, signal));
    lines.push(...(await Promise.all(some)).flat());
  }
  if (names.length > 0) lines.push(`${countOf(names.length, 'more group')}: unknown`);
  return lines;
}

async function groupLine(admin: Admin, topic: TopicInfo, group: string, signal: AbortSignal): Promise<Lines> {
  try {
    const rows = (await admin.describeGroup(group, { signal })).partitions.filter((row) => row.topic === topic.name);
    if (rows.length === 0) return [];
    const unread = topic.partitions.map((stored) => {
      const row = rows.find(({ partition }) => partition === stored.partition);
      return row?.next === undefined ? storedIn(stored) : row.lag;
    });
    return [`Group ${group}: ${amount(unread, 'unread record')}`];
  } catch (error) {
    return unknown(`Group ${group}`, error);
  }
}

async function queueLines(admin: Admin, topic: string, signal: AbortSignal): Promise<Lines> {
  const lines: string[] = [];
  try {
    for await (const { name } of admin.listQueues(topic, { signal })) {
      const { partitions, missing = [] } = await admin.describeQueue(topic, name, { partial: true, signal });
      const { waiting, running, postponed, dead } = sumOfCounts(partitions.map(({ jobs }) => jobs));
      const unfinished = amount([waiting, running, postponed, ...missing.map(() => undefined)], 'unfinished job');
      lines.push(`Queue ${name}: ${unfinished}${dead > 0 ? `, ${countOf(dead, 'dead job')}` : ''}`);
    }
    const first = await admin.listLater(topic, { signal })[Symbol.asyncIterator]().next();
    if (first.done !== true) lines.push('Delayed records or jobs that are not due yet');
  } catch (error) {
    lines.push(...unknown('Further jobs and delayed records', error));
  }
  return lines;
}

function storedIn({ state, earliest, tail }: TopicInfo['partitions'][number]): number | undefined {
  return state === 'ok' ? tail - earliest : undefined;
}

function amount(counts: readonly (number | undefined)[], noun: string): string {
  const known = counts.reduce((sum: number, count) => sum + (count ?? 0), 0);
  if (!counts.includes(undefined)) return countOf(known, noun);
  return known === 0 ? `an unknown number of ${noun}s` : `at least ${countOf(known, noun)}, the rest is unknown`;
}

function unknown(subject: string, error: unknown): Lines {
  if (!LogError.is(error)) throw error;
  return [`${subject}: unknown (${error.code === 'ABORTED' ? 'no answer in time' : error.code})`];
}
