/** Properties of the planner, on random clusters. */
import { describe, expect, test } from 'vitest';
import { chooseReplicas, type Plan, type PlanNode, type PlanPartition, plan } from '../../src/machines/index.ts';
import { Prng } from '../raft/support/prng.ts';
import { grownCluster, nodesIn } from './support/clusters.ts';

const SEEDS = Array.from({ length: 60 }, (_, seed) => seed + 1);

function planned(nodes: readonly PlanNode[], partitions: readonly PlanPartition[], isRun = true): Plan {
  const work = plan(nodes, partitions, isRun);
  for (;;) {
    const piece = work.next();
    if (piece.done === true) return piece.value;
  }
}

/** The partitions after the moves, each of which must be possible at its turn. */
function moved(partitions: readonly PlanPartition[], { moves }: Plan): PlanPartition[] {
  const replicas = new Map(partitions.map((one) => [one.groupId, [...one.replicas]]));
  for (const { groupId, from, to } of moves) {
    const own = replicas.get(groupId)!;
    if (own.includes(to!) || (from !== undefined && !own.includes(from))) throw new Error(`${own}: ${from} to ${to}`);
    own.splice(from === undefined ? own.length : own.indexOf(from), 1, ...(to === undefined ? [] : [to]));
  }
  return partitions.map((one) => ({ ...one, replicas: replicas.get(one.groupId)! }));
}

function led(partitions: readonly PlanPartition[], { leaders }: Plan): PlanPartition[] {
  const chosen = new Map(leaders.map(({ groupId, node }) => [groupId, node]));
  return partitions.map((one) => {
    const leader = chosen.get(one.groupId) ?? one.replicas[0]!;
    expect(one.replicas).toContain(leader);
    return { ...one, replicas: [leader, ...one.replicas.filter((node) => node !== leader)] };
  });
}

/** A whole run, as the balancer makes it: the leaders are planned again after the moves. */
function balanced(nodes: readonly PlanNode[], partitions: readonly PlanPartition[]): PlanPartition[] {
  const after = moved(partitions, planned(nodes, partitions));
  const second = planned(nodes, after);
  expect(second.moves).toEqual([]);
  return led(after, second);
}

function counts(nodes: readonly PlanNode[], holders: readonly string[]): number[] {
  return nodes.map(({ id }) => holders.filter((node) => node === id).length);
}

const replicaCounts = (nodes: readonly PlanNode[], partitions: readonly PlanPartition[]): number[] =>
  counts(
    nodes,
    partitions.flatMap(({ replicas }) => replicas),
  );
const spreadOf = (values: readonly number[]): number => Math.max(...values) - Math.min(...values);

/** The fewest moves that even these numbers out to within one: the fullest nodes keep the remainder. */
function fewestMoves(numbers: readonly number[]): number {
  const total = numbers.reduce((sum, one) => sum + one, 0);
  const shareOf = (at: number): number => Math.floor(total / numbers.length) + (at < total % numbers.length ? 1 : 0);
  return [...numbers].sort((a, b) => b - a).reduce((sum, one, at) => sum + Math.max(0, one - shareOf(at)), 0);
}

function partition(groupId: number, replicas: string[], more: Partial<PlanPartition> = {}): PlanPartition {
  return { groupId, topicId: groupId, replicas, replicasWanted: replicas.length, bytes: 1, ...more };
}

