/** A copy forgets a record only when whatever replaces it has arrived. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, LogError } from '../../../src/client/index.ts';
import { copy, intercepted, listOf, Mirror, Region, until, withoutRecords } from './support.ts';

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
  await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'a');
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

async function copyQueue(): Promise<void> {
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  await copy(eu, us, ['orders', 'orders.dead']);
}

/** Lets the first jobs die in the source, and trims their records. */
async function rejectAndTrim(count: number): Promise<void> {
  let left = count;
  for await (const job of eu.client.topic('orders').queue('mails').jobs()) {
    await job.reject('no');
    if (--left === 0) break;
  }
  await until('the dead jobs', async () => (await deadJobsIn(eu)) === count);
  await eu.admin.trim('orders', count);
}

async function deadJobsIn({ admin }: Region): Promise<number> {
  return (await listOf(admin.listJobs('orders', 'mails', { state: 'dead' }))).filter((job) => job.deadLetter).length;
}

/** The source trims the job `a`, which the copy has, and the job `b`, which it lacks. */
async function overtake(): Promise<void> {
  await copyQueue();
  await eu.append('orders', 'b', 'c');
  await rejectAndTrim(2);
}

/** Waits for the end of a round that `orders` takes part in, even if that topic does not complete it. */
async function otherRound(mirror: Mirror): Promise<void> {
  await until('the copy', () => mirror.lag().has('orders'));
  await eu.admin.ensureTopic({ name: 'other' });
  await mirror.round('other');
}

/** Whether a call reads records in order to copy them. Linearizable reads only compare records. */
function isCopying(method: string, request: unknown): boolean {
  return method === 'readBatches' && (request as { level?: string }).level === 'any';
}

test('goes on after a trim has overtaken it, and keeps its jobs while their dead letters are missing', async () => {
  await overtake();
  const [{ stateAtMs } = {}] = await us.status();
  for (let start = 0; start < 2; start++) {
    await using mirror = new Mirror(eu, us, { source: withoutRecords('orders.dead', () => true) });
    await until('the record after the gap', async () => (await us.values('orders')).includes('c'));
    await otherRound(mirror);
  }
  expect(await us.values('orders')).toEqual(['a', 'c']);
  // The job `b` is nowhere in the target, so the recovery point stays before its append.
  expect((await us.status())[0]).toMatchObject({ topic: 'orders', stateAtMs });
  await us.promote();
  expect(us.warnings).toContainEqual(expect.stringContaining('orders/0: the source trimmed to offset 2'));
  await until('a new dead letter', async () => (await us.values('orders.dead')).includes('a'));
  expect(await us.work('orders', 'mails', 1)).toEqual(['c']);
});

test('trims such a gap once the dead letters are copied', async () => {
  await overtake();
  let isBlocked = true;
  await using mirror = new Mirror(eu, us, { source: withoutRecords('orders.dead', () => isBlocked) });
  await until('the record after the gap', async () => (await us.values('orders')).includes('c'));
  isBlocked = false;
  await until('the dead letters', async () => (await us.values('orders.dead')).length === 2);
  await otherRound(mirror);
  await until('the trim', async () => (await us.client.topic('orders').tail()).earliest === 2);
  await mirror.round('orders');
  await us.promote();
  expect(await us.admin.redriveQueue('orders', 'mails')).toBe(2);
  expect([...(await us.work('orders', 'mails', 3))].sort()).toEqual(['a', 'b', 'c']);
});

/** Leaves a copy that has the gap and its dead letters, but is not trimmed yet. */
async function copyWithoutTrim(): Promise<void> {
  await overtake();
  const target = (client: Client): Client =>
    intercepted(client, (method, _, call) => (method === 'trim' ? Promise.reject(new LogError('TIMEOUT')) : call()));
  await using _mirror = new Mirror(eu, us, { target });
  await until('the record after the gap', async () => (await us.values('orders')).includes('c'));
  await until('the dead letters', async () => (await us.values('orders.dead')).length === 2);
}

