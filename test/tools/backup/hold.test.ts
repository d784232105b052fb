/** What the source deletes during a backup is either saved or reported. */
// @module-tag slow
import { expect, test } from 'vitest';
import { sleep } from '../../../src/base/sleep.ts';
import { type Client, type Job, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { RETENTION_HOLD_MS_MAX, RETENTION_HOLDS_MAX } from '../../../src/machines/index.ts';
import { LEASE_MS } from '../../../src/tools/backup/retention-hold.ts';
import { setDemotion } from '../../../src/tools/copy/demotion.ts';
import { ignoring } from '../../../src/tools/copy/refusal.ts';
import { eventually } from '../../support/eventually.ts';
import { intercepted } from '../mirror/support.ts';
import { createJobs, DAY_MS, jobsIn, listOf, Scene, work } from './support/scene.ts';

/** Runs `act` once, after the first call of a method or operation. */
function after(client: Client, name: string, act: () => Promise<unknown>): Client {
  let acting: Promise<unknown> | undefined;
  return intercepted(client, async (method, [operation], call) => {
    const result = await call();
    if (method !== name && operation !== name) return result;
    acting ??= act();
    await acting;
    return result;
  });
}

async function start(): Promise<Scene> {
  const scene = await Scene.start();
  await createJobs(scene.source, ['a', 'b']);
  await scene.source.admin.setRetention('orders', { settled: true });
  return scene;
}

/** Completes the jobs, and gives retention time to remove them. */
async function complete({ source }: Scene): Promise<void> {
  await work(source, 2);
  await source.admin.snapshot('orders', 0);
  await earliestSoon(source);
}

async function earliestSoon(client: Client): Promise<number> {
  await sleep(nodePlatform.timers, 2_500);
  return (await client.topic('orders').tail()).earliest;
}

test('saves jobs that are completed during the backup, and then releases retention', async () => {
  await using scene = await start();
  const { topics } = await scene.save('backup', { client: after(scene.source, 'exportJobs', () => complete(scene)) });
  expect(topics[0]).toMatchObject({ name: 'orders', lostRecords: 0 });
  expect(await earliestSoon(scene.source)).toBe(2);
  await scene.restore();
  expect(await work(scene.target, 2)).toEqual(['a', 'b']);
});

test('renews the hold of a backup that outlasts its lease', async () => {
  await using scene = await start();
  const client = after(scene.source, 'exportJobs', async () => {
    await complete(scene);
    for (let half = 0; half < 2; half++) {
      await scene.eu.advance(LEASE_MS / 2);
      await sleep(nodePlatform.timers, 61_000);
    }
  });
  expect((await scene.save('backup', { client })).topics[0]).toMatchObject({ lostRecords: 0 });
});

test.each([
  ['before', 0, 0],
  ['after', LEASE_MS, 2],
])('a backup that is resumed %s its lease has expired reports what it lost', async (_, pauseMs, lostRecords) => {
  await using scene = await start();
  const client = after(scene.source, 'readBatches', () => Promise.reject(new Error('killed')));
  await expect(scene.save('backup', { client })).rejects.toThrow('killed');
  await scene.eu.advance(pauseMs);
  await complete(scene);
  expect((await scene.save('backup', { resume: true })).topics[0]).toMatchObject({ lostRecords });
  expect(await earliestSoon(scene.source)).toBe(2);
});

test.each(['trim', 'size limit'])('does not delay a %s, and reports the lost records', async (kind) => {
  await using scene = await start();
  const { admin } = scene.source;
  const client = after(scene.source, 'exportJobs', async () => {
    await admin.snapshot('orders', 0);
    await scene.source.topic('orders').append({ value: new Uint8Array(10) });
    await (kind === 'trim' ? admin.trim('orders', 2) : admin.setRetention('orders', { maxBytes: 1 }));
    expect(await earliestSoon(scene.source)).toBe(2);
  });
  expect((await scene.save('backup', { client })).topics).toMatchObject([{ lostRecords: 2 }, { lostRecords: 0 }]);
  expect(scene.lines).toContainEqual(expect.stringContaining('orders: lacks up to 2 records'));
  expect((await scene.restore()).topics[0]).toMatchObject({ lostRecords: 2 });
});

test('saves without a majority, and warns once', async () => {
  await using scene = await start();
  const { topics } = await scene.save('backup', { withoutMajority: true });
  expect(topics[0]!.partitions).toMatchObject([{ records: 2 }]);
  expect(scene.lines.filter((line) => line.includes('retention'))).toEqual([expect.stringContaining('a majority')]);
});

test('limits the number and length of holds, and releases each one separately', async () => {
  await using scene = await start();
  const hold = (holder: number, leaseMs: number): Promise<unknown> =>
    scene.source.admin.run('holdRetention', { topic: 'orders', holder, leaseMs });
  await expect(hold(0, RETENTION_HOLD_MS_MAX + 1)).rejects.toThrow('at most');
  for (let holder = 0; holder < RETENTION_HOLDS_MAX; holder++) await hold(holder, LEASE_MS);
  await expect(hold(RETENTION_HOLDS_MAX, LEASE_MS)).rejects.toThrow('no more are allowed');
  for (let holder = 1; holder < RETENTION_HOLDS_MAX; holder++) await hold(holder, 0);
  await complete(scene);
  expect(await earliestSoon(scene.source)).toBe(0);
  await hold(0, 0);
  expect(await earliestSoon(scene.source)).toBe(2);
});

test('idle streams are deleted between the holds of backups that run every minute', async () => {
  await using scene = await Scene.start();
  const { admin } = scene.source;
  const hold = (leaseMs: number): Promise<unknown> =>
    admin.run('holdRetention', { topic: 'chats', holder: 1, leaseMs });
  await admin.createTopic({ name: 'chats', streams: true, partitions: 1, retention: { streamIdleMs: 60_000 } });
  await scene.source.topic('chats', utf8).stream('old').append('hello');
  // Each hold covers the moment of the periodic scan.
  await sleep(nodePlatform.timers, 40_000);
  for (let minute = 0; minute < 2; minute++) {
    await hold(LEASE_MS);
    await sleep(nodePlatform.timers, 40_000);
    await hold(0);
    await sleep(nodePlatform.timers, 20_000);
  }
  expect(await listOf(admin.listStreams('chats'))).toEqual([]);
});

test.each(['deleted', 'erased', 'erased before a resume'])(
  'runs no step again of a job that completes after the export of its queue, if its steps are %s',
  async (how) => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['a']);
    await source.admin.ensureQueue({ topic: 'orders', name: 'mails', steps: true });
    let [charges, id] = [0, ''];
    const handle = async (job: Job<unknown, unknown>): Promise<void> => {
      id = job.id;
      await job.step('charge', () => ++charges);
      await job.waitFor('approval');
    };
    const approve = async (client: Client): Promise<void> => {
      await client.topic('orders').queue('mails').answer(id, 'approval', true).catch(ignoring('VERSION_CONFLICT'));
      await (client === source ? scene.eu : scene.us).advance(2 * 3_600_000);
      await work(client, 1, handle);
      const isDeleted = async (): Promise<boolean> =>
        (await listOf(client.admin.listStreams('orders.steps'))).length === 0;
      await eventually(isDeleted, { what: 'the deletion of the steps' });
    };
    await work(source, 1, handle);
    const { stream } = (await listOf(source.admin.listStreams('orders.steps')))[0]!;
    const client = after(source, 'exportJobs', async () => {
      await approve(source);
      if (how !== 'deleted') await erased(scene, stream);
    });
    const isResumed = how.endsWith('resume');
    if (isResumed) await expect(scene.save('backup', { client: killedAtCheck(client) })).rejects.toThrow('killed');
    const { topics } = await scene.save('backup', { client, resume: isResumed });
    expect(topics.map(({ lostRecords }) => lostRecords)).toEqual([0, 0, 0]);
    await scene.restore();
    expect(await jobsIn(target)).toHaveLength(how === 'deleted' ? 1 : 0);
    if (how === 'deleted') await approve(target);
    expect(charges).toBe(1);
  },
);

