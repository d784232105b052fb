/**
 * The rules by which the cluster's feature level rises. A new cluster starts at the level that its founders agreed on.
 * Later, the level rises when a feature that needs it is first used, or on an operator's request. A separate command
 * raises it first. From then on, the handshake refuses nodes that support less, so they never see an entry that they do
 * not understand. While a member is too old, is unreachable or holds the level, the caller gets UNSUPPORTED with the
 * names of those nodes, and a downgrade is still possible.
 */
import type { Peers } from '../cluster/index.ts';
import type { Catalog } from '../machines/index.ts';
import type { BrokerOptions } from '../node/index.ts';
import { type ClusterInfo, FEATURE_LEVEL, LogError } from '../protocol/index.ts';

export interface FeatureLevelParts {
  readonly nodeId: string;
  readonly options: Pick<BrokerOptions, 'featureLevelMax'>;
  readonly directory: { readonly initialLevel: number };
  readonly peers: Pick<Peers, 'list'>;
  readonly host: { readonly catalog: Catalog };
}

/** The members that prevent a level. */
type Obstacles = Record<'old' | 'holding' | 'down', string[]>;

function obstaclesTo({ nodeId, options, directory, peers, host }: FeatureLevelParts, level: number): Obstacles {
  const obstacles: Obstacles = { old: [], holding: [], down: [] };
  const { nodes, founding } = host.catalog;
  // The founders have agreed to the initial level, so they need not be up for it.
  const agreed = level <= directory.initialLevel ? (founding?.birth.nodes ?? []) : [];
  if ((options.featureLevelMax ?? level) < level) obstacles.holding.push(nodeId);
  for (const { id } of nodes) {
    if (id === nodeId) continue;
    const peer = peers.list.find((other) => other.id === id);
    if (peer?.isUp !== true) {
      if (!agreed.some((founder) => founder.id === id)) obstacles.down.push(id);
    } else if ((peer.featureLevel ?? 0) < level) obstacles.old.push(`${id} (version ${peer.version})`);
    else if ((peer.featureLevelMax ?? level) < level) obstacles.holding.push(id);
  }
  return obstacles;
}

/** Whether no member prevents the level. */
export function canRaise(parts: FeatureLevelParts, level: number): boolean {
  const { old, holding, down } = obstaclesTo(parts, level);
  return old.length + holding.length + down.length === 0;
}

/** The initial level of a new cluster while it is still to be committed, or else 0. */
export function pendingInitialLevel(parts: FeatureLevelParts): number {
  const { initialLevel } = parts.directory;
  return parts.host.catalog.level < initialLevel && canRaise(parts, initialLevel) ? initialLevel : 0;
}

/** The upgrade that waits only for an operator, if there is one. */
export function availableUpgrade(parts: FeatureLevelParts): ClusterInfo['upgrade'] {
  const { level, nodes } = parts.host.catalog;
  if (nodes.length === 0 || Math.max(level, pendingInitialLevel(parts)) >= FEATURE_LEVEL) return undefined;
  const { old, holding, down } = obstaclesTo(parts, FEATURE_LEVEL);
  return old.length + down.length === 0 ? { level: FEATURE_LEVEL, heldBy: holding.sort() } : undefined;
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
 * @throws LogError UNSUPPORTED when a member prevents that.
 */
export function mustRaise(parts: FeatureLevelParts, level: number): boolean {
  if (parts.host.catalog.level >= level) return false;
  if (canRaise(parts, level)) return true;
  const { old, holding, down } = obstaclesTo(parts, level);
  const what = [`This needs feature level ${level} on every node.`];
  if (old.length > 0) what.push(`It is missing on ${old.join(', ')}: upgrade first.`);
  if (holding.length > 0) what.push(`featureLevelMax holds the level on ${holding.join(', ')}: raise or remove it.`);
  if (down.length > 0) what.push(`${down.join(', ')} cannot be reached: every node must run when this is first used.`);
  const obstacle = old.length > 0 ? 'old' : down.length > 0 ? 'unreachable' : 'held';
  throw new LogError('UNSUPPORTED', what.join(' '), { details: { obstacle } });
}
