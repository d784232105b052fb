/** The corner cases of run(). test/client/model covers it in combination with everything else. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  type ClientEvent,
  type GroupSubscribeOptions,
  json,
  type RunningBatch,
  utf8,
} from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

let broker: TestBroker;
afterEach(() => broker.stop());

type Batch = RunningBatch<number, string>;
const valuesOf = ({ records }: Batch) => records.map(({ value }) => value);

/** @param counts How many records each partition has. Their values are their offsets. */
async function setUp(counts: readonly number[], options: Partial<GroupSubscribeOptions> = {}) {
  broker = await testBroker();
  const client = broker.client();
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders', partitions: counts.length });
  const orders = () => broker.client().topic('orders', json<number>());
  const writer = orders();
  const tails = counts.map(() => 0);
  const append = (partition: number, length = 1) =>
    writer.appendBatch(Array.from({ length }, () => ({ partition, value: tails[partition]!++ })));
  for (const [partition, count] of counts.entries()) if (count > 0) await append(partition, count);
  const failures: Extract<ClientEvent, { kind: 'batch-failed' }>[] = [];
  void (async () => {
    for await (const event of client.events()) if (event.kind === 'batch-failed') failures.push(event);
  })();
  const subscription = client.topic('orders', json<number>()).subscribe({ group: 'billing', ...options });
  const saved = async () => (await admin.describeGroup('billing')).partitions.map(({ next }) => next);
  return { client, admin, subscription, append, saved, failures, join: () => orders().subscribe({ group: 'billing' }) };
}

function gate() {
  let open = (): void => undefined;
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { open, opened };
}

test('errors name their remedy', async () => {
  const { client, subscription } = await setUp([0]);
  await client.topic('orders', utf8).append({ value: '{' });
  const remedy = { code: 'INVALID', details: { offset: 0 }, message: expect.stringMatching(/0\. To .* onUndecodable/) };
  await expect(subscription.run(() => undefined)).rejects.toMatchObject(remedy);
  const alone = client.topic('orders', json()).subscribe();
  // @ts-expect-error Only a consumer in a group has run().
  await expect(alone.run(() => undefined)).rejects.toThrow('run() needs a consumer group');
  await expect(alone[Symbol.asyncIterator]().next()).rejects.toMatchObject(remedy);
});

test('ensureTopic() warns once of another number of partitions', async () => {
  const { admin } = await setUp([0, 0]);
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  await admin.ensureTopic({ name: 'orders', partitions: 1 }, { quiet: true });
  for (const partitions of [2, 3, 3]) await admin.ensureTopic({ name: 'orders', partitions });
  expect(write.mock.calls.map(([line]) => line)).toEqual([expect.stringMatching(/2, not 3\. .* addPartitions: true/)]);
});

test.each([
  { when: 'before it joins', isEarly: true, count: 3 },
  { when: 'while it runs', isEarly: false, count: 0 },
])('a consumer that never saves stores its starts if another has saved $when', async ({ isEarly, count }) => {
  const options = { saveMs: false, from: 'latest' } as const;
  const { admin, subscription, saved } = await setUp([count, count], options);
  if (isEarly) {
    await subscription.started();
    await subscription.drain();
    await admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: count }]);
  }
  const quiet = broker
    .client()
    .topic('orders')
    .subscribe({ group: 'billing', ...options });
  await sleep(2_500);
  if (!isEarly) {
    expect([await saved(), quiet.partitions.length]).toEqual([[undefined, undefined], 1]);
    await subscription.save();
    await sleep(1_500);
  }
  expect(await saved()).toEqual([count, count]);
});

