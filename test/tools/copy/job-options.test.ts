/** Job options, names and carried jobs in backups and mirrors. */
// @module-tag slow
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { type Client, type Job, LogError, utf8 } from '../../../src/client/index.ts';
import { crc32cPortable, encodeRecordBatch } from '../../../src/protocol/index.ts';
import { writeBatchHeader } from '../../../src/protocol/record-batch.ts';
import type { TestBroker } from '../../../src/testing/index.ts';
import { FAILED_ROUNDS_MAX } from '../../../src/tools/mirror/held-export.ts';
import { MirrorState, stateRows } from '../../../src/tools/mirror/state.ts';
import { isParcel } from '../../../src/tools/state/index.ts';
import { DAY_MS, Scene } from '../backup/support/scene.ts';
import { copy, HOUR_MS, intercepted, listOf, Mirror, Region, until, withoutRecords } from '../mirror/support.ts';

const QUEUE = { topic: 'mails', queue: 'send' };
const GOLDEN = new URL('../../golden/backup/backup.v6.hex', import.meta.url);
const REMINDER = { key: 'ann', afterMs: 30 * DAY_MS };

const mailsOf = (client: Client) => client.topic('mails', utf8);
const earliestOf = async (client: Client): Promise<number> => (await mailsOf(client).tail()).earliest;
const versionOf = (scene: Scene): number => readFileSync(scene.pathOf('backup')).readUInt32LE(8);

async function create({ admin }: Client, settings: object = {}): Promise<void> {
  await admin.createTopic({ name: 'mails', retention: { maxAgeMs: HOUR_MS } });
  await admin.ensureQueue({ topic: 'mails', name: 'send', ...settings });
}

/** Lets retention pass all records. Their jobs must be postponed or done. */
async function carry(broker: TestBroker, client: Client): Promise<void> {
  const { offset: tail } = await mailsOf(client).tail();
  await client.admin.snapshot('mails', 0);
  await broker.advance(2 * HOUR_MS);
  await until('retention to pass the jobs', async () => (await earliestOf(client)) >= tail);
}

/** Runs the jobs that come due within a time, one at a time. @returns `value id` of each. */
async function run(broker: TestBroker, ms = 0): Promise<readonly string[]> {
  const ran: string[] = [];
  await broker.advance(ms);
  // The broker knows the workers of its own clients before they have connected.
  const worker = mailsOf(broker.client())
    .queue('send')
    .work((job) => void ran.push(`${job.value} ${job.id}`), { concurrency: 1 });
  await broker.idle();
  await worker.drain();
  return ran;
}

/** Runs `act` once, before the first such call. */
function actingBefore(client: Client, name: string, act: () => Promise<unknown>): Client {
  let acting: Promise<unknown> | undefined;
  return intercepted(client, async (method, [operation], call) => {
    if (method !== name && operation !== name) return await call();
    acting ??= act();
    await acting;
    return await call();
  });
}

/** Jobs with every option, of which the first two are carried. Returns a check of the copy. */
async function fill(eu: TestBroker, source: Client): Promise<(us: TestBroker, target: Client) => Promise<void>> {
  await create(source, { maxCrashes: 3, retries: 'step' });
  const mails = mailsOf(source);
  const done = await mails.enqueue({ value: 'done', name: 'done', keepNameMs: 10 * DAY_MS });
  await run(eu);
  await mails.enqueue({ ...REMINDER, value: 'old', name: 'moved' });
  const moved = await mails.enqueue({ ...REMINDER, value: 'new', name: 'moved', replace: true, priority: 1 });
  const policy = { maxDeliveries: 2, backoffMs: [7_000] };
  const urgent = await mails.enqueue({ ...REMINDER, value: 'urgent', name: 'urgent', priority: 5, ...policy });
  await carry(eu, source);
  const retried = await mails.enqueue({ value: 'retried', name: 'retried', maxDeliveries: 4 });
  for await (const job of mails.queue('send').jobs()) {
    await job.retry({ afterMs: 20 * DAY_MS, priority: 9 });
    break;
  }
  const { dueMs } = await source.admin.getJob('mails', 'send', { name: 'moved', key: 'ann' });
  return async (us, target) => {
    const get = (name: string, key?: string) => target.admin.getJob('mails', 'send', { name, key });
    const again = (name: string, key?: string) => mailsOf(target).enqueue({ value: 'again', name, key });
    expect(await earliestOf(target)).toBe(4);
    expect(await target.admin.describeQueue('mails', 'send')).toMatchObject({ maxCrashes: 3, retries: 'step' });
    expect(await get('moved', 'ann')).toMatchObject({ job: moved.id, state: 'postponed', dueMs, priority: 1 });
    expect(await get('urgent', 'ann')).toMatchObject({ job: urgent.id, priority: 5, ...policy });
    expect(await get('retried')).toMatchObject({ job: retried.id, deliveries: 1, maxDeliveries: 4 });
    expect(await again('moved', 'ann')).toEqual({ id: moved.id, isNew: false });
    expect(await again('done')).toEqual({ id: done.id, isNew: false });
    expect(await run(us)).toEqual([]);
    expect(await run(us, 31 * DAY_MS)).toEqual([`retried ${retried.id}`, `urgent ${urgent.id}`, `new ${moved.id}`]);
    expect(await again('done')).toMatchObject({ isNew: true });
  };
}

