/** A subscription starts an added partition after the records that preceded it. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { GrowthTails } from '../../src/broker/topics/growth-tails.ts';
import { Topics } from '../../src/broker/topics/topics.ts';
import { Requests } from '../../src/client/connection/requests.ts';
import { LogError, type Subscription } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { type Entry, grownTopic, Projection, startTopic, waitsOf } from './support/grown-topic.ts';

const WAYS = {
  records: (subscription) => subscription,
  'a web stream': (subscription) => subscription.readable,
  async *batches(subscription) {
    for await (const { records } of subscription.batches({ maxRecords: 7 })) yield* records;
  },
} satisfies Record<string, (subscription: Subscription<number, string>) => AsyncIterable<Entry>>;

test.each(Object.entries(WAYS))('a rebuild with %s follows three growths on three nodes', async (_, way) => {
  const { open, write, grow, written, warnings } = await startTopic(1, 3);
  await write(10);
  for (const count of [2, 4, 8]) await grow(count);
  const projection = await new Projection().read(way(open().subscribe({ to: 'tail' })));
  expect(projection).toMatchObject({ ...written, overtaken: 0 });
  expect(warnings()).toEqual([]);
});

test('with keepKeyOrder: false, all partitions start immediately', async () => {
  const { open, written } = await grownTopic();
  const projection = await new Projection().read(open().subscribe({ to: 'tail', keepKeyOrder: false }));
  expect(projection.count).toBe(written.count);
  expect(projection.overtaken).toBeGreaterThan(0);
  expect(() => open().subscribe({ keepKeyOrder: 'no' as never })).toThrow(/keepKeyOrder/);
});

test('a reader that starts at a time or a cursor before the growth waits, and one at the tail does not', async () => {
  const { open, write, grow, written } = await startTopic();
  await write(1);
  const first = open().subscribe({ to: 'tail' });
  await new Projection().read(first);
  await sleep(10);
  const timestamp = Date.now();
  await write(10);
  await grow(4);
  for (const from of [{ timestamp }, first.cursor!, first.position]) {
    const projection = await new Projection().read(open().subscribe({ from, to: 'tail' }));
    expect(projection).toMatchObject({ latest: written.latest, count: written.count - 16, overtaken: 0 });
  }
  await grow(8, 0);
  const live = new Projection();
  const latest = open().subscribe({ from: 'latest' });
  void live.read(latest);
  await latest.started();
  await write(2);
  await sleep(1_500);
  expect(live).toMatchObject({ latest: written.latest, count: 32, overtaken: 0 });
});

test.each(['subscribe', 'seek'])(
  "%s at 'latest' skips the records of partitions that the client had not seen",
  async (call) => {
    const { broker, open, write, grow, written } = await startTopic(2);
    const accounts = open(broker.client());
    await accounts.read({ partition: 0 });
    const sought = call === 'seek' ? accounts.subscribe() : undefined;
    await sought?.started();
    await grow(4);
    sought?.seek('latest');
    const subscription = sought ?? accounts.subscribe({ from: 'latest' });
    expect((await subscription.started()).size).toBe(4);
    const projection = new Projection();
    void projection.read(subscription);
    await write(1);
    await sleep(1_000);
    expect(projection).toMatchObject({ latest: written.latest, count: 16 });
  },
);

test.each(['after', 'before'])('a seek to the last records %s the start applies to unseen partitions', async (when) => {
  const { broker, open, grow } = await startTopic(2);
  const accounts = open(broker.client());
  await accounts.read({ partition: 0 });
  const started = when === 'after' ? accounts.subscribe() : undefined;
  await started?.started();
  await grow(4);
  const subscription = started ?? accounts.subscribe({ from: 'latest' });
  subscription.seek({ last: 1 });
  const projection = new Projection();
  void projection.read(subscription);
  await sleep(130_000);
  expect(projection.count).toBe(4);
});

test('a read up to a future time includes the partitions that were added just before it', async () => {
  const { broker, open, grow, write, written } = await startTopic(1, 3);
  await write(1);
  const reading = new Projection().read(open(broker.client()).subscribe({ to: { timestamp: Date.now() + 30_000 } }));
  await sleep(5_000);
  await grow(2);
  expect(await reading).toMatchObject({ ...written, overtaken: 0 });
});

test('a read up to a time reports its last wait for metadata, and fails if its client closes then', async () => {
  const { broker, open, write } = await startTopic(1);
  await write(1);
  const client = broker.client();
  const waits: string[] = [];
  void (async () => {
    for await (const event of client.events()) if (event.kind === 'waiting') waits.push(event.error.code);
  })();
  const subscription = open(client).subscribe({ to: { timestamp: Date.now() + 5_000 } });
  const reading = new Projection().read(subscription).catch((error: LogError) => error.message);
  await subscription.started();
  vi.spyOn(Requests.prototype, 'run').mockRejectedValue(new LogError('NO_LEADER'));
  await sleep(10_000);
  await client.close();
  expect(waits).toContain('NO_LEADER');
  expect(await reading).toContain('before the check for added partitions');
});

test("a start at 'latest' requests no metadata if the client knows all partitions", async () => {
  const { open } = await startTopic(4);
  const accounts = open();
  await accounts.read({ partition: 0 });
  const run = vi.spyOn(Requests.prototype, 'run');
  await accounts.subscribe({ from: 'latest' }).started();
  expect(run).not.toHaveBeenCalled();
});

test('a read that ends before the tails of the growth does not wait for them', async () => {
  const { open } = await grownTopic();
  expect(await new Projection().read(open().subscribe({ to: { offset: 3 } }))).toMatchObject({ count: 6 });
});

test('after a seek back, the added partitions wait again', async () => {
  const { open, written } = await grownTopic(4);
  const subscription = open().subscribe();
  const [first, second] = [new Projection(), new Projection()];
  for await (const record of subscription) {
    await (first.count < written.count ? first : second).apply(record);
    if (first.count === written.count && second.count === 0) subscription.seek('earliest');
    if (second.count === written.count) break;
  }
  expect(second).toMatchObject({ ...written, overtaken: 0 });
});

test('while the tails are missing, only a reader of an earlier partition waits, and an event says so', async () => {
  const { broker, open, write, grow, written } = await startTopic(2);
  const tick = vi.spyOn(GrowthTails.prototype, 'tick').mockReturnValue();
  await write(3);
  await grow(4);
  const chosen = await new Projection().read(open().subscribe({ partitions: [2, 3], to: 'tail' }));
  expect(chosen.partitions).toEqual(new Set([2, 3]));
  const client = broker.client();
  const events = waitsOf(client);
  const projection = new Projection();
  void projection.read(open(client).subscribe());
  await sleep(90_000);
  expect(projection.partitions).toEqual(new Set([0, 1]));
  expect(events[0]).toEqual({
    kind: 'held-back',
    topic: 'accounts',
    partition: expect.any(Number),
    waitsFor: { partition: 0 },
  });
  tick.mockRestore();
  await sleep(1_000);
  expect(projection).toMatchObject({ ...written, overtaken: 0 });
});

test('a paused partition holds back the added ones until it has resumed', async () => {
  const { broker, open, tail, written, warnings } = await grownTopic();
  const client = broker.client();
  const events = waitsOf(client);
  const subscription = open(client).subscribe();
  subscription.pause(0);
  const projection = new Projection();
  void projection.read(subscription);
  await sleep(59_000);
  expect([projection.count, warnings()]).toEqual([0, []]);
  expect(events).toEqual([
    { kind: 'held-back', topic: 'accounts', partition: 1, waitsFor: { partition: 0, offset: tail } },
  ]);
  await sleep(120_000);
  expect(projection.count).toBe(0);
  subscription.resume(0);
  await sleep(10_000);
  expect(projection).toMatchObject({ ...written, overtaken: 0 });
});

test.each([{ from: 'earliest' }, { from: 'earliest', group: 'billing' }] as const)(
  'with %o, an added partition waits although its start is trimmed',
  async (how) => {
    const { admin, open, written } = await grownTopic();
    await admin.run('trim', { topic: 'accounts', partition: 1, before: 1 });
    const projection = new Projection();
    void projection.read(open().subscribe(how));
    await sleep(10_000);
    expect(projection).toMatchObject({ latest: written.latest, count: written.count - 1, overtaken: 0 });
  },
);

test('the waiting partitions of a growth share one search for the partition that is behind', async () => {
  const { open, write, grow } = await startTopic(16);
  await write(1);
  await grow(32);
  await sleep(1_000);
  const subscription = open().subscribe();
  await subscription.started();
  const [last] = [...subscription.tail].findLast(([partition, tail]) => partition < 16 && tail > 0)!;
  subscription.pause(last);
  const projection = new Projection();
  void projection.read(subscription);
  await sleep(2_000);
  const progressOf = vi.spyOn(subscription as unknown as { progressOf(): unknown }, 'progressOf');
  await sleep(250);
  expect(progressOf.mock.calls.length).toBeGreaterThan(0);
  expect(progressOf.mock.calls.length).toBeLessThanOrEqual(2 * 16 + 2);
});

test.each([1, 3] as const)('a running subscription finds added partitions within a second: %i nodes', async (nodes) => {
  const { open, grow } = await startTopic(1, nodes);
  const subscription = open().subscribe();
  await subscription.started();
  await grow(2, 0);
  await sleep(1_000);
  expect([...subscription.position.keys()]).toEqual([0, 1]);
});

test.each([[[undefined]], [[0, 1]]])('a long pause of everything, as %j, does not end the wait', async (paused) => {
  const { open, written, warnings } = await grownTopic();
  const subscription = open().subscribe({ to: 'tail' });
  const reading = new Projection().read(subscription);
  await sleep(200);
  for (const partition of paused) subscription.pause(partition);
  await sleep(120_000);
  for (const partition of paused.toReversed()) subscription.resume(partition);
  expect(await reading).toMatchObject({ ...written, overtaken: 0 });
  expect(warnings()).toEqual([]);
});

test('a slow partition holds back the added ones for as long as it takes, which is logged once', async () => {
  const { open, written, tail, warnings } = await grownTopic(4);
  const projection = new Projection();
  for await (const record of open().subscribe({ to: 'tail' })) {
    await sleep(record.partition === 0 ? 2_000 : 0);
    await projection.apply(record);
  }
  expect(projection).toMatchObject({ ...written, overtaken: 0 });
  expect(warnings()).toEqual([expect.stringContaining(`waits until partition 0 is handled up to offset ${tail}.`)]);
});

test('a trim beyond the tails ends the wait', async () => {
  const { admin, open, tail } = await grownTopic();
  await admin.run('trim', { topic: 'accounts', partition: 0, before: tail });
  const projection = await new Projection().read(open().subscribe({ to: 'tail' }));
  expect(projection.partitions).toContain(1);
});

test('a reader whose topic is deleted during the wait fails', async () => {
  const { admin, open } = await grownTopic();
  const subscription = open().subscribe();
  subscription.pause(0);
  const failure = new Projection().read(subscription).catch((error: LogError) => error.code);
  await sleep(1_000);
  await admin.deleteTopic('accounts');
  expect(await failure).toBe('TOPIC_NOT_FOUND');
});

test('a topic that never grew costs a reader no further request', async () => {
  const { open, write, written } = await startTopic(4);
  await write(2);
  const run = vi.spyOn(Requests.prototype, 'run');
  await new Projection().read(open().subscribe({ to: 'tail' }));
  const projection = new Projection();
  void projection.read(open().subscribe({ group: 'billing' }));
  await eventually(() => projection.count === written.count, { what: 'all records' });
  await sleep(5_000);
  const count = (name: string): number => run.mock.calls.filter(([called]) => called === name).length;
  expect([count('describeTopic'), count('syncConsumer')]).toEqual([2, 3]);
});

test('a tail above the end of its partition, as a loss without a timeline leaves it, is lowered', async () => {
  const { open, admin, write, grow, written } = await startTopic(1, 3);
  await write(2);
  const { change } = Topics.prototype;
  vi.spyOn(Topics.prototype, 'change').mockImplementation(function (this: Topics, command, ...rest) {
    const isFirst = command.kind === 'set-growth-tails' && command.lowers === undefined;
    return change.call(this, isFirst ? { ...command, tails: [1_000] } : command, ...rest);
  });
  await grow(2);
  const projection = new Projection();
  void projection.read(open().subscribe());
  await sleep(7_000);
  expect(projection).toMatchObject({ ...written, overtaken: 0 });
  expect((await admin.describeTopic('accounts')).growths![0]!.tails![0]).toBeLessThan(written.count);
});
