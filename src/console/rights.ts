/** Decides which controls a caller sees. The node still checks the permission of every request. */
import type { CallerInfo } from '../client/browser.ts';

type NamedRight = 'append' | 'read' | 'work' | 'manage' | 'names';

export function may(caller: CallerInfo, right: NamedRight, name: string): boolean {
  if (caller.admin === true) return true;
  if (name.startsWith('.')) return false;
  return (caller[right] ?? []).some((pattern) =>
    pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : pattern === name,
  );
}

/** A permission on a topic includes its streams. */
export function mayOnStream(caller: CallerInfo, right: NamedRight, topic: string, stream: string): boolean {
  return may(caller, right, topic) || may(caller, right, `${topic}/${stream}`);
}

/** Whether the caller may send dead jobs back to their own queue. */
export function mayRetry(caller: CallerInfo, topic: string): boolean {
  return may(caller, 'work', topic) || may(caller, 'manage', topic);
}

export function maySeeAll({ admin, monitor }: CallerInfo): boolean {
  return admin === true || monitor === true;
}