/** Leaves a dead and a completed job whose records are trimmed. @returns a check of the copy. */
async function fillEnded(eu: TestBroker, source: Client): Promise<(us: TestBroker, target: Client) => Promise<void>> {
  const queue = await source.queue<string>('mails', { maxDeliveries: 1 });
  const handler = ({ value }: { value: string }): unknown =>
    value === 'dead' ? Promise.reject(new Error('no')) : 'sent';
  const worker = queue.work(handler, { onFailed: () => undefined });
  await queue.enqueue({ name: 'dead', value: 'dead' });
  await queue.enqueue({ name: 'done', value: 'done', afterMs: 9 * DAY_MS });
  for (let day = 0; day < 12; day += 1) {
    await eu.idle();
    await setTimeout(1_100);
    await eu.advance(DAY_MS);
  }
  await worker.drain();
  expect(await earliestOf(source)).toBe(2);
  return async (us, target) => {
    const copy = await target.queue('mails');
    await setTimeout(2_000);
    await us.advance(DAY_MS);
    expect(await copy.getJob({ name: 'dead' })).toMatchObject({ state: 'dead', value: 'dead', attempts: [{}] });
    expect(await copy.getJob({ name: 'done' })).toMatchObject({ state: 'completed', value: 'done', result: 'sent' });
  };
}

