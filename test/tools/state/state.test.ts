/** Exports that are imported into a copy whose records were cut at another moment, and imports that are repeated. */
// @module-tag slow
import { describe, expect, test, vi } from 'vitest';
import { type Client, Reject, utf8 } from '../../../src/client/index.ts';
import {
  type ErrorCode,
  HIDDEN_TOPIC,
  historyOf,
  LogError,
  type Rights,
  SCHEDULES_TOPIC,
} from '../../../src/protocol/index.ts';
import { CopyWriter } from '../../../src/tools/copy/copy-writer.ts';
import {
  DELAYED,
  exportState,
  importState,
  isComplete,
  removeState,
  type Stage,
  type StateItem,
  scheduleItem,
} from '../../../src/tools/state/index.ts';
import { partitionItem } from '../../../src/tools/state/queue-items.ts';
import { eventually } from '../../support/eventually.ts';
import { createJobs, DAY_MS, jobsIn, lettersWritten, listOf, Scene, work } from '../backup/support/scene.ts';
import { intercepted } from '../mirror/support.ts';

const MARK = { source: 'eu', topicId: 1, epoch: 1 };

async function exported(client: Client, topics: readonly string[] = ['orders']): Promise<StateItem[]> {
  const items: StateItem[] = [];
  const gaps = await exportState({ client, topics }, async (some) => void items.push(...some));
  expect(gaps).toEqual([]);
  return JSON.parse(JSON.stringify(items));
}

/** Copies a topic with one partition as a mirror does, with or without its records. */
async function copy({ source, target }: Scene, name: string, hasRecords = true): Promise<void> {
  const { clusterId = '' } = await source.admin.cluster();
  const timelines = historyOf(await source.admin.describeTopic(name), clusterId);
  const { earliest, offset: tail } = await source.topic(name).tail();
  await target.admin.createTopic({ name, firstOffsets: [earliest], mirror: { ...MARK, clusterId }, timelines });
  const writer = new CopyWriter(await target.topic(name).batchAppender(0, { mirrorEpoch: 1 }), earliest);
  while (hasRecords && writer.next < tail) {
    const { batches } = await source.topic(name).readBatches({ from: { offset: writer.next } });
    for (const { bytes } of batches) await writer.write(bytes);
  }
  await writer.settled();
  writer.close();
}

async function importAt(stage: Stage, { target, lines }: Scene, items: readonly StateItem[]): Promise<void> {
  const topics = await listOf(target.admin.listTopics());
  const tails = new Map<string, number[]>();
  for (const { name } of topics) tails.set(name, [(await target.topic(name).tail()).offset]);
  await importState({ client: target, stage, tails, warn: (line) => lines.push(line) }, items);
}

async function promote(scene: Scene, items: readonly StateItem[]): Promise<void> {
  await importAt('prepare', scene, items);
  for await (const { name } of scene.target.admin.listTopics()) await scene.target.admin.promoteTopic(name);
  await importAt('activate', scene, items);
}

function refuse({ admin }: Client, operation: string, code: ErrorCode): void {
  const run = admin.run.bind(admin);
  vi.spyOn(admin, 'run').mockImplementation((name, fields) =>
    name === operation ? Promise.reject(new LogError(code)) : run(name, fields),
  );
}

