/** What 0.6.0, 0.7.0 and 0.8.0 have stored, in a data directory and a repository. */

import { readdirSync, readFileSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import * as bullmq from '../../src/bullmq/index.ts';
import type { Job } from '../../src/client/index.ts';
import * as today from '../../src/index.ts';
import { listedSegments } from '../../src/tools/crash-lab/files.ts';
import { Application, namesOf, TOKEN } from '../bullmq/scenarios/application.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';
import { newFolder, startNode, withNode } from './support/stored-node.ts';

const DAY_MS = 86_400_000;
const RECEIPT = { key: 'ann', name: 'receipt', value: 'thanks', keepNameMs: DAY_MS };
const REMINDER = { key: 'bob', name: 'reminder', value: 'pay', afterMs: DAY_MS, maxDeliveries: 1 };

/** @returns the id of the job. */
async function complete(queue: Awaited<ReturnType<today.Client['queue']>>, job: { value: string }): Promise<string> {
  const { id } = await queue.enqueue(job);
  const worker = queue.work(({ name }) => `sent ${name}`);
  await queue.result(id);
  await worker.drain();
  return id;
}

/** @returns what an application would have saved. */
async function fill(client: today.Client) {
  const { admin } = client;
  const mails = await client.queue('mails');
  const receipt = await complete(mails, RECEIPT);
  await mails.enqueue([{ value: 'bulk' }, { value: 'urgent', priority: 2 }]);

  // The size limit removes the record of the reminder, so its queue has to carry it.
  const reminders = await client.queue('reminders');
  const reminder = await reminders.enqueue(REMINDER);
  await admin.snapshot('reminders', 0);
  await complete(reminders, { value: 'filler'.padEnd(256 * 1024) });
  await admin.setRetention('reminders', { maxBytes: 100_000 });
  const isTrimmed = async (): Promise<boolean> => (await client.topic('reminders').tail(0)).earliest > 0;
  await eventually(isTrimmed, { what: 'the trim' });

  await admin.ensureTopic({ name: 'orders' });
  const orders = client.topic('orders', today.utf8);
  await admin.storeSchedule('digest', { everyMs: DAY_MS, maxRuns: 2 }, { topic: orders, value: 'digest' });
  await client.runSchedule('digest');
  await eventually(async () => (await admin.describeSchedule('digest')).runs === 1, { what: 'the first run' });
  const cursor = (await orders.read()).cursor!;
  await orders.append({ value: 'unread' });
  return { receipt, reminder: reminder.id, cursor };
}

type Saved = Awaited<ReturnType<typeof fill>>;

/** Uses all that fill() has stored. */
async function expectFilled(client: today.Client, saved: Saved): Promise<void> {
  const { admin } = client;
  const mails = await client.queue('mails');
  expect(await mails.enqueue(RECEIPT)).toEqual({ id: saved.receipt, isNew: false });
  expect(await mails.result({ key: 'ann', name: 'receipt' })).toBe('sent receipt');
  const started: unknown[] = [];
  await using _mailer = mails.work(({ value }) => void started.push(value), { concurrency: 1 });
  await eventually(() => started.length === 2, { what: 'the waiting jobs' });
  expect(started).toEqual(['urgent', 'bulk']);

  const reminders = await client.queue('reminders');
  expect(await reminders.enqueue(REMINDER)).toEqual({ id: saved.reminder, isNew: false });
  expect(await reminders.getJob(saved.reminder)).toMatchObject({ state: 'postponed' });
  const failed: unknown[] = [];
  const fail = ({ key, name, value }: Job<unknown, string>): void => {
    failed.push({ key, name, value });
    throw new Error('no address');
  };
  await using _reminder = reminders.work(fail, { onFailed: () => undefined });
  await reminders.runJob(saved.reminder);
  await eventually(async () => (await reminders.getJob(saved.reminder))?.state === 'dead', { what: 'the dead job' });
  expect(failed).toEqual([{ key: 'bob', name: 'reminder', value: 'pay' }]);

  await client.runSchedule('digest');
  await eventually(async () => (await admin.describeSchedule('digest')).status === 'finished', {
    what: 'the last run',
  });
  const { records } = await client.topic('orders', today.utf8).read({ from: saved.cursor });
  expect(records.map(({ value }) => value)).toEqual(['unread', 'digest']);
}

test.runIf(hasReleased)('a repository restores as 0.6.0 has left it', async () => {
  const repository = newFolder();
  const saved = await withNode('0.6.0', newFolder(), async ({ client, command }) => {
    const saved = await fill(client);
    await command('snapshot', 'save', repository);
    return saved;
  });
  await using target = await startNode('today');
  await target.command('snapshot', 'restore', repository);
  await target.command('schedule', 'resume-restored');
  await expectFilled(target.client, saved);
});

const ledgerOf = (client: today.Client) => client.topic('ledger', today.utf8);

/** Loses the last record of a topic, and accepts that with 0.7.0. @returns the cursors before and after that record. */
async function loseRecord(dataDir: string): Promise<readonly string[]> {
  const cursors: string[] = [];
  {
    await using node = await startNode('0.7.0', dataDir);
    await node.client.admin.createTopic({ name: 'ledger' });
    for (const value of ['kept', 'vanishes']) {
      await ledgerOf(node.client).append({ value });
      cursors.push((await ledgerOf(node.client).read()).cursor!);
    }
  }
  const { path } = (await listedSegments(dataDir, 1)).at(-1)!;
  truncateSync(path, readFileSync(path).indexOf('vanishes'));
  await logdriveOk(['wal', 'accept-end', dataDir], { run: await (await Released.build('0.7.0')).commandLine() });
  return cursors;
}

async function fillBullmq(client: today.Client) {
  const { createBackendFactory } = await (await Released.build('0.7.0')).module('logdrive/bullmq');
  await using app = new Application('invoices', () => createBackendFactory(client));
  const done = await app.queue.add('done', 'paid');
  const worker = app.worker(async ({ data }) => data);
  await app.reach(done, 'completed');
  await worker.close();
  const waiting = await app.queue.add('waiting', 'old', { deduplication: { id: 'once' } });
  await waiting.updateData('new');
  await waiting.log('noted');
  const delayed = await app.queue.add('delayed', 'late', { delay: DAY_MS, jobId: 'own-id' });
  await app.queue.upsertJobScheduler('tick', { every: DAY_MS });
  return { done, waiting, delayed };
}

async function expectBullmq(client: today.Client, jobs: Awaited<ReturnType<typeof fillBullmq>>): Promise<void> {
  await using app = new Application('invoices', () => bullmq.createBackendFactory(client));
  const { queue } = app;
  expect((await queue.getJob(jobs.done.id!))?.returnvalue).toBe('paid');
  expect((await queue.add('again', '', { deduplication: { id: 'once' } })).id).toBe(jobs.waiting.id);
  expect((await queue.getJobLogs(jobs.waiting.id!)).logs).toEqual(['noted']);
  await (await queue.getJob('own-id'))!.promote();
  const added = await queue.add('added', 'today');
  app.worker(async ({ data }) => data);
  const results: unknown[] = [];
  for (const job of [...Object.values(jobs), added]) results.push((await app.reach(job, 'completed')).returnvalue);
  expect(results).toEqual(['paid', 'new', 'late', 'today']);
  expect(namesOf(await queue.getDelayed())).toEqual(['tick']);
}

async function fillAfterLoss(dataDir: string, repository: string) {
  const cursors = await loseRecord(dataDir);
  await using node = await startNode('0.7.0', dataDir);
  const { client } = node;
  await ledgerOf(client).append({ value: 'replaces' });
  const [saved, jobs] = [await fill(client), await fillBullmq(client)];
  await node.command('snapshot', 'save', repository);
  return { cursors, saved, jobs, ledger: await client.admin.describeTopic('ledger') };
}

test.runIf(hasReleased)(
  'the data and repository of 0.7.0 continue, with a loss timeline and a BullMQ queue',
  async () => {
    const [dataDir, repository] = [newFolder(), newFolder()];
    const { cursors, saved, jobs, ledger } = await fillAfterLoss(dataDir, repository);
    const { term } = ledger.partitions[0]!;
    expect(term, 'a term from the clock').toBeGreaterThan(100_000_000);
    expect(ledger.timelines).toMatchObject([{}, { firstOffsets: [1] }]);
    const manifest = readdirSync(repository, { recursive: true, encoding: 'utf8' }).find((path) =>
      path.endsWith('.json'),
    );
    expect(readFileSync(join(repository, manifest!), 'utf8')).toMatch(/"version": ?2\b/);

    await using node = await startNode('today', dataDir);
    await ledgerOf(node.client).append({ value: 'incremental' });
    const { timelines, partitions } = await node.client.admin.describeTopic('ledger');
    expect(timelines).toEqual(ledger.timelines);
    expect(partitions[0]!.term).toBeGreaterThan(term!);
    await node.command('snapshot', 'save', repository);
    expect((await logdriveOk(['snapshot', 'inspect', repository])).stdout.toString()).toMatch(/full.*\n.*increment/);
    await using target = await startNode('today', newFolder());
    await target.command('snapshot', 'restore', repository);
    await target.command('schedule', 'resume-restored');

    for (const { client } of [node, target]) {
      const { records } = await ledgerOf(client).read({ from: cursors[0]! });
      expect(records.map(({ value }) => value)).toEqual(['replaces', 'incremental']);
      const fork = { code: 'STALE_TOKEN', details: { resumeOffset: 1 } };
      await expect(ledgerOf(client).read({ from: cursors[1]! })).rejects.toMatchObject(fork);
      await expectFilled(client, saved);
      await expectBullmq(client, jobs);
    }
  },
);

test.runIf(hasReleased)('the deduplication claims of 0.8.0 replace their job, and pass to the kept one', async () => {
  const dataDir = newFolder();
  const replacing = { delay: DAY_MS, deduplication: { id: 'save', replace: true } };
  const keeping = { deduplication: { id: 'sync', keepLastIfActive: true } };
  const { createBackendFactory } = await (await Released.build('0.8.0')).module('logdrive/bullmq');
  await withNode('0.8.0', dataDir, async ({ client }) => {
    await using app = new Application('mails', () => createBackendFactory(client));
    await app.queue.add('save', {}, { ...replacing, jobId: 'old' });
    await app.queue.add('active', {}, keeping);
    const active = await app.take();
    await app.queue.add('kept', {}, keeping);
    await active.moveToWait(TOKEN);
  });
  await withNode('today', dataDir, async ({ client }) => {
    await using app = new Application('mails', () => bullmq.createBackendFactory(client));
    await app.queue.add('save', {}, { ...replacing, jobId: 'new' });
    expect((await app.queue.getDelayed()).map(({ id }) => id)).toEqual(['new']);
    for (const name of ['active', 'kept']) {
      const job = await app.take();
      expect(job.name).toBe(name);
      await job.moveToCompleted(1, TOKEN, false);
    }
  });
});
