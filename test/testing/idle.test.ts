/** idle(), and advance() with `stepwise`. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type QueueSpec, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';

const DAY_MS = 86_400_000;

/** Starts a worker that connects late, and returns the values that it has handled when the broker is idle. */
async function workSlowly(broker: TestBroker): Promise<readonly string[]> {
  const seen: string[] = [];
  const orders = broker.client({ auth: { token: () => sleep(600, 'ignored') } }).topic('orders');
  orders.queue('mails').work(({ value }) => seen.push(Buffer.from(value).toString()));
  await broker.idle();
  return seen;
}

describe.each([1, 3] as const)('with %i nodes', (nodes) => {
  async function scene(settings: Partial<QueueSpec> = {}) {
    const broker = await testBroker({ nodes });
    onTestFinished(() => broker.stop());
    const client = broker.client();
    await client.admin.createTopic({ name: 'orders', partitions: 2 });
    await client.admin.ensureQueue({ topic: 'orders', name: 'mails', ...settings });
    const orders = client.topic('orders', utf8);
    return { broker, client, orders, queue: orders.queue('mails'), seen: [] as string[] };
  }

  test.each([{}, { ratePerSecond: 2 }])(
    'idle() waits for a new worker and for jobs that jobs add: %j',
    async (settings) => {
      const { broker, orders, seen } = await scene(settings);
      await orders.append({ value: 'a' });
      await broker.idle();
      broker
        .client()
        .topic('orders', utf8)
        .queue('mails')
        .work(async ({ value }) => {
          await sleep(80);
          if (value.length < 3) await orders.append({ value: `${value}a` });
          seen.push(value);
        });
      await broker.idle();
      expect(seen).toEqual(['a', 'aa', 'aaa']);
    },
  );

  test('idle() does not wait for a retry or the jobs behind it, and advance() stops at each retry', async () => {
    const { broker, client, orders, queue, seen } = await scene({
      order: 'key',
      maxDeliveries: 3,
      backoffMs: [DAY_MS],
    });
    for (const value of ['bad', 'good']) await orders.append({ key: 'k', value });
    queue.work(async (job) => {
      seen.push(job.value);
      if (job.value === 'bad') await job.retry();
    });
    await broker.idle();
    expect(seen).toEqual(['bad']);
    await broker.advance(3 * DAY_MS, { stepwise: true });
    expect(seen).toEqual(['bad', 'bad', 'bad', 'good']);
    expect((await client.topic('orders.dead').read({ from: 'earliest' })).records).toHaveLength(1);
  });

  test('idle() waits for a job that has received its answer', async () => {
    const { broker, orders, queue, seen } = await scene({ steps: true });
    let id = '';
    queue.work(async (job) => {
      id = job.id;
      seen.push(await job.waitFor<string>('approval'));
    });
    await orders.append({ value: 'a' });
    await broker.idle();
    await queue.answer(id, 'approval', 'yes');
    await broker.idle();
    expect(seen).toEqual(['yes']);
  });

  test('idle() names the work that does not end', async () => {
    const { broker, orders, queue } = await scene();
    await orders.append({ value: 'a' });
    await new Promise((started) => queue.work(() => new Promise(started)));
    await expect(broker.idle({ timeoutMs: 200 })).rejects.toThrow('queue "mails" of topic "orders" has 1 running');
  });

  test('idle() waits for a worker however long it takes to connect, but not for a closed one', async () => {
    const { broker, orders, seen } = await scene();
    await orders.append({ value: 'a' });
    const slow = broker.client({ auth: { token: () => sleep(600, 'ignored') } });
    slow
      .topic('orders', utf8)
      .queue('mails')
      .work(({ value }) => seen.push(value));
    await broker.idle();
    expect(seen).toEqual(['a']);
    await slow.close();
    await broker.advance(100);
    await orders.append({ value: 'b' });
    await broker.idle();
    expect(seen).toEqual(['a']);
  });

  test('idle() tells the jobs behind a retry from those that a slow worker has yet to take', async () => {
    const { broker, orders, queue, seen } = await scene({ order: 'key', backoffMs: [DAY_MS] });
    for (const value of ['bad', 'blocked']) await orders.append({ key: 'k', value });
    const first = queue.work((job) => job.retry());
    await broker.idle();
    await first.drain();
    await orders.append({ key: 'other', value: 'free' });
    const slow = broker.client({ auth: { token: () => sleep(600, 'ignored') } });
    slow
      .topic('orders', utf8)
      .queue('mails')
      .work(({ value }) => seen.push(value));
    await broker.idle();
    expect(seen).toEqual(['free']);
  });

  test.each([
    ['binary', Uint8Array.of(0xfe), Uint8Array.of(0xff)],
    ['long', Buffer.from(`${'k'.repeat(300)}1`), Buffer.from(`${'k'.repeat(300)}2`)],
  ])('idle() distinguishes %s keys that a list shows alike', async (_, key, other) => {
    const { broker, client } = await scene({ order: 'key', backoffMs: [DAY_MS] });
    const orders = client.topic('orders');
    for (const value of ['bad', 'blocked']) await orders.append({ key, value: Buffer.from(value) });
    const first = orders.queue('mails').work((job) => job.retry());
    await broker.idle();
    await first.drain();
    await orders.append({ key: other, value: Buffer.from('free') });
    expect(await workSlowly(broker)).toEqual(['free']);
  });

  test.each(['redriven', 'new'])('idle() knows that a redriven job goes first: the %s job fails', async (failing) => {
    const { broker, client, orders, queue } = await scene({ order: 'key', backoffMs: [DAY_MS] });
    await orders.append({ key: 'k', value: 'redriven' });
    const rejecting = queue.work((job) => job.reject('broken'));
    await broker.idle();
    await rejecting.drain();
    const redrive = () => client.admin.redriveQueue('orders', 'mails');
    const append = () => orders.append({ key: 'k', value: 'new' });
    await (failing === 'new' ? append() : redrive());
    const retrying = queue.work((job) => job.retry());
    await broker.idle();
    await retrying.drain();
    await (failing === 'new' ? redrive() : append());
    expect(await workSlowly(broker)).toEqual(failing === 'new' ? ['redriven'] : []);
  });

  test('advance() stops at the retries of a scheduled run, and at a requested run', async () => {
    const { broker, client } = await scene();
    const attempts = new Map<number, number>();
    await client.schedule('nightly', { cron: `0 ${(new Date().getUTCHours() + 12) % 24} * * *` }, ({ dueMs }) => {
      attempts.set(dueMs, (attempts.get(dueMs) ?? 0) + 1);
      if (attempts.get(dueMs)! < 3) throw new Error('the database is down');
    });
    await broker.idle();
    await client.runSchedule('nightly');
    await broker.advance(2 * DAY_MS, { stepwise: true });
    expect([...attempts.values()]).toEqual([3, 3, 3]);
  });

  test('advance() stops at each check of an outbox', async () => {
    const { broker, client, orders, queue, seen } = await scene();
    const check = (): 'commit' => {
      if (seen.push('check') < 3) throw new Error('the database is down');
      return 'commit';
    };
    await client.outbox('shop', { check }).prepare({ topic: 'orders', value: 'committed' });
    await orders.appendLater({ value: 'later' }, { afterMs: DAY_MS });
    queue.work(({ value }) => seen.push(value));
    await broker.advance(2 * DAY_MS, { stepwise: true });
    expect(seen).toEqual(['check', 'check', 'check', 'committed', 'later']);
  });

  test('seven days run seven nightly jobs, in order with delayed records and sleeps', async () => {
    const { broker, client, orders, queue, seen } = await scene({ steps: true });
    await client.schedule('nightly', { cron: '17 3 * * *' }, () => orders.append({ value: 'n' }));
    await orders.appendLater({ value: 'L' }, { afterMs: 2 * DAY_MS });
    queue.work(async (job) => {
      if (job.value === 'n') return seen.push('n');
      await job.step('first', () => seen.push('L'));
      await job.sleep('pause', 3 * DAY_MS);
      return seen.push('S');
    });
    await broker.advance(7 * DAY_MS, { stepwise: true });
    expect(seen.join('')).toBe('nnLnnnSnn');
  });
});
