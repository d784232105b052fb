/** Named and delayed jobs in backups and mirrors. */
// @module-tag slow

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type BatchReadResult, type Client, utf8 } from '../../../src/client/index.ts';
import { LogError, readBatchHeader } from '../../../src/protocol/index.ts';
import { DAY_MS, Scene } from '../backup/support/scene.ts';
import { copy, intercepted, listOf, Mirror, Region, until, withoutRecords } from '../mirror/support.ts';

/** Enqueues three jobs, of which one is replaced and one is dropped. Returns a check of the copy. */
async function fill(source: Client): Promise<(target: Client) => Promise<void>> {
  const enqueue = (client: Client, name: string, replace: boolean) =>
    client.topic('mails', utf8).enqueue({ name, value: 'a' }, { afterMs: DAY_MS, replace });
  await source.admin.createTopic({ name: 'mails', streams: true });
  await source.admin.ensureQueue({ topic: 'mails', name: 'send', concurrency: 2, jitterPercent: 30 });
  for (const name of ['moved', 'moved', 'dropped']) await enqueue(source, name, true);
  await source.admin.dropJobs('mails', 'send', { name: 'dropped' });
  const { job, dueMs } = await source.admin.getJob('mails', 'send', { name: 'moved' });
  return async (target) => {
    expect(await enqueue(target, 'moved', false)).toEqual({ id: job, isNew: false });
    expect(await listOf(target.admin.listJobs('mails', 'send'))).toMatchObject([{ job, state: 'postponed', dueMs }]);
    expect(await target.admin.describeQueue('mails', 'send')).toMatchObject({ concurrency: 2, jitterPercent: 30 });
  };
}

test('a slow restore keeps names, due times and drops', async () => {
  await using scene = await Scene.start();
  const check = await fill(scene.source);
  await scene.save();
  const client = intercepted(scene.target, async (_method, [operation], call) => {
    if (operation === 'importJobs') await sleep(1_000);
    return await call();
  });
  await scene.restore('backup', { client });
  await check(scene.target);
});

test('a promotion keeps names, due times and drops', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  const check = await fill(eu.client);
  await copy(eu, us, ['mails']);
  await us.promote();
  await check(us.client);
});

test.each([true, false])('a promotion keeps one job of a replaced name (records lag: %s)', async (isLagging) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await fill(eu.client);
  const enqueue = (name: string) =>
    eu.client.topic('mails', utf8).enqueue({ name, value: 'b' }, { afterMs: DAY_MS, replace: true });
  const get = ({ admin }: Region) => admin.getJob('mails', 'send', { name: 'moved' });
  await copy(eu, us, ['mails']);
  const before = await get(eu);
  await enqueue('moved');
  const after = await get(eu);
  let exports = 0;
  const source = (client: Client): Client =>
    intercepted(withoutRecords('mails', () => isLagging || exports < 2)(client), (_, [operation], call) => {
      if (operation === 'exportJobs') exports += 1;
      return call();
    });
  {
    await using mirror = new Mirror(eu, us, { source, stateMs: 100 });
    await until('two rounds', () => exports > 2);
    if (!isLagging) await mirror.round('mails');
  }
  await us.promote();
  expect(await get(us)).toMatchObject({ job: (isLagging ? before : after).job, state: 'postponed' });
});

test('the first recovery point keeps a job that was replaced during the first copy', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  const check = await fill(eu.client);
  const mails = eu.client.topic('mails', utf8);
  const { offset: firstTail } = await mails.tail();
  let [exports, readableBelow] = [0, 0];
  const source = (client: Client): Client =>
    intercepted(client, async (method, [name, options], call) => {
      if (name === 'exportJobs') exports += 1;
      const checksCursor = typeof Object(options).from === 'string';
      if (method !== 'readBatches' || name !== 'mails' || checksCursor) return await call();
      const read = (await call()) as BatchReadResult;
      const batches = read.batches.filter(({ bytes }) => readBatchHeader(bytes).baseOffset < readableBelow);
      if (batches.length === 0) throw new LogError('TIMEOUT', 'The link is too slow.');
      return { ...read, batches, nextOffset: Math.min(read.nextOffset, readableBelow) };
    });
  {
    await using _ = new Mirror(eu, us, { source, stateMs: 100 });
    await until('two rounds', () => exports > 2);
    await mails.enqueue({ name: 'moved', value: 'b' }, { afterMs: DAY_MS, replace: true });
    exports = 0;
    await until('two more rounds', () => exports > 2);
    readableBelow = firstTail;
    const rowOfMails = async () => (await us.status()).find(({ topic }) => topic === 'mails');
    await until('a recovery point', async () => (await rowOfMails())?.recoveryPointMs);
  }
  await us.promote();
  await check(us.client);
});
