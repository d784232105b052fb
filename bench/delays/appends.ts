/** The loads of appends in the scenario `delays`. Each uses a new topic, and checks that it holds all records. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client, Topic } from '../../src/client/index.ts';
import { VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { inLanes, timed } from '../peers/pace.ts';
import { Schedule } from '../schedule.ts';
import { type Distribution, distributionOf } from '../statistics.ts';

const SMALL = { value: makeValues(1, 100)[0]! };
const BULK = { bytes: 1_024, partitions: 12, smallPerSecond: 20, rampMs: 500 } as const;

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

/** Small appends to one topic, while each of `loaders` fills the partitions of another as fast as it can. */
export async function besideBulk(
  client: Client,
  loaders: readonly Client[],
  seconds: number,
): Promise<{ readonly ms: Distribution; readonly megabytesPerSecond: number }> {
  const values = makeValues(VALUES, BULK.bytes);
  let megabytesPerSecond = 0;
  const ms = await durationsOf(client, async (small) => {
    let tookMs = new Float64Array();
    await onNewTopic(client, BULK.partitions, async ({ name }) => {
      let isMeasuring = true;
      const measure = async (): Promise<void> => {
        // The producers first fill their buffers, which blocks this process.
        await delay(BULK.rampMs);
        const count = Math.ceil(BULK.smallPerSecond * seconds);
        const running = new Schedule(BULK.smallPerSecond).run(count, () => small.append(SMALL));
        tookMs = Float64Array.from(await running.finally(() => (isMeasuring = false)));
      };
      let sent = 0;
      const fill = async (loader: Client): Promise<void> => {
        const producer = loader.topic(name).producer();
        while (isMeasuring) if (!producer.enqueue({ value: values[sent++ % VALUES]! })) await producer.drained();
        await producer.close();
      };
      const bulk = await timed(() => Promise.all([measure(), ...loaders.map(fill)]).then(() => sent));
      megabytesPerSecond = (bulk.records * BULK.bytes) / bulk.seconds / 1e6;
      return sent;
    });
    return tookMs;
  });
  return { ms, megabytesPerSecond };
}
