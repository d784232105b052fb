/**
 * Reads a topic from the start to the tail without a group and in a group, alternately. The time begins with the first
 * record, so that joining the group is not part of it.
 */
import type { Subscription } from '../../src/client/index.ts';
import type { BenchCluster } from '../bench-cluster.ts';
import { connectTo, openProducer, produceAll, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, nameOfRepeat } from '../scenario.ts';

const TOPIC = 'group-rate';
const SIZE = 100;
const TARGET_RATIO = 0.9;

const WAYS = [
  { name: 'for await (record)', group: 'records', read: readRecords },
  { name: 'batches()', group: 'batches', read: readBatches },
] as const;

export async function rate(
  context: BenchContext,
  cluster: BenchCluster,
  { records, repeats }: { readonly records: number; readonly repeats: number },
): Promise<Figure[]> {
  await cluster.createTopic(TOPIC);
  const client = await connectTo(context, cluster);
  const values = makeValues(VALUES, SIZE);
  const producer = await openProducer(client, { topic: TOPIC, values });
  await produceAll(producer, values, records - 1);
  await producer.close();
  const topic = client.topic(TOPIC);
  const figures: Figure[] = [];
  for (const { name, group, read } of WAYS) {
    const alone: number[] = [];
    const grouped: number[] = [];
    for (let repeat = 0; repeat <= repeats; repeat++) {
      const measure = {
        alone: async () => alone.push(await read(topic.subscribe({ from: 'earliest' }), records)),
        grouped: async () => grouped.push(await read(topic.subscribe({ group: `${group}-${repeat}` }), records)),
      };
      const order = repeat % 2 === 0 ? (['alone', 'grouped'] as const) : (['grouped', 'alone'] as const);
      for (const which of order) await measure[which]();
      context.log(
        `${nameOfRepeat(repeat)}, ${name}: ${Math.round(alone.at(-1)!)} records/s alone, ` +
          `${Math.round(grouped.at(-1)!)} in a group`,
      );
    }
    const ratios = grouped.map((perSecond, at) => perSecond / alone[at]!).slice(1);
    const spec = { unit: 'records/s', better: 'higher' } as const;
    figures.push(
      figureOf({ name: `${name}, without a group`, ...spec }, alone.slice(1)),
      figureOf({ name: `${name}, in a group`, ...spec }, grouped.slice(1)),
      figureOf(
        { name: `${name}, share of the rate without`, unit: '', better: 'higher', target: TARGET_RATIO },
        ratios,
      ),
    );
  }
  return figures;
}

/** @returns records per second. */
async function readRecords(subscription: Subscription<Uint8Array>, records: number): Promise<number> {
  let begunMs = 0;
  let next = 0;
  for await (const { offset } of subscription) {
    if (next === 0) begunMs = performance.now();
    expectOffset(offset, next++);
    if (next === records) break;
  }
  return perSecond(records, begunMs);
}

async function readBatches(subscription: Subscription<Uint8Array>, count: number): Promise<number> {
  let begunMs = 0;
  let next = 0;
  for await (const { records } of subscription.batches()) {
    if (next === 0) begunMs = performance.now();
    for (const { offset } of records) expectOffset(offset, next++);
    if (next === count) break;
  }
  return perSecond(count, begunMs);
}

function expectOffset(offset: number, due: number): void {
  if (offset !== due) throw new Error(`offset ${offset} where ${due} was due`);
}

function perSecond(records: number, begunMs: number): number {
  return (records * 1_000) / (performance.now() - begunMs);
}
