/** A restored cluster continues where the applications were when the backup began. */
// @module-tag slow
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, test, vi } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { CopyWriter } from '../../../src/tools/copy/copy-writer.ts';
import { eventually } from '../../support/eventually.ts';
import { intercepted } from '../mirror/support.ts';
import { AS_RESTORE, createJobs, DAY_MS, delayInEachPartition, jobsIn, listOf, Scene, work } from './support/scene.ts';

test('a topic has all its delayed records before it becomes writable, and then delivers the overdue ones', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  await source.topic('orders', utf8).appendLater({ value: 'overdue' }, { afterMs: DAY_MS });
  const { id } = await source.topic('orders', utf8).appendLater({ value: 'far' }, { afterMs: 9 * DAY_MS });
  await scene.save();
  await scene.us.advance(2 * DAY_MS);
  const pending: unknown[] = [];
  const client = intercepted(target, async (_, [operation], call) => {
    if (operation !== 'promoteTopic') return await call();
    await scene.us.advance(5_000);
    pending.push(...(await listOf(target.admin.listLater('orders'))));
    return await call();
  });
  await scene.restore(undefined, { client });
  expect(pending).toMatchObject([{ trouble: 'The topic is demoted.' }, { id }]);
  await eventually(async () => (await target.topic('orders').tail()).offset === 1, { what: 'the overdue record' });
  expect(await target.admin.cancelLater('orders', id)).toBe(true);
});

describe('work queues', () => {
  test('keep the id and the state of each job, and run no finished job again', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['postponed', 'done', 'dead', 'failed', 'done', 'handled']);
    await work(source, 6, (job) => {
      if (job.value === 'postponed') return job.postpone({ afterMs: DAY_MS });
      if (job.value === 'failed') return job.retry({ afterMs: DAY_MS, reason: 'timeout' });
      return job.value === 'done' ? undefined : job.reject('no address');
    });
    await source.admin.dropJobs('orders', 'mails', { job: (await jobsIn(source)).at(-1)!.job });
    await source.topic('orders', utf8).append({ value: 'new' });
    await source.admin.setQueue('orders', 'mails', { expiresAfterMs: 30 * DAY_MS });
    const before = await jobsIn(source);
    expect(before.map(({ state }) => state)).toEqual(['postponed', 'dead', 'postponed', 'waiting']);
    await scene.save();
    await scene.restore();

    expect(await jobsIn(target)).toEqual(before);
    expect(await listOf(target.admin.listQueues('orders'))).toEqual(await listOf(source.admin.listQueues('orders')));
    expect(await work(target, 1)).toEqual(['new']);
    expect(await target.admin.redriveQueue('orders', 'mails')).toBe(1);
    await scene.us.advance(DAY_MS);
    expect((await work(target, 3)).sort()).toEqual(['dead', 'failed', 'postponed']);
    expect(await jobsIn(target)).toEqual([]);
  });

  test('continue a job that waits for an answer without repeating its steps', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['order']);
    await source.admin.ensureQueue({ topic: 'orders', name: 'mails', steps: true });
    const events: unknown[] = [];
    const handle: Parameters<typeof work>[2] = async (job) => {
      await job.step('charge', () => events.push('charged'));
      events.push(await job.waitFor('approval'));
    };
    await work(source, 1, handle);
    const [waiting] = await jobsIn(source);
    await scene.save();
    await scene.restore();
    expect(await jobsIn(target)).toEqual([waiting]);
    const answer = { topic: 'orders', queue: 'mails', job: waiting!.job, name: 'approval', value: 'yes' };
    await target.admin.run('answerJob', answer);
    await work(target, 1, handle);
    expect(events).toEqual(['charged', 'yes']);
  });

  test('keep the deadlines of sleeps and timeouts, and the timeouts that have passed', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['sleep', 'wait']);
    await source.admin.ensureQueue({ topic: 'orders', name: 'mails', steps: true });
    const handle: Parameters<typeof work>[2] = async (job) => {
      await job.waitFor('expired', { timeoutMs: 0 });
      await (job.value === 'sleep' ? job.sleep('pause', DAY_MS) : job.waitFor('approval', { timeoutMs: DAY_MS }));
    };
    await work(source, 2, handle);
    const before = await jobsIn(source);
    expect(before.map(({ error }) => error)).toEqual(['sleeps in "pause"', 'waits for "approval"']);
    await scene.save();
    await scene.restore();
    expect(await jobsIn(target)).toEqual(before);
    const late = target.topic('orders').queue('mails').answer(before[0]!.job, 'expired', true);
    await expect(late).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
    await scene.us.advance(2 * DAY_MS);
    await work(target, 2, handle);
    expect(await jobsIn(target)).toEqual([]);
  });

  test('keep thousands of postponed jobs, which take several pages', async () => {
    await using scene = await Scene.start();
    const values = Array.from({ length: 2_500 }, (_, at) => String(at));
    await createJobs(scene.source, values);
    await work(scene.source, 2_500, (job) => (job.offset % 10 === 0 ? undefined : job.postpone({ afterMs: DAY_MS })));
    await scene.save();
    await scene.restore();
    const restored = await jobsIn(scene.target);
    expect(restored).toHaveLength(2_250);
    expect(restored).toEqual(await jobsIn(scene.source));
  });

  test('run a redriven job from its dead letter when its record is gone', async () => {
    await using scene = await Scene.start();
    await createJobs(scene.source, ['a', 'b']);
    await work(scene.source, 2, (job) => job.reject('down'));
    await scene.source.admin.trim('orders', 2);
    await scene.source.admin.redriveQueue('orders', 'mails', { count: 1 });
    await scene.save();
    await scene.restore();
    expect(await work(scene.target, 1)).toEqual(['a']);
    await scene.target.admin.redriveQueue('orders', 'mails');
    expect(await work(scene.target, 1)).toEqual(['b']);
  });

  test('are restored before their dead-letter topic, which a redrive then searches', async () => {
    await using scene = await Scene.start();
    await createJobs(scene.source, ['a']);
    await work(scene.source, 1, (job) => job.reject('down'));
    await scene.source.admin.trim('orders', 1);
    for (const topic of ['orders', 'orders.dead']) await scene.save(topic, { topics: [topic] });
    expect(scene.lines).toContain('not in this backup: the dead letters of orders, which are in topic orders.dead');
    await scene.restore('orders');
    expect(scene.lines.join('\n')).toContain('queue mails lacks 1 dead or redriven job without topic orders.dead');
    await scene.restore('orders.dead');
    expect(await scene.target.admin.redriveQueue('orders', 'mails')).toBe(1);
    expect(await work(scene.target, 1)).toEqual(['a']);
    // The topic has a record now, and no other empty topic is replaced either.
    await expect(scene.restore('orders.dead')).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
    for (const { admin } of [scene.source, scene.target]) await admin.createTopic({ name: 'empty' });
    await scene.save('empty', { topics: ['empty'] });
    await expect(scene.restore('empty')).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
  });
});