describe('a backup', () => {
  test('keeps discarded jobs ended, freed names free, and the counts of manual takes', async () => {
    await using scene = await Scene.start();
    const jobs = ['freed', 'kept', 'postponed'].map((name) => ({ name, value: name, keepNameMs: DAY_MS }));
    const queue = await scene.source.queue('mails');
    await queue.enqueue(jobs);
    const leases = queue.leases();
    const [freed, kept, postponed] = await leases.take({ max: 3 });
    await leases.settle(freed!, { how: 'ack', discard: true, freeName: true });
    await leases.settle(kept!, { how: 'reject', discard: true });
    await leases.settle(postponed!, { how: 'postpone', afterMs: 0 });
    await scene.save();
    await scene.restore();
    const copy = await scene.target.queue('mails');
    const taken = await copy.leases().take({ max: 3, waitMs: 5_000 });
    expect(taken).toMatchObject([{ id: postponed!.id, deliveries: 2, failures: 0 }]);
    expect(await copy.counts()).toMatchObject({ completed: 0, dead: 0 });
    expect((await copy.enqueue(jobs)).map(({ isNew }) => isNew)).toEqual([true, false, false]);
  });

  test('keeps an overdue job between the earlier and later jobs of its priority', async () => {
    await using scene = await Scene.start();
    const queue = await scene.source.queue('mails');
    await queue.enqueue(['running', 'earlier'].map((value) => ({ value, priority: 1 })));
    await queue.enqueue({ value: 'overdue', priority: 1, afterMs: 1_000 });
    for (const broker of [scene.eu, scene.us]) await broker.advance(2_000);
    await queue.enqueue({ value: 'later', priority: 1 });
    await queue.leases().take({ max: 1, waitMs: 5_000 });
    await scene.save();
    await scene.restore();
    const leases = (await scene.target.queue('mails')).leases();
    for (const value of ['running', 'earlier', 'overdue', 'later']) {
      expect(await leases.take({ max: 1, waitMs: 5_000 })).toMatchObject([{ value }]);
    }
  });

  test('keeps the names and records of jobs that have ended', async () => {
    await using scene = await Scene.start();
    const check = await fillEnded(scene.eu, scene.source);
    await scene.us.advance(12 * DAY_MS);
    await scene.save();
    await scene.restore();
    await check(scene.us, scene.target);
  });

  test('keeps options, names and carried jobs', async () => {
    await using scene = await Scene.start();
    const check = await fill(scene.eu, scene.source);
    await scene.save();
    expect(versionOf(scene)).toBe(9);
    await scene.restore();
    await check(scene.us, scene.target);
  });

  test('keeps the place of carried jobs behind a sleeping job that has overtaken them', async () => {
    await using scene = await Scene.start();
    await create(scene.source, { order: 'key' });
    const mails = mailsOf(scene.source);
    const [first, urgent] = await mails.enqueue([
      { key: 'ann', value: 'first' },
      { key: 'ann', value: 'urgent', priority: 1 },
    ]);
    for await (const job of mails.queue('send').jobs()) {
      await job.postpone({ afterMs: DAY_MS });
      break;
    }
    await carry(scene.eu, scene.source);
    await scene.save();
    await scene.restore();
    expect(await run(scene.us)).toEqual([]);
    expect(await run(scene.us, DAY_MS)).toEqual([`urgent ${urgent!.id}`, `first ${first!.id}`]);
  });

  test.each([{}, { perKey: 1 }])('keeps the priorities of jobs that are due in a queue with %j', async (settings) => {
    await using scene = await Scene.start();
    await create(scene.source, settings);
    const [plain, soon, urgent] = await mailsOf(scene.source).enqueue([
      { value: 'plain' },
      { value: 'soon', priority: 1 },
      { value: 'urgent', priority: 5 },
    ]);
    await scene.save();
    await scene.restore();
    // The wait lets the scanner admit the plain job.
    const ran = await run(scene.us, 2_000);
    expect(ran).toEqual([`urgent ${urgent!.id}`, `soon ${soon!.id}`, `plain ${plain!.id}`]);
  });

  test('of version 6 stays readable', async () => {
    await using scene = await Scene.start();
    if (!existsSync(GOLDEN) && process.env.LOGDRIVE_UPDATE_GOLDEN !== undefined) {
      await fill(scene.eu, scene.source);
      await scene.save('golden');
      writeFileSync(GOLDEN, readFileSync(scene.pathOf('golden'), 'hex').replace(/.{1,64}/g, '$&\n'));
    }
    writeFileSync(scene.pathOf('backup'), readFileSync(GOLDEN, 'utf8').replace(/\s/g, ''), 'hex');
    const { takenAtMs } = await scene.restore();
    const again = await mailsOf(scene.target).enqueue({ value: 'again', name: 'moved', key: 'ann' });
    expect(again).toEqual({ id: '809662922-0-2', isNew: false });
    const ran = await run(scene.us, Math.max(0, takenAtMs + 31 * DAY_MS - Date.now()));
    expect(ran).toEqual(['retried 809662922-0-4', 'urgent 809662922-0-3', 'new 809662922-0-2']);
  });

  test('keeps a sleeping job that was carried in a topic without options', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    const value = 'x'.repeat(900_000);
    const { id } = await mailsOf(scene.source).enqueue({ value });
    for await (const job of mailsOf(scene.source).queue('send').jobs()) {
      await job.postpone({ afterMs: 10 * DAY_MS });
      break;
    }
    await carry(scene.eu, scene.source);
    await scene.save();
    await scene.restore();
    expect(await run(scene.us, 11 * DAY_MS)).toEqual([`${value} ${id}`]);
  });

  test.each(['recreated queue', 'redrive'])('keeps a carried job waiting that died before a %s', async (revival) => {
    await using scene = await Scene.start();
    await create(scene.source);
    const { admin } = scene.source;
    const settle = async (act: (job: Job<string, string>) => Promise<void>): Promise<void> => {
      for await (const job of mailsOf(scene.source).queue('send').jobs()) return await act(job);
    };
    const { id } = await mailsOf(scene.source).enqueue({ value: 'a' });
    await settle((job) => job.reject('no'));
    await scene.eu.idle();
    if (revival === 'redrive') await admin.redriveQueue('mails', 'send');
    else {
      await admin.deleteQueue('mails', 'send');
      await admin.ensureQueue({ topic: 'mails', name: 'send', from: 'earliest' });
    }
    await settle((job) => job.postpone({ afterMs: 10 * DAY_MS }));
    await carry(scene.eu, scene.source);
    // The redriven job must do without its dead letter.
    await scene.save('backup', revival === 'redrive' ? { topics: ['mails'] } : {});
    await scene.restore();
    expect(await run(scene.us, 11 * DAY_MS)).toEqual([`a ${id}`]);
  });

  test('needs `read` on the whole topic for parcels, and waits for its read quota', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    await mailsOf(scene.source).enqueue({ ...REMINDER, value: 'x'.repeat(900_000) });
    await carry(scene.eu, scene.source);
    const { admin } = scene.source;
    const exportAs = async (name: string) => {
      const { token } = await admin.createToken(name);
      const client = scene.eu.client({ auth: { token } });
      return await client.admin.run('exportParcels', { topic: 'mails', partition: 0, batches: true });
    };
    await admin.setUser({ name: 'ann', read: ['mails/ann'] });
    await expect(exportAs('ann')).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await admin.setUser({ name: 'backup', read: ['mails'], quota: { readBytesPerSecond: 150_000 } });
    const startMs = Date.now();
    expect(await exportAs('backup')).toEqual(await exportAs('backup'));
    expect(Date.now() - startMs).toBeGreaterThan(1_500);
  });

  test('keeps the names and delays of a topic without a queue', async () => {
    await using scene = await Scene.start();
    await scene.source.admin.createTopic({ name: 'mails' });
    const job = { ...REMINDER, value: 'a', name: 'a' };
    const { id } = await mailsOf(scene.source).enqueue(job);
    await scene.save();
    await scene.restore();
    expect(await mailsOf(scene.target).enqueue(job)).toEqual({ id, isNew: false });
    await scene.target.admin.ensureQueue({ topic: 'mails', name: 'send', from: 'earliest' });
    expect(await run(scene.us)).toEqual([]);
    expect(await run(scene.us, 31 * DAY_MS)).toEqual([`a ${id}`]);
  });

  test.each(['exportAdmission', 'exportJobs', 'exportParcels'])(
    'runs each job once that is enqueued or replaced before %s',
    async (operation) => {
      await using scene = await Scene.start();
      await create(scene.source);
      const mails = mailsOf(scene.source);
      await mails.enqueue({ ...REMINDER, value: 'old', name: 'moved' });
      const added: string[] = [];
      const client = actingBefore(scene.source, operation, async () => {
        for (const name of ['moved', 'added']) {
          added.push(`${name} ${(await mails.enqueue({ ...REMINDER, value: name, name, replace: true })).id}`);
        }
      });
      await scene.save('backup', { client });
      await scene.restore();
      expect(await run(scene.us)).toEqual([]);
      expect(await run(scene.us, 31 * DAY_MS)).toEqual(added);
    },
  );

  test.each([{}, { order: 'key' } as const])(
    'keeps the priority of a job that arrives during it, with %j',
    async (settings) => {
      await using scene = await Scene.start();
      await create(scene.source, settings);
      const enqueue = async (value: string, priority: number) =>
        `${value} ${(await mailsOf(scene.source).enqueue({ value, key: value, priority })).id}`;
      const jobs = [await enqueue('soon', 1)];
      const client = actingBefore(scene.source, 'exportJobs', async () => jobs.unshift(await enqueue('urgent', 5)));
      await scene.save('backup', { client });
      await scene.restore();
      expect(await run(scene.us, 2_000)).toEqual(jobs);
    },
  );

  test('keeps the name of the first job with options, if that arrives during it', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    const job = { ...REMINDER, value: 'a', name: 'a' };
    const client = actingBefore(scene.source, 'exportJobs', () => mailsOf(scene.source).enqueue(job));
    await scene.save('backup', { client });
    await scene.restore();
    expect(await mailsOf(scene.target).enqueue(job)).toMatchObject({ isNew: false });
  });

  test('keeps the options that a new queue is still reading', async () => {
    await using scene = await Scene.start();
    const { admin } = scene.source;
    await create(scene.source);
    const jobs = Array.from({ length: 100 }, (_, at) => ({
      value: at === 0 ? 'urgent' : 'x'.repeat(3_000),
      priority: at === 0 ? 5 : 1,
    }));
    for (let at = 0; at < 12; at++) await mailsOf(scene.source).enqueue(jobs);
    await run(scene.eu);
    await admin.deleteQueue('mails', 'send');
    await scene.eu.advance(60_000);
    const queue = { topic: 'mails', name: 'send', from: 'earliest' } as const;
    const client = actingBefore(scene.source, 'listQueues', () => admin.ensureQueue(queue));
    await scene.save('backup', { client });
    await scene.restore();
    const ran = await run(scene.us, 2_000);
    expect(ran.slice(0, 12).map((each) => each.slice(0, 6))).toEqual(Array(12).fill('urgent'));
  });

  test('runs a job that has reused a name after the export', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    const enqueue = (value: string) => mailsOf(scene.source).enqueue({ value, name: 'nightly' });
    const ids = [(await enqueue('first')).id];
    const client = actingBefore(scene.source, 'exportParcels', async () => {
      await run(scene.eu);
      ids.push((await enqueue('second')).id);
    });
    await scene.save('backup', { client });
    await scene.restore();
    expect(await run(scene.us)).toEqual([`first ${ids[0]}`, `second ${ids[1]}`]);
  });

  test('runs a job of an outbox that has reused a name after the export, but not its duplicates', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    await using outbox = scene.source.outbox('orders', { check: () => 'rollback' });
    const commit = async (...values: string[]) =>
      await (await outbox.prepare(values.map((value) => ({ topic: 'mails', value, name: 'sync' })))).commit();
    await commit('first');
    const client = actingBefore(scene.source, 'exportParcels', async () => {
      await run(scene.eu);
      await commit('second', 'duplicate');
      await commit('duplicate');
    });
    await scene.save('backup', { client });
    await scene.restore();
    const valuesOf = (ran: readonly string[]) => ran.map((line) => line.split(' ')[0]);
    expect(valuesOf(await run(scene.eu))).toEqual(['second']);
    expect(valuesOf(await run(scene.us))).toEqual(['first', 'second']);
  });

  test('exports again if a job is carried past it', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    const { id } = await mailsOf(scene.source).enqueue({ value: 'a' });
    const unheld = intercepted(scene.source, (_, [name], call) =>
      name === 'holdRetention' ? Promise.resolve({}) : call(),
    );
    const client = actingBefore(unheld, 'readBatches', async () => {
      for await (const job of mailsOf(scene.source).queue('send').jobs()) {
        await job.postpone({ afterMs: 10 * DAY_MS });
        break;
      }
      await carry(scene.eu, scene.source);
    });
    await scene.save('backup', { client });
    await scene.restore();
    expect(await run(scene.us, 11 * DAY_MS)).toEqual([`a ${id}`]);
  });

  test('finds a job that is carried again while the parcels are read', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    const { id } = await mailsOf(scene.source).enqueue({ ...REMINDER, value: 'a' });
    await carry(scene.eu, scene.source);
    const parcelIds = async () =>
      (await scene.source.admin.run('exportParcels', { topic: 'mails', partition: 0 })).parcels.map(({ id }) => id);
    const [first] = await parcelIds();
    let isMoved = false;
    const client = intercepted(scene.source, async (_, [name, fields], call) => {
      if (name === 'holdRetention') return {};
      if (name !== 'exportParcels' || !(fields as { batches?: boolean }).batches || isMoved) return await call();
      isMoved = true;
      await mailsOf(scene.source).enqueue({ value: 'x'.repeat(10_000) });
      await run(scene.eu);
      await carry(scene.eu, scene.source);
      expect(await parcelIds()).not.toContain(first);
      return await call();
    });
    await scene.save('backup', { client });
    await scene.restore();
    expect(await run(scene.us, 31 * DAY_MS)).toEqual([`a ${id}`]);
  });

  test('does not repeat a running job that was replaced', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    const enqueue = (value: string) => mailsOf(scene.source).enqueue({ value, name: 'moved', replace: true });
    await enqueue('old');
    let id = '';
    for await (const job of mailsOf(scene.source).queue('send').jobs()) {
      ({ id } = await enqueue('new'));
      await scene.save();
      await job.ack();
      break;
    }
    await scene.restore();
    expect(await run(scene.us)).toEqual([`new ${id}`]);
  });

  test('keeps since when a job has waited', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    const { id } = await mailsOf(scene.source).enqueue({ value: 'a' });
    for await (const job of mailsOf(scene.source).queue('send').jobs()) {
      await job.postpone({ afterMs: DAY_MS });
      break;
    }
    await scene.source.admin.runJob('mails', 'send', id);
    const jobsOf = async ({ admin }: Client) =>
      (await admin.run('exportJobs', { ...QUEUE, partition: 0, level: 12 })).jobs;
    const [{ readyMs } = { readyMs: 0 }] = await jobsOf(scene.source);
    expect(readyMs).toBeGreaterThan(0);
    await scene.save();
    await scene.us.advance(HOUR_MS);
    await scene.restore();
    expect(await jobsOf(scene.target)).toMatchObject([{ readyMs }]);
  });

  test('sends many names in bounded messages', async () => {
    await using scene = await Scene.start();
    await scene.source.admin.createTopic({ name: 'mails' });
    const listAt = (at: number) => Array.from({ length: 1_000 }, (_, n) => ({ value: '', name: `${at}-${n}` }));
    for (let at = 0; at < 40; at++) await mailsOf(scene.source).enqueue(listAt(at));
    const sizes: number[] = [];
    const measured = (client: Client): Client =>
      intercepted(client, async (_, [operation, fields], call) => {
        const result = await call();
        if (String(operation).endsWith('Admission')) sizes.push(JSON.stringify([fields, result]).length);
        return result;
      });
    await scene.save('backup', { client: measured(scene.source) });
    await scene.restore('backup', { client: measured(scene.target) });
    expect(Math.max(...sizes)).toBeLessThan(1024 * 1024);
    for (const at of [0, 20, 39]) {
      expect((await mailsOf(scene.target).enqueue(listAt(at))).filter(({ isNew }) => isNew)).toEqual([]);
    }
  });

  test('fails rather than summarize a queue with options, or restore it without them', async () => {
    await using scene = await Scene.start();
    await create(scene.source);
    await mailsOf(scene.source).enqueue({ ...REMINDER, value: 'a' });
    const refusing = (client: Client, operation: string, error: LogError): Client =>
      intercepted(client, (_, [name], call) => (name === operation ? Promise.reject(error) : call()));
    const reader = refusing(scene.source, 'exportJobs', new LogError('FORBIDDEN', 'The user may not work.'));
    await expect(scene.save('summary', { client: reader })).rejects.toThrow('The user may not work.');
    await scene.save();
    const target = refusing(scene.target, 'importAdmission', new LogError('FORBIDDEN', 'The user may not manage.'));
    await expect(scene.restore('backup', { client: target })).rejects.toThrow('The user may not manage.');
  });
});