describe('a queue', () => {
  test('ends the wait for a result while its topic is a mirror', async () => {
    await using scene = await Scene.start();
    await createJobs(scene.source, ['a']);
    await copy(scene, 'orders');
    await importAt('prepare', scene, await exported(scene.source));
    const [waiting] = await listOf(scene.source.admin.listJobs('orders', 'mails'));
    await expect(scene.target.topic('orders').queue('mails').result(waiting!.job)).rejects.toThrow('is a mirror');
  });

  test('does not show a dropped job as completed if only its span was stored', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['a', 'b']);
    await work(source, 2, (job) => job.postpone({ afterMs: DAY_MS }));
    const { job } = (await listOf(source.admin.listJobs('orders', 'mails')))[0]!;
    const isSpan = ({ key }: StateItem): boolean => key === 'mails/0/0';
    const older = (await exported(source)).filter((item) => !isSpan(item));
    await source.admin.dropJobs('orders', 'mails', { job });
    await copy(scene, 'orders');
    await promote(scene, [...(await exported(source)).filter(isSpan), ...older]);
    expect(await target.admin.getJob('orders', 'mails', job)).toMatchObject({ state: 'dropped' });
  });

  test('keeps its dropped jobs, and the results that its steps topic has not accepted', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(
      source,
      Array.from({ length: 61 }, (_, at) => `job ${at}`),
    );
    await source.admin.setQueue('orders', 'mails', { history: true });
    await source.admin.deleteTopic('orders.steps');
    const [dropped, ...ids] = (await listOf(source.admin.listJobs('orders', 'mails'))).map(({ job }) => job);
    await source.admin.dropJobs('orders', 'mails', { job: dropped! });
    await work(source, ids.length, (job) => job.ack(job.id.padEnd(16_000)));
    const items = await exported(source);
    await copy(scene, 'orders');
    await importAt('prepare', scene, items);
    await target.admin.promoteTopic('orders');
    const queue = target.topic('orders').queue('mails');
    for (const id of ids) expect(await queue.result(id)).toBe(id.padEnd(16_000));
    await expect(queue.result(dropped!)).rejects.toThrow('was dropped');
  });

  test('writes a new dead letter for a job whose letter was not copied, even if the import is repeated', async () => {
    await using scene = await Scene.start();
    await createJobs(scene.source, ['a']);
    await work(scene.source, 1, (job) => job.reject('down'));
    const items = await exported(scene.source);
    await copy(scene, 'orders');
    await copy(scene, 'orders.dead', false);
    await importAt('prepare', scene, items);
    await promote(scene, items);
    await lettersWritten(scene.target);
    expect(await jobsIn(scene.target)).toMatchObject([{ state: 'dead', error: 'down', deadLetter: { offset: 0 } }]);
    expect((await scene.target.topic('orders.dead', utf8).read()).records).toMatchObject([{ value: 'a' }]);
  });

  test('keeps the failed attempts of its jobs, once, even if the import is repeated', async () => {
    await using scene = await Scene.start();
    const attemptsIn = async ({ admin }: Client) =>
      (await admin.run('exportJobs', { topic: 'orders', queue: 'mails', partition: 0 })).jobs[0]?.attempts;
    await createJobs(scene.source, ['a']);
    const error = new Reject('down', { cause: new Error('refused') });
    const worker = scene.source
      .topic('orders')
      .queue('mails')
      .work(() => Promise.reject(error), { onFailed: () => undefined });
    const attempts = await eventually(() => attemptsIn(scene.source), { what: 'the attempt' });
    await worker.drain();
    expect(attempts).toMatchObject([{ error: { stack: error.stack, cause: { message: 'refused' } } }]);
    await lettersWritten(scene.source);
    const items = await exported(scene.source);
    for (const name of ['orders', 'orders.dead']) await copy(scene, name);
    await importAt('prepare', scene, items);
    await promote(scene, items);
    expect(await attemptsIn(scene.target)).toEqual(attempts);
  });

  test('finds a job that died after the export and whose record was trimmed, but no handled letter', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['handled']);
    await work(source, 1, (job) => job.reject('down'));
    await source.admin.dropJobs('orders', 'mails', { state: 'dead' });
    await source.topic('orders', utf8).appendBatch([{ value: 'done' }, { value: 'late' }]);
    const items = await exported(source);
    await work(source, 2, (job) => (job.value === 'late' ? job.reject('down') : undefined));
    await source.admin.trim('orders', 3);
    for (const name of ['orders', 'orders.dead']) await copy(scene, name);
    await promote(scene, items);
    expect(await target.admin.redriveQueue('orders', 'mails')).toBe(1);
    expect(await work(target, 1)).toEqual(['late']);
  });

  test('and a group read the records that take the offsets of lost ones', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['copied']);
    for (const name of ['orders', 'orders.dead']) await copy(scene, name);
    await source.topic('orders', utf8).appendBatch([{ value: 'lost' }, { value: 'lost and postponed' }]);
    await work(source, 3, (job) => (job.offset === 2 ? job.postpone({ afterMs: DAY_MS }) : undefined));
    await source.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 3 }]);
    await promote(scene, await exported(source));
    await target.topic('orders', utf8).appendBatch([{ value: 'x' }, { value: 'y' }]);
    expect(await work(target, 2)).toEqual(['x', 'y']);
    expect((await target.admin.describeGroup('billing')).partitions).toMatchObject([{ next: 1 }]);
  });

  test('gives a running job to the next worker without counting the attempt', async () => {
    await using scene = await Scene.start();
    await createJobs(scene.source, ['a']);
    let items: StateItem[] = [];
    await work(scene.source, 1, async () => {
      items = await exported(scene.source);
    });
    for (const name of ['orders', 'orders.dead']) await copy(scene, name);
    await promote(scene, items);
    expect(await jobsIn(scene.target)).toMatchObject([{ state: 'waiting', deliveries: 0 }]);
  });

  test('from a summary starts at its oldest unsettled job, and keeps a redriven job as dead', async () => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['handled', 'dead', 'redriven']);
    await work(source, 3, (job) => job.reject('down'));
    const [handled, , redriven] = await jobsIn(source);
    await source.admin.trim('orders', 3);
    await source.admin.dropJobs('orders', 'mails', { job: handled!.job });
    await source.admin.redriveQueue('orders', 'mails', { job: redriven!.job });
    // Tools before 0.12.0 stored this form if their user lacked the permission `work`.
    const summary = partitionItem('orders', { queue: 'mails', partition: 0, firstOpen: 2, dead: [1] });
    const items = [summary, ...(await exported(source)).filter(({ key }) => !key.startsWith('mails/0'))];
    for (const name of ['orders', 'orders.dead']) await copy(scene, name);
    await promote(scene, items);
    expect(await jobsIn(target)).toMatchObject([1, 2].map((offset) => ({ offset, state: 'dead' })));
  });
});

