/** A group that is read through streams, which take records before their sink has handled the earlier ones. */
// @module-tag slow
import { Readable, Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type GroupSubscription, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

type Pipe = (from: GroupSubscription<string, string>, write: () => Promise<void>) => Promise<void>;

const sinkOf = (write: () => Promise<void>): Writable =>
  new Writable({ objectMode: true, write: (_record, _, done) => void write().then(() => done(), done) });

const PIPES: Record<string, Pipe> = {
  'web streams': (from, write) =>
    from.readable.pipeThrough(new TransformStream()).pipeTo(new WritableStream({ write })),
  'Readable.from()': (from, write) => pipeline(Readable.from(from), sinkOf(write)),
  'Readable.from() of batches': (from, write) => pipeline(Readable.from(from.batches()), sinkOf(write)),
};

/** A group that starts at offset 1, and has 50 batches to read. */
async function setUp(options: { saveMs?: false } = {}) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const orders = client.topic('orders', utf8);
  await orders.append({ value: 'earlier' });
  const subscription = orders.subscribe({ group: 'warehouse', from: 'latest', ...options });
  await subscription.started();
  for (let at = 0; at < 50; at++) await orders.append({ value: 'book' });
  const saved = async () => (await client.admin.describeGroup('warehouse')).partitions[0]?.next;
  return { subscription, saved };
}

const KNOWN_PIPES: Record<string, Pipe> = {
  ...PIPES,
  'pipeline()': (from, write) => pipeline(from, sinkOf(write)),
};

describe.each(Object.entries(KNOWN_PIPES))('%s', (_name, pipe) => {
  test('is refused before its first record if the group saves automatically', async () => {
    const { subscription, saved } = await setUp();
    const piping = async (): Promise<void> => await pipe(subscription, () => expect.unreachable());
    await expect(piping()).rejects.toThrow(/"warehouse".*saveMs: false/);
    await subscription.close();
    expect(await saved()).toBe(1);
  });

  test('reads a group that saves by hand', async () => {
    const { subscription } = await setUp({ saveMs: false });
    let writes = 0;
    await pipe(subscription, async () => {
      if (++writes === 50) void subscription.drain();
    });
    expect(writes).toBe(50);
  });
});

/** Hides the stream from the client, as the streams of another library would be. */
function unrecognized<T>(source: AsyncIterable<T>): Readable {
  const iterator = source[Symbol.asyncIterator]();
  return Readable.from({ [Symbol.asyncIterator]: () => iterator });
}

describe.each<[string, Pipe]>([
  ['records', (from, write) => pipeline(unrecognized(from), sinkOf(write))],
  ['batches', (from, write) => pipeline(unrecognized(from.batches()), sinkOf(write))],
])('when the sink of an unrecognized stream of %s fails', (_name, pipe) => {
  test.each([false, true])('its records stay unhandled; the group had a position: %s', async (hasPosition) => {
    const { subscription, saved } = await setUp();
    if (hasPosition) await subscription.save();
    let writes = 0;
    const piped = pipe(subscription, async () => {
      await sleep(20);
      if (++writes === 5) throw new Error('the database is down');
    });
    await expect(piped).rejects.toThrow('the database is down');
    await subscription.close();
    expect(await saved()).toBe(1);
  });

  test('after a seek back, the group resumes at its target', async () => {
    const { subscription, saved } = await setUp();
    await subscription.save();
    subscription.seek('earliest');
    await expect(pipe(subscription, () => Promise.reject(new Error('down')))).rejects.toThrow('down');
    await subscription.close();
    expect(await saved()).toBe(0);
  });
});

test('leaving a loop over an unrecognized stream saves the handled records', async () => {
  const { subscription, saved } = await setUp();
  for await (const { offset } of unrecognized(subscription)) if (offset === 7) break;
  await subscription.close();
  expect(await saved()).toBeOneOf([7, 8]);
});

test('a failed stream saves no position before the start time', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const subscription = client
    .topic('orders')
    .subscribe({ group: 'warehouse', from: { timestamp: Date.now() + 60_000 } });
  await subscription.started();
  await expect(subscription[Symbol.asyncIterator]().throw!(new Error('down'))).rejects.toThrow('down');
  await expect(client.admin.describeGroup('warehouse')).rejects.toThrow('no consumer group');
});