describe('a mirror', () => {
  test('keeps the names and records of jobs that have ended', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    const check = await fillEnded(eu.broker, eu.client);
    await us.broker.advance(12 * DAY_MS);
    await copy(eu, us, ['mails', 'mails.steps', 'mails.dead']);
    await us.promote();
    await check(us.broker, us.client);
  });

  test('is promoted with options, names and carried jobs', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    const check = await fill(eu.broker, eu.client);
    await copy(eu, us, ['mails']);
    await us.promote();
    await check(us.broker, us.client);
  });

  test('follows jobs that are carried, and reads each parcel once', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client);
    const { id } = await mailsOf(eu.client).enqueue({ ...REMINDER, value: 'a', name: 'a' });
    const read: number[] = [];
    const source = (client: Client): Client =>
      intercepted(client, (_, [operation, fields], call) => {
        const { batches, from = 0 } = (fields ?? {}) as { batches?: boolean; from?: number };
        if (operation === 'exportParcels' && batches === true) read.push(from);
        return call();
      });
    {
      await using mirror = new Mirror(eu, us, { source });
      await mirror.round('mails');
      await carry(eu.broker, eu.client);
      for (let round = 0; round < 2; round++) await mirror.round('mails');
      await until('the trim', async () => (await earliestOf(us.client)) === 1);
    }
    expect(read).toHaveLength(1);
    await us.promote();
    expect(await run(us.broker, 31 * DAY_MS)).toEqual([`a ${id}`]);
  });

  test.each(['records', 'state'])('keeps one job of a replaced name while the %s lag', async (lagging) => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client);
    const enqueue = async (value: string) =>
      `${value} ${(await mailsOf(eu.client).enqueue({ ...REMINDER, value, name: 'moved', replace: true })).id}`;
    const old = await enqueue('old');
    await copy(eu, us, ['mails']);
    const next = await enqueue('new');
    let exports = 0;
    const source = (client: Client): Client =>
      intercepted(withoutRecords('mails', () => lagging === 'records')(client), (_, [operation], call) => {
        if (operation !== 'exportJobs') return call();
        exports += 1;
        return lagging === 'state' ? Promise.reject(new LogError('TIMEOUT')) : call();
      });
    {
      await using _ = new Mirror(eu, us, { source, stateMs: 100 });
      await until('two rounds', () => exports > 2);
      if (lagging === 'state') await until('the records', async () => (await us.values('mails')).length === 2);
    }
    await us.promote();
    expect(await run(us.broker)).toEqual([]);
    expect(await run(us.broker, 31 * DAY_MS)).toEqual([lagging === 'records' ? old : next]);
  });

  test.each([false, true])('waits for a successor without its dead letters (copied: %s)', async (isCopied) => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client);
    const enqueue = async (value: string) =>
      `${value} ${(await mailsOf(eu.client).enqueue({ ...REMINDER, value, name: 'moved', replace: true })).id}`;
    const old = await enqueue('old');
    await carry(eu.broker, eu.client);
    await copy(eu, us, ['mails', 'mails.dead']);
    const next = await enqueue('new');
    let exports = 0;
    const source = (client: Client): Client =>
      intercepted(withoutRecords('mails', () => !isCopied)(client), (method, [name], call) => {
        if (name === 'exportJobs') exports += 1;
        const fails = method === 'tail' && name === 'mails.dead' && exports > 0;
        return fails ? Promise.reject(new LogError('NO_LEADER')) : call();
      });
    {
      await using _ = new Mirror(eu, us, { source, stateMs: 10 });
      await until('the mirror to give up', () => exports > FAILED_ROUNDS_MAX + 2);
    }
    await us.promote();
    expect(us.warnings.join()).toContain('may skip dead jobs');
    expect(await run(us.broker, 31 * DAY_MS)).toEqual([isCopied ? next : old]);
  });

  test.each(['exportAdmission', 'leader'])('stores the jobs of a topic although one %s is missing', async (missing) => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await eu.admin.createTopic({ name: 'mails', partitions: 2 });
    await eu.admin.ensureQueue({ topic: 'mails', name: 'send' });
    const enqueue = async (value: string, partition: number, priority: number) =>
      `${value} ${(await mailsOf(eu.client).enqueue({ value, partition, priority })).id}`;
    await enqueue('done', 0, 1);
    const repeated = await enqueue('repeated', 1, 1);
    await copy(eu, us, ['mails']);
    await run(eu.broker);
    const added = [await enqueue('soon', 0, 2), await enqueue('urgent', 0, 3)];
    let failures = 0;
    const source = (client: Client): Client =>
      intercepted(client, (method, [operation, fields], call) => {
        const partition = method === 'tail' ? fields : (fields as { partition?: number } | undefined)?.partition;
        const isLost =
          missing === 'leader' ? method === 'tail' || /^export/.test(`${operation}`) : operation === missing;
        if (!isLost || partition !== 1 || (method === 'tail' && failures === 0)) return call();
        if (operation === 'exportAdmission') failures += 1;
        return Promise.reject(new LogError('NO_LEADER'));
      });
    {
      await using _ = new Mirror(eu, us, { source, stateMs: 100 });
      await until('three rounds', () => failures > 3);
    }
    await us.promote();
    const ran = await run(us.broker);
    expect(ran.filter((job) => job !== repeated)).toEqual(added.toReversed());
  });

  test('releases no trim after an export with a gap has displaced the complete one', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client);
    await mailsOf(eu.client).enqueue({ value: 'done', priority: 1 });
    await copy(eu, us, ['mails']);
    await run(eu.broker);
    await eu.append('mails', 'first');
    await eu.admin.trim('mails', 1);
    let failing = 'readBatches';
    const source = (client: Client): Client =>
      intercepted(client, async (method, [name], call) => {
        const result = await call();
        if (name === failing || (method === failing && name === 'mails')) throw new LogError('TIMEOUT');
        return result;
      });
    await using mirror = new Mirror(eu, us, { source, stateMs: HOUR_MS });
    const round = async (): Promise<void> => {
      await mirror.requestRound();
      await setTimeout(500);
    };
    await round();
    failing = 'exportJobs';
    await until('the records', async () => (await us.values('mails')).length === 2);
    await round();
    failing = 'readBatches';
    await eu.append('mails', 'second');
    await round();
    // The stored state still calls the trimmed job open.
    expect(await earliestOf(us.client)).toBe(0);
    failing = '';
    await until('the records', async () => (await us.values('mails')).length === 3);
    await mirror.round('mails');
    await until('the trim', async () => (await earliestOf(us.client)) === 1);
  });

  test('keeps the records of waiting jobs if a trim has overtaken it', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client);
    const { id } = await mailsOf(eu.client).enqueue({ ...REMINDER, value: 'a' });
    await copy(eu, us, ['mails']);
    await mailsOf(eu.client).enqueue({ ...REMINDER, value: 'lost' });
    await carry(eu.broker, eu.client);
    await eu.append('mails', 'last');
    const source = (client: Client): Client =>
      intercepted(client, (_, [name], call) =>
        name === 'exportJobs' ? Promise.reject(new LogError('TIMEOUT')) : call(),
      );
    {
      await using _ = new Mirror(eu, us, { source });
      await until('the records', async () => (await mailsOf(us.client).tail()).offset === 3);
    }
    await us.promote();
    expect(us.warnings.join()).toContain('waiting jobs may need them');
    expect(await run(us.broker, 31 * DAY_MS)).toContain(`a ${id}`);
  });

  test.each([false, true])('runs no carried job of a deleted stream (parcels read again: %s)', async (isReread) => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client);
    await eu.admin.enableStreams('mails');
    await mailsOf(eu.client).enqueue({ ...REMINDER, value: 'secret' });
    const { id } = await mailsOf(eu.client).enqueue({ ...REMINDER, key: 'bob', value: 'kept' });
    await carry(eu.broker, eu.client);
    {
      await using mirror = new Mirror(eu, us);
      await mirror.round('mails');
      await mailsOf(eu.client).stream('ann').delete();
      await mirror.round('mails');
    }
    if (isReread) await copy(eu, us, ['mails']);
    const rows = stateRows(us.client, () => true);
    await rows.refresh();
    const state = new MirrorState(rows, (await eu.admin.cluster()).clusterId!);
    const parcels = [...state.load(state.itemsOf('mails').filter(isParcel))];
    const stored = parcels.map(({ value }) => Buffer.from((value as { batches: string }).batches, 'base64')).join();
    expect(stored.includes('secret')).toBe(!isReread);
    await us.promote();
    expect(await run(us.broker, 31 * DAY_MS)).toEqual([`kept ${id}`]);
  });

  test('splits a parcel for a target with a low limit on batches', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client);
    const value = 'x'.repeat(40_000);
    const { id } = await mailsOf(eu.client).enqueue({ ...REMINDER, value });
    await carry(eu.broker, eu.client);
    const details = { limitBytes: 16_384 };
    const target = (client: Client): Client =>
      intercepted(client, (method, [, batch], call) => {
        const isTooLarge = method === 'append' && (batch as Uint8Array).length > details.limitBytes;
        return isTooLarge ? Promise.reject(new LogError('TOO_LARGE', 'The batch is too large.', { details })) : call();
      });
    await copy(eu, us, ['mails'], { target, stateMs: 100 });
    await us.promote();
    expect(await run(us.broker, 31 * DAY_MS)).toEqual([`${value} ${id}`]);
  });

  test('fails back the names and jobs of the promoted topic', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client);
    const enqueue = (region: Region, name: string, afterMs: number) =>
      mailsOf(region.client).enqueue({ value: name, name, afterMs });
    await enqueue(eu, 'soon', DAY_MS);
    const late = await enqueue(eu, 'late', 30 * DAY_MS);
    await carry(eu.broker, eu.client);
    await copy(eu, us, ['mails']);
    await us.promote();
    expect(await run(us.broker, 2 * DAY_MS)).toHaveLength(1);
    const added = await enqueue(us, 'added', 29 * DAY_MS);
    await carry(us.broker, us.client);
    await copy(us, eu, ['mails'], { stateMs: 200 });
    await eu.promote();
    expect(await enqueue(eu, 'late', 0)).toEqual({ id: late.id, isNew: false });
    expect(await enqueue(eu, 'added', 0)).toEqual({ id: added.id, isNew: false });
    const soon = await enqueue(eu, 'soon', 0);
    expect(await listOf(eu.admin.listJobs('mails', 'send'))).toHaveLength(3);
    const ran = await run(eu.broker, 32 * DAY_MS);
    expect(ran.toSorted()).toEqual([`added ${added.id}`, `late ${late.id}`, `soon ${soon.id}`]);
  });
});

