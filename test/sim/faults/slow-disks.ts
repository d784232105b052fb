/**
 * Disks whose flushes take up to five seconds, on any set of nodes. They slow down before all other faults, and stay
 * slow until a majority has recovered from those, so the cluster must elect leaders and make progress on them.
 */
import type { Prng } from '../../raft/support/prng.ts';
import type { GroupView } from '../invariants/view.ts';
import type { SimCluster } from '../world/cluster.ts';

export const SLOW_DISKS = 'lasting-slow-disks';

const CHANCE = 0.05;
/** An election and its first commit. Groups share the flush slots, and a commit may have to start a segment. */
const ELECTION_FLUSHES = 24;
/** A restart, the repair of a log, and an election. */
const RECOVERY_FLUSHES = 150;
const REQUEST_FLUSHES = 6;
/** Long enough for every follower to give up its leader. */
const CUT_MS = 1_000;
const STEP_DOWN_MS = 5_000;

interface Run {
  readonly cluster: SimCluster;
  readonly groups: readonly GroupView[];
  runFor(ms: number): void;
  until(condition: () => boolean, what: string, withinMs: number): void;
}

export class SlowDisks {
  readonly #random: Prng;
  /** The longest flush of the slowest disk. */
  readonly flushMs: number;

  /** @param random A stream of its own. */
  static plan(random: Prng, without: readonly string[] = []): SlowDisks | undefined {
    return random.chance(CHANCE) && !without.includes(SLOW_DISKS) ? new SlowDisks(random) : undefined;
  }

  private constructor(random: Prng) {
    this.#random = random;
    this.flushMs = random.pick([300, 500, 500, 1_000, 1_000, 3_000, 5_000]);
  }

  get requestMs(): number {
    return REQUEST_FLUSHES * this.flushMs;
  }

  /** The time that these disks add to a recovery. */
  get recoveryMs(): number {
    return RECOVERY_FLUSHES * this.flushMs;
  }

  /** Slows the disks down, deposes all leaders, and requires that each group commits in a new term. */
  begin({ cluster, groups, runFor, until }: Run): void {
    const random = this.#random;
    const ids = [...cluster.nodes.keys()];
    const [slowest, share, spread] = [random.pick(ids), random.pick([0.3, 0.7, 1]), random.pick([0, 0.2, 0.9])];
    for (const id of ids) {
      if (id === slowest || random.chance(share)) cluster.node(id).faults.lastingDelay = { ms: this.flushMs, spread };
    }
    const replicated = groups.filter(({ replicas }) => replicas.size > 1);
    const hasLeader = ({ replicas }: GroupView): boolean =>
      [...replicas.values()].some(({ core }) => core?.role === 'leader');
    const terms = replicated.map(({ commitTerm }) => commitTerm);
    const cutAll = (): void => {
      for (const from of ids) for (const to of ids) if (from !== to) cluster.network.cut(from, to);
      runFor(CUT_MS);
      // A flush on the main thread may have paused a leader.
      until(() => !replicated.some(hasLeader), 'isolated leaders step down', this.flushMs + STEP_DOWN_MS);
      cluster.network.heal();
    };
    cutAll();
    if (random.chance(0.3)) {
      // Loses vote requests or votes.
      runFor(random.below(4 * this.flushMs));
      cutAll();
    }
    until(
      () => replicated.every(({ commitTerm }, at) => commitTerm > terms[at]!),
      `every group elects a leader and commits, with flushes of ${this.flushMs} ms`,
      ELECTION_FLUSHES * this.flushMs + 1_000,
    );
  }

  end(cluster: SimCluster): void {
    for (const { faults } of cluster.nodes.values()) faults.lastingDelay = undefined;
  }
}
