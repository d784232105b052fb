/**
 * Names the stored schedules, queues and groups that a copy has, but its source lacks. The source may have deleted such
 * a leftover, or never received it. Only the operator knows which, so a promotion keeps them all.
 */
import { onLogError } from '../../base/background.ts';
import { shellWord } from '../../base/format.ts';
import type { Client } from '../../client/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { Lookups } from '../copy/lookups.ts';
import { GROUPS, groupsWith, type ItemId, QUEUES, readGroup, storedSchedulesIn } from '../state/index.ts';
import type { MirrorState } from './state.ts';

export interface CopiedTopic {
  /** The name of the source cluster. */
  readonly source: string;
  readonly state: MirrorState;
}

/** The copies that are being promoted, by name. */
type Copies = ReadonlyMap<string, CopiedTopic>;

interface Leftover {
  readonly topic: string;
  /** Its kind and name. */
  readonly what: string;
  /** The command that removes it. It is absent if that command would also affect other topics. */
  readonly removal: string | undefined;
}

const SEARCHES = [
  { kind: 'stored schedules', listing: 'schedule ls', find: ownSchedules },
  { kind: 'queues', listing: 'queue ls', find: ownQueues },
  { kind: 'groups', listing: 'group ls', find: ownGroups },
] as const;

export async function warnOfLeftovers(target: Client, copies: Copies, warn: (line: string) => void): Promise<void> {
  if (copies.size === 0) return;
  for (const { kind, listing, find } of SEARCHES) {
    const unknown = `Could not look for ${kind} that the source lacks. Check with: logdrive ${listing}`;
    const found = await find(target, copies).catch(onLogError(({ message }) => void warn(`${unknown} (${message})`)));
    for (const { topic, what, removal } of found ?? []) {
      const remedy = removal === undefined ? '' : ` To remove it, run against this cluster: logdrive ${removal}`;
      warn(`${topic}: ${what} was not copied from ${copies.get(topic)!.source}, and continues here.${remedy}`);
    }
  }
}

function wasCopied(copies: Copies, id: ItemId): boolean {
  const { state } = copies.get(id.topic)!;
  return state.has(id) && [...state.load([id])].length > 0;
}

async function ownSchedules(target: Client, copies: Copies): Promise<readonly Leftover[]> {
  const own = (await storedSchedulesIn(target)).filter((id) => copies.has(id.topic) && !wasCopied(copies, id));
  return own.map(({ topic, key }) => ({ topic, what: `schedule ${key}`, removal: `schedule rm ${key}` }));
}

async function ownQueues(target: Client, copies: Copies): Promise<readonly Leftover[]> {
  const leftovers: Leftover[] = [];
  await concurrently(copies.keys(), async (topic) => {
    for (const { name } of (await new Lookups(target).run('listQueues', { topic })).queues) {
      if (wasCopied(copies, { feature: QUEUES, topic, key: encodeURIComponent(name) })) continue;
      leftovers.push({ topic, what: `queue ${name}`, removal: `queue rm ${topic} ${shellWord(name)}` });
    }
  });
  return leftovers;
}

async function ownGroups(target: Client, copies: Copies): Promise<readonly Leftover[]> {
  const lookups = new Lookups(target);
  const leftovers: Leftover[] = [];
  await concurrently(await groupsWith(target, 'positions'), async (name) => {
    const key = encodeURIComponent(name);
    if ([...copies.keys()].some((topic) => wasCopied(copies, { feature: GROUPS, topic, key }))) return;
    const { partitions = [] } = (await readGroup(lookups, name)) ?? {};
    const topics = [...new Set(partitions.map(({ topic }) => topic))];
    const promoted = topics.filter((topic) => copies.has(topic));
    const removal = promoted.length === topics.length ? `group rm ${shellWord(name)}` : undefined;
    leftovers.push(...promoted.map((topic) => ({ topic, what: `group ${name}`, removal })));
  });
  return leftovers;
}
