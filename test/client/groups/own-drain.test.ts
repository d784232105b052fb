/** Loops over a group, and handlers of schedules, that start their own shutdown. */
// @module-tag slow
import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Client, type GroupSubscription, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

const SLOW_MS = 3_000;
let topics = 0;

/** A group with three records, each in its own batch. */
async function scene(client = connect(), saveMs: number | false = 60_000) {
  topics += 1;
  const name = `orders-${topics}`;
  const { admin } = connect();
  await admin.createTopic({ name });
  const topic = client.topic(name, utf8);
  for (const value of 'abc') await topic.append({ value });
  const group = async () => {
    const { partitions, consumers } = await admin.describeGroup(name);
    return { next: partitions[0]?.next, consumers: consumers.length };
  };
  return { client, topic, group, subscription: topic.subscribe({ group: name, saveMs }) };
}

interface Scene {
  readonly client: Client;
  readonly subscription: GroupSubscription<string, string>;
}

const DRAINS: Record<string, (given: Scene) => Promise<unknown>> = {
  'subscription.drain()': ({ subscription }) => subscription.drain(),
  'client.drain()': ({ client }) => client.drain(),
  'a function that drains both': async ({ client, subscription }) => {
    await sleep(10);
    await Promise.all([subscription.drain(), client.drain()]);
  },
};

describe.each(Object.entries(DRAINS))('%s', (_, drain) => {
  test('started in the loop, keeps the client open, and saves the current record when the loop ends', async () => {
    const given = await scene();
    const seen: string[] = [];
    let drained: Promise<unknown> | undefined;
    for await (const { value } of given.subscription) {
      if (seen.push(value) < 2) continue;
      drained = drain(given);
      await sleep(SLOW_MS);
      await given.topic.append({ value: 'the client is still open' });
    }
    await drained;
    expect([seen, await given.group()]).toEqual([['a', 'b'], { next: 2, consumers: 0 }]);
  });

  test('started in a loop over batches, which then breaks, leaves the batch to the next consumer', async () => {
    const given = await scene();
    let drained: Promise<unknown> | undefined;
    for await (const { offset } of given.subscription.batches()) {
      if (offset === 0) continue;
      drained = drain(given);
      await sleep(SLOW_MS);
      break;
    }
    await drained;
    expect(await given.group()).toEqual({ next: 1, consumers: 0 });
  });

  test('started by the loop, but awaited elsewhere, waits for the current record', async () => {
    const given = await scene();
    let drained: Promise<unknown> | undefined;
    for await (const _ of given.subscription) {
      drained = (async () => {
        await drain(given);
        return await given.group();
      })();
      await sleep(SLOW_MS);
    }
    expect(await drained).toEqual({ next: 1, consumers: 0 });
  });

  test('awaited by the caller of the loop, waits for the current record', async () => {
    const given = await scene();
    let isBusy = false;
    const loop = (async () => {
      for await (const _ of given.subscription) {
        isBusy = true;
        await sleep(SLOW_MS);
      }
    })();
    await eventually(() => isBusy, { what: 'the first record' });
    await drain(given);
    expect(await given.group()).toEqual({ next: 1, consumers: 0 });
    await loop;
  });
});

describe('a drain waits for a record in the background', () => {
  test.each(['Readable.from()', 'pipeline()'])('of a subscription that was given to %s', async (how) => {
    const { client, subscription, group } = await scene(connect(), false);
    await subscription.started();
    await subscription.save();
    let written = 0;
    const write = (_: unknown, __: unknown, done: () => void): void => {
      written += 1;
      void sleep(SLOW_MS).then(() => done());
    };
    const source = how === 'pipeline()' ? subscription : Readable.from(subscription);
    const piped = pipeline(source, new Writable({ objectMode: true, highWaterMark: 1, write }));
    await eventually(() => written > 0, { what: 'the first record' });
    await client.drain();
    expect([client.state, (await group()).consumers]).toEqual(['closed', 0]);
    await piped;
  });

  test.each(['the subscription', 'a generator'])('that its caller took from %s with next()', async (source) => {
    const { client, subscription, group } = await scene();
    async function* generator(): AsyncGenerator<unknown> {
      for await (const record of subscription) yield record;
    }
    const records = source === 'a generator' ? generator() : subscription[Symbol.asyncIterator]();
    await records.next();
    void sleep(SLOW_MS).then(() => records.next());
    await client.drain();
    expect(await group()).toEqual({ next: 1, consumers: 0 });
  });
});