test('partitions that were added wait for the earlier ones, in queues and in groups', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  await source.admin.ensureQueue({ topic: 'orders', name: 'mails', order: 'key' });
  await source.topic('orders', utf8).append({ key: 'k', value: 'first' });
  await source.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 0 }]);
  await source.admin.setPartitions('orders', 2);
  await source.topic('orders', utf8).append({ key: 'k', value: 'second', partition: 1 });
  await scene.save();
  await scene.restore();

  const { partitions } = await target.admin.describeQueue('orders', 'mails');
  expect(partitions.map(({ blocked }) => blocked)).toEqual([undefined, expect.stringContaining('new partition')]);
  expect(await work(target, 2)).toEqual(['first', 'second']);
  const consumer = { group: 'billing', consumer: 'c', topics: ['orders'], waitMs: 5_000 };
  expect((await target.admin.run('syncConsumer', consumer)).partitions).toMatchObject([{ partition: 0 }]);
});

describe('delayed records', () => {
  const remind = (client: Client, key: string, at: number) =>
    client.topic('reminders', utf8).appendLater({ key, value: 'pay' }, { at });
  const waiting = ({ admin }: Client) => listOf(admin.listLater('reminders'));

  test('keep their ids, and the id of a lost one cancels nothing', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    const at = Date.now() + DAY_MS;
    await source.admin.createTopic({ name: 'reminders' });
    const canceled = await remind(source, 'canceled', at);
    const [ann, bob] = [await remind(source, 'ann', at), await remind(source, 'bob', at)];
    await canceled.cancel();
    const saved = await waiting(source);
    await scene.save();
    const lost = await remind(source, 'lost', at);
    await scene.restore();
    expect(scene.lines).toContain('reminders: 2 delayed records');
    expect(await waiting(target)).toEqual(saved);

    const fresh = [];
    for (const key of ['c', 'd', 'e', 'f']) fresh.push(await remind(target, key, at));
    expect((await waiting(target)).map(({ id }) => id)).toEqual([ann, bob, ...fresh].map(({ id }) => id));
    for (const { id } of [lost, canceled]) expect(await target.admin.cancelLater('reminders', id)).toBe(false);
    // A repeated cancellation gets the same answer.
    for (const { id } of [ann, ann, fresh[1]!]) expect(await target.admin.cancelLater('reminders', id)).toBe(true);
    expect(await fresh[2]!.cancel()).toBe(true);

    // Ids of both timelines survive the next restore.
    await scene.save('second', { client: target });
    await source.admin.deleteTopic('reminders');
    await scene.restore('second', { client: scene.eu.client(AS_RESTORE) });
    for (const { id } of [bob, fresh[0]!]) expect(await source.admin.cancelLater('reminders', id)).toBe(true);
    expect(await waiting(source)).toMatchObject([{ key: 'f', id: fresh[3]!.id }]);
    await scene.us.advance(DAY_MS + 60_000);
    expect((await target.topic('reminders', utf8).read()).records.map(({ key }) => key)).toEqual(['bob', 'c', 'f']);
  });

  test('that exceed a request are saved, and keep their ids', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    const at = Date.now() + DAY_MS;
    await source.admin.createTopic({ name: 'reminders' });
    const large = [...'abcd'].map((letter) => ({ key: letter, value: letter.repeat(1_040_000) }));
    const before = await remind(source, 'before', at);
    const { id } = await source.topic('reminders', utf8).appendLater(large, { at: at + 1 });
    const after = await remind(source, 'after', at + 2);
    await scene.save();
    await scene.restore();
    expect(await waiting(target)).toMatchObject([{ id: before.id }, { id, records: 4 }, { id: after.id }]);
    await scene.us.advance(DAY_MS + 60_000);
    const reminders = target.topic('reminders', utf8);
    await eventually(async () => (await reminders.tail()).offset === 6, { what: 'the records' });
    const { records } = await reminders.read({ from: { offset: 1 }, maxRecords: 4 });
    expect(records.map(({ value }, index) => value === large[index]!.value)).toEqual([true, true, true, true]);
  });

  test('of several partitions are listed in pages that fit into a response', async () => {
    await using scene = await Scene.start();
    const ids = await delayInEachPartition(scene.source);
    const rows = await listOf(scene.source.admin.listLater('reminders', { batches: true }));
    expect(rows.map(({ id }) => id)).toEqual(ids);
  });

  test('that are overdue at the restore come at once, in their order', async () => {
    await using scene = await Scene.start();
    await scene.source.admin.createTopic({ name: 'reminders' });
    for (const days of [3, 1, 2]) await remind(scene.source, `day ${days}`, Date.now() + days * DAY_MS);
    await scene.save();
    await scene.us.advance(5 * DAY_MS);
    await scene.restore();
    const keys = async () => (await scene.target.topic('reminders', utf8).read()).records.map(({ key }) => key);
    await eventually(async () => (await keys()).length === 3, { what: 'the records' });
    expect(await keys()).toEqual(['day 1', 'day 2', 'day 3']);
  });
});

