/**
 * What topics, locks and consumers may be called: an allow-list, so that a name can never be a path, a query, a control
 * sequence or two spellings of one thing. Names are for people; directories and the wire carry ids.
 *
 * The name of a consumer group is almost any text, as in Kafka. Escape it wherever it becomes part of another syntax.
 */
import { shown } from './errors.ts';
import { TOPIC_NAME_BYTES_MAX } from './limits.ts';

/** Who changed what. Administrators read it; only nodes append to it. */
export const AUDIT_TOPIC = '.audit';

/** What schedules have done, a stream for each. Clients read and append to these streams. */
export const SCHEDULES_TOPIC = '.schedules';

/** The ordinary topic in which mirrors keep the groups, queues and delayed records of their copies. */
export const MIRROR_STATE_TOPIC = 'logdrive-mirror';

const TOPIC_NAME = /^[A-Za-z0-9_-][A-Za-z0-9._-]*$/;
const GROUP_NAME_BYTES_MAX = 255;
/** UTF-8 cannot encode a lone surrogate, and decoders drop a leading byte order mark. */
const NOT_IN_GROUP_NAME = /[\p{Control}\p{Surrogate}\uFEFF]/u;

/** @returns why the name is invalid, as a sentence for users; undefined when it is valid. */
export function topicNameProblem(name: string): string | undefined {
  return nameProblem('topic', name);
}

/** Like topicNameProblem(), but for reading or describing, which also allows two of the cluster's own topics. */
export function readTopicNameProblem(name: string): string | undefined {
  return name === AUDIT_TOPIC || name === SCHEDULES_TOPIC ? undefined : topicNameProblem(name);
}

/** Like topicNameProblem(), for every kind of name. */
export function nameProblem(
  kind: 'topic' | 'group' | 'lock' | 'consumer' | 'queue' | 'schedule' | 'outbox' | 'user' | 'issuer',
  name: string,
): string | undefined {
  if (typeof name !== 'string') return `A ${kind} name must be a string.`;
  if (name.length === 0) return `A ${kind} name must not be empty.`;
  if (name.startsWith('.')) return `A ${kind} name must not begin with a dot.`;
  if (kind === 'group') return groupNameProblem(name);
  // Every legal character is one byte, so the length in UTF-16 units bounds the length in bytes.
  if (name.length > TOPIC_NAME_BYTES_MAX) {
    return `A ${kind} name has at most ${TOPIC_NAME_BYTES_MAX} characters; this one has ${name.length}.`;
  }
  if (TOPIC_NAME.test(name)) return undefined;
  return `A ${kind} name may hold only A-Z, a-z, 0-9, dot, underscore and hyphen, not ${shown(name)}.`;
}

function groupNameProblem(name: string): string | undefined {
  if (name.length > GROUP_NAME_BYTES_MAX || new TextEncoder().encode(name).length > GROUP_NAME_BYTES_MAX) {
    return `A group name has at most ${GROUP_NAME_BYTES_MAX} bytes in UTF-8.`;
  }
  if (!NOT_IN_GROUP_NAME.test(name)) return undefined;
  return `A group name must be text without control characters, not ${shown(name)}.`;
}

const NODE_ID = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

/** Like topicNameProblem(), but for a node id. */
export function nodeIdProblem(id: string): string | undefined {
  if (typeof id === 'string' && NODE_ID.test(id)) return undefined;
  return (
    'A node id has 1 to 64 characters of A-Z, a-z, 0-9, dot, underscore and hyphen, ' +
    'and begins with a letter or digit.'
  );
}