test('a group does not expire in a copy, but does after the promotion', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
  await source.admin.setGroup('billing', { expiresAfterMs: DAY_MS });
  const items = await exported(source);
  await copy(scene, 'orders');
  await importAt('follow', scene, items);
  expect(await listOf(target.admin.listQueues('orders'))).toEqual([]);
  await scene.us.advance(3 * DAY_MS);
  expect((await target.admin.describeGroup('billing')).partitions).toMatchObject([{ next: 1 }]);
  await promote(scene, items);
  expect(await target.admin.describeGroup('billing')).toMatchObject({ expiresAfterMs: DAY_MS });
});

test('delayed records are imported once per timeline, and again after a failback', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  const remind = (key: string) => source.topic('orders', utf8).appendLater({ key, value: '' }, { afterMs: DAY_MS });
  const [ann, bob] = [await remind('ann'), await remind('bob')];
  const waiting = async () => (await listOf(target.admin.listLater('orders'))).map(({ id }) => id);
  const items = await exported(source);
  await copy(scene, 'orders');
  await promote(scene, items);
  expect(await target.admin.cancelLater('orders', ann.id)).toBe(true);
  await Promise.all([importAt('activate', scene, items), importAt('activate', scene, items)]);
  expect(await waiting()).toEqual([bob.id]);

  const { mirror, timelines } = await target.admin.describeTopic('orders');
  await target.admin.setMirror(
    'orders',
    { ...MARK, clusterId: mirror!.clusterId, epoch: 2 },
    { again: true, timelines },
  );
  await removeState(target, await exported(target), new Map());
  expect(await waiting()).toEqual([]);
  await promote(scene, items);
  expect(await waiting()).toEqual([ann.id, bob.id]);
  expect(await target.admin.cancelLater('orders', bob.id)).toBe(true);
  expect(await waiting()).toEqual([ann.id]);

  const listed: StateItem[] = [];
  const isKnown = ({ key }: { readonly key: string }): boolean => key === ann.id;
  await exportState({ client: source, topics: ['orders'], isKnown }, async (some) => void listed.push(...some));
  expect(listed.map(({ value }) => value === undefined)).toEqual([true, false]);
});

