/** Limits and options that a program states are honored or refused. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Job, json, type QueueOptions, Reject } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const INVALID = { code: 'INVALID' };

async function scene(options: QueueOptions = {}) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const queue = await client.queue<string>('mails', options);
  return { broker, client, queue, stored: () => client.admin.describeQueue('mails', 'mails') };
}

describe('one delivery', () => {
  const cases = [
    { of: 'the queue', options: { maxDeliveries: 1 }, own: {}, starts: 1 },
    { of: 'the job', options: {}, own: { maxDeliveries: 1 }, starts: 1 },
    { of: 'a queue that allows crashes', options: { maxDeliveries: 1, maxCrashes: 3 }, own: {}, starts: 2 },
  ];

  test.each(cases)('of $of means $starts starts across a shutdown', async ({ options, own, starts }) => {
    const { broker, client, queue } = await scene(options);
    let started = 0;
    const handler = async ({ signal }: Job<string, string>): Promise<void> => {
      if (++started === 1) await sleep(60_000, undefined, { signal });
    };
    await queue.enqueue({ value: 'payout', ...own });
    queue.work(handler, { onFailed: () => undefined });
    await sleep(1_000);
    await client.drain({ timeoutMs: 500 }).catch(() => undefined);
    (await broker.client().queue<string>('mails', options)).work(handler);
    await sleep(5_000);
    expect(started).toBe(starts);
  });

  test.each(cases)('of $of means $starts starts across an expired lease', async ({ options, own, starts }) => {
    const { broker, client, queue } = await scene({ ...options, holdMs: 1_000 });
    await queue.enqueue({ value: 'payout', ...own });
    expect(await queue.leases().take()).toHaveLength(1);
    await sleep(10_000);
    await client.close();
    let started = 1;
    (await broker.client().queue('mails')).work(() => ++started);
    await sleep(10_000);
    expect(started).toBe(starts);
  });

  test('removes the stored maxCrashes, unless the same call gives it', async () => {
    const { client, queue, stored } = await scene({ maxCrashes: 3 });
    await client.queue('mails', { maxDeliveries: 1, maxCrashes: 3, update: true });
    expect(await stored()).toMatchObject({ maxDeliveries: 1, maxCrashes: 3 });
    await client.queue('mails', { maxDeliveries: 1 });
    expect((await stored()).maxCrashes).toBeUndefined();
    await queue.set({ maxDeliveries: 2, maxCrashes: 3 });
    await queue.set({ maxDeliveries: 1 });
    expect((await stored()).maxCrashes).toBeUndefined();
  });
});

test('the lower of a stored and a given limit applies', async () => {
  const { client, stored } = await scene({ ratePerSecond: 100, ratePerKey: 1, concurrency: 3 });
  await client.queue('mails', { ratePerSecond: 2, ratePerKey: 5, concurrency: 2 });
  expect(await stored()).toMatchObject({ ratePerSecond: 2, ratePerKey: 1, concurrency: 2 });
});

test('the dead letter of a named job is refused in its topic, unless it comes without its options', async () => {
  const { broker, client, queue } = await scene();
  let runs = 0;
  queue.work(() => (++runs === 1 ? Promise.reject(new Reject('no template')) : undefined), {
    onFailed: () => undefined,
  });
  await queue.enqueue({ value: 'receipt', name: 'receipt-7', keepNameMs: 86_400_000 });
  await broker.idle();
  const { value, headers } = (await client.topic('mails.dead', json()).read()).records[0]!;
  const mails = client.topic('mails', json());
  await expect(mails.append({ value, headers })).rejects.toMatchObject(INVALID);
  await expect(mails.appendLater({ value, headers }, { afterMs: 1 })).rejects.toMatchObject(INVALID);
  await mails.append({ value, headers: headers.filter(({ key }) => key !== 'logdrive-options') });
  await broker.idle();
  expect(runs).toBe(2);
});

test('a copy of the record of a named job is refused in its topic', async () => {
  const { client, queue } = await scene();
  await queue.enqueue({ value: 'receipt', name: 'receipt-7' });
  const mails = client.topic('mails', json());
  const { value, headers } = (await mails.read()).records[0]!;
  await expect(mails.append({ value, headers })).rejects.toMatchObject(INVALID);
  const outbox = client.outbox('orders', { check: () => 'rollback' });
  await expect(outbox.prepare({ topic: mails, value, headers })).rejects.toMatchObject(INVALID);
  await mails.append({ value: 'another value', headers });
});

test('a worker that may not lower a limit is told which one, and starts once it is lowered', async () => {
  const { broker, client, queue } = await scene({ ratePerSecond: 100 });
  await client.admin.setUser({ name: 'mailer', work: ['mails'] });
  const worker = broker.client({ auth: { token: (await client.admin.createToken('mailer')).token } });
  await expect(worker.queue('mails', { ratePerSecond: 2 })).rejects.toMatchObject({
    code: 'FORBIDDEN',
    message: expect.stringMatching(/ratePerSecond is 100, not 2.*logdrive queue set mails mails/),
  });
  await queue.set({ ratePerSecond: 2 });
  await worker.queue('mails', { ratePerSecond: 2 });
});

test.each([1, 10, 100])('no second has more than %i starts, even after an idle time', async (ratePerSecond) => {
  const { queue } = await scene({ ratePerSecond });
  const starts: number[] = [];
  queue.work(() => void starts.push(performance.now()), { concurrency: 100 });
  await sleep(5_050);
  await queue.enqueue(Array.from({ length: 5 * ratePerSecond }, () => ({ value: 'call' })));
  await sleep(5_300);
  expect(starts).toHaveLength(5 * ratePerSecond);
  // A job reaches its handler a few milliseconds after its dispatch.
  const spans = starts.slice(ratePerSecond).map((atMs, at) => atMs - starts[at]!);
  expect(Math.min(...spans)).toBeGreaterThan(980);
});

test.each([{ priority: 50 }, { delay: 1_000 }])('a schedule refuses a record with %j', async (field) => {
  const { client, queue } = await scene();
  const record = { topic: queue, value: 'sync', ...field };
  await expect(client.schedule('sync', { everyMs: 1_000 }, record)).rejects.toMatchObject(INVALID);
});

test.each(['job', 'error', 'olderThanMs', 'newerThanMs'])('an undefined %s selects no job', async (selector) => {
  const { broker, queue } = await scene();
  const worker = queue.work(() => Promise.reject(new Reject('down')), { onFailed: () => undefined });
  const { id } = await queue.enqueue({ value: 'a' });
  await broker.idle();
  await worker.drain();
  const which = { [selector]: undefined };
  await expect(queue.redrive(which)).rejects.toMatchObject(INVALID);
  await expect(queue.dropJobs({ ...which, state: 'dead' })).rejects.toMatchObject(INVALID);
  expect(await queue.redrive({ ...which, job: id })).toBe(1);
});