test('schedules are saved unless topics are selected, and the command says what it leaves out', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.admin.ensureQueue({ topic: 'orders', name: 'mails', steps: true });
  const schedule = await source.schedule('report', { everyMs: DAY_MS }, () => undefined);
  await scene.eu.advance(DAY_MS);
  await schedule.stop();
  expect(await scene.save()).toMatchObject({ schedules: 1 });
  expect(scene.lines.splice(0)).toEqual([expect.stringMatching(/^not in this backup: users .* prepared outbox/)]);
  expect(await scene.save('part', { topics: ['orders'] })).toMatchObject({ schedules: 0 });
  expect(scene.lines.slice(1)).toEqual([
    'not in this backup: schedules (add `-t .schedules`)',
    'not in this backup: the dead letters of orders, which are in topic orders.dead',
    'not in this backup: the steps of orders, which are in topic orders.steps',
  ]);

  expect(await scene.restore('backup', { topics: ['orders.dead'] })).toMatchObject({ schedules: 0 });
  expect(await scene.restore('backup', { topics: ['.schedules'] })).toMatchObject({ topics: [], schedules: 1 });
  expect(await listOf(target.schedules())).toMatchObject([{ name: 'report', runs: 1 }]);
  expect(await listOf(target.schedules())).toEqual(await listOf(source.schedules()));
});

