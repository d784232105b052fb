/**
 * Faults of leaders. A leader is cut off from the other nodes but not from its clients, in the ways that let it believe
 * longest that it still leads. Or a replica finds its log damaged while it cannot request a good copy.
 */
import type { Partition } from '../../../src/partition/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { SimNode } from '../world/cluster.ts';
import { framesOf, spareSegments } from './disk-faults.ts';
import { awhile, type Fault, type FaultWorld, jumpClock } from './fault.ts';
import { damageFile } from './log-files.ts';

/**
 * Delay of the replies to heartbeats. The voters hear nothing more from the leader after the first of them; it still
 * leads when they arrive, and the voters have not elected another leader yet.
 */
const LATE_MS = 190;
const HEARD_MS = 50;
const HOUR_MS = 3_600_000;
const LOOK_MS = 1;
/** Time between two checks for a candidate's new term. */
const SOON_MS = 0.2;
/** The number of checks before the fault gives up. */
const LOOKS_MAX = 200;

interface Leader {
  readonly node: SimNode;
  readonly partition: Partition;
  readonly others: readonly string[];
}

/** Leaders of groups that can elect another one. */
function leaders({ cluster, nodeIds }: FaultWorld): Leader[] {
  return [...cluster.running()].flatMap((node) =>
    [...node.partitions.values()]
      .filter(
        ({ groupId, role, membership, isClosed }) =>
          groupId > 0 && role === 'leader' && membership.voters.length > 2 && !isClosed,
      )
      .map((partition) => ({ node, partition, others: nodeIds.filter((id) => id !== node.id) })),
  );
}

/** Cuts both directions, or one of them. */
function cutOff(
  { cluster, later }: FaultWorld,
  { node, others }: Leader,
  ways: 'both' | 'in' | 'out',
  forMs: number,
): void {
  const network = others.flatMap((other): [string, string][] => [
    ...(ways === 'out' ? [] : [[other, node.id] as [string, string]]),
    ...(ways === 'in' ? [] : [[node.id, other] as [string, string]]),
  ]);
  for (const [from, to] of network) cluster.network.cut(from, to);
  later(forMs, () => {
    for (const [from, to] of network) cluster.network.restore(from, to);
  });
}

/** Runs `act` as soon as the condition holds, or not at all after LOOKS_MAX checks. */
function once(world: FaultWorld, everyMs: number, condition: () => boolean, act: () => void, looks = LOOKS_MAX): void {
  if (condition()) act();
  else if (looks > 0) world.later(everyMs, () => once(world, everyMs, condition, act, looks - 1));
}

function isLinked({ cluster, nodeIds }: FaultWorld, id: string): boolean {
  return cluster.isUp(id) && nodeIds.every((other) => other === id || cluster.peers.node(id)?.isUp(other) === true);
}

type Way = (world: FaultWorld, leader: Leader, random: Prng) => void;

const WAYS: Readonly<Record<'silent' | 'noticed' | 'late-answers' | 'transfer' | 'clock', Way>> = {
  silent: (world, leader, random) => cutOff(world, leader, 'both', 500 + random.below(1_000)),
  // The others notice the closed links and elect a new leader at once.
  noticed(world, leader, random) {
    cutOff(world, leader, 'both', 500 + random.below(1_000));
    for (const other of leader.others) world.cluster.peers.disconnect(leader.node.id, other);
  },
  // The leader gets old replies and then nothing. A lease counted from the reply would be too long.
  'late-answers'(world, leader, random) {
    for (const other of leader.others) world.cluster.network.stall(other, leader.node.id, LATE_MS);
    world.later(HEARD_MS, () => cutOff(world, leader, 'out', 700 + random.below(500)));
    world.later(LATE_MS + 10, () => cutOff(world, leader, 'in', 600));
  },
  // The leader has begun a transfer and does not learn that it succeeded.
  transfer(world, leader, random) {
    const { node, partition } = leader;
    const voters = partition.membership.voters.filter((id) => id !== node.id && world.nodeIds.includes(id));
    if (voters.length === 0) return;
    const to = random.pick(voters);
    const forMs = 300 + random.below(500);
    const { term, groupId } = partition;
    node.process?.in(0, 'world', () => void partition.transferTo(to));
    once(
      world,
      SOON_MS,
      () => (world.cluster.node(to).partitions.get(groupId)?.term ?? 0) > term,
      () => {
        cutOff(world, leader, 'in', forMs);
      },
    );
  },
  // The leader's wall clock goes back first.
  clock(world, leader, random) {
    const skewMs = leader.node.faults.wallSkewMs - random.below(HOUR_MS);
    if (!world.needsClocks) jumpClock(world.cluster, leader.node, skewMs);
    world.later(100, () => cutOff(world, leader, 'both', 500 + random.below(500)));
  },
};