describe('a batch that fails', () => {
  test('comes again from the position that its handler has saved', async () => {
    const { subscription, failures, saved } = await setUp([5]);
    const calls: string[] = [];
    const running = subscription.run(async (batch) => {
      calls.push(`${batch.attempt}: ${valuesOf(batch)}`);
      if (calls.length === 2) await subscription.save({ 0: 3 });
      if (calls.length < 4) throw new Error('no database');
    });
    await subscription.caughtUp();
    await Promise.all([subscription.drain(), running]);
    expect(calls).toEqual(['1: 0,1,2,3,4', '2: 0,1,2,3,4', '1: 3,4', '2: 3,4']);
    expect(failures.map(({ offset, attempt, error }) => `${offset} ${attempt} ${error.message}`)).toEqual([
      '0 1 no database',
      '0 2 no database',
      '3 1 no database',
    ]);
    expect(await saved()).toEqual([5]);
  });

  test('has fresh values and no new records, and its undecodable ones are parked once', async () => {
    const { client, admin, append } = await setUp([0]);
    await admin.createTopic({ name: 'parked' });
    await client.topic('orders', utf8).appendBatch([{ value: '{"n":1}' }, { value: '{broken' }]);
    const onUndecodable = { parkIn: 'parked' };
    const subscription = client.topic('orders', json<{ n: number }>()).subscribe({ group: 'other', onUndecodable });
    const calls: unknown[] = [];
    void subscription.run(async ({ records, attempt, offset }) => {
      if (offset > 0) return;
      calls.push(records.map(({ value }) => value.n++));
      await append(0);
      if (attempt < 3) throw new Error('again');
    });
    await subscription.caughtUp();
    expect([calls, (await client.topic('parked').tail()).offset]).toEqual([[[1], [1], [1]], 1]);
  });

  test('waits twice as long each time, up to 30 s, and briefly again after a success', async () => {
    const { subscription, append } = await setUp([1]);
    const times: number[] = [];
    void subscription.run(({ offset, attempt }) => {
      times.push(performance.now());
      if (attempt < (offset === 0 ? 10 : 2)) throw new Error('again');
    });
    await subscription.caughtUp();
    await append(0);
    await eventually(() => times.length === 12, { what: 'the second record' });
    const quarters = times.slice(1).map((ms, at) => Math.round((ms - times[at]!) / 250));
    expect(quarters).toEqual([1, 2, 4, 8, 16, 32, 64, 120, 120, 0, 1]);
  });

  test('holds no slot during its backoff, which a drain ends without saving', async () => {
    const { subscription, saved, failures } = await setUp([2, 2]);
    const running = subscription.run(({ partition }) => {
      if (partition === 0) throw new Error('again');
    });
    await eventually(() => failures.length === 4, { what: 'four attempts' });
    const sinceMs = performance.now();
    await Promise.all([subscription.drain(), running]);
    expect([await saved(), performance.now() - sinceMs < 1_000]).toEqual([[0, 2], true]);
  });

  test('is written to stderr if nobody reads the events', async () => {
    const { join, subscription } = await setUp([1]);
    await subscription.close();
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => undefined);
    const write = vi.spyOn(process.stderr, 'write').mockImplementation(() => true);
    const other = join();
    void other.run(({ attempt }) => attempt > 1 || Promise.reject('no database'));
    await other.caughtUp();
    const text = [...warn.mock.calls, ...write.mock.calls].join();
    vi.restoreAllMocks();
    expect(text).toMatch(/A batch of topic "orders" failed in group "billing".*no database.*offset 0, attempt 1/);
  });
});

describe('a seek', () => {
  test.each(['returns', 'throws'])('wins over a handler that %s', async (end) => {
    const { subscription, saved } = await setUp([6]);
    const calls: number[][] = [];
    const running = subscription.run(
      async (batch) => {
        if (calls.push(valuesOf(batch)) !== 2) return;
        subscription.seek({ offset: 1 }, 0);
        subscription.pause();
        await sleep(2_000);
        if (end === 'throws') throw new Error('too late');
      },
      { maxRecords: 3 },
    );
    await sleep(5_000);
    expect(await saved()).toEqual([1]);
    subscription.resume();
    await subscription.caughtUp();
    await Promise.all([subscription.drain(), running]);
    expect(calls.map(String)).toEqual(['0,1,2', '3,4,5', '1,2,3', '4,5']);
  });

  test('is saved although a drain aborts the running batch', async () => {
    const { subscription, saved } = await setUp([6]);
    const handle = (): Promise<never> => new Promise(() => subscription.seek({ offset: 5 }, 0));
    const running = subscription.run(handle, { maxRecords: 2 });
    await sleep(200);
    await Promise.all([subscription.drain({ timeoutMs: 10 }), running]);
    expect(await saved()).toEqual([5]);
  });

  test('ends a backoff, and drops a batch that is filling', async () => {
    const { subscription, failures } = await setUp([3, 2]);
    const calls: string[] = [];
    const handle = (batch: Batch): void => {
      if (batch.offset === 0) throw new Error('again');
      calls.push(`${batch.partition}: ${valuesOf(batch)}`);
    };
    void subscription.run(handle, { maxRecords: 3, waitMs: 5_000 });
    await eventually(() => failures.length === 2, { what: 'a backoff' });
    subscription.seek({ offset: 1 });
    await subscription.caughtUp();
    expect([calls.sort(), failures.length]).toEqual([['0: 1,2', '1: 1'], 2]);
  });
});

