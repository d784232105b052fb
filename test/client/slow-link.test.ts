/** A client behind a link that carries few bytes per second, with large buffers on the way. */
// @module-tag slow
import { describe, expect, onTestFinished, test } from 'vitest';
import { createClient } from '../../src/client/client.ts';
import type { SocketLike } from '../../src/client/connection/socket.ts';
import { type Client, nodePlatform, type Topic, utf8 } from '../../src/client/index.ts';
import type { TestBroker } from '../../src/testing/index.ts';
import { listeningBroker } from './support/distant.ts';

const VALUES: readonly string[] = Array.from({ length: 300 }, (_, at) => `${at} `.padEnd(5_000, 'x'));
const STREAM = 'history';

/** The state of a link, which a test may change. A byte per millisecond is 1 KB/s. */
interface Link {
  downBytesPerMs: number;
  connections: number;
  /** The size of each message that has reached the client. */
  readonly received: number[];
}

/** One direction of a link: messages arrive in order, when their last byte has passed. */
function wire(bytesPerMs: () => number): (bytes: number, arrive: () => void) => void {
  let last: Promise<void> = Promise.resolve();
  return (bytes, arrive) => {
    last = last.then(async () => {
      if (bytesPerMs() === 0) return await new Promise(() => undefined);
      const ms = Math.floor(bytes / bytesPerMs());
      if (ms > 0) await new Promise((resolve) => setTimeout(resolve, ms));
      arrive();
    });
  };
}

function slowClient(
  broker: TestBroker,
  bytesPerMs: number,
  runtime: 'browser' | 'Node.js' = 'browser',
): [Client, Link] {
  const link: Link = { downBytesPerMs: bytesPerMs, connections: 0, received: [] };
  const openSocket = (url: string): SocketLike => {
    link.connections++;
    const [down, up] = [wire(() => link.downBytesPerMs), wire(() => bytesPerMs)];
    const far = nodePlatform.openSocket(url);
    let [pending, receivedBytes] = [0, 0];
    const near: SocketLike = {
      onOpen: undefined,
      onMessage: undefined,
      onClose: undefined,
      onError: undefined,
      bufferedBytes: 0,
      get receivedBytes() {
        if (pending > 0 && link.downBytesPerMs > 0) receivedBytes++;
        return runtime === 'browser' ? undefined : receivedBytes;
      },
      send: (chunks) => {
        const bytes = Buffer.concat(chunks);
        up(bytes.length, () => far.send([bytes]));
      },
      close: (code, reason) => far.close(code, reason),
    };
    far.onOpen = () => near.onOpen?.();
    far.onMessage = (bytes) => {
      pending++;
      down(bytes.length, () => {
        pending--;
        link.received.push(bytes.length);
        near.onMessage?.(bytes);
      });
    };
    far.onClose = (code, reason) => down(0, () => near.onClose?.(code, reason));
    return near;
  };
  const client = createClient({ ...nodePlatform, openSocket }, broker.url!);
  onTestFinished(() => client.close());
  return [client, link];
}

/** Stores VALUES in the topic `feed`: as one stream, or spread over several partitions. */
async function brokerWithHistory(batchRecords: number, partitions: number = 1): Promise<TestBroker> {
  const broker = await listeningBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'feed', partitions, streams: true });
  await client.admin.createTopic({ name: 'clicks' });
  for (let at = 0; at < VALUES.length; at += batchRecords) {
    const where = partitions === 1 ? { key: STREAM } : { partition: (at / batchRecords) % partitions };
    await client
      .topic('feed', utf8)
      .appendBatch(VALUES.slice(at, at + batchRecords).map((value) => ({ ...where, value })));
  }
  return broker;
}

async function allOf(records: AsyncIterable<{ readonly value: string | undefined }>): Promise<unknown[]> {
  const values: unknown[] = [];
  for await (const { value } of records) if (values.push(value) === VALUES.length) break;
  return values;
}

const WAYS = {
  'read()': async (feed) => {
    const values: unknown[] = [];
    while (values.length < VALUES.length) {
      values.push(...(await feed.read({ from: { offset: values.length } })).records.map(({ value }) => value));
    }
    return values;
  },
  'fold()': async (feed) => (await feed.stream(STREAM).fold((all: unknown[], value) => [...all, value], [])).state,
  'stream.read()': (feed) => allOf(feed.stream(STREAM).read()),
  'subscribe()': (feed) => allOf(feed.subscribe({ from: 'earliest' })),
  'a group': (feed) => allOf(feed.subscribe({ group: 'page', from: 'earliest' })),
} as const satisfies Record<string, (feed: Topic<string, string>) => Promise<unknown[]>>;

/** Appends once a second until `reading` has ended. @returns the longest wait for an ack. */
async function longestAppendMs(client: Client, reading: Promise<unknown>): Promise<number> {
  let [longestMs, isOver] = [0, false];
  void Promise.allSettled([reading]).then(() => (isOver = true));
  while (!isOver) {
    const startMs = performance.now();
    await client.topic('clicks', utf8).append({ value: 'click' });
    longestMs = Math.max(longestMs, performance.now() - startMs);
    await new Promise((resolve) => setTimeout(resolve, 1_000));
  }
  return longestMs;
}