/** A deposed leader crashes while it replaces the entries that only it has flushed, or just afterward. */
export const CRASH_AFTER_CUT: Fault = {
  name: 'crash-after-cut',
  everyMs: 1_000,
  strike(world, random) {
    const { cluster, later } = world;
    const known = leaders(world);
    if (known.length === 0) return false;
    // The busiest partition is the likeliest to accept entries meanwhile.
    const leader = known.reduce((a, b) => (a.partition.reads.appliedIndex < b.partition.reads.appliedIndex ? b : a));
    const { node, partition, others } = leader;
    const { term } = partition;
    cutOff(world, leader, 'both', 300);
    for (const other of others) cluster.peers.disconnect(node.id, other);
    const crash = (): void => void cluster.restart(node.id, random.pick(['kill', 'power']), 10);
    const isDeposed = (): boolean => partition.term > term;
    once(world, 5, isDeposed, () => later(random.below(150), crash));
    return true;
  },
};

export const LEADER_FAULTS: readonly Fault[] = [
  {
    name: 'leader-cut-off',
    everyMs: 900,
    strike(world, random) {
      const known = leaders(world);
      if (known.length === 0) return false;
      const way = random.pick(Object.values(WAYS));
      way(world, random.pick(known), random);
      return true;
    },
  },
  {
    // The replica receives messages but cannot send any, so no peer can repair it. Until then it must neither vote nor
    // acknowledge entries.
    name: 'damaged-cut-off',
    everyMs: 1_200,
    strike(world, random) {
      const { cluster, harm, nodeIds, later } = world;
      const node = cluster.node(harm.unlucky);
      const files = spareSegments(world).filter((path) => framesOf(node.disk.peek(path)).length > 1);
      if (node.process === undefined || files.length === 0) return false;
      cluster.restart(node.id, 'kill', 5);
      const path = random.pick(files);
      const frames = framesOf(node.disk.peek(path));
      if (frames.length < 2) return false;
      damageFile(harm, node, path, (bytes) => {
        const from = frames[0]!;
        bytes[from + random.below(frames.at(-1)! - from)]! ^= 1 << random.below(8);
      });
      once(
        world,
        LOOK_MS,
        () => isLinked(world, node.id),
        () => {
          const others = nodeIds.filter((id) => id !== node.id);
          for (const other of others) cluster.network.cut(node.id, other);
          later(awhile(random) + 400, () => {
            for (const other of others) cluster.network.restore(node.id, other);
          });
        },
      );
      return true;
    },
  },
];

/** Maximum duration of a flush that begins while the leader is cut off: most end after it is connected again. */
const SLOW_MS = 3_000;

/** A generation of its own (all.ts). */
export const WRITING_LEADER_FAULTS: readonly Fault[] = [
  {
    // The leader accepts appends while the others elect another one. It learns which entries were committed instead
    // while it still writes its own.
    name: 'writing-leader-cut-off',
    everyMs: 900,
    strike(world, random) {
      const known = leaders(world);
      if (known.length === 0) return false;
      const leader = random.pick(known);
      const { faults } = leader.node;
      const forMs = 400 + random.below(600);
      faults.slowMs = SLOW_MS;
      cutOff(world, leader, 'both', forMs);
      for (const other of leader.others) world.cluster.peers.disconnect(leader.node.id, other);
      world.later(forMs, () => {
        faults.slowMs = 0;
      });
      return true;
    },
  },
];