describe('the order of a key', () => {
  const enqueue = async (client: Client, value: string): Promise<string> =>
    `${value} ${(await mailsOf(client).enqueue({ key: 'ann', value })).id}`;
  const isLaterPage = ([operation, fields]: readonly unknown[]): boolean =>
    operation === 'exportJobs' && (fields as { from?: number }).from !== undefined;

  /** Ends the first page of an export. */
  async function fillPage(client: Client): Promise<void> {
    const reminders = Array.from({ length: 700 }, () => ({ ...REMINDER, value: 'reminder' }));
    for (let at = 0; at < 3; at++) await mailsOf(client).enqueue(reminders);
  }

  /** Acknowledges some jobs, and postpones the next one. */
  async function sleepAfter(client: Client, done: number): Promise<void> {
    let left = done;
    for await (const job of mailsOf(client).queue('send').jobs()) {
      if (left-- === 0) return await job.postpone({ afterMs: DAY_MS });
      await job.ack();
    }
  }

  /** Makes a backup that holds no retention, and runs `act` once between its two pages of jobs. */
  async function saveAround(scene: Scene, act: () => Promise<unknown>): Promise<void> {
    let laterPages = 0;
    const client = intercepted(scene.source, async (_, words, call) => {
      if (words[0] === 'holdRetention') return {};
      if (isLaterPage(words) && (words[1] as typeof QUEUE).queue === 'send' && ++laterPages === 1) await act();
      return await call();
    });
    await scene.save('backup', { client });
  }

  test('holds if its jobs are parked between two pages of an export', async () => {
    await using scene = await Scene.start();
    const { admin } = scene.source;
    await create(scene.source, { order: 'key' });
    // This queue keeps the records, so that the backup does not export again.
    await admin.ensureQueue({ topic: 'mails', name: 'audit' });
    const jobs = [await enqueue(scene.source, 'sleeper'), await enqueue(scene.source, 'first')];
    await sleepAfter(scene.source, 0);
    await fillPage(scene.source);
    jobs.push(await enqueue(scene.source, 'second'));
    await saveAround(scene, async () => {
      // A worker makes the leader read the keys.
      expect(await run(scene.eu)).toEqual([]);
      await admin.snapshot('mails', 0);
      await scene.eu.advance(2 * HOUR_MS);
      await until('the parking', async () => {
        const page = await admin.run('exportJobs', { ...QUEUE, partition: 0, from: 2_000, level: 12 });
        return page.jobs.at(-1)?.isParked === true;
      });
    });
    await scene.restore();
    expect(await run(scene.us, 2 * DAY_MS)).toEqual(jobs);
  });

  test('holds if its jobs are completed between two pages of an export', async () => {
    await using scene = await Scene.start();
    await create(scene.source, { order: 'key' });
    const jobs = [await enqueue(scene.source, 'first')];
    await fillPage(scene.source);
    jobs.push(await enqueue(scene.source, 'second'));
    await saveAround(scene, async () => expect(await run(scene.eu)).toEqual(jobs));
    await scene.restore();
    expect(await run(scene.us)).toEqual(jobs);
  });

  test.each([1, 4])('holds if %i other exports begin between two pages of an export', async (others) => {
    await using scene = await Scene.start();
    await create(scene.source, { order: 'key' });
    const jobs = [await enqueue(scene.source, 'first')];
    await fillPage(scene.source);
    jobs.push(await enqueue(scene.source, 'second'));
    await saveAround(scene, async () => {
      expect(await run(scene.eu)).toEqual(jobs);
      for (let at = 0; at < others; at++)
        await scene.source.admin.run('exportJobs', { ...QUEUE, partition: 0, level: 12 });
    });
    await scene.restore();
    // Four exports displace the view, so the backup begins again, and finds both jobs completed.
    expect(await run(scene.us)).toEqual(others === 1 ? jobs : []);
  });

  test('gives an export that names no view no state from before it began', async () => {
    await using eu = await Region.start();
    await create(eu.client, { order: 'key' });
    await fillPage(eu.client);
    const read = (from?: number) => eu.client.admin.run('exportJobs', { ...QUEUE, partition: 0, level: 12, from });
    const earlier = await read();
    await mailsOf(eu.client).enqueue({ ...REMINDER, value: 'between' });
    const later = await read();
    // The earlier export ends first, and frees the view of the later one.
    await read(earlier.next);
    expect(later.jobs.length + (await read(later.next)).jobs.length).toBe(2_101);
  });

  test('holds if a mirror has stored only the first page of an export', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client, { order: 'key' });
    const jobs = [await enqueue(eu.client, 'first'), await enqueue(eu.client, 'second')];
    await fillPage(eu.client);
    await copy(eu, us, ['mails']);
    await sleepAfter(eu.client, 1);
    let failures = 0;
    const source = (client: Client): Client =>
      intercepted(client, (_, words, call) => {
        if (!isLaterPage(words)) return call();
        failures += 1;
        return Promise.reject(new LogError('TIMEOUT'));
      });
    {
      await using _ = new Mirror(eu, us, { source, stateMs: 100 });
      await until('two rounds', () => failures > 2);
    }
    await us.promote();
    expect(await run(us.broker, 2 * DAY_MS)).toEqual(jobs);
  });

  test('holds if an export fails after a page that has changed', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client, { order: 'key' });
    const jobs = [await enqueue(eu.client, 'first')];
    await sleepAfter(eu.client, 0);
    for (let at = 0; at < 2; at++)
      await mailsOf(eu.client).enqueue(Array.from({ length: 520 }, () => ({ value: 'filler' })));
    jobs.push(await enqueue(eu.client, 'second'));
    await fillPage(eu.client);
    expect(await run(eu.broker)).toHaveLength(1040);
    await carry(eu.broker, eu.client);
    await copy(eu, us, ['mails']);
    expect(await run(eu.broker, 2 * DAY_MS)).toEqual(jobs);
    let failures = 0;
    const source = (client: Client): Client =>
      intercepted(client, (_, words, call) => {
        if (!isLaterPage(words)) return call();
        failures += 1;
        return Promise.reject(new LogError('TIMEOUT'));
      });
    {
      await using _ = new Mirror(eu, us, { source, stateMs: 100 });
      await until('two rounds', () => failures > 2);
    }
    await us.promote();
    expect([[], jobs]).toContainEqual(await run(us.broker, 2 * DAY_MS));
  });

  test('holds if a mirror has not deleted the span of a completed job yet', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await create(eu.client, { order: 'key' });
    const jobs = [await enqueue(eu.client, 'first'), await enqueue(eu.client, 'second')];
    await sleepAfter(eu.client, 0);
    await copy(eu, us, ['mails']);
    expect(await run(eu.broker, 2 * DAY_MS)).toEqual(jobs);
    await enqueue(eu.client, 'uncopied');
    let exports = 0;
    const source = (client: Client): Client =>
      intercepted(withoutRecords('mails', () => true)(client), (_, [operation], call) => {
        if (operation === 'exportJobs') exports += 1;
        return call();
      });
    {
      await using _ = new Mirror(eu, us, { source, stateMs: 100 });
      await until('two rounds', () => exports > 2);
    }
    await us.promote();
    expect(await run(us.broker, 2 * DAY_MS)).toEqual([]);
  });
});

