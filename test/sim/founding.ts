/** Founds the cluster of a run, with crashes in some seeds, and checks the feature level at which it starts. */
import { FEATURE_LEVEL } from '../../src/protocol/feature-level.ts';
import type { Prng } from '../raft/support/prng.ts';
import { failure } from './clients/client-world.ts';
import { Violation } from './invariants/view.ts';
import type { SimCluster } from './world/cluster.ts';
import { peerAddressOf } from './world/peer-network.ts';

const RETRY_MS = 200;

export interface FoundingParts {
  readonly cluster: SimCluster;
  /** See Plan.foundingCrashes. */
  readonly crashes: Prng | undefined;
  /** See Plan.growth. */
  readonly growth: Prng | undefined;
  /** The feature level at which the cluster starts. */
  readonly level: number;
  isReady(ids: readonly string[]): boolean;
  /** Runs until the event after which the condition holds. @throws if it does not hold in time. */
  until(condition: () => boolean, what: string): void;
}

export function foundCluster(parts: FoundingParts): void {
  const { cluster, level } = parts;
  const ids = [...cluster.nodes.keys()];
  if (level < FEATURE_LEVEL) cluster.reconfigured = { featureLevelMax: level };
  for (const id of ids) cluster.boot(id);
  if (parts.crashes !== undefined) interrupt(parts, ids, parts.crashes);
  if (parts.growth !== undefined) grow(parts, ids, parts.growth);
  expectStart(parts, ids);
  if (level < FEATURE_LEVEL) liftHold(parts, ids);
}

/** Leaves the cluster as an upgrade of its nodes would: at its level, which no node holds. */
function liftHold(parts: FoundingParts, ids: readonly string[]): void {
  parts.cluster.reconfigured = {};
  for (const id of ids) parts.cluster.restart(id, 'kill', 10);
  expectStart(parts, ids);
}

/** Adds the other nodes to the first, one by one, with a power cut during some of these changes. */
function grow(parts: FoundingParts, ids: readonly string[], random: Prng): void {
  const { cluster, until } = parts;
  const { scheduler } = cluster;
  const founder = cluster.node(ids[0]!);
  expectStart(parts, [founder.id]);
  for (const id of ids.slice(1)) {
    const isMember = (): boolean =>
      founder.broker?.api.cluster().nodes.some((node) => node.id === id && node.state === 'member') === true;
    const add = (): void => {
      if (isAdded) return;
      const { process, broker } = founder;
      const fields = { id, peerAddress: peerAddressOf(id) };
      process?.in(0, 'client', () => void broker?.api.run('addNode', fields).catch(failure));
      scheduler.in(RETRY_MS, 'world', undefined, add);
    };
    let isAdded = false;
    add();
    const cutAtMs = scheduler.nowMs + random.below(random.pick([50, 300]));
    until(() => scheduler.nowMs >= cutAtMs, 'the crash is due');
    if (random.chance(0.5)) cluster.restart(random.pick([founder.id, id]), 'power', 10);
    until(isMember, `${id} is a member`);
    isAdded = true;
  }
}

/** Once two founders have entry 1, one node stays down and the others may lose power. They must start without it. */
function interrupt(parts: FoundingParts, ids: readonly string[], random: Prng): void {
  const { cluster, until } = parts;
  const hasJoined = (id: string): boolean => cluster.node(id).directory?.clusterId !== undefined;
  until(() => ids.filter(hasJoined).length >= 2, 'two founders have the first entry');
  const atMs = cluster.scheduler.nowMs + random.below(random.pick([1, 30, 150]));
  until(() => cluster.scheduler.nowMs >= atMs, 'the crash is due');
  const absent = random.pick(ids);
  const others = ids.filter((id) => id !== absent);
  cluster.keepDown(absent);
  for (const id of others) if (random.chance(0.6)) cluster.restart(id, 'power', 10);
  expectStart(parts, others);
  cluster.node(absent).isKeptDown = false;
  cluster.boot(absent);
}

function expectStart({ cluster, level, isReady, until }: FoundingParts, ids: readonly string[]): void {
  until(() => isReady(ids), `the cluster has started on ${ids}`);
  const other = ids.find((id) => cluster.node(id).broker?.api.cluster().featureLevel !== level);
  if (other !== undefined) throw new Violation(`${other} of a new cluster is ready, but not at feature level ${level}`);
}
