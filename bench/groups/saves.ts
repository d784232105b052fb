/** Saves the positions of many partitions at once, and counts what that adds to the logs of the cluster. */
import type { GroupSubscription } from '../../src/client/index.ts';
import type { BenchCluster, Look } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, nameOfRepeat } from '../scenario.ts';
import { type Distribution, distributionOf } from '../statistics.ts';

const TOPIC = 'saves';
/** The number of saves, and of appends, per repeat. */
const CALLS = 200;
/** Each entry is stored by every node. */
const TARGET_ENTRIES = 1;

export async function saves(
  context: BenchContext,
  cluster: BenchCluster,
  { partitions, repeats }: { readonly partitions: number; readonly repeats: number },
): Promise<Figure[]> {
  await cluster.createTopic(TOPIC, partitions);
  const topic = (await connectTo(context, cluster)).topic(TOPIC);
  let subscription!: GroupSubscription<Uint8Array>;
  await new Promise<unknown>((onGained) => {
    subscription = topic.subscribe({ group: TOPIC, saveMs: false, onGained });
  });
  const entries: number[] = [];
  const saved: Distribution[] = [];
  const appended: Distribution[] = [];
  let next = 0;
  const save = (): Promise<void> => {
    next++;
    return subscription.save(new Map(Array.from({ length: partitions }, (_, partition) => [partition, next])));
  };
  for (let repeat = 0; repeat <= repeats; repeat++) {
    const before = await cluster.look();
    const saving = await oneByOne(save);
    const added = (entriesOf(await cluster.look()) - entriesOf(before)) / cluster.nodes.length / CALLS;
    const appending = await oneByOne(() => topic.append({ value: new Uint8Array(1), partition: 0 }));
    context.log(
      `${nameOfRepeat(repeat)}: ${added.toFixed(2)} entries a save; p50 of a save ${saving.p50.toFixed(2)} ms, ` +
        `of an append ${appending.p50.toFixed(2)} ms`,
    );
    if (repeat === 0) continue;
    entries.push(added);
    saved.push(saving);
    appended.push(appending);
  }
  await subscription.close();
  const name = `saving ${partitions} positions`;
  const time = (label: string, samples: readonly number[]): Figure =>
    figureOf({ name: label, unit: 'ms', better: 'lower' }, samples);
  return [
    figureOf({ name: `${name}: log entries`, unit: 'entries', better: 'lower', target: TARGET_ENTRIES }, entries),
    time(
      `${name}: p50`,
      saved.map(({ p50 }) => p50),
    ),
    time(
      `${name}: p99`,
      saved.map(({ p99 }) => p99),
    ),
    time(
      'appending one record in turn with it: p50',
      appended.map(({ p50 }) => p50),
    ),
  ];
}

/** The duration of each call in ms. */
async function oneByOne(call: () => Promise<unknown>): Promise<Distribution> {
  const times: number[] = [];
  while (times.length < CALLS) {
    const begunMs = performance.now();
    await call();
    times.push(performance.now() - begunMs);
  }
  return distributionOf(times);
}

function entriesOf({ nodes }: Look): number {
  return nodes.reduce((sum, { scrape }) => sum + (scrape.get('logdrive_wal_flush_entries_sum') ?? 0), 0);
}