test('a topic with gaps is restored without filler records, and can be saved and restored again', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  const timelines = [{ clusterId: 'ab'.repeat(16), number: 999, firstOffsets: [] }];
  const mirror = { source: 'elsewhere', clusterId: timelines[0]!.clusterId, topicId: 999, epoch: 1 };
  await source.admin.createTopic({ name: 'prices', partitions: 2, compaction: {}, mirror, timelines });
  for (const partition of [0, 1]) {
    const writer = new CopyWriter(await source.topic('prices').batchAppender(partition, { mirrorEpoch: 1 }), 0);
    await writer.skipTo(1_000_000_000);
    await writer.settled();
    writer.close();
  }
  await source.admin.promoteTopic('prices');
  await source.topic('prices', utf8).append({ key: 'tea', value: '2', partition: 0 });
  await scene.save();
  await scene.restore();
  await source.admin.deleteTopic('prices');
  await scene.save('second', { client: target });
  await scene.restore('second', { client: scene.eu.client(AS_RESTORE) });
  const { records } = await source.topic('prices', utf8).read({ partition: 0 });
  expect(records).toMatchObject([{ offset: 1_000_000_000, key: 'tea' }]);
  expect(await source.topic('prices').tail(1)).toMatchObject({ offset: 1_000_000_000 });
  const restored = await source.admin.describeTopic('prices');
  expect([restored.timelines?.length, restored.timelines?.[0], restored.mirror]).toEqual([4, timelines[0], undefined]);
});

test('a backup without the jobs of a queue is incomplete, and reads them before the tails when it resumes', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['done']);
  const gone = await source.topic('orders', utf8).appendLater({ value: 'delayed' }, { afterMs: DAY_MS });
  const run = source.admin.run.bind(source.admin);
  const failing = vi.spyOn(source.admin, 'run');
  failing.mockImplementation((name, fields) =>
    name === 'exportJobs' ? Promise.reject(new LogError('NO_LEADER')) : run(name, fields),
  );
  await expect(scene.save()).rejects.toThrow('could not be saved, first orders: work queues');
  failing.mockRestore();
  await work(source, 1);
  await scene.eu.advance(gone.dueMs - Date.now() + 60_000);
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await listOf(target.admin.listLater('orders'))).toEqual([]);
  expect(await work(target, 1)).toEqual(['delayed']);
});

test.each([4, 5])(
  'a backup of version %i restores jobs, positions and delayed records with their ids',
  async (version) => {
    await using scene = await Scene.start();
    const { target } = scene;
    const hex = readFileSync(new URL(`../../golden/backup/backup.v${version}.hex`, import.meta.url), 'utf8');
    const bytes = Buffer.from(hex.replace(/\s/g, ''), 'hex');
    expect(bytes.readUInt32LE(8)).toBe(version);
    writeFileSync(scene.pathOf('golden'), bytes);
    await scene.restore('golden');
    expect(scene.lines).toContain('reminders: 1 delayed record');
    const { number } = (await target.admin.describeTopic('orders')).timelines![0]!;
    expect(await jobsIn(target)).toMatchObject([
      { job: `${number}-0-1`, state: 'dead', error: 'no address' },
      { job: `${number}-0-3`, state: 'waiting' },
    ]);
    expect(await target.admin.describeGroup('billing')).toMatchObject({
      expiresAfterMs: 30 * DAY_MS,
      partitions: [{ topic: 'orders', next: 2, note: 'n' }],
    });
    await scene.us.advance(91 * DAY_MS);
    expect((await target.topic('reminders', utf8).read()).records).toMatchObject([{ key: 'ann', value: 'pay' }]);
  },
);

test('a source with a node down saves each job, and such a target restores it', async () => {
  await using scene = await Scene.start();
  await using eu = await testBroker({ nodes: 3 });
  await using us = await testBroker({ nodes: 3 });
  const [source, target] = [eu.client(), us.client(AS_RESTORE)];
  await createJobs(source, ['postponed', 'done']);
  await work(source, 2, (job) => (job.value === 'done' ? undefined : job.postpone({ afterMs: DAY_MS })));
  await eu.kill('n3');
  await scene.save('backup', { client: source });
  await scene.restore();
  expect(await jobsIn(scene.target)).toMatchObject([{ offset: 0, state: 'postponed' }]);

  await us.kill('n3');
  await scene.restore('backup', { client: target, replicas: 2 });
  expect(await jobsIn(target)).toMatchObject([{ offset: 0, state: 'postponed' }]);
});