test('delayed records that need new ids do not reach a topic that has replaced theirs', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  await source.topic('orders', utf8).appendLater({ value: 'a' }, { afterMs: DAY_MS });
  const items = await exported(source);
  const waiting = () => listOf(target.admin.listLater('orders'));
  // An ordinary topic cannot import ids. The first import also lets the client cache the topic's id.
  await target.admin.createTopic({ name: 'orders' });
  await importAt('activate', scene, items);
  expect(await waiting()).toHaveLength(1);
  // The importing client learns of the replacement at once, or from the refusal of its append.
  for (const { admin } of [target, scene.us.client()]) {
    const client = intercepted(target, async (method, _, call) => {
      if (method === 'appendLater') await admin.deleteTopic('orders').then(() => admin.createTopic({ name: 'orders' }));
      return await call();
    });
    const options = { client, stage: 'activate', tails: new Map([['orders', [0]]]), warn: () => undefined } as const;
    await expect(importState(options, items)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    expect(await waiting()).toEqual([]);
  }
});

test('a schedule is replaced unless it has a later last run', async () => {
  await using scene = await Scene.start();
  const itemAt = (lastMs: number): StateItem => scheduleItem('report', Buffer.from(JSON.stringify({ lastMs })));
  for (const [lastMs, expected] of [
    [20, 20],
    [10, 20],
    [30, 30],
  ] as const) {
    await importAt('activate', scene, [itemAt(lastMs)]);
    expect(await exported(scene.target, [SCHEDULES_TOPIC])).toEqual([itemAt(expected)]);
  }
});

test('a schedule whose stream is closed in the target does not keep the others from being imported', async () => {
  await using scene = await Scene.start();
  const itemOf = (name: string, lastMs: number) => scheduleItem(name, Buffer.from(JSON.stringify({ lastMs })));
  await importAt('activate', scene, [itemOf('closed', 1)]);
  await scene.target.topic(SCHEDULES_TOPIC).stream('closed').close();
  await importAt('activate', scene, [itemOf('closed', 2), itemOf('open', 2)]);
  expect(scene.lines).toEqual([expect.stringContaining('Schedule closed was not restored')]);
  expect(await exported(scene.target, [SCHEDULES_TOPIC])).toContainEqual(itemOf('open', 2));
});

test('a schedule whose stream a user has emptied fails neither an export nor an import', async () => {
  await using scene = await Scene.start();
  const { target } = scene;
  const itemOf = (name: string) => scheduleItem(name, Buffer.from('{}'));
  for (const name of ['emptied', 'other']) await importAt('activate', scene, [itemOf(name)]);
  await target.admin.setUser({ name: 'app', names: ['emptied'] });
  const app = scene.us.client({ auth: { token: (await target.admin.createToken('app')).token } });
  const stream = app.topic(SCHEDULES_TOPIC).stream('emptied');
  await stream.trim((await stream.append(Buffer.from('{}'))).offset! + 1);
  expect(await exported(target, [SCHEDULES_TOPIC])).toEqual([itemOf('other')]);
  await importAt('activate', scene, [itemOf('emptied')]);
  expect(await exported(target, [SCHEDULES_TOPIC])).toContainEqual(itemOf('emptied'));
});

test('an export names what it could not read, and passes on the error of its writer', async () => {
  await using scene = await Scene.start();
  const { source: client } = scene;
  await createJobs(client, ['a']);
  refuse(client, 'listLater', 'NO_LEADER');
  const gaps = await exportState({ client, topics: ['orders', 'orders.dead', 'deleted'] }, async () => undefined);
  const asked = [DELAYED, 'queues'].flatMap((feature) => ['orders', 'deleted'].map((topic) => ({ feature, topic })));
  expect(asked.filter((id) => isComplete(gaps, id))).toEqual([{ feature: 'queues', topic: 'orders' }]);
  const fenced = new LogError('PRODUCER_FENCED');
  await expect(exportState({ client, topics: ['orders'] }, () => Promise.reject(fenced))).rejects.toBe(fenced);
});

