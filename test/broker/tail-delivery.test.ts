/** Readers at the tail share their reads, and each still gets exactly what it would have read alone. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, type MockInstance, test, vi } from 'vitest';
import { Authenticator } from '../../src/api/access/authenticator.ts';
import { Fetch } from '../../src/broker/reads/fetch.ts';
import { LocalReader } from '../../src/broker/reads/readers.ts';
import { ReplicaReads } from '../../src/broker/reads/replica-reads.ts';
import { type Follower, TailDelivery } from '../../src/broker/reads/tail-delivery.ts';
import { TopicUsages } from '../../src/broker/topics/topic-usage.ts';
import { type Client, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

let broker: TestBroker;
let client: Client;
let ownReads: MockInstance;
let sharedReads: MockInstance;

beforeEach(async () => {
  broker = await testBroker({ nodes: 3 });
  client = broker.client();
  await client.admin.createTopic({ name: 'feed', streams: true });
  ownReads = vi.spyOn(LocalReader.prototype, 'next');
  sharedReads = vi.spyOn(LocalReader.prototype, 'peek');
});
afterEach(async () => {
  vi.restoreAllMocks();
  await broker.stop();
});

interface Collected {
  readonly values: string[];
  /** The code of the error that ended the reader. */
  failure?: string;
}

function collect(records: AsyncIterable<{ readonly value: string }>): Collected {
  const collected: Collected = { values: [] };
  const read = async (): Promise<void> => {
    for await (const { value } of records) collected.values.push(value);
  };
  read().catch(({ code }) => {
    collected.failure = code;
  });
  return collected;
}

const feed = (of = client) => of.topic('feed', utf8);
const numbers = (count: number, from = 0): string[] => Array.from({ length: count }, (_, at) => `${from + at}`);

async function append(values: readonly string[], key = 'room'): Promise<void> {
  for (const value of values) {
    await feed().append({ key, value });
    await sleep(200);
  }
}

async function userWith(rights: object): Promise<Client> {
  await client.admin.setUser({ name: 'root', admin: true });
  await client.admin.setUser({ name: 'reader', ...rights });
  return broker.client({ auth: { token: (await client.admin.createToken('reader')).token } });
}

test('a hundred subscriptions need a few reads per record, and the topic counts every delivery', async () => {
  const clients = Array.from({ length: 10 }, () => broker.client());
  const readers = clients.flatMap((each) => numbers(10).map(() => collect(feed(each).subscribe())));
  await sleep(1_000);
  const counted = vi.spyOn(TopicUsages.prototype, 'onRead');
  await append(numbers(5));
  for (const { values } of readers) expect(values).toEqual(numbers(5));
  expect(ownReads).not.toHaveBeenCalled();
  expect(sharedReads.mock.calls.length).toBeLessThanOrEqual(5 * 4);
  expect(counted.mock.calls.reduce((sum, [, records]) => sum + records, 0)).toBe(5 * 100);
});

test('readers of a stream that began at different offsets share its records, and get no others', async () => {
  const readers: Collected[] = [];
  for (const value of numbers(4)) {
    readers.push(collect(feed(broker.client()).stream('room').read()));
    await append([value], 'hall');
  }
  const other = collect(feed().stream('hall').read());
  await sleep(1_000);
  ownReads.mockClear();
  for (const value of numbers(3, 4)) {
    await append([value]);
    await append([value], 'hall');
  }
  for (const { values } of readers) expect(values).toEqual(numbers(3, 4));
  expect(other.values).toEqual(numbers(7));
  expect(ownReads).not.toHaveBeenCalled();
});

test('a reader without credit falls behind alone, and returns to the others without a gap or repeat', async () => {
  // The producer's client would learn the tail from its acks.
  const slow = feed(broker.client()).subscribe({ maxBufferedBytes: 65_536 });
  const fast = collect(feed().subscribe());
  await slow.started();
  const large = numbers(20).map((value) => value.padEnd(20_000));
  await append(large);
  expect(fast.values).toEqual(large);
  expect(slow.tail.get(0)).toBeLessThan(20);
  const late = collect(slow);
  await eventually(() => late.values.length === 20, { what: 'the backlog' });
  await append(['a']);
  ownReads.mockClear();
  await append(['b', 'c']);
  expect([late.values, fast.values]).toEqual([0, 1].map(() => [...large, 'a', 'b', 'c']));
  expect(ownReads).not.toHaveBeenCalled();
});

