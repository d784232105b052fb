/** Many consumers of one group: the time until every partition is read again after one joins, leaves or is killed. */
import type { BenchCluster } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, nameOfRepeat } from '../scenario.ts';
import { type ConsumerProcess, GroupConsumers } from './consumers.ts';

const TOPIC = 'rebalance';
const PROCESSES = 3;
const TARGET_MS = 2_000;
const TARGET_CONSUMERS = 100;

export interface RebalanceOptions {
  readonly consumers: number;
  readonly partitions: number;
  readonly sessionMs: number;
  readonly repeats: number;
}

export async function rebalance(
  context: BenchContext,
  cluster: BenchCluster,
  { consumers, partitions, sessionMs, repeats }: RebalanceOptions,
): Promise<Figure[]> {
  await cluster.createTopic(TOPIC, partitions);
  const topic = (await connectTo(context, cluster)).topic(TOPIC);
  const group = new GroupConsumers(context.cleanup, partitions);
  const start = (count: number): Promise<ConsumerProcess> =>
    group.start({ servers: cluster.servers, topic: TOPIC, group: TOPIC, consumers: count, sessionMs });
  /** Measures one change, and checks that every partition is read. */
  const timed = async (change: () => Promise<void> | void, expected: number): Promise<number> => {
    const begunMs = performance.now();
    await change();
    await group.settled(expected);
    const tookMs = performance.now() - begunMs;
    await group.receive((partition) => topic.append({ value: new Uint8Array(1), partition }));
    return tookMs;
  };

  // All consumers but one stay in the group. That one joins, leaves and is killed.
  const others = consumers - 1;
  const processes: ConsumerProcess[] = [];
  for (let at = 0; at < PROCESSES; at++) {
    processes.push(await start(Math.floor((others + at) / PROCESSES)));
  }
  const startedMs = await timed(() => {
    for (const each of processes) each.send('join');
  }, others);
  context.log(`${others} consumers read ${partitions} partitions after ${startedMs.toFixed(0)} ms`);

  const [joined, left, killed]: [number[], number[], number[]] = [[], [], []];
  for (let repeat = 0; repeat <= repeats; repeat++) {
    const one = await start(1);
    const joinedMs = await timed(() => one.send('join'), consumers);
    const leftMs = await timed(() => one.send('leave'), others);
    await timed(() => one.send('join'), consumers);
    const killedMs = await timed(() => one.kill(), others);
    context.log(
      `${nameOfRepeat(repeat)}: joined ${joinedMs.toFixed(0)} ms, left ${leftMs.toFixed(0)} ms, ` +
        `killed ${killedMs.toFixed(0)} ms with a session of ${sessionMs} ms`,
    );
    if (repeat === 0) continue;
    joined.push(joinedMs);
    left.push(leftMs);
    killed.push(killedMs - sessionMs);
  }
  const target = consumers >= TARGET_CONSUMERS && partitions >= consumers ? { target: TARGET_MS } : {};
  const spec = { unit: 'ms', better: 'lower' } as const;
  return [
    figureOf({ name: `${others} consumers start together`, ...spec }, [startedMs]),
    figureOf({ name: `one joins ${others}`, ...spec, ...target }, joined),
    figureOf({ name: `one of ${consumers} leaves`, ...spec, ...target }, left),
    figureOf({ name: `one of ${consumers} is killed, less its session`, ...spec, ...target }, killed),
  ];
}