test('only a copy imports names and parcels, and only valid ones', async () => {
  await using eu = await Region.start();
  await create(eu.client);
  const fields = { topic: 'mails', partition: 0 };
  const imports = (bytes: string) => [
    () => eu.admin.run('importAdmission', { ...fields, head: bytes }),
    () => eu.admin.run('importAdmission', { ...fields, spans: [{ first: 0, bytes }] }),
    () => eu.admin.run('importParcel', { ...fields, batches: bytes }),
  ];
  for (const call of imports('AAAA')) await expect(call()).rejects.toMatchObject({ code: 'FORBIDDEN' });
  await eu.admin.setMirror('mails', { source: 'us', clusterId: 'us', topicId: 1, epoch: 1 });
  for (const call of [...imports('!'), ...imports('/////w==')]) {
    await expect(call()).rejects.toMatchObject({ code: expect.stringMatching(/INVALID|CORRUPT/) });
  }
});

test('an imported parcel has no more jobs and batches than an exported one can', async () => {
  await using eu = await Region.start();
  await eu.admin.run('createTopic', { name: 'mails', firstOffsets: [1_000_000] });
  await eu.admin.setMirror('mails', { source: 'us', clusterId: 'us', topicId: 1, epoch: 1 });
  const send = (batches: readonly Uint8Array[]) =>
    eu.admin.run('importParcel', { topic: 'mails', partition: 0, batches: Buffer.concat(batches).toString('base64') });
  const valid = encodeRecordBatch([{ value: Buffer.from('hello') }], { nowMs: 0, crc32c: crc32cPortable });
  // Each offset of a malformed batch counts as a job.
  const malformed = new Uint8Array(valid);
  writeBatchHeader(malformed, { recordCount: 100_000, baseTimestampMs: 0, maxTimestampMs: 0 }, crc32cPortable);
  await expect(send([malformed, malformed, malformed])).rejects.toThrow('A parcel has at most');
  await expect(send(Array(1_001).fill(valid))).rejects.toThrow('A parcel has at most');
  await send(Array(1_000).fill(valid));
});
