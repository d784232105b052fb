/**
 * The cluster's feature level rises when a feature that needs it is first used. A separate command raises it first.
 * From then on, the handshake refuses nodes that support less, so they never see an entry that they do not understand.
 * While a member is too old or unreachable, the caller gets UNSUPPORTED with the names of those nodes, and a downgrade
 * is still possible.
 */
import type { Peers } from '../cluster/index.ts';
import type { Catalog } from '../machines/index.ts';
import { LogError } from '../protocol/index.ts';

export interface FeatureLevelParts {
  readonly nodeId: string;
  readonly peers: Pick<Peers, 'list'>;
  readonly host: { readonly catalog: Catalog };
}

/** Returns the members that prevent a level: those that are too old, and those that are unreachable. */
function obstaclesTo({ nodeId, peers, host }: FeatureLevelParts, level: number): { old: string[]; down: string[] } {
  const old: string[] = [];
  const down: string[] = [];
  for (const { id } of host.catalog.nodes) {
    if (id === nodeId) continue;
    const peer = peers.list.find((other) => other.id === id);
    if (peer?.isUp !== true) down.push(id);
    else if ((peer.featureLevel ?? 0) < level) old.push(`${id} (version ${peer.version})`);
  }
  return { old, down };
}

/** Whether every member is up and supports the level. */
export function canRaise(parts: FeatureLevelParts, level: number): boolean {
  const { old, down } = obstaclesTo(parts, level);
  return old.length + down.length === 0;
}

/**
 * Whether mustRaise() would refuse the level. UNSUPPORTED is permanent, so the caller first has to catch up with the
 * catalog: this node may have missed the rise of the level.
 */
export function seemsBlocked(parts: FeatureLevelParts, level: number): boolean {
  return parts.host.catalog.level < level && !canRaise(parts, level);
}

/**
 * Checks that the running members know a read-only call, which needs no higher level. Nodes that are down are ignored.
 * @throws LogError UNSUPPORTED when a running member is too old to know the call.
 */
export function expectRunningSupport(parts: FeatureLevelParts, level: number): void {
  const { old } = obstaclesTo(parts, level);
  if (parts.host.catalog.level >= level || old.length === 0) return;
  throw new LogError('UNSUPPORTED', `This needs feature level ${level}. It is missing on ${old.join(', ')}.`);
}

/**
 * Whether the cluster's level has to rise first.
 * @throws LogError UNSUPPORTED when a member is too old for that.
 */
export function mustRaise(parts: FeatureLevelParts, level: number): boolean {
  if (parts.host.catalog.level >= level) return false;
  const { old, down } = obstaclesTo(parts, level);
  if (old.length + down.length === 0) return true;
  const what = [`This needs feature level ${level} on every node.`];
  if (old.length > 0) what.push(`It is missing on ${old.join(', ')}: upgrade first.`);
  if (down.length > 0) what.push(`${down.join(', ')} cannot be reached: every node must run when this is first used.`);
  throw new LogError('UNSUPPORTED', what.join(' '));
}