test('a loop that races its work against the shutdown finishes that work', async () => {
  const { subscription } = await scene();
  const shutdown = (async () => {
    await sleep(SLOW_MS / 2);
    await subscription.drain();
  })();
  const winners: unknown[] = [];
  for await (const _ of subscription) winners.push(await Promise.race([sleep(60_000, 'work'), shutdown]));
  expect(winners).toEqual(['work']);
});

test('a function that drains its earlier call before it loops waits for the record of that call', async () => {
  const { subscription, group } = await scene();
  let isBusy = false;
  async function consume(isReplacement: boolean): Promise<void> {
    if (isReplacement) await subscription.drain();
    else {
      for await (const _ of subscription) {
        isBusy = true;
        await sleep(SLOW_MS);
      }
    }
  }
  const first = consume(false);
  await eventually(() => isBusy, { what: 'the first record' });
  await consume(true);
  expect(await group()).toEqual({ next: 1, consumers: 0 });
  await first;
});

test('a drain after one loop waits for its twin', async () => {
  const quick = await scene();
  const { client } = quick;
  const slow = await scene(client);
  let isBusy = false;
  async function consume({ subscription }: Scene, isSlow: boolean): Promise<unknown> {
    for await (const _ of subscription) {
      isBusy ||= isSlow;
      await (isSlow ? sleep(SLOW_MS) : eventually(() => isBusy, { what: 'the slow record' }));
      if (!isSlow) break;
    }
    await client.drain();
    return await slow.group();
  }
  const [seen] = await Promise.all([consume(quick, false), consume(slow, true)]);
  expect(seen).toEqual({ next: 1, consumers: 0 });
  await client.drain();
  expect(client.state).toBe('closed');
});

test.each(['drain', 'close'] as const)('%s() includes a schedule whose stop() is pending', async (call) => {
  const [client, name] = [connect(), `pending-${call}`];
  let finish = (): void => undefined;
  let running: AbortSignal | undefined;
  const schedule = await client.schedule(name, { everyMs: 1_000 }, ({ signal }) => {
    running = signal;
    return new Promise<void>((resolve) => {
      finish = resolve;
    });
  });
  await eventually(() => running !== undefined, { what: 'the start of the handler' });
  const ends = [schedule.stop(), client[call]()];
  await sleep(SLOW_MS);
  expect(running!.aborted).toBe(call === 'close');
  finish();
  await Promise.all(ends);
  const runs: number[] = [];
  for await (const info of connect().schedules()) if (info.name === name) runs.push(info.runs);
  expect(runs).toEqual([call === 'drain' ? 1 : 0]);
});

test.each(['stop', 'drain', 'both'])('the handler of a schedule may start %s, and its run counts', async (call) => {
  const client = connect();
  let hasEnded = false;
  const schedule = await client.schedule(call, { everyMs: 1_000 }, async () => {
    if (call !== 'drain') void schedule.stop();
    if (call !== 'stop') void client.drain();
    await sleep(SLOW_MS);
    hasEnded = true;
  });
  await eventually(() => hasEnded, { what: 'the end of the handler' });
  await (call === 'stop' ? schedule.stop() : client.drain());
  const runs: number[] = [];
  for await (const info of connect().schedules()) if (info.name === call) runs.push(info.runs);
  expect(runs).toEqual([1]);
});