describe('a run', () => {
  test.each([1, 3])(
    'in %i zones makes the fewest moves, evens out replicas and leaders, and leaves nothing',
    { tags: 'slow' },
    (zones) => {
      for (const seed of SEEDS) {
        const random = new Prng(seed);
        const before = 3 * (1 + random.below(3));
        const size = { before, after: before + 3 * (1 + random.below(3)), zones, partitions: 1 + random.below(200) };
        const { nodes, partitions } = grownCluster(random, size);
        const byZone = [...new Set(nodes.map(({ zone }) => zone))].map((zone) =>
          nodes.filter((one) => one.zone === zone),
        );
        const fewest = byZone.reduce((sum, own) => sum + fewestMoves(replicaCounts(own, partitions)), 0);
        expect(planned(nodes, partitions).moves.length, `seed ${seed}`).toBe(fewest);
        const after = balanced(nodes, partitions);
        expect(spreadOf(replicaCounts(nodes, after)), `seed ${seed}`).toBeLessThanOrEqual(1);
        const leaders = after.map(({ replicas }) => replicas[0]!);
        expect(spreadOf(counts(nodes, leaders)), `seed ${seed}`).toBeLessThanOrEqual(1);
        expect(planned(nodes, after)).toMatchObject({ moves: [], leaders: [] });
      }
    },
  );

  test('ends, overfills no disk and leaves nothing, whatever the zones, machines and disks are', {
    tags: 'slow',
  }, () => {
    for (const seed of SEEDS) {
      const random = new Prng(seed);
      const cluster = grownCluster(random, { before: 3 + random.below(4), after: 9, zones: 1, partitions: 80 });
      const total = cluster.partitions.reduce((sum, { bytes }) => sum + bytes, 0);
      const zones = 1 + random.below(4);
      const nodes = cluster.nodes.map(({ id }) => {
        const zone = `z${random.below(zones)}`;
        return { id, zone, machine: `${zone}m${random.below(3)}`, capacityBytes: total * (0.2 + random.next()) };
      });
      const { before, after } = planned(nodes, cluster.partitions);
      for (const { id, capacityBytes } of nodes) {
        expect(after.get(id)!.bytes).toBeLessThanOrEqual(Math.max(before.get(id)!.bytes, 0.7 * capacityBytes));
      }
      expect(planned(nodes, balanced(nodes, cluster.partitions))).toMatchObject({ moves: [], leaders: [] });
    }
  });

  test.each(['zone', 'machine'] as const)('separates replicas that share a %s', (domain) => {
    const nodes = nodesIn(6, 1).map((node, at) => ({ ...node, [domain]: `d${at >> 1}` }));
    const partitions = Array.from({ length: 30 }, (_, at) => partition(at, ['n1', 'n2', 'n3']));
    const after = balanced(nodes, partitions);
    const domains = new Map(nodes.map((node) => [node.id, node[domain]]));
    for (const { replicas } of after) expect(new Set(replicas.map((id) => domains.get(id))).size).toBe(3);
    expect(replicaCounts(nodes, after)).toEqual([15, 15, 15, 15, 15, 15]);
  });

  test('spreads each topic, not only the total', () => {
    const partitions = Array.from({ length: 24 }, (_, at) => partition(at, ['n1', 'n2', 'n3'], { topicId: at % 2 }));
    const after = balanced(nodesIn(6, 1), partitions).filter(({ topicId }) => topicId === 0);
    expect(replicaCounts(nodesIn(6, 1), after)).toEqual([6, 6, 6, 6, 6, 6]);
  });

  test('takes the largest replica off a disk that is almost full', () => {
    const nodes = [100, 1_000].map((capacityBytes, at) => ({ id: `n${at + 1}`, capacityBytes }));
    const partitions = [partition(1, ['n1'], { bytes: 35 }), partition(2, ['n1'], { bytes: 50 }), partition(3, ['n2'])];
    expect(planned(nodes, partitions).moves).toMatchObject([{ groupId: 2, from: 'n1', to: 'n2' }]);
  });

  test.each([
    { otherBytes: 0, bytes: 400, moves: 8 },
    { otherBytes: 5_000, bytes: 400, moves: 2 },
    { otherBytes: 7_500, bytes: 400, moves: 0 },
    { otherBytes: 7_500, bytes: 1, moves: 8 },
  ])('moves $moves replicas of size $bytes to a disk with $otherBytes of 10,000 bytes in other files', (row) => {
    const { otherBytes, bytes, moves } = row;
    const nodes = [
      { id: 'n1', capacityBytes: 1e6 },
      { id: 'n2', capacityBytes: 10_000 - otherBytes, otherBytes },
    ];
    const partitions = Array.from({ length: 16 }, (_, at) => partition(at, ['n1'], { bytes }));
    expect(planned(nodes, partitions).moves).toHaveLength(moves);
  });

  test('relieves a disk that is almost full because of other files', () => {
    const nodes = [
      { id: 'n1', capacityBytes: 25, otherBytes: 75 },
      { id: 'n2', capacityBytes: 100 },
    ];
    const partitions = [partition(1, ['n1'], { bytes: 10 })];
    expect(planned(nodes, partitions).moves).toMatchObject([{ from: 'n1', to: 'n2' }]);
  });

  test('leaves moving partitions and drained nodes alone', () => {
    const nodes = nodesIn(3, 1).map((node) => (node.id === 'n3' ? { ...node, state: 'drained' as const } : node));
    const partitions = [1, 2, 3, 4].map((groupId) => partition(groupId, ['n1'], { isMoving: groupId < 4 }));
    expect(planned(nodes, partitions).moves).toMatchObject([{ groupId: 4, to: 'n2' }]);
  });

  test('plans a large cluster in many small pieces', { tags: 'slow' }, () => {
    const { nodes, partitions } = grownCluster(new Prng(1), { before: 30, after: 60, zones: 3, partitions: 10_000 });
    expect([...plan(nodes, partitions, true)].length).toBeGreaterThan(100);
  });
});

