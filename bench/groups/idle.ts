/** The processor time that many idle groups, each with one consumer, cost the nodes. */
import { setTimeout as delay } from 'node:timers/promises';
import type { GroupSubscription } from '../../src/client/index.ts';
import type { BenchCluster } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { type Figure, figureOf } from '../result.ts';
import type { BenchContext } from '../scenario.ts';

const TOPIC = 'idle-groups';
const GROUPS_A_CONNECTION = 100;
/** The time to wait for background work after many changes, such as compilation and garbage collection. */
const SETTLE_MS = 15_000;
const TARGET_PERCENT = 1;
const TARGET_GROUPS = 1_000;

export async function idleGroups(
  context: BenchContext,
  cluster: BenchCluster,
  { groups, seconds }: { readonly groups: number; readonly seconds: number },
): Promise<Figure[]> {
  if (groups === 0) return [];
  await cluster.createTopic(TOPIC);
  const before = await percentOfCore(cluster, seconds);
  for (let first = 0; first < groups; first += GROUPS_A_CONNECTION) {
    // Clients prefer the first server of their list, and those of many programs are spread over the nodes.
    const at = (first / GROUPS_A_CONNECTION) % cluster.servers.length;
    const servers = [...cluster.servers.slice(at), ...cluster.servers.slice(0, at)];
    const topic = (await connectTo(context, { servers })).topic(TOPIC);
    const subscriptions = Array.from(
      { length: Math.min(GROUPS_A_CONNECTION, groups - first) },
      (_, nth): GroupSubscription<Uint8Array> => topic.subscribe({ group: `idle-${first + nth}` }),
    );
    await Promise.all(subscriptions.map((subscription) => subscription.started()));
  }
  context.log(`${groups} groups have a consumer`);
  const after = await percentOfCore(cluster, seconds);
  const target = groups >= TARGET_GROUPS ? { target: TARGET_PERCENT } : {};
  const spec = { unit: '%', better: 'lower' } as const;
  return [
    figureOf({ name: 'no group: of one core, a node', ...spec }, before),
    figureOf(
      { name: `${groups} idle groups add`, ...spec, ...target },
      after.map((percent, at) => percent - before[at]!),
    ),
  ];
}

/** The CPU use of each node, in percent of one core. */
async function percentOfCore(cluster: BenchCluster, seconds: number): Promise<number[]> {
  await delay(SETTLE_MS);
  const before = await cluster.look();
  await delay(seconds * 1_000);
  return cluster
    .useBetween(before, await cluster.look())
    .filter(({ name }) => name !== 'client')
    .map(({ cpuSeconds, elapsedSeconds }) => (100 * cpuSeconds) / elapsedSeconds);
}
