/** How long elections take while flushes take longer than an election timeout. */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import { LogError } from '../../src/protocol/index.ts';
import { pairwise } from '../support/pairwise.ts';
import { killAll } from './support/endings.ts';
import type { SimCluster } from './support/sim-cluster.ts';
import { append, IDS, type Slow, slowCluster } from './support/slow-cluster.ts';

const FIVE = [...IDS, 'n4', 'n5'];
const SEEDS = [10, 30];
afterEach(killAll);

/** Loses all messages until every leader is deposed. */
async function cutAll({ nodes, cut, time }: SimCluster): Promise<void> {
  for (const from of nodes.keys()) for (const to of nodes.keys()) cut.add(`${from}>${to}`);
  await time.advance(1_000);
  cut.clear();
}

/** The time until an append is acknowledged, or more than `limitMs`. */
async function msToAck(cluster: SimCluster, limitMs: number): Promise<number> {
  const beganMs = cluster.time.nowMs;
  while (cluster.time.nowMs - beganMs <= limitMs) {
    const result = await cluster.wait(append(cluster, 'n2', 'x')).catch((error: unknown) => error);
    if (!(result instanceof Error)) break;
    if (!LogError.is(result)) throw result;
  }
  return cluster.time.nowMs - beganMs;
}

type Trigger = (slow: Slow, slowDown: () => void, ms: number) => Promise<void>;

const TRIGGERS = {
  async 'the leader slows down first'({ cluster, flushMs }, slowDown, ms) {
    flushMs.set('n1', ms);
    await cluster.wait(append(cluster, 'n1', 'x'));
    slowDown();
    await cluster.time.advance(450);
  },
  async 'the leader dies'({ cluster }, slowDown) {
    slowDown();
    cluster.kill('n1');
  },
  async 'all links fail'({ cluster }, slowDown) {
    slowDown();
    await cutAll(cluster);
  },
  async 'votes are lost'({ cluster }, slowDown, ms) {
    slowDown();
    await cutAll(cluster);
    await cluster.time.advance(4 * ms - 300);
    await cutAll(cluster);
  },
} satisfies Record<string, Trigger>;

const SHAPES: { ids: string[]; fast: string[] }[] = [
  { ids: IDS, fast: [] },
  { ids: IDS, fast: ['n3'] },
  { ids: FIVE, fast: [] },
  { ids: FIVE, fast: ['n3', 'n4'] },
];
const RUNS = pairwise(
  SHAPES.flatMap((shape) =>
    Object.values<Trigger>(TRIGGERS).flatMap((trigger) =>
      [500, 5_000].flatMap((ms) => SEEDS.map((seed) => ({ shape, trigger, ms, seed }))),
    ),
  ),
);

describe.each(SHAPES)('$ids.length replicas, $fast.length with a fast disk,', (shape) => {
  const { ids, fast } = shape;

  test.each(Object.entries<Trigger>(TRIGGERS))('acknowledge within 12 flushes and 1 s after %s', async (_, trigger) => {
    expect.hasAssertions();
    for (const { ms, seed } of RUNS.filter((run) => run.shape === shape && run.trigger === trigger)) {
      const slow = await slowCluster({ ids, seed, quiesceTicks: seed === 10 ? 0 : 100 });
      const slowDown = (): void => {
        for (const id of ids) if (!fast.includes(id)) slow.flushMs.set(id, ms);
      };
      await trigger(slow, slowDown, ms);
      const limitMs = 12 * ms + 1_000;
      expect(await msToAck(slow.cluster, limitMs), `seed ${seed}, flushes of ${ms} ms`).toBeLessThanOrEqual(limitMs);
    }
  });
});

test.each(Object.entries<Trigger>(TRIGGERS))(
  'with flushes of 500 ms, 300 partitions have leaders within 45 s after %s',
  async (_, trigger) => {
    const slow = await slowCluster({ partitions: 150, quiesceTicks: 100 });
    const { cluster, flushMs } = slow;
    await cluster.createTopic('u', { partitions: 150 });
    await cluster.time.advance(2_000);
    const slowDown = (): void => {
      for (const id of IDS) flushMs.set(id, 500);
    };
    await trigger(slow, slowDown, 500);
    // The listing of a crowded node may wait 100 ms for the leaders.
    await cluster.time.advance(44_900);
    const { topics } = await cluster.wait(cluster.broker('n2').run('listTopics', {}), 200);
    const partitions = topics.flatMap((topic) => topic.partitions);
    expect(partitions.filter(({ leader }) => leader && cluster.node(leader).broker)).toHaveLength(300);
  },
);
