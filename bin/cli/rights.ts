/** The flags that grant permissions to users and token issuers. */
import { itemsOf } from '../../src/config/text.ts';
import { type Rights, stepsTopicOf, TOPIC_RIGHTS, topicNameProblem } from '../../src/protocol/index.ts';
import type { Flag, Flags, Invocation } from './command.ts';
import { UsageError } from './exit.ts';

const MEANINGS = {
  append: 'Allow appending to these topics or streams (chats/u42~*).',
  read: 'Allow reading these topics or streams.',
  work: 'Allow processing the jobs of these topics.',
  manage: 'Allow creating, changing and deleting these topics and their queues.',
  names: 'Allow using these consumer groups and locks.',
} as const;

const LISTS = [...TOPIC_RIGHTS, 'names'] as const;
const SWITCHES = ['monitor', 'admin'] as const;

function listFlag(right: (typeof LISTS)[number]): Flag {
  const description = `${MEANINGS[right]} Separate names with commas; a trailing * matches a prefix.`;
  return { kind: 'list', description, placeholder: 'PATTERNS' };
}

export const RIGHTS_FLAGS: Flags = {
  ...Object.fromEntries(LISTS.map((right) => [right, listFlag(right)])),
  monitor: { kind: 'switch', description: 'Allow viewing metrics, nodes, all topics and lag, but no records.' },
  admin: { kind: 'switch', description: 'Allow everything, including managing users and nodes.' },
};

/** Returns the permissions that the flags grant, which may be none. */
export function rightsOf(invocation: Invocation): Rights {
  const given = Object.entries(changedRights(invocation));
  return Object.fromEntries(given.filter(([, value]) => (Array.isArray(value) ? value.length > 0 : value === true)));
}

/**
 * Like rightsOf(), but includes revoked permissions: an empty list, as with `--read ''`, and false, as with
 * `--no-admin`.
 */
export function changedRights(invocation: Invocation): Rights {
  const given = invocation.given();
  const lists = LISTS.map((right) => [right, invocation.list(right)] as const).filter(([, texts]) => texts.length > 0);
  const switches = SWITCHES.filter((right) => given[right] !== undefined);
  return {
    ...Object.fromEntries(lists.map(([right, texts]) => [right, texts.flatMap(patternsIn)])),
    ...Object.fromEntries(switches.map((right) => [right, given[right]])),
  };
}

export const WORKER_FLAG: Flag = {
  kind: 'list',
  description: 'Add all permissions that a worker of these topics needs, including those for steps.',
  placeholder: 'TOPICS',
};

/** Returns the topics of `--worker`. No pattern could cover their steps topics without covering them too. */
export function workerTopicsOf(invocation: Invocation): readonly string[] {
  const topics = invocation.list('worker').flatMap((text) => itemsOf(text));
  const wrong = topics.find((topic) => topicNameProblem(topic) !== undefined);
  if (wrong !== undefined) throw new UsageError(`--worker takes topic names without patterns, not '${wrong}'`);
  return topics;
}

/** Adds the permissions of a worker. It may delete the streams of a steps topic, but not the topic. */
export function withWorkerRights<Given extends Rights>(rights: Given, topics: readonly string[]): Given {
  if (topics.length === 0) return rights;
  const steps = topics.map(stepsTopicOf);
  const added = { work: topics, append: steps, read: steps, manage: steps.map((topic) => `${topic}/*`) };
  const lists = TOPIC_RIGHTS.map((right) => [right, [...new Set([...(rights[right] ?? []), ...added[right]])]]);
  return { ...rights, ...Object.fromEntries(lists) };
}

/** Splits a list of patterns. Topic and group names have no spaces, but stream names may. */
function patternsIn(text: string): readonly string[] {
  if (!text.includes('/')) return itemsOf(text);
  const patterns = text.split(',').map((pattern) => pattern.trim());
  return patterns.filter((pattern) => pattern !== '');
}

/** Formats permissions as in `read prices.*; monitor`. */
export function describeRights(rights: Rights): string {
  const lists = LISTS.flatMap((right) => (rights[right] === undefined ? [] : `${right} ${rights[right].join(',')}`));
  const flags = SWITCHES.filter((right) => rights[right] === true);
  return [...lists, ...flags].join('; ') || 'nothing';
}