describe('a pause of one partition', () => {
  test('by its handler counts the whole batch, and skips no record', async () => {
    const { subscription, saved } = await setUp([4, 4]);
    const calls: string[] = [];
    const handle = (batch: Batch): void => {
      calls.push(`${batch.partition}: ${valuesOf(batch)}`);
      if (batch.partition === 0 && batch.offset === 0) subscription.pause(0);
    };
    void subscription.run(handle, { maxRecords: 2 });
    await sleep(3_000);
    expect(await saved()).toEqual([2, 4]);
    subscription.resume(0);
    await subscription.caughtUp();
    expect(calls.sort()).toEqual(['0: 0,1', '0: 2,3', '1: 0,1', '1: 2,3']);
  });

  test('ends with its grant, and a late resume() does nothing', async () => {
    const { subscription, join, append } = await setUp([0, 0]);
    const partitions: number[] = [];
    void subscription.run(({ partition }) => partitions.push(partition));
    await subscription.started();
    subscription.pause(0);
    subscription.pause(1);
    const other = join();
    await other.caughtUp();
    subscription.resume(1);
    await other.drain();
    await Promise.all([append(0), append(1)]);
    await sleep(2_000);
    expect(partitions).toEqual([1]);
    subscription.resume();
    await subscription.caughtUp();
    await subscription.close();
    subscription.resume(1);
    expect(partitions).toEqual([1, 0]);
  });

  test('takes no buffer from the others', async () => {
    const { subscription, append } = await setUp([0, 0], { maxBufferedBytes: 64 * 1024 });
    void subscription.run(() => undefined);
    await subscription.started();
    subscription.pause(0);
    for (let round = 0; round < 10; round++) await Promise.all([append(0, 5_000), append(1, 5_000)]);
    await eventually(() => subscription.position.get(1) === 50_000, { what: 'the other partition' });
    expect(subscription.position.get(0)).toBe(0);
  });
});

test('a lost partition that returns waits for its old handler, whose late return moves no position', async () => {
  const { subscription, join, saved } = await setUp([0, 2], { revokeMs: 100 });
  const { open, opened } = gate();
  const calls: Batch[] = [];
  void subscription.run((batch) => (calls.push(batch) === 1 ? opened : new Promise(() => {})), { concurrency: 2 });
  await eventually(() => calls.length === 1, { what: 'the first batch' });
  const other = join();
  await eventually(() => other.partitions.length === 1, { what: 'the partition to be taken' });
  await other.drain();
  await sleep(2_000);
  expect([subscription.partitions, calls.length, calls[0]!.signal.aborted]).toEqual([[0, 1], 1, true]);
  open();
  await sleep(2_000);
  expect([calls.map(valuesOf).map(String), await saved()]).toEqual([
    ['0,1', '0,1'],
    [0, 0],
  ]);
});

test('a handler from before a loss cannot save its older position under the new grant', async () => {
  const { subscription, join, saved } = await setUp([0, 5], { revokeMs: 100, saveMs: false });
  const { open, opened } = gate();
  let late: Promise<unknown> | undefined;
  void subscription.run(() => (late ??= opened.then(() => subscription.save({ 1: 2 })).catch(({ code }) => code)));
  await eventually(() => late !== undefined, { what: 'the first batch' });
  const other = join();
  void other.run(() => undefined);
  await other.caughtUp();
  await other.drain();
  await eventually(() => subscription.partitions.length === 2, { what: 'the partition to return' });
  open();
  expect([await late, (await saved())[1]]).toEqual(['CONSUMER_FENCED', 5]);
});

test('after an expired session, a batch continues at the position that its handler has saved', async () => {
  const { subscription } = await setUp([5], { sessionMs: 1_000 });
  const calls: string[] = [];
  void subscription.run(async (batch) => {
    if (calls.push(`${valuesOf(batch)}`) > 1) return;
    await subscription.save({ 0: 3 });
    await broker.kill('n1');
    await eventually(() => batch.signal.aborted, { what: 'the session to expire' });
    await broker.restart();
  });
  await eventually(() => calls.length === 2, { what: 'the second attempt' });
  expect(calls).toEqual(['0,1,2,3,4', '3,4']);
});

describe.each([1_000, false] as const)('with saveMs %s, the records behind a running batch stay unsaved', (saveMs) => {
  test.each(['drain', 'handover', 'failure'])('at a %s', async (cause) => {
    const { client, subscription, append, saved, join } = await setUp([0, 0], { saveMs });
    for (let count = 0; count < 6; count++) await append(1);
    const handle = async ({ nextOffset }: Batch): Promise<void> => {
      if (cause === 'drain') void subscription.drain();
      else if (cause === 'handover') join().pause();
      else await client.topic('orders', utf8).append({ partition: 0, value: '{broken' });
      await sleep(1_000);
      if (saveMs === false) await subscription.save({ 1: nextOffset });
    };
    const running = subscription.run(handle, { maxRecords: 2, concurrency: 2 }).catch(({ code }) => code);
    await sleep(5_000);
    await subscription.drain();
    expect([await saved(), await running]).toEqual([[0, 2], cause === 'failure' ? 'INVALID' : undefined]);
  });
});

