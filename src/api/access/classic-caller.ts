import type { ClassicSender } from '../../features/groups/index.ts';
import type { Permissions } from './permissions.ts';
import { digestOf } from './tokens.ts';

/** The permissions for a request to a classic group, whose topics only its coordinator knows. */
export function classicSenderOf(permissions: Permissions, group: string, signal: AbortSignal): ClassicSender {
  const { rights, identity } = permissions.principal;
  const tag = digestOf(identity.name).toString('hex', 0, 8);
  // The error names no topic, because the caller may not know it.
  return { signal, tag, rights, deny: () => permissions.deny('read', `all topics of "${group}"`) };
}
