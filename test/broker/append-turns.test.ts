/** Concurrent calls of one sender reach a partition in call order, although jobs are checked first. */
import { setImmediate } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { AppendTurns, type Turn } from '../../src/broker/appends/append-turns.ts';
import { utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { HandTimers } from '../server/support/world.ts';
import { leaderOf, started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { batchOf } from './support/sim-cluster.ts';

afterEach(crashAll);

test.each([false, true])('each kind of call stays ahead of each other kind (streams: %s)', async (streams) => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'mails', streams });
  const mails = client.topic('mails', utf8);
  const kinds: ((value: string) => Promise<unknown>)[] = [
    (value) => mails.enqueue({ value, key: 'k', name: value }),
    (value) => mails.append({ value }),
    (value) => mails.enqueue({ value }),
    (value) => mails.enqueue({ value, name: value }),
    (value) => mails.enqueue({ value, priority: 1 }),
    (value) => mails.enqueue([{ value, name: value }]),
  ];
  const called: string[] = [];
  const start = (kind: (typeof kinds)[number]): Promise<unknown> => {
    const value = String(called.length);
    called.push(value);
    return kind(value);
  };
  // The first job with options also waits for a change of the catalog.
  await Promise.all(kinds.map(start));
  for (const first of kinds) for (const second of kinds) await Promise.all([start(first), start(second)]);
  expect((await mails.read()).records.map(({ value }) => value)).toEqual(called);
});

test('a named job that a follower forwards stays ahead of the next append', { tags: 'slow' }, async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('t');
  const leader = await leaderOf(cluster, 't');
  const api = cluster.broker(THREE.find((id) => id !== leader)!);
  const request = { topic: { name: 't' }, partition: 0, producer: undefined, redirect: false };
  for (const name of ['a', 'b']) {
    const job = api.append({ ...request, batch: batchOf([name]), job: { name, keepNameMs: 0 } });
    await cluster.wait(Promise.all([job, api.append({ ...request, batch: batchOf([`after ${name}`]) })]));
  }
  expect(await valuesOn(cluster, leader!, 't')).toEqual(['0:a', '1:after a', '2:b', '3:after b']);
});

async function isReady({ ready }: Turn): Promise<boolean> {
  return await Promise.race([Promise.resolve(ready).then(() => true), setImmediate(false)]);
}

test('a stuck turn delays only its sender and partition, for a second, even past a refused append', async () => {
  const time = new HandTimers();
  const turns = new AppendTurns(time);
  const sender = {};
  turns.take(sender, 1);
  expect([turns.takeIfBehind(sender, 2), turns.takeIfBehind({}, 1)]).toEqual([undefined, undefined]);
  turns.take(sender, 1).end();
  const last = turns.takeIfBehind(sender, 1)!;
  time.advance(999);
  expect(await isReady(last)).toBe(false);
  time.advance(1);
  expect(await isReady(last)).toBe(true);
  last.end();
  await setImmediate();
  expect(turns.takeIfBehind(sender, 1)).toBeUndefined();
});