test('partitions take turns in the slots', async () => {
  const { subscription } = await setUp([4, 4, 4]);
  await subscription.started();
  await sleep(100);
  const calls: number[] = [];
  let [running, most] = [0, 0];
  const handle = async ({ partition }: Batch): Promise<void> => {
    calls.push(partition);
    most = Math.max(most, ++running);
    await sleep(10);
    running--;
  };
  void subscription.run(handle, { concurrency: 2, maxRecords: 2 });
  await subscription.caughtUp();
  expect([calls, most]).toEqual([[0, 1, 2, 0, 1, 2], 2]);
});

test('with saveMs: false, only save() saves', async () => {
  const { subscription, saved } = await setUp([2, 2], { saveMs: false });
  const running = subscription.run(
    ({ partition, nextOffset }) => partition === 1 && subscription.save({ 1: nextOffset }),
  );
  await subscription.caughtUp();
  await sleep(3_000);
  await Promise.all([subscription.drain(), running]);
  expect(await saved()).toEqual([0, 2]);
});

test('with saveMs: false, skipped records are not saved either', async () => {
  const { client, subscription, saved } = await setUp([0], { saveMs: false, onUndecodable: 'skip' });
  void subscription.run(() => undefined);
  await subscription.save();
  await client.topic('orders', utf8).append({ value: '{broken' });
  await sleep(3_000);
  expect([subscription.position.get(0), await saved()]).toEqual([1, [0]]);
});

describe('run() ends', () => {
  test('with the failure of the subscription, after the running handlers, whose batches are saved', async () => {
    const { client, subscription, saved } = await setUp([2, 0]);
    const events: string[] = [];
    const handle = async (): Promise<void> => {
      await client.topic('orders', utf8).append({ partition: 1, value: '{broken' });
      await sleep(5_000);
      events.push('handled');
    };
    await subscription.run(handle, { concurrency: 2 }).catch(({ code }) => events.push(code));
    expect([events, await saved()]).toEqual([
      ['handled', 'INVALID'],
      [2, 0],
    ]);
  });

  test('when a handler starts a drain, and its batch counts', async () => {
    const { subscription, saved } = await setUp([4]);
    await subscription.run(() => void subscription.drain(), { maxRecords: 2 });
    expect(await saved()).toEqual([2]);
  });

  test('at the time limit of a drain, without a hung handler or one that stops for its signal', async () => {
    const { client, subscription, saved, failures } = await setUp([2, 2]);
    const handle = ({ partition, signal }: Batch) =>
      new Promise((resolve) => partition === 1 && signal.addEventListener('abort', resolve));
    const running = subscription.run(handle, { concurrency: 2 });
    await sleep(1_000);
    await Promise.all([client.drain({ timeoutMs: 100 }), running]);
    expect([await saved(), failures]).toEqual([[0, 0], []]);
  });

  test('with a drain that has a time limit, without the hung handler of a lost partition', async () => {
    const { subscription, join } = await setUp([0, 2], { revokeMs: 100 });
    const running = subscription.run(() => new Promise(() => {}));
    await sleep(1_000);
    await join().started();
    await eventually(() => subscription.partitions.length === 1, { what: 'the loss' });
    await subscription.drain({ timeoutMs: 5_000 });
    await expect(running).resolves.toBeUndefined();
  });

  test('not for a handler that awaits its own drain, which says so', async () => {
    const { subscription } = await setUp([1]);
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => undefined);
    const write = vi.spyOn(process.stderr, 'write').mockImplementation(() => true);
    void subscription.run(async () => await subscription.drain());
    await sleep(12_000);
    const text = [...warn.mock.calls, ...write.mock.calls].join();
    vi.restoreAllMocks();
    expect(text).toContain('drain() has waited 10 s for the running batches of group "billing"');
  });
});

test('a second run(), a loop beside it and wrong options are refused', async () => {
  const { subscription, join } = await setUp([0]);
  const handle = (): void => undefined;
  await expect(subscription.run(handle, { concurrency: 0 })).rejects.toThrow('concurrency is an integer');
  await expect(subscription.run(handle, { maxBytes: 1 } as never)).rejects.toThrow('run() has no option');
  await expect(subscription.run(undefined as never)).rejects.toThrow('run() needs a function');
  void subscription.run(handle);
  await expect(subscription.run(handle)).rejects.toThrow('either one run() or loops');
  expect(() => subscription[Symbol.asyncIterator]()).toThrow('either one run() or loops');
  expect(() => subscription.batches()[Symbol.asyncIterator]()).toThrow('either one run() or loops');
  const other = join();
  other[Symbol.asyncIterator]();
  await expect(other.run(handle)).rejects.toThrow('either one run() or loops');
});
