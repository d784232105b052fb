/** A trim waits for a dead-letter topic that is not being copied, unless the target has the letters of the source. */
// @module-tag slow

import { afterEach, beforeEach, expect, test } from 'vitest';
import { Semaphore } from '../../../src/base/semaphore.ts';
import { type Client, LogError, nodePlatform } from '../../../src/client/index.ts';
import { MirrorState, stateRows } from '../../../src/tools/mirror/state.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { TopicCopy } from '../../../src/tools/mirror/topic-copy.ts';
import { clusterIdOf } from '../../../src/tools/mirror/topics.ts';
import { copy, intercepted, listOf, Mirror, QUICK, Region, until } from './support.ts';

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  await eu.append('orders', 'a');
  await copy(eu, us, ['orders', 'orders.dead']);
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

/** Lets all jobs die, and trims their records. */
async function rejectAndTrim({ client, admin }: Region): Promise<void> {
  const { offset: tail } = await client.topic('orders').tail();
  let left = tail;
  for await (const job of client.topic('orders').queue('mails').jobs()) {
    await job.reject('no');
    if (--left === 0) break;
  }
  await until('the dead letters', async () => {
    const jobs = await listOf(admin.listJobs('orders', 'mails', { state: 'dead' }));
    return jobs.filter(({ deadLetter }) => deadLetter).length === tail;
  });
  await admin.trim('orders', tail);
}

test.each(['follows', 'overtakes'])('does not count letters that a failback discards if a trim %s it', async (kind) => {
  await us.promote();
  await eu.append('orders.dead', 'own', 'own');
  if (kind === 'overtakes') await us.append('orders', 'b');
  await rejectAndTrim(us);
  await us.append('orders', 'c');
  const target = (client: Client): Client =>
    intercepted(client, (method, [name], call) =>
      method === 'run' && name === 'deleteTopic' ? Promise.reject(new LogError('TIMEOUT', 'Not deleted.')) : call(),
    );
  {
    await using mirror = new Mirror(us, eu, { target, discarded: ['orders.dead/0:0-2'] });
    await mirror.logged('Not deleted.');
    await until('the copy', () => mirror.lag().has('orders'));
    await us.admin.createTopic({ name: 'other' });
    await mirror.round('other');
    // A released trim is made before the second of these records is copied.
    for (const value of ['d', 'e']) {
      await us.append('orders', value);
      await until('the record', async () => (await eu.values('orders')).includes(value));
    }
  }
  await eu.promote();
  expect(await eu.values('orders')).toEqual(['a', 'c', 'd', 'e']);
});

test('holds a trim from the first poll of a failback, although no round has refreshed the state', async () => {
  await us.promote();
  await rejectAndTrim(us);
  const [sourceId, targetId] = [await clusterIdOf(us.client, 'source'), await clusterIdOf(eu.client, 'target')];
  const parts = {
    env: nodePlatform,
    intervals: QUICK,
    source: us.client,
    target: eu.client,
    topics: ['*'],
    discarded: new Set<string>(),
    mark: { source: 'source', clusterId: sourceId, epoch: 1 },
    state: new MirrorState(stateRows(eu.client), sourceId),
    receipts: new MirrorState(stateRows(us.client), targetId),
    slots: { reads: new Semaphore(1), checks: new Semaphore(1) },
    log: () => {},
    expectSameCluster: () => {},
  };
  const topic = new TopicCopy(parts, 'orders');
  // A trim that is not held is made before the second of these records is copied.
  for (const value of ['b', 'c']) {
    await us.append('orders', value);
    await until('the record', async () => {
      await topic.poll();
      return (await eu.values('orders')).includes(value);
    });
  }
  topic.drop();
  expect(await eu.values('orders')).toEqual(['a', 'b', 'c']);
});

test('a repeated switch names a fenced topic that lacks letters, and succeeds once that is copied again', async () => {
  await us.admin.run('promoteTopic', { topic: 'orders.dead', fenceOnly: true });
  await rejectAndTrim(eu);
  await using _mirror = new Mirror(eu, us);
  let aheadMs = 0;
  const clock = { ...nodePlatform.clock, monotonicMs: () => nodePlatform.clock.monotonicMs() + aheadMs };
  const sides = { source: eu.client, target: us.client, topics: ['*'], timeoutMs: 40_000 };
  const parts = { ...sides, env: { ...nodePlatform, clock }, intervals: QUICK, log: () => {}, warn: () => {} };
  // The time is up once the switch has read where the copy begins.
  const target = intercepted(us.client, (method, _, call) => {
    if (method === 'tail') aheadMs = 60_000;
    return call();
  });
  await expect(switchOver({ ...parts, target })).rejects.toThrow(/not trimmed as far.*"orders\.dead"/);
  expect(await us.values('orders')).toEqual(['a']);
  await us.admin.deleteTopic('orders.dead');
  await switchOver(parts);
  expect([await us.values('orders'), await us.values('orders.dead')]).toEqual([[], ['a']]);
});
