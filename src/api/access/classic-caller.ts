import type { ClassicSender } from '../../features/groups/index.ts';
import type { Permissions } from './permissions.ts';
import { digestOf } from './tokens.ts';

/** The permissions for a request to a classic group, whose topics only its coordinator knows. */
export function classicSenderOf(permissions: Permissions, group: string, signal: AbortSignal): ClassicSender {
  const { rights } = permissions.principal;
  const tag = userTagOf(permissions);
  // The error names no topic, because the caller may not know it.
  return { signal, tag, rights, deny: () => permissions.deny('read', `all topics of "${group}"`) };
}

/** Identifies a user in stored state, with a fixed length. */
export function userTagOf({ principal }: Permissions): string {
  return digestOf(principal.identity.name).toString('hex', 0, 8);
}
