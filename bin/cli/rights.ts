/** The flags that grant permissions to users and token issuers. */

import { UsageError } from '../../src/base/usage-error.ts';
import { itemsOf } from '../../src/config/text.ts';
import { type Rights, stepsTopicOf, TOPIC_RIGHTS, topicNameProblem } from '../../src/protocol/index.ts';
import type { Settings } from './changes.ts';
import type { Flag, Flags, Invocation } from './command.ts';

const MEANINGS = {
  append: 'Allow appending to these topics or streams (chats/u42~*).',
  read: 'Allow reading these topics or streams.',
  work: 'Allow processing the jobs of these topics.',
  jobs: 'Allow waiting for, answering and canceling single jobs of these topics.',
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
  const lists = LISTS.filter((right) => invocation.list(right).length > 0);
  const patternsOf = (right: string): readonly string[] =>
    right === 'names' ? groupPatternsOf(invocation, right) : invocation.list(right).flatMap(patternsIn);
  const switches = SWITCHES.filter((right) => given[right] !== undefined);
  return {
    ...Object.fromEntries(lists.map((right) => [right, patternsOf(right)])),
    ...Object.fromEntries(switches.map((right) => [right, given[right]])),
  };
}

export const ROLE_FLAGS: Flags = {
  worker: {
    kind: 'list',
    description: 'Add all permissions that a worker of these topics needs, including those for steps.',
    placeholder: 'TOPICS',
  },
  producer: {
    kind: 'list',
    description: 'Add the permissions to enqueue jobs on these topics, and to wait for, answer and cancel them.',
    placeholder: 'TOPICS',
  },
  consumer: {
    kind: 'list',
    description: 'Add the permissions to read these topics in the consumer groups of --group.',
    placeholder: 'TOPICS',
  },
  group: { kind: 'list', description: 'The consumer groups for --consumer.', placeholder: 'GROUPS' },
};

/** Returns the permissions that ROLE_FLAGS add. */
export function roleRightsOf(invocation: Invocation): readonly Rights[] {
  const producers = topicsOf(invocation, 'producer').map((topic) => ({ append: [topic], jobs: [topic] }));
  return [...topicsOf(invocation, 'worker').map(workerRightsOn), ...producers, ...consumerRightsOf(invocation)];
}

function consumerRightsOf(invocation: Invocation): readonly Rights[] {
  const read = topicsOf(invocation, 'consumer');
  const names = groupPatternsOf(invocation, 'group');
  if (read.length === 0 && names.length === 0) return [];
  if (read.length > 0 && names.length > 0) return [{ read, names }];
  throw new UsageError('--consumer and --group belong together, as in --consumer orders --group billing');
}

/** A worker may delete the streams of the steps topic, but not that topic. */
export function workerRightsOn(topic: string): Rights {
  const steps = stepsTopicOf(topic);
  return { work: [topic], append: [steps], read: [steps], manage: [`${steps}/*`] };
}

/** A role takes no patterns, because a pattern would also cover the topics of steps and dead letters. */
function topicsOf(invocation: Invocation, role: string): readonly string[] {
  const topics = invocation.list(role).flatMap((text) => itemsOf(text));
  const wrong = topics.find((topic) => topicNameProblem(topic) !== undefined);
  if (wrong !== undefined) throw new UsageError(`--${role} takes topic names without patterns, not '${wrong}'`);
  return topics;
}

export function withAddedRights<Given extends Rights>(rights: Given, added: readonly Rights[]): Given {
  const changed = LISTS.filter((right) => added.some((each) => each[right] !== undefined));
  const lists = changed.map((right) => [right, [...new Set([rights, ...added].flatMap((each) => each[right] ?? []))]]);
  return { ...rights, ...Object.fromEntries(lists) };
}

/** A group's name may contain the separators of a list, so a backslash makes the next character part of the name. */
function groupPatternsOf(invocation: Invocation, flag: string): readonly string[] {
  return invocation.list(flag).flatMap((text) => {
    const items = text.match(/(\\.|[^\s,;])+/gs) ?? [];
    const patterns = items.map((item) => item.replace(/\\(.)/gs, '$1'));
    const commaSeparated = text.match(/(\\.|[^,])+/gs) ?? [];
    if (patterns.length > commaSeparated.length) {
      const remedy = 'If a space or semicolon is part of a name, put a backslash before it.';
      invocation.terminal.caution(`--${flag} grants each of ${JSON.stringify(patterns)}. ${remedy}`);
    }
    return patterns;
  });
}

/** Splits a list of patterns. Topic names have no spaces, but stream names may. */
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

export function rightsSettings(rights: Rights): Settings {
  const switches = SWITCHES.map((right) => [right, rights[right] === true ? 'on' : undefined]);
  return Object.fromEntries([...LISTS.map((right) => [right, rights[right]]), ...switches]);
}