test('a batch that is too large to share reaches every reader, and the next record is shared again', async () => {
  const readers = numbers(3).map(() => collect(feed().subscribe()));
  await sleep(1_000);
  await append(['x'.repeat(200_000), 'a']);
  for (const { values } of readers) expect(values.map(({ length }) => length)).toEqual([200_000, 1]);
  expect(ownReads).toHaveBeenCalledTimes(3);
});

test('the cursors of readers at the tail stay valid through a change of the leader', async () => {
  const subscriptions = numbers(6).map(() => feed(broker.client()).subscribe());
  const readers = subscriptions.map(collect);
  await sleep(1_000);
  await append(['0']);
  await broker.kill('leader', 'feed');
  await append(['1', '2']);
  await eventually(() => readers.every(({ values }) => values.length >= 3), { what: 'the records' });
  const resumed = subscriptions.map(({ cursor }) => collect(feed().subscribe({ from: cursor! })));
  await append(['3']);
  await eventually(() => resumed.every(({ values }) => values.length > 0), { what: 'the last record' });
  for (const { values } of readers) expect(values).toEqual(numbers(4));
  for (const each of resumed) expect(each).toEqual({ values: ['3'] });
});

test('a reader that loses its permission gets no further record, while its neighbors do', async () => {
  const limited = collect(feed(await userWith({ read: ['feed'] })).subscribe());
  const others = numbers(6).map(() => collect(feed(broker.client()).subscribe()));
  await sleep(1_000);
  await append(['0']);
  // A record may be committed before the tick that reports the change.
  vi.spyOn(Authenticator.prototype, 'tick').mockReturnValue();
  await client.admin.setUser({ name: 'reader', read: ['other'], append: ['feed'] });
  await append(['1']);
  await eventually(() => limited.failure !== undefined, { what: 'the refusal' });
  expect(limited).toEqual({ values: ['0'], failure: 'FORBIDDEN' });
  for (const { values } of others) expect(values).toEqual(['0', '1']);
});

test('a reader above its quota is slowed down, and its neighbors are not', async () => {
  const limited = collect(feed(await userWith({ read: ['feed'], quota: { readBytesPerSecond: 1_000 } })).subscribe());
  const free = collect(feed().subscribe());
  await sleep(1_000);
  const large = numbers(4).map((value) => value.padEnd(10_000));
  await append(large);
  expect([limited.values.length, free.values.length]).toEqual([1, 4]);
  await sleep(60_000);
  expect(limited.values).toEqual(large);
});

test('readers at the tail learn that their topic was deleted', async () => {
  const readers = [collect(feed().subscribe()), collect(feed().subscribe()), collect(feed().stream('room').read())];
  await sleep(1_000);
  await client.admin.deleteTopic('feed');
  await eventually(() => readers.every(({ failure }) => failure === 'TOPIC_NOT_FOUND'), { what: 'the errors' });
});

test('a shared read that fails is repeated by each reader', async () => {
  const readers = numbers(3).map(() => collect(feed().subscribe()));
  await sleep(1_000);
  vi.spyOn(ReplicaReads.prototype, 'peekHere').mockRejectedValueOnce(new Error('the disk is full'));
  await append(['0']);
  expect(readers).toEqual(numbers(3).map(() => ({ values: ['0'] })));
  expect(ownReads).toHaveBeenCalledTimes(3);
});

test('a reader that resumes an idle stream leaves a node that receives no new records', async () => {
  await append(['0']);
  await append(numbers(3), 'hall');
  await append(['1']);
  await append(['3'], 'hall');
  collect(feed().stream('room').read({ after: 4 }));
  await sleep(1_000);
  const subscribed = vi.spyOn(Fetch.prototype, 'subscribe');
  vi.spyOn(ReplicaReads.prototype, 'isStranded').mockReturnValue(true);
  await sleep(40_000);
  expect(subscribed).toHaveBeenCalled();
});

test('a crowd is served in slices, between which other work runs', async () => {
  const ticks: (() => void)[] = [];
  const tails = new TailDelivery({ soon: (next) => void ticks.push(next) }, { onDelivered: () => undefined });
  const partition = {};
  let [commit, served] = [(): void => undefined, 0];
  for (let count = 0; count < 200; count++) {
    const follower = {
      partition,
      position: 0,
      watch: (wake: () => void) => {
        commit = wake;
      },
      onDue: () => undefined,
      peek: async () => ({ batches: [new Uint8Array(1)], nextOffset: 1, tail: 1 }),
      offer: () => ++served > 0,
    };
    tails.rest(follower as unknown as Follower);
  }
  commit();
  const counts: number[] = [];
  for (; counts.length < 4; ticks.shift()!()) {
    await sleep(1);
    counts.push(served);
  }
  expect(counts).toEqual([65, 130, 195, 200]);
});