describe('a topic that has replaced the restored one', () => {
  /** Restores `orders`, and replaces it just before the first call of a method or operation. */
  async function restoreReplaced(scene: Scene, step: string, replace: () => Promise<unknown>): Promise<unknown> {
    await scene.save();
    let replaced: Promise<unknown> | undefined;
    const client = intercepted(scene.target, async (method, [first], call) => {
      if ((method === 'run' ? first : method) === step) {
        replaced ??= scene.target.admin.deleteTopic('orders').then(replace);
        await replaced;
      }
      return await call();
    });
    return await scene.restore('backup', { client, topics: ['orders'] }).catch((error: unknown) => error);
  }

  test('is not promoted', async () => {
    await using scene = await Scene.start();
    const { admin } = scene.target;
    await scene.source.admin.createTopic({ name: 'orders' });
    const mirror = { source: 'other', clusterId: 'a'.repeat(32), topicId: 1, epoch: 1 };
    const outcome = await restoreReplaced(scene, 'promoteTopic', async () => {
      await admin.createTopic({ name: 'orders' });
      await admin.setMirror('orders', mirror);
    });
    expect((await admin.describeTopic('orders')).mirror).toEqual(mirror);
    expect(outcome).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  });

  /** Creates `orders` as another restore does, so that only the id tells the two topics apart. */
  const restoreAgain = (scene: Scene) => async () => {
    const mirror = { source: 'other', clusterId: 'a'.repeat(32), topicId: 1, epoch: 1 };
    await scene.target.admin.createTopic({ name: 'orders' });
    await scene.target.topic('orders', utf8).appendBatch([{ value: 'x' }, { value: 'y' }]);
    await scene.target.admin.setMirror('orders', mirror);
  };

  test('is not trimmed', async () => {
    await using scene = await Scene.start();
    await scene.source.admin.createTopic({ name: 'orders' });
    await scene.source.topic('orders', utf8).appendBatch([{ value: 'a' }, { value: 'b' }]);
    await scene.source.admin.trim('orders', 1);
    expect(await restoreReplaced(scene, 'trim', restoreAgain(scene))).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    expect(await scene.target.topic('orders').tail()).toMatchObject({ earliest: 0, offset: 2 });
  });

  test('gets no delayed records', async () => {
    await using scene = await Scene.start();
    await scene.source.admin.createTopic({ name: 'orders' });
    await scene.source.topic('orders', utf8).appendLater({ value: 'a' }, { at: Date.now() + 3_600_000 });
    const outcome = await restoreReplaced(scene, 'importLater', async () => {
      await restoreAgain(scene)();
      await scene.target.admin.promoteTopic('orders');
    });
    expect(outcome).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    expect((await scene.target.admin.run('listLater', { topic: 'orders' })).later).toEqual([]);
  });

  test('keeps its queues', async () => {
    await using scene = await Scene.start();
    await createJobs(scene.source, ['old']);
    await work(scene.source, 1);
    const outcome = await restoreReplaced(scene, 'deleteQueue', () => createJobs(scene.target, ['new']));
    expect(await jobsIn(scene.target)).toMatchObject([{ offset: 0, state: 'waiting' }]);
    expect(outcome).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  });
});

test('a restored topic remembers that its streams have lost records', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'chats', streams: true, retention: { trimDeleted: true } });
  await scene.source.topic('chats', utf8).stream('ann').appendBatch(['a', 'b']);
  await scene.source.admin.trim('chats', 1);
  await scene.save();
  await scene.restore();
  const folding = scene.target
    .topic('chats')
    .stream('ann')
    .fold(() => 0, 0);
  await expect(folding).rejects.toMatchObject({ code: 'TRIMMED' });
});

test('a fold uses its snapshot after a restore only if the backup has all records of it', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'chats', streams: true });
  const original = scene.source.topic('chats', utf8).stream('ann');
  const restored = scene.target.topic('chats', utf8).stream('ann');
  const step = (all: string, value: string): string => all + value;
  await original.append('a');
  const saved = await original.fold(step, 'saved ');
  await scene.save();
  await original.append('b');
  const lost = await original.fold(step, 'lost ');
  await scene.restore();
  await restored.appendBatch(['c', 'd']);
  expect((await restored.fold(step, '', { from: saved })).state).toBe('saved acd');
  expect((await restored.fold(step, '', { from: lost })).state).toBe('acd');
});

test('trimDeleted is held and restored', async () => {
  await using scene = await Scene.start();
  const retention = { trimDeleted: true };
  await scene.source.admin.createTopic({ name: 'chats', streams: true, retention });
  await scene.source.topic('chats', utf8).stream('ann').append('hello');
  const operations: unknown[] = [];
  const client = intercepted(scene.source, (_, [operation], call) => {
    operations.push(operation);
    return call();
  });
  await scene.save('backup', { client });
  expect(operations).toContain('holdRetention');
  await scene.restore();
  expect((await scene.target.admin.describeTopic('chats')).retention).toEqual(retention);
  expect(await scene.target.topic('chats').stream('ann').info()).toMatchObject({ records: 1 });
});
