import type { ClassicCaller } from '../../features/groups/index.ts';
import { isCovered, mayDescribeTopic } from '../../protocol/index.ts';
import type { Permissions } from './permissions.ts';
import { digestOf } from './tokens.ts';

/** The permissions for a request to a classic group, whose topics only its coordinator knows. */
export function classicCallerOf(permissions: Permissions, group: string, signal: AbortSignal): ClassicCaller {
  const { rights, identity } = permissions.principal;
  const mayRead = (topic: string): boolean => rights.admin === true || isCovered(rights.read, topic);
  const expectReader = (topics: readonly string[]): void => {
    // The error names no topic, because the caller may not know it.
    if (!topics.every(mayRead)) throw permissions.deny('read', `all topics of "${group}"`);
  };
  const tag = digestOf(identity.name).toString('hex', 0, 8);
  return { signal, tag, mayRead, expectReader, mayDescribe: (topic) => mayDescribeTopic(rights, topic) };
}