/** Fails the first request for a tail after the steps were saved. */
function killedAtCheck(client: Client): Client {
  let hasRead = false;
  return intercepted(client, (method, [, options], call) => {
    hasRead ||= method === 'readBatches' && (options as { from: { offset: number } }).from.offset === 0;
    return hasRead && method === 'tail' ? Promise.reject(new Error('killed')) : call();
  });
}

async function erased({ source, eu }: Scene, stream: string): Promise<void> {
  const isErased = async (): Promise<boolean> => {
    await eu.advance(DAY_MS / 8);
    return (await source.topic('orders.steps').stream(stream).info()).erased === true;
  };
  await eventually(isErased, { what: 'the erasure', timeoutMs: 40_000 });
}

test('fails if steps are erased after every export, and can be resumed', async () => {
  await using scene = await Scene.start();
  await createJobs(scene.source, ['a']);
  await scene.source.admin.createTopic({ name: 'orders.steps', streams: true, partitions: 1 });
  const steps = scene.source.topic('orders.steps', utf8);
  let count = 0;
  await steps.append({ key: 'job 0', value: 'step' });
  const client = intercepted(scene.source, async (_, [operation], call) => {
    const result = await call();
    if (operation !== 'exportJobs') return result;
    await steps.append({ key: `job ${count + 1}`, value: 'step' });
    await steps.stream(`job ${count}`).delete();
    await erased(scene, `job ${count++}`);
    return result;
  });
  await expect(scene.save('backup', { client })).rejects.toThrow('erased faster than they are saved');
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await listOf(scene.target.admin.listStreams('orders.steps'))).toMatchObject([{ stream: `job ${count}` }]);
});