describe('a browser on a slow link', () => {
  test.for([
    ['read()', 25, 1, 1],
    ['read()', 150, 300, 1],
    ['fold()', 25, 300, 1],
    ['fold()', 150, 10, 1],
    ['stream.read()', 25, 10, 1],
    ['subscribe()', 25, 300, 1],
    ['subscribe()', 150, 1, 1],
    ['subscribe()', 25, 10, 30],
    ['a group', 25, 10, 6],
  ] as const)('%s at %i KB/s gets batches of %i records in %i partitions, while it appends', async (row) => {
    const [way, bytesPerMs, batchRecords, partitions] = row;
    const [client, link] = slowClient(await brokerWithHistory(batchRecords, partitions), bytesPerMs);
    const startMs = performance.now();
    const reading = WAYS[way](client.topic('feed', utf8));
    expect(await longestAppendMs(client, reading)).toBeLessThan(3_000);
    const values = await reading;
    expect(partitions === 1 ? values : values.toSorted()).toEqual(partitions === 1 ? VALUES : VALUES.toSorted());
    expect(link.connections).toBe(1);
    expect(performance.now() - startMs).toBeLessThan((1.1 * 1_500_000) / bytesPerMs + 3_000);
  });

  test('appends while many partitions have large batches for it', async () => {
    const broker = await brokerWithHistory(10, 24);
    for (let partition = 0; partition < 24; partition++) {
      await broker
        .client()
        .topic('feed')
        .append({ partition, value: new Uint8Array(600_000) });
    }
    const [client, link] = slowClient(broker, 25);
    // Otherwise the first append takes two round trips.
    await client.topic('clicks').tail();
    await client
      .topic('feed')
      .subscribe({ from: { last: 1 } })
      [Symbol.asyncIterator]()
      .next();
    expect(await longestAppendMs(client, new Promise((resolve) => setTimeout(resolve, 5_000)))).toBeLessThan(3_000);
    expect(link.connections).toBe(1);
  });

  test('gets the same page as any other client', async () => {
    const broker = await brokerWithHistory(10);
    const [client] = slowClient(broker, 25);
    expect(await client.topic('feed', utf8).read()).toEqual(await broker.client().topic('feed', utf8).read());
  });

  test('reads a short page while a subscription has a backlog', async () => {
    const [client] = slowClient(await brokerWithHistory(10, 30), 25);
    await client.topic('feed').subscribe({ from: 'earliest' })[Symbol.asyncIterator]().next();
    const startMs = performance.now();
    await client.topic('feed').read({ partition: 0, maxBytes: 1 });
    expect(performance.now() - startMs).toBeLessThan(8_000);
  });

  test('gets fewer bytes at a time when the link slows down', async () => {
    const [client, link] = slowClient(await brokerWithHistory(1), 150);
    const reading = WAYS['subscribe()'](client.topic('feed', utf8));
    await new Promise((resolve) => setTimeout(resolve, 3_000));
    link.downBytesPerMs = 25;
    await new Promise((resolve) => setTimeout(resolve, 15_000));
    expect(await longestAppendMs(client, reading)).toBeLessThan(3_000);
    expect(link.connections).toBe(1);
  });

  test('is not flooded after a long trickle of records', async () => {
    const broker = await brokerWithHistory(300);
    const [client] = slowClient(broker, 25);
    const clicks = client.topic('clicks', utf8).subscribe({ from: 'earliest' })[Symbol.asyncIterator]();
    for (const value of VALUES.slice(0, 100)) {
      await Promise.all([broker.client().topic('clicks', utf8).append({ value }), clicks.next()]);
    }
    expect(await longestAppendMs(client, client.topic('feed').read())).toBeLessThan(3_000);
  });
});

test('a browser on a fast link soon gets whole messages', async () => {
  const [client, link] = slowClient(await brokerWithHistory(10), 100_000);
  for (let page = 0; page < 3; page++) await client.topic('feed').read();
  expect(link.received.length).toBeLessThan(50);
  expect(Math.max(...link.received)).toBeGreaterThan(500_000);
});

describe.for(['browser', 'Node.js'] as const)('a read in the runtime %s', (runtime) => {
  test('outlasts its time limit while the page arrives', async () => {
    const [client, link] = slowClient(await brokerWithHistory(300), 25, runtime);
    expect((await client.topic('feed').read()).records).toHaveLength(VALUES.length);
    expect(link.connections).toBe(1);
  });

  test('fails if the link then dies', async () => {
    const [client, link] = slowClient(await brokerWithHistory(300), 25, runtime);
    const failure = client
      .topic('feed')
      .read()
      .catch((error: unknown) => error);
    await new Promise((resolve) => setTimeout(resolve, 21_000));
    link.downBytesPerMs = 0;
    const startMs = performance.now();
    expect(await failure).toMatchObject({ code: 'CONNECTION', outcome: 'none' });
    expect(performance.now() - startMs).toBeLessThan(8_000);
  });
});