test('the operations that import refuse bad input and callers without the permissions', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createJobs(source, ['a']);
  await source.topic('orders', utf8).appendLater({ value: 'b' }, { afterMs: DAY_MS });
  const { id, dueMs, batch } = (await listOf(source.admin.listLater('orders', { batches: true })))[0]!;
  const later = { topic: 'orders', partition: 0, later: [{ id, dueMs, batch }] };
  await expect(source.admin.run('importLater', later)).rejects.toThrow('neither restored nor promoted');
  for (const wrong of [{ id: '1-0-0' }, { batch: 'AAAA' }, { dueMs: -1 }]) {
    const refused = source.admin.run('importLater', { ...later, later: [{ id, dueMs, batch, ...wrong }] });
    await expect(refused).rejects.toMatchObject({ code: 'INVALID' });
  }
  const jobs = { topic: 'orders', queue: 'mails', partition: 0, dispatched: [{ first: 0, last: 0 }] };
  await expect(source.admin.run('importJobs', jobs)).rejects.toThrow('created with originalPartitions');
  await source.admin.run('createQueue', { topic: 'orders', queue: 'new', paused: true, originalPartitions: 1 });
  const refused = source.admin.run('importJobs', { ...jobs, queue: 'new', jobs: [{ offset: 0, state: 'running' }] });
  await expect(refused).rejects.toMatchObject({ code: 'INVALID' });

  await source.admin.setUser({ name: 'manager', manage: ['orders'] });
  const { admin } = scene.eu.client({ auth: { token: (await source.admin.createToken('manager')).token } });
  await expect(admin.run('importLater', later)).rejects.toThrow('`append`');
  await expect(admin.run('importJobs', { ...jobs, queue: 'new' })).rejects.toThrow('the dead-letter topic of queue');
});

describe('importJobs shows no record to a caller that may not read it', () => {
  const QUEUE = { topic: 'orders', queue: 'new' };
  const JOB = { offset: 0, timeMs: 0, deliveries: 0, losses: 0 };

  async function clientWith({ eu, source }: Scene, rights: Rights): Promise<Client> {
    await source.admin.setUser({ name: 'manager', ...rights });
    return eu.client({ auth: { token: (await source.admin.createToken('manager')).token } });
  }

  test('as the dead letter of a rejected job', async () => {
    await using scene = await Scene.start();
    await createJobs(scene.source, ['secret']);
    const client = await clientWith(scene, { manage: ['orders', 'mine'], read: ['mine'] });
    await client.admin.run('createQueue', { ...QUEUE, deadLetters: 'mine', paused: true, originalPartitions: 1 });
    const imported = client.admin.run('importJobs', { ...QUEUE, partition: 0, jobs: [{ ...JOB, state: 'rejected' }] });
    await expect(imported).rejects.toThrow('`read` on topic "orders"');
  });

  test('as a job that names the dead letter of another topic', async () => {
    await using scene = await Scene.start();
    const { source } = scene;
    await createJobs(source, ['secret']);
    await work(source, 1, (job) => job.reject('down'));
    await source.admin.createTopic({ name: 'mine', firstOffsets: [1] });
    const client = await clientWith(scene, { manage: ['mine', 'orders.dead'], read: ['mine'], work: ['mine'] });
    const queue = { ...QUEUE, topic: 'mine' };
    await client.admin.run('createQueue', {
      ...queue,
      deadLetters: 'orders.dead',
      paused: true,
      originalPartitions: 1,
    });
    const importJob = (job: object) => client.admin.run('importJobs', { ...queue, partition: 0, jobs: [job] });
    const imported = importJob({ ...JOB, state: 'open', letter: { partition: 0, offset: 0 } });
    await expect(imported).rejects.toThrow('`read` on the dead-letter topic');
    await importJob({ ...JOB, state: 'open', letter: null });
    const importFrom = (topic: unknown) =>
      importJob({ ...JOB, state: 'open', letter: { topic, partition: 0, offset: 0 } });
    for (const topic of ['orders', 'orders.dead', 'unknown', '.later']) {
      await expect(importFrom(topic)).rejects.toMatchObject({ code: 'FORBIDDEN' });
    }
    await expect(importFrom(['orders'])).rejects.toMatchObject({ code: 'INVALID' });
  });

  test('and exportJobs names no hidden topic', async () => {
    await using scene = await Scene.start();
    const { source } = scene;
    await createJobs(source, ['a']);
    const queue = { topic: 'orders', queue: 'mails' };
    await source.admin.run('setQueue', { ...queue, deadLetters: 'secret' });
    await work(source, 1, (job) => job.reject('down'));
    const { admin } = await clientWith(scene, { work: ['orders'] });
    const { jobs } = await admin.run('exportJobs', { ...queue, partition: 0 });
    expect(jobs).toMatchObject([{ letter: { topic: HIDDEN_TOPIC } }]);
  });
});