test('does not let a promotion trim a topic that has replaced the copy', async () => {
  await copyWithoutTrim();
  const target = intercepted(us.client, async (method, [operation, fields], call) => {
    const result = await call();
    if (method !== 'run' || operation !== 'promoteTopic' || (fields as { topic: string }).topic !== 'orders')
      return result;
    await us.admin.deleteTopic('orders');
    await us.admin.createTopic({ name: 'orders' });
    await us.append('orders', 'x', 'y', 'z');
    return result;
  });
  const [outcome] = await Promise.allSettled([us.promote(['*'], target)]);
  expect(await us.values('orders')).toEqual(['x', 'y', 'z']);
  expect(outcome).toMatchObject({ reason: { code: 'TOPIC_NOT_FOUND' } });
});

test('lets a promotion trim the gap if the dead letters have arrived', async () => {
  await copyWithoutTrim();
  await us.promote();
  await expect(us.client.topic('orders').read({ from: { offset: 0 } })).rejects.toMatchObject({ code: 'TRIMMED' });
  expect(await us.admin.redriveQueue('orders', 'mails')).toBe(2);
  expect([...(await us.work('orders', 'mails', 3))].sort()).toEqual(['a', 'b', 'c']);
});

test('holds a trim while the dead-letter topic is not adopted yet', async () => {
  await copyQueue();
  await rejectAndTrim(1);
  const target = (client: Client): Client =>
    intercepted(client, (method, [name], call) =>
      method === 'setMirror' && name === 'orders.dead' ? Promise.reject(new LogError('TIMEOUT')) : call(),
    );
  await using mirror = new Mirror(eu, us, { target });
  for (const value of ['b', 'c', 'd']) {
    await eu.append('orders', value);
    await mirror.round('orders');
  }
  expect(await us.values('orders')).toEqual(['a', 'b', 'c', 'd']);
});

test('follows a trim only when it has the records that were appended before it', async () => {
  await copy(eu, us, ['orders']);
  await eu.append('orders', 'snapshot');
  await eu.admin.trim('orders', 1);
  let isBlocked = true;
  const source = (client: Client): Client =>
    intercepted(client, (method, [, request], call) => {
      const fails = isBlocked && isCopying(method, request);
      return fails ? Promise.reject(new LogError('TIMEOUT', 'The link is too slow.')) : call();
    });
  await using mirror = new Mirror(eu, us, { source });
  await mirror.logged('too slow');
  expect(await us.values('orders')).toEqual(['a']);
  isBlocked = false;
  await until('the snapshot', async () => (await us.values('orders')).includes('snapshot'));
  await mirror.round('orders');
  await until('the trim', async () => (await us.values('orders')).join() === 'snapshot');
});

test.each(['before', 'after'])('does not empty a copy when a snapshot and its trim come %s a poll', async (when) => {
  await copy(eu, us, ['orders']);
  await eu.append('orders', 'b');
  const takeSnapshot = async (): Promise<void> => {
    await eu.append('orders', 'snapshot');
    await eu.admin.trim('orders', 2);
  };
  let snapshot = when === 'before' ? takeSnapshot() : undefined;
  await snapshot;
  let isStale = true;
  let described: Promise<unknown> | undefined;
  const source = (client: Client): Client =>
    intercepted(client, async (method, [, request], call) => {
      // Only the first poll is current, as if the node that answers polls were then cut off from its cluster.
      if (method === 'describeTopic' && isStale) {
        described ??= call();
        return described;
      }
      if (!isCopying(method, request)) return call();
      snapshot ??= takeSnapshot();
      await snapshot;
      const isLost = (await us.client.topic('orders').tail()).earliest > 0;
      return isLost ? Promise.reject(new LogError('TIMEOUT', 'The source is lost.')) : call();
    });
  await using mirror = new Mirror(eu, us, { source });
  await until('the trim', async () => (await us.client.topic('orders').tail()).earliest === 2);
  isStale = false;
  await eu.append('orders', 'lost');
  await mirror.logged('is lost');
  await us.promote();
  expect(await us.values('orders')).toEqual(['snapshot']);
});

test('a copy learns that the streams of its source have lost records', async () => {
  await eu.admin.createTopic({ name: 'chats', streams: true });
  await eu.append('chats', 'a', 'b');
  const hasLostRecords = async (): Promise<unknown> => {
    await copy(eu, us, ['chats']);
    return (await us.admin.describeTopic('chats')).hasLostRecords;
  };
  expect(await hasLostRecords()).toBeUndefined();
  await eu.admin.trim('chats', 1);
  expect(await hasLostRecords()).toBe(true);
});
