/** A node of 0.5.0 refuses what it would ignore or exceed: the options of admin pages, and fractional rates. */
import { expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { listOf } from '../support/copies.ts';
import { hasReleased, Released } from '../support/released.ts';

test.runIf(hasReleased)('the new calls fail with UNSUPPORTED, and the old ones work', async () => {
  const testing = await (await Released.build('0.5.0')).module('logdrive/testing');
  await using broker = await testing.testBroker({ listen: true });
  await using client = await connect(broker.url!);
  const { admin } = client;
  await admin.createTopic({ name: 'mails' });
  await admin.ensureQueue({ topic: 'mails', name: 'send', history: true, ratePerSecond: 2 });
  const calls = [
    () => listOf(admin.listJobs('mails', 'send', { values: true })),
    () => listOf(admin.listJobs('mails', 'send', { state: 'dead', skip: 1 })),
    () => listOf(admin.listJobs('mails', 'send', { state: 'completed' })),
    () => admin.describeQueue('mails', 'send', { completed: true }),
    () => admin.queueThroughput('mails', 'send'),
    () => admin.removeCompletedJobs('mails', 'send', { all: true }),
    () => admin.setQueue('mails', 'send', { ratePerSecond: 0.5 }),
    () => admin.ensureQueue({ topic: 'mails', name: 'slow', ratePerKey: 1.5 }),
  ];
  for (const call of calls) await expect(call(), String(call)).rejects.toMatchObject({ code: 'UNSUPPORTED' });
  // The Python client turns this code into UNSUPPORTED.
  const response = await fetch(new URL('/v1/topics/mails/queues/send/throughput', broker.url!.replace(/^ws/, 'http')));
  expect(await response.json()).toMatchObject({ code: 'NOT_FOUND' });
  expect(await listOf(admin.listJobs('mails', 'send', { count: 5 }))).toEqual([]);
  const info = await admin.describeQueue('mails', 'send', { completed: true, partial: true });
  expect([info.ratePerSecond, info.completed]).toEqual([2, undefined]);
});
