/**
 * The rules by which the cluster's feature level rises. A cluster starts at LEVEL_MIN, or at the higher level that its
 * founders agreed on (level-floor.ts). Later, the level rises on an operator's request, or when a new call needs it.
 * From then on, the handshake refuses nodes that support less, so they never see an entry that they do not understand.
 * While a member lacks the level, is unreachable or holds the level, the caller gets UNSUPPORTED with the names of
 * those nodes, and a downgrade is still possible.
 */
import type { Peers } from '../../cluster/index.ts';
import type { Catalog } from '../../machines/index.ts';
import type { BrokerOptions } from '../../node/index.ts';
import { LEVEL_MIN } from '../../protocol/feature-level.ts';
import { type ClusterInfo, FEATURE_LEVEL, LogError } from '../../protocol/index.ts';

export interface FeatureLevelParts {
  readonly nodeId: string;
  readonly options: Pick<BrokerOptions, 'featureLevelMax'>;
  readonly directory: { readonly initialLevel: number };
  readonly peers: Pick<Peers, 'list'>;
  readonly host: { readonly catalog: Catalog };
}

/** The members that prevent a level. */
type Obstacles = Record<'old' | 'holding' | 'down', string[]>;

export function obstaclesTo({ nodeId, options, directory, peers, host }: FeatureLevelParts, level: number): Obstacles {
  const obstacles: Obstacles = { old: [], holding: [], down: [] };
  // The founders have agreed to the initial level.
  if (level <= directory.initialLevel) return obstacles;
  if ((options.featureLevelMax ?? level) < level) obstacles.holding.push(nodeId);
  for (const { id } of host.catalog.nodes) {
    if (id === nodeId) continue;
    const peer = peers.list.find((other) => other.id === id);
    // LEVEL_MIN does not wait for a node that is down. But a node that has exited because it holds the level still
    // does.
    if (peer?.isUp !== true && level > LEVEL_MIN) obstacles.down.push(id);
    else if ((peer?.featureLevel ?? level) < level) obstacles.old.push(`${id} (version ${peer?.version})`);
    else if ((peer?.featureLevelMax ?? level) < level) obstacles.holding.push(id);
  }
  return obstacles;
}

/** The level that a cluster commits before it serves. */
export function startingLevel({ directory }: FeatureLevelParts): number {
  return Math.max(LEVEL_MIN, directory.initialLevel);
}

/** The upgrade that waits only for an operator, if there is one. */
export function availableUpgrade(parts: FeatureLevelParts): ClusterInfo['upgrade'] {
  const { level, nodes } = parts.host.catalog;
  if (nodes.length === 0 || Math.max(level, startingLevel(parts)) >= FEATURE_LEVEL) return undefined;
  const { old, holding, down } = obstaclesTo(parts, FEATURE_LEVEL);
  return old.length + down.length === 0 ? { level: FEATURE_LEVEL, heldBy: holding.sort() } : undefined;
}

/**
 * Whether the cluster's level has to rise first.
 * @throws LogError UNSUPPORTED when a member prevents that.
 */
export function mustRaise(parts: FeatureLevelParts, level: number): boolean {
  if (parts.host.catalog.level >= level) return false;
  const { old, holding, down } = obstaclesTo(parts, level);
  if (old.length + holding.length + down.length === 0) return true;
  const what = [`This needs feature level ${level} on every node.`];
  if (old.length > 0) what.push(`It is missing on ${old.join(', ')}: upgrade first.`);
  if (holding.length > 0) what.push(`featureLevelMax holds the level on ${holding.join(', ')}: raise or remove it.`);
  if (down.length > 0) what.push(`${down.join(', ')} cannot be reached: every node must run when this is first used.`);
  const obstacle = old.length > 0 ? 'old' : down.length > 0 ? 'unreachable' : 'held';
  throw new LogError('UNSUPPORTED', what.join(' '), { details: { obstacle } });
}