describe('without a run', () => {
  const four = (changes: Record<string, Partial<PlanNode>>): PlanNode[] =>
    nodesIn(4, 1).map((node) => ({ ...node, ...changes[node.id] }));
  const movesOf = (nodes: PlanNode[], one: PlanPartition): string[] =>
    planned(nodes, [one], false).moves.map(({ from = '', to = '' }) => `${from}>${to}`);
  const leaving = { state: 'leaving' } as const;

  test('nothing moves, however uneven, crowded or full the nodes are', () => {
    for (const seed of SEEDS) {
      const { nodes, partitions } = grownCluster(new Prng(seed), { before: 3, after: 6, zones: 1, partitions: 30 });
      const crowded = nodes.map((node, at) => ({ ...node, zone: `z${at >> 1}`, ...(at < 3 && { capacityBytes: 1 }) }));
      expect(planned(crowded, partitions, false)).toMatchObject({ moves: [], leaders: [], unplaced: 0 });
    }
  });

  test('a leaving node gives its replica to its replacement, or to another zone', () => {
    const one = partition(1, ['n1', 'n2']);
    expect(movesOf(four({ n1: { ...leaving, replacedBy: 'n4' } }), one)).toEqual(['n1>n4']);
    expect(movesOf(four({ n1: leaving, n4: { zone: 'other' } }), one)).toEqual(['n1>n4']);
    expect(movesOf(four({ n1: leaving, n3: { state: 'drained' } }), one)).toEqual(['n1>n4']);
  });

  test('a replica waits for a node that is full or down, and is dropped only when no node lacks one', () => {
    const one = partition(1, ['n1', 'n2', 'n3']);
    for (const n4 of [{ capacityBytes: 0 }, { isDown: true }]) {
      expect(planned(four({ n1: leaving, n4 }), [one], false)).toMatchObject({ moves: [], unplaced: 1 });
    }
    const all = partition(1, ['n1', 'n2', 'n3', 'n4']);
    expect(movesOf(four({ n1: leaving }), all)).toEqual(['n1>']);
    expect(planned(four({ n1: { state: 'emptied' } }), [all], false)).toMatchObject({ moves: [], unplaced: 1 });
  });

  test('a partition gets the number of replicas that it should have, and loses those that are down first', () => {
    expect(movesOf(four({}), partition(1, ['n1'], { replicasWanted: 3 }))).toEqual(['>n2', '>n3']);
    const surplus = partition(1, ['n1', 'n2', 'n3'], { replicasWanted: 2 });
    expect(movesOf(four({ n2: { isDown: true } }), surplus)).toEqual(['n2>']);
  });
});

describe('new partitions', () => {
  const six = nodesIn(6, 3).map((node) => ({ ...node, replicas: 0, leaders: 0, reluctance: 0 }));

  test('have a replica in each zone, and even numbers of replicas and leaders', () => {
    const chosen = chooseReplicas(six, 12, 3);
    for (const ids of chosen)
      expect(new Set(six.flatMap(({ id, zone }) => (ids.includes(id) ? zone : []))).size).toBe(3);
    expect(counts(six, chosen.flat())).toEqual([6, 6, 6, 6, 6, 6]);
    const leaders = chosen.map(([leader]) => leader!);
    expect(counts(six, leaders)).toEqual([2, 2, 2, 2, 2, 2]);
  });

  test('avoid a zone whose nodes are down while there are enough others', () => {
    const nodes = six.map((node) => (node.zone === 'z0' ? { ...node, reluctance: 1 } : node));
    expect(counts(nodes, chooseReplicas(nodes, 4, 3).flat())).toEqual([0, 3, 3, 0, 3, 3]);
    expect(new Set(chooseReplicas(nodes, 1, 6)[0]).size).toBe(6);
  });
});
