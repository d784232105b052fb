/** Limits of a user: served above them with a time to wait, and refused only when the caller does not wait. */
import { afterEach, describe, expect, test } from 'vitest';
import { UserQuota } from '../../../src/api/access/quotas.ts';
import { NO_ACCESS } from '../../../src/machines/catalog/access.ts';
import { decodeRecords, type Quota } from '../../../src/protocol/index.ts';
import { append, failure, started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { batchOf } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

function quotaOf(quota: Quota) {
  const time = { nowMs: 5_000 };
  let access = { ...NO_ACCESS, users: [{ name: 'shop', rights: {}, quota, tokens: [] }] };
  const set = (changed: Quota): void => {
    access = { ...access, users: [{ ...access.users[0]!, quota: changed }] };
  };
  return { time, set, user: new UserQuota('shop', { clock: { monotonicMs: () => time.nowMs }, access: () => access }) };
}

describe('a rate', () => {
  test('allows two seconds at once, then asks to wait, and refuses a caller that continues', () => {
    const { time, user } = quotaOf({ appendBytesPerSecond: 1_000 });
    user.use('appendBytesPerSecond', 2_000);
    expect(user.waitMs('appendBytesPerSecond')).toBeUndefined();
    user.use('appendBytesPerSecond', 1_500);
    expect(user.waitMs('appendBytesPerSecond')).toBe(1_500);
    user.use('appendBytesPerSecond', 500);
    expect(() => user.use('appendBytesPerSecond', 1)).toThrow('quota of 1000');
    time.nowMs += 1_000;
    expect(user.waitMs('appendBytesPerSecond')).toBe(1_000);
    time.nowMs += 60_000;
    user.use('appendBytesPerSecond', 2_000);
    expect(user.waitMs('appendBytesPerSecond')).toBeUndefined();
    expect(user.waitMs('readBytesPerSecond')).toBeUndefined();
  });

  test('applies as soon as it is set, and ends when it is lifted', () => {
    const { set, user } = quotaOf({});
    for (let at = 0; at < 100; at += 1) user.use('requestsPerSecond', 1);
    set({ requestsPerSecond: 1 });
    for (let at = 0; at < 4; at += 1) user.use('requestsPerSecond', 1);
    expect(() => user.use('requestsPerSecond', 1)).toThrow('quota');
    set({});
    user.use('requestsPerSecond', 1);
  });
});

test('connections are limited, and each counts once', () => {
  const { user } = quotaOf({ connectionsMax: 2 });
  const [first] = [user.connect(), user.connect()];
  expect(() => user.connect()).toThrow('as many connections');
  first!();
  first!();
  user.connect();
  expect(() => user.connect()).toThrow('as many connections');
});

test('a user that appends too much is told to wait, and others continue', async () => {
  const cluster = await started(['n1']);
  const owner = cluster.broker('n1');
  await cluster.createTopic('orders');
  const quota = { appendBytesPerSecond: 100 };
  await cluster.wait(owner.run('setUser', { user: 'shop', append: ['orders'], quota }));
  const { token } = await cluster.wait(owner.run('createToken', { user: 'shop' }));
  const shop = await owner.login({ address: '127.0.0.1:5', protocol: 'http', token, isForwarded: false });
  const send = () => {
    const request = { topic: { name: 'orders' }, partition: 0, batch: batchOf(['x'.repeat(400)]) };
    return cluster.wait(shop.append({ ...request, producer: undefined, redirect: false }));
  };
  await send();
  expect(shop.throttleMs('appendBytesPerSecond')).toBeGreaterThan(1_000);
  expect(await failure(send())).toMatchObject({
    code: 'OVERLOADED',
    outcome: 'none',
    details: { retryAfterMs: expect.any(Number) },
  });
  await cluster.wait(append(cluster, 'orders', ['from the owner']));
  await cluster.time.advance(6_000);
  await send();
});

describe('bytes that are read', () => {
  const REMOTE = { address: '127.0.0.1:5', protocol: 'http', isForwarded: false } as const;

  test('are those of the records that the caller gets', async () => {
    const cluster = await started(['n1']);
    const owner = cluster.broker('n1');
    await cluster.createTopic('orders');
    const values = Array.from({ length: 300 }, () => 'x'.repeat(1_000));
    await cluster.wait(append(cluster, 'orders', values));
    for (const value of ['a', 'b']) await cluster.wait(append(cluster, 'orders', [value]));
    await cluster.wait(owner.run('setUser', { user: 'shop', read: ['*'], quota: { readBytesPerSecond: 10_000 } }));
    const { token } = await cluster.wait(owner.run('createToken', { user: 'shop' }));
    const shop = await owner.login({ ...REMOTE, token });
    const read = async (offset: number, recordsMax: number) => {
      const where = { topic: { name: 'orders' }, partition: 0, level: 'any', waitMs: 0, bytesMax: 4_000_000 } as const;
      const result = await cluster.wait(shop.read({ ...where, recordsMax, start: { kind: 'offset', offset } }));
      const offsets = result.batches.flatMap((batch) => decodeRecords(batch, offset).map((record) => record.offset));
      return { offsets, nextOffset: result.nextOffset };
    };
    for (let offset = 0; offset < 15; offset += 1) {
      expect(await read(offset, 1)).toEqual({ offsets: [offset], nextOffset: offset + 1 });
    }
    expect(shop.throttleMs('readBytesPerSecond')).toBeUndefined();
    expect(await read(299, 2)).toEqual({ offsets: [299, 300], nextOffset: 301 });
    expect(await read(301, 5)).toEqual({ offsets: [301], nextOffset: 302 });
    expect((await read(0, 302)).offsets).toHaveLength(302);
    expect(shop.throttleMs('readBytesPerSecond')).toBeGreaterThan(10_000);
  });

  test('count for the value that getJob() returns', async () => {
    const cluster = await started(['n1']);
    const owner = cluster.broker('n1');
    await cluster.createTopic('jobs');
    const queue = { topic: 'jobs', queue: 'print' };
    await cluster.wait(owner.run('createQueue', queue));
    await cluster.wait(append(cluster, 'jobs', ['x'.repeat(50_000)]));
    await cluster.wait(owner.run('setUser', { user: 'shop', work: ['*'], quota: { readBytesPerSecond: 1_000 } }));
    const { token } = await cluster.wait(owner.run('createToken', { user: 'shop' }));
    const shop = await owner.login({ ...REMOTE, token });
    const { jobs } = await cluster.wait(shop.run('listJobs', { ...queue, state: 'waiting' }));
    const get = () => cluster.wait(shop.run('getJob', { ...queue, job: jobs[0]!.job }));
    expect((await get()).record?.valueBytes).toBe(50_000);
    expect(await failure(get())).toMatchObject({ code: 'OVERLOADED' });
  });

  test('count for jobs too, and a worker above its quota settles what it has', async () => {
    const cluster = await started(['n1']);
    const owner = cluster.broker('n1');
    await cluster.createTopic('jobs');
    await cluster.wait(owner.run('createQueue', { topic: 'jobs', queue: 'print', from: 'earliest' }));
    for (let job = 0; job < 3; job += 1) await cluster.wait(append(cluster, 'jobs', ['x'.repeat(5_000)]));
    await cluster.wait(owner.run('setUser', { user: 'shop', work: ['*'], quota: { readBytesPerSecond: 1_000 } }));
    const { token } = await cluster.wait(owner.run('createToken', { user: 'shop' }));
    const shop = await owner.login({ ...REMOTE, token });
    const take = (changes: object = {}) => {
      const where = { topic: { name: 'jobs' }, partition: 0, queue: 'print', worker: 'ab'.repeat(16), waitMs: 0 };
      const wanted = { held: [], settle: [], recordsMax: 1, bytesMax: 10_000, isLeaving: false, ...changes };
      return cluster.wait(shop.take({ ...where, ...wanted }));
    };
    const { taken } = await take();
    expect(taken).toHaveLength(1);
    expect(await failure(take())).toMatchObject({ code: 'OVERLOADED' });
    const [{ first, last, grant }] = taken as [(typeof taken)[0]];
    expect(await take({ held: [{ first, last, grant }] })).toMatchObject({ taken: [], notHeld: [] });
    expect(await take({ settle: [{ first, last, grant, how: 'ack' }] })).toMatchObject({ taken: [], notHeld: [] });
    await cluster.time.advance(10_000);
    expect((await take()).taken).toHaveLength(1);
  });
});