test.each([1, 2, 3])('keeps a result that is written after a deletion of steps, before export %i', async (at) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.admin.createTopic({ name: 'orders.steps', streams: true, partitions: 1 });
  await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', history: true });
  const other = source.topic('orders.steps', utf8).stream('other');
  await other.append('step');
  // A demoted steps topic keeps the result pending.
  await setDemotion(source, await source.admin.describeTopic('orders.steps'), { reason: 'switch', clusterId: 'us' });
  let [id, exports] = ['', 0];
  await work(source, 1, (job) => {
    id = job.id;
    return job.ack('receipt');
  });
  await sleep(nodePlatform.timers, 100);
  const client = intercepted(source, async (_, [operation], call) => {
    if (operation === 'exportJobs' && ++exports === at) {
      await setDemotion(source, await source.admin.describeTopic('orders.steps'), undefined);
      await other.delete();
      await sleep(nodePlatform.timers, 2_000);
    }
    return await call();
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect(await target.topic('orders').queue('mails').result(id)).toBe('receipt');
});

test('keeps the history of a range of jobs whose first one ends again during the backup', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a', 'b', 'c']);
  await source.admin.createTopic({ name: 'orders.steps', streams: true, partitions: 1 });
  await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', history: true });
  const row = { outcome: 'dropped', deliveries: 0, error: '', result: '', progress: '' };
  const pending = [[{ ...row, first: 0, last: 2, timeMs: 1 }], [{ ...row, first: 0, last: 0, timeMs: 2 }]];
  const client = intercepted(source, async (_, [operation], call) =>
    operation === 'exportJobs' ? { ...((await call()) as object), finished: pending.shift() } : await call(),
  );
  await scene.save('backup', { client });
  await scene.restore();
  await sleep(nodePlatform.timers, 2_000);
  expect(await listOf(target.admin.listStreams('orders.steps'))).toHaveLength(3);
});

test.each([
  { backlogs: 'two backlogs of 17 MiB', length: 1_100, isReplaced: true },
  { backlogs: 'one backlog of 33 MiB', length: 2_150, isReplaced: false },
])('does not complete a backup with $backlogs, which a restore would refuse', async ({ length, isReplaced }) => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createJobs(source, ['a']);
  await source.admin.createTopic({ name: 'orders.steps', streams: true, partitions: 1 });
  await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', history: true });
  const result = JSON.stringify('x'.repeat(16_000));
  const row = { first: 0, last: 0, outcome: 'completed', deliveries: 1, error: '', result, progress: '' };
  let timeMs = 0;
  const backlog = (): object[] => Array.from({ length }, (_, at) => ({ ...row, timeMs: isReplaced ? ++timeMs : at }));
  const client = intercepted(source, async (_, [operation], call) =>
    operation === 'exportJobs' ? { ...((await call()) as object), finished: backlog() } : await call(),
  );
  await expect(scene.save('backup', { client })).rejects.toThrow('orders: results');
});
