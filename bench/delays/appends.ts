/** The loads of appends in the scenario `delays`. Each uses a new topic, and checks that it holds all records. */
import type { Client, Topic } from '../../src/client/index.ts';
import { makeValues } from '../payload.ts';
import { inLanes } from '../peers/pace.ts';
import { Schedule } from '../schedule.ts';
import { type Distribution, distributionOf } from '../statistics.ts';
import type { BulkLoad } from './bulk-load.ts';

const SMALL = { value: makeValues(1, 100)[0]! };
const BULK = { partitions: 12, smallPerSecond: 20 } as const;

type Bytes = Topic<Uint8Array, Uint8Array>;

let topics = 0;

/** @param load Returns the number of its acknowledged records. */
async function onNewTopic(client: Client, partitions: number, load: (topic: Bytes) => Promise<number>): Promise<void> {
  const name = `appends-${topics++}`;
  await client.admin.createTopic({ name, partitions });
  // The first append finds the leader.
  await client.topic(name).append(SMALL);
  const acknowledged = 1 + (await load(client.topic(name)));
  const tails = await Promise.all(Array.from({ length: partitions }, (_, at) => client.topic(name).tail(at)));
  const stored = tails.reduce((sum, { offset }) => sum + offset, 0);
  if (stored !== acknowledged) throw new Error(`${name} holds ${stored} records, ${acknowledged} were acknowledged`);
  await client.admin.deleteTopic(name);
}

/** @param load Returns one duration for each of its records, in ms. */
async function durationsOf(client: Client, load: (topic: Bytes) => Promise<ArrayLike<number>>): Promise<Distribution> {
  let tookMs: ArrayLike<number> = [];
  await onNewTopic(client, 1, async (topic) => {
    tookMs = await load(topic);
    return tookMs.length;
  });
  return distributionOf(tookMs);
}

/** Each caller awaits its `append()`, and then makes the next. */
export function loopingAppends(client: Client, callers: number, seconds: number): Promise<Distribution> {
  return durationsOf(client, async (topic) => {
    const tookMs: number[] = [];
    await inLanes(callers, seconds, async () => {
      const begunMs = performance.now();
      await topic.append(SMALL);
      tookMs.push(performance.now() - begunMs);
      return 1;
    });
    return tookMs;
  });
}

export function steadySends(client: Client, perSecond: number, seconds: number): Promise<Distribution> {
  return durationsOf(client, async (topic) => {
    const producer = topic.producer();
    const tookMs = await new Schedule(perSecond).run(Math.ceil(perSecond * seconds), () => producer.send(SMALL));
    await producer.close();
    return tookMs;
  });
}

/** Small appends to one topic, while `load` fills the partitions of another. */
export async function besideBulk(
  client: Client,
  load: BulkLoad,
  seconds: number,
): Promise<{ readonly ms: Distribution; readonly megabytesPerSecond: number }> {
  let megabytesPerSecond = 0;
  const ms = await durationsOf(client, async (small) => {
    let tookMs: ArrayLike<number> = [];
    await onNewTopic(client, BULK.partitions, async ({ name }) => {
      const bulk = await load(name, async () => {
        const count = Math.ceil(BULK.smallPerSecond * seconds);
        tookMs = await new Schedule(BULK.smallPerSecond).run(count, () => small.append(SMALL));
      });
      megabytesPerSecond = bulk.megabytesPerSecond;
      return bulk.records;
    });
    return tookMs;
  });
  return { ms, megabytesPerSecond };
}
