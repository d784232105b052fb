/** The source changes between the plan of a backup and the end of its records. */
// @module-tag slow
import { existsSync } from 'node:fs';
import { expect, test } from 'vitest';
import { type Client, LogError, type TopicInfo, utf8 } from '../../../src/client/index.ts';
import { historyOf, MARKER_HEADER } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { CopyWriter } from '../../../src/tools/copy/copy-writer.ts';
import { createUnscannedJobs } from '../../releases/support/unscanned.ts';
import { eventually } from '../../support/eventually.ts';
import { intercepted } from '../mirror/support.ts';
import { withoutJobs, withoutLeaders } from './support/outages.ts';
import { AS_RESTORE, createJobs, DAY_MS, jobsIn, lettersWritten, listOf, Scene, work } from './support/scene.ts';

/** A client that runs `change` just before its first read of the records of a topic. */
function beforeRead(client: Client, change: () => Promise<unknown>, name = 'orders'): Client {
  let changed: Promise<unknown> | undefined;
  return intercepted(client, async (method, [topic], call) => {
    if (method === 'readBatches' && topic === name) {
      changed ??= change();
      await changed;
    }
    return await call();
  });
}

/** Leaves a partial file that lacks the jobs of `orders`. */
async function interrupt(scene: Scene, topics: readonly string[] = []): Promise<void> {
  const client = withoutJobs(scene.eu.client());
  await expect(scene.save('backup', { client, topics })).rejects.toThrow('The backup is not complete');
}

async function valuesIn(client: Client, partition = 0): Promise<string[]> {
  return (await client.topic('orders', utf8).read({ partition, markers: false })).records.map(({ value }) => value);
}

async function redriven(client: Client, count: number): Promise<string[]> {
  await client.admin.redriveQueue('orders', 'mails');
  return (await work(client, count)).sort();
}

test('a topic that is recreated while its records are read is left out', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createJobs(source, ['old']);
  const client = beforeRead(scene.eu.client(), async () => {
    await source.admin.deleteTopic('orders');
    await createJobs(source, ['new']);
  });
  const { topics } = await scene.save('backup', { client });
  expect(topics.map(({ name }) => name)).toEqual(['orders.dead']);
  expect(scene.lines).toContain('orders was deleted during the backup, which leaves it out');
});

test.each(['orders.dead', 'failed'])('a job that dies and is trimmed meanwhile is kept in %s', async (deadLetters) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  await source.admin.ensureQueue({ topic: 'orders', name: 'mails', deadLetters });
  await source.topic('orders', utf8).append({ value: 'a' });
  const client = beforeRead(scene.eu.client(), async () => {
    await work(source, 1, (job) => job.reject('down'));
    await source.admin.trim('orders', 1);
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect(await jobsIn(target)).toMatchObject([{ offset: 0, state: 'dead' }]);
  await target.admin.redriveQueue('orders', 'mails');
  expect(await work(target, 1)).toEqual(['a']);
});

test('a dead letter of an earlier topic with the same name does not become a job', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['old']);
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.deleteTopic('orders');
  await createJobs(source, ['new']);
  const client = beforeRead(scene.eu.client(), async () => {
    await work(source, 1);
    await source.admin.trim('orders', 1);
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect(await listOf(target.admin.listJobs('orders', 'mails', { state: 'dead' }))).toEqual([]);
});

test('a resumed backup has the delayed records that went to an added partition', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['first']);
  const records = [...'abcdefgh'].map((key) => ({ key, value: key }));
  await source.topic('orders', utf8).appendLater(records, { afterMs: DAY_MS });
  await interrupt(scene);
  await source.admin.setPartitions('orders', 2);
  await scene.eu.advance(DAY_MS + 60_000);
  const isDelivered = async (): Promise<boolean> => (await listOf(source.admin.listLater('orders'))).length === 0;
  await eventually(isDelivered, { what: 'the delayed records' });
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await valuesIn(target, 1)).not.toEqual([]);
  for (const partition of [0, 1]) expect(await valuesIn(target, partition)).toEqual(await valuesIn(source, partition));
  expect((await work(target, 9)).sort().join(' ')).toBe('a b c d e f first g h');
});

test.each(['orders.dead', 'new'])(
  'a job that dies and is trimmed before --resume is kept in %s',
  async (deadLetters) => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['a']);
    await interrupt(scene);
    await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters });
    await source.topic('orders', utf8).append({ value: 'b' });
    await work(source, 2, (job) => job.reject('down'));
    await source.admin.trim('orders', 2);
    await scene.save('backup', { resume: true });
    await scene.restore();
    expect(await redriven(target, 2)).toEqual(['a', 'b']);
  },
);

test('a job that is done before --resume is not saved without the record that it appended', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.admin.createTopic({ name: 'sent' });
  await interrupt(scene);
  await work(source, 1, ({ value }) => source.topic('sent', utf8).append({ value }));
  await source.admin.trim('orders', 1);
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await jobsIn(target)).toEqual([]);
  expect((await target.topic('sent', utf8).read()).records).toMatchObject([{ value: 'a' }]);
  // The first attempt had saved the record that was trimmed since.
  expect(await valuesIn(target)).toEqual(['a']);
});

test('a topic that is recreated before --resume is left out with its state', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'orders', partitions: 2 });
  await scene.source.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  await interrupt(scene);
  await scene.source.admin.deleteTopic('orders');
  await createJobs(scene.source, ['new']);
  expect(await scene.save('backup', { resume: true })).toMatchObject({ topics: [{ name: 'orders.dead' }] });
  expect(await scene.restore()).toMatchObject({ topics: [{ name: 'orders.dead' }] });
});

test.each([
  [[], undefined],
  [['orders.dead', 'orders'], undefined],
  [['orders', 'other', '.schedules'], 'lacks other, .schedules and also contains orders.dead'],
])('--resume with the topics %j keeps those of the first attempt', async (topics, difference) => {
  await using scene = await Scene.start();
  await createJobs(scene.source, ['a']);
  await scene.source.admin.createTopic({ name: 'other' });
  await interrupt(scene, ['orders', 'orders.dead']);
  const summary = await scene.save('backup', { resume: true, topics });
  expect(summary.topics.map(({ name }) => name)).toEqual(['orders', 'orders.dead']);
  const warning = `--resume keeps the topics of the first attempt, so the backup ${difference}`;
  expect(scene.lines.filter((line) => line.startsWith('--resume'))).toEqual(difference === undefined ? [] : [warning]);
});

test.each([1, 1_000_000])(
  'a stream that is erased meanwhile takes no other records along, in reads of %i bytes',
  async (maxBytes) => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await source.admin.createTopic({ name: 'orders' });
    const orders = source.topic('orders', utf8);
    for (const key of ['first', 'erased', 'last']) await orders.append({ key, value: key });
    const reader = scene.eu.client();
    const small = intercepted(reader, (method, [, options], call) =>
      method === 'readBatches' ? reader.topic('orders').readBatches({ ...(options as object), maxBytes }) : call(),
    );
    const client = beforeRead(small, async () => {
      await source.admin.run('enableStreams', { topic: 'orders' });
      await orders.stream('erased').delete();
      const isErased = async (): Promise<boolean> => {
        await scene.eu.advance(DAY_MS / 8);
        return (await orders.stream('erased').info()).erased === true;
      };
      await eventually(isErased, { what: 'the erasure', timeoutMs: 40_000 });
    });
    await scene.save('backup', { client });
    await scene.restore();
    expect(await valuesIn(target)).toEqual(['first', 'last']);
    expect(await target.topic('orders').stream('erased').info()).toMatchObject({ isDeleted: true });
  },
);

test('streams that are enabled just after the tails were read can be closed after a restore', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  const orders = source.topic('orders', utf8);
  await orders.append({ key: 'ann', value: 'saved' });
  let changed: Promise<unknown> | undefined;
  const client = intercepted(scene.eu.client(), async (method, _, call) => {
    const result = await call();
    if (method !== 'tail') return result;
    changed ??= orders.append({ key: 'ann', value: 'lost' }).then(() => source.admin.enableStreams('orders'));
    await changed;
    return result;
  });
  await scene.save('backup', { client });
  await scene.restore();
  const stream = target.topic('orders', utf8).stream('ann');
  await stream.close();
  await expect(stream.append('late')).rejects.toMatchObject({ code: 'CLOSED_STREAM' });
});

test('a job that dies and is trimmed meanwhile is kept although its queue is deleted', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  const client = beforeRead(scene.eu.client(), async () => {
    await work(source, 1, (job) => job.reject('down'));
    await source.admin.trim('orders', 1);
    await source.admin.deleteQueue('orders', 'mails');
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect(await jobsIn(target)).toMatchObject([{ offset: 0, state: 'dead' }]);
});

test.each([true, false])('a job whose letter goes to an added partition is kept, trimmed: %s', async (isTrimmed) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders', partitions: 2 });
  await source.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  await source.topic('orders', utf8).append({ value: 'done', partition: 1 });
  await work(source, 1);
  await source.admin.trim('orders', 1, 1);
  await source.topic('orders', utf8).append({ value: 'a', partition: 1 });
  const client = beforeRead(scene.eu.client(), async () => {
    await source.admin.setPartitions('orders.dead', 2);
    await work(source, 1, (job) => job.reject('down'));
    if (isTrimmed) await source.admin.trim('orders', 2, 1);
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect(await jobsIn(target)).toMatchObject([{ offset: 1, state: isTrimmed ? 'dead' : 'waiting' }]);
  expect(await redriven(target, 1)).toEqual(['a']);
});

test('a job of a dead-letter topic that dies and is trimmed after its record was saved is kept', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  await source.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  await source.topic('orders', utf8).append({ value: 'a' });
  // The topics are saved in the order of their names, so `orders` comes before `payments`.
  await source.admin.createTopic({ name: 'payments' });
  await source.admin.ensureQueue({ topic: 'payments', name: 'charges', deadLetters: 'orders' });
  await source.topic('payments', utf8).append({ value: 'b' });
  const change = async (): Promise<void> => {
    await source.topic('orders', utf8).append({ value: 'unsaved' });
    await work(source, 2, (job) => job.reject('down'));
    await source.admin.trim('orders', 2);
    await source.admin.trim('payments', 1);
  };
  await scene.save('backup', { client: beforeRead(scene.eu.client(), change, 'payments') });
  await scene.restore();
  expect(await jobsIn(target)).toMatchObject([0, 1].map((offset) => ({ offset, state: 'dead' })));
});

test.each([
  { exists: true, topics: [], jobs: ['a', 'b'] },
  { exists: false, topics: [], jobs: ['a', 'b'] },
  { exists: true, topics: ['orders', 'orders.dead'], jobs: ['a'] },
])('a trimmed job in a changed dead-letter topic is kept or named: %j', async ({ exists, topics, jobs }) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  await source.topic('orders', utf8).append({ value: 'b' });
  if (exists) await source.admin.createTopic({ name: 'failed' });
  const client = beforeRead(scene.eu.client(), async () => {
    await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters: 'failed' });
    await work(source, 1, (job) => job.reject('down'));
    await source.admin.trim('orders', 2);
  });
  await scene.save('backup', { client, topics });
  const omission = 'not in this backup: the dead letters of orders, which are in topic failed';
  expect(scene.lines.includes(omission)).toBe(topics.length > 0);
  await scene.restore();
  expect(await redriven(target, jobs.length)).toEqual(jobs);
});

test('a backup is incomplete while the letter of a trimmed job cannot be read, and --resume adds it', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  const failing = intercepted(scene.eu.client(), (method, [topic], call) =>
    method === 'readBatches' && topic === 'failed' ? Promise.reject(new LogError('NO_LEADER')) : call(),
  );
  const client = beforeRead(failing, async () => {
    await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters: 'failed' });
    await work(source, 1, (job) => job.reject('down'));
    await source.admin.trim('orders', 1);
  });
  await expect(scene.save('backup', { client })).rejects.toThrow('could not be saved, first failed/0');
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await redriven(target, 1)).toEqual(['a']);
});

test('trimmed jobs that died before the dead-letter topic was changed are kept, or counted', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters: 'failed' });
  await source.topic('orders', utf8).append({ value: 'b' });
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.trim('orders', 2);
  await scene.save();
  await scene.save('part', { topics: ['orders', 'failed'] });
  expect(await redriven(source, 2)).toEqual(['a', 'b']);
  await scene.restore('part');
  expect(scene.lines).toContain('orders: queue mails lacks 1 dead or redriven job without topic orders.dead.');
  for (const topic of ['orders', 'failed']) await target.admin.deleteTopic(topic);
  await scene.restore();
  expect(await redriven(target, 2)).toEqual(['a', 'b']);
});

test.each(['listTopics', 'listLater'])(
  'a --resume whose %s fails keeps the state of the first attempt',
  async (name) => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await createJobs(source, ['a']);
    const { id } = await source.topic('orders', utf8).appendLater({ value: 'b' }, { afterMs: DAY_MS });
    await interrupt(scene);
    const client = intercepted(scene.eu.client(), (_, [operation], call) =>
      operation === name ? Promise.reject(new LogError('NO_LEADER')) : call(),
    );
    await expect(scene.save('backup', { client, resume: true })).rejects.toMatchObject({ code: 'NO_LEADER' });
    await scene.save('backup', { resume: true, withoutMajority: true });
    expect(await scene.restore()).toMatchObject({ topics: [{ queues: [{ name: 'mails' }] }, {}] });
    expect(await listOf(target.admin.listLater('orders'))).toMatchObject([{ id }]);
  },
);

test.each(['other', 'orders.dead'])('--resume does not need a leader of %s, which was saved before', async (name) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.admin.createTopic({ name: 'other' });
  await source.topic('other', utf8).append({ value: 'saved' });
  await interrupt(scene);
  await work(source, 1, (job) => job.reject('down'));
  await scene.save('backup', { client: withoutLeaders(scene.eu.client(), name), resume: true });
  expect(scene.lines).toContain(`${name}/0 has no leader, so the backup lacks its records since the last attempt`);
  await scene.restore();
  expect((await target.topic('other', utf8).read()).records).toMatchObject([{ value: 'saved' }]);
  await lettersWritten(target);
  expect(await redriven(target, 1)).toEqual(['a']);
});

test('--resume needs the dead letters of jobs whose records were trimmed before they were saved', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  const unreadable = intercepted(scene.eu.client(), (method, [operation], call) =>
    method === 'readBatches' || operation === 'exportJobs' ? Promise.reject(new LogError('NO_LEADER')) : call(),
  );
  await expect(scene.save('backup', { client: unreadable })).rejects.toThrow('The backup is not complete');
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.trim('orders', 1);
  const client = withoutLeaders(scene.eu.client(), 'orders.dead');
  await expect(scene.save('backup', { client, resume: true })).rejects.toThrow('first orders.dead/0');
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await redriven(target, 1)).toEqual(['a']);
});

test('--resume needs a partition that may have received delayed records since the first attempt', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.topic('orders', utf8).appendLater({ value: 'b' }, { afterMs: DAY_MS });
  await interrupt(scene);
  await scene.eu.advance(DAY_MS + 60_000);
  await eventually(async () => (await valuesIn(source)).length === 2, { what: 'the delayed record' });
  const client = withoutLeaders(scene.eu.client(), 'orders');
  await expect(scene.save('backup', { client, resume: true })).rejects.toThrow('first orders/0');
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await valuesIn(target)).toEqual(['a', 'b']);
});

test('a trimmed job is kept although the dead-letter topic was changed back after it died', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  const client = beforeRead(scene.eu.client(), async () => {
    await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters: 'failed' });
    await work(source, 1, (job) => job.reject('down'));
    await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters: 'orders.dead' });
    await source.admin.trim('orders', 1);
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect(await jobsIn(target)).toMatchObject([{ offset: 0, state: 'dead' }]);
  expect(await redriven(target, 1)).toEqual(['a']);
});

test.each([true, false])('a backup names the open jobs whose records it lacks, open: %s', async (isOpen) => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createJobs(source, ['a']);
  if (!isOpen) await work(source, 1);
  const client = beforeRead(scene.eu.client(), async () => {
    if (isOpen) await work(source, 1);
    await source.admin.trim('orders', 1);
  });
  await scene.save('backup', { client });
  const omission =
    'not in this backup: the trimmed records of orders/0 below offset 1, where queue mails had open jobs';
  expect(scene.lines.some((line) => line.startsWith(omission))).toBe(isOpen);
});

test.each([
  { gained: 'partitions', lacksState: false },
  { gained: 'partitions', lacksState: true },
  { gained: 'streams', lacksState: false },
  { gained: 'streams', lacksState: true },
])('--resume keeps a saved topic that has changed and has no leader: %j', async ({ gained, lacksState }) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.admin.createTopic({ name: 'other' });
  await source.topic('other', utf8).append({ key: 'ann', value: 'saved' });
  if (lacksState) await interrupt(scene);
  else await expect(scene.save('backup', { client: withoutLeaders(scene.eu.client(), 'orders') })).rejects.toThrow();
  await (gained === 'streams' ? source.admin.enableStreams('other') : source.admin.setPartitions('other', 2));
  await scene.save('backup', { client: withoutLeaders(scene.eu.client(), 'other'), resume: true });
  expect(scene.lines.filter((line) => line.startsWith('other'))).toEqual([
    'other gained partitions or streams, but a partition has no leader, so it is saved without them',
  ]);
  await scene.restore();
  const { partitions, streams = false } = await target.admin.describeTopic('other');
  expect([partitions.length, streams]).toEqual([1, false]);
  expect((await target.topic('other', utf8).read({ partition: 0 })).records).toMatchObject([{ value: 'saved' }]);
  expect(await work(target, 1)).toEqual(['a']);
});

test.each([false, true])('a topic needs its leaders once a stream was erased, within a batch: %s', async (isShared) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  const orders = source.topic('orders', utf8);
  const records = ['first', 'erased', 'last'].map((key) => ({ key, value: key }));
  for (const batch of isShared ? [records] : records.map((record) => [record])) await orders.appendBatch(batch);
  let hasLeader = true;
  const failing = intercepted(scene.eu.client(), (method, _, call) =>
    method === 'tail' && !hasLeader ? Promise.reject(new LogError('NO_LEADER')) : call(),
  );
  const client = beforeRead(failing, async () => {
    await source.admin.enableStreams('orders');
    await orders.stream('erased').delete();
    const isErased = async (): Promise<boolean> => {
      await scene.eu.advance(DAY_MS / 8);
      return (await orders.stream('erased').info()).erased === true;
    };
    await eventually(isErased, { what: 'the erasure', timeoutMs: 40_000 });
    hasLeader = false;
  });
  await expect(scene.save('backup', { client })).rejects.toThrow('first orders/0');
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await valuesIn(target)).toEqual(['first', 'last']);
});

test('--resume does not need a leader for the dead letters that were saved before', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.trim('orders', 1);
  await interrupt(scene);
  await scene.save('backup', { client: withoutLeaders(scene.eu.client(), 'orders.dead'), resume: true });
  await scene.restore();
  expect(await redriven(target, 1)).toEqual(['a']);
});

test('--resume needs the new dead letter of a trimmed job that was redriven and died again', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.trim('orders', 1);
  await interrupt(scene);
  await source.admin.redriveQueue('orders', 'mails');
  await work(source, 1, (job) => job.reject('still down'));
  const client = withoutLeaders(scene.eu.client(), 'orders.dead');
  await expect(scene.save('backup', { client, resume: true })).rejects.toThrow('first orders.dead/0');
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await redriven(target, 1)).toEqual(['a']);
});

test('a delayed record stays in a backup that is finished without the partition that received it', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  const orders = source.topic('orders', utf8);
  const delivered = await orders.appendLater({ value: 'b' }, { afterMs: DAY_MS });
  const waiting = await orders.appendLater({ value: 'c' }, { afterMs: 2 * DAY_MS });
  await interrupt(scene);
  await scene.eu.advance(DAY_MS + 60_000);
  await eventually(async () => (await listOf(source.admin.listLater('orders'))).length === 1, { what: 'the delivery' });
  const client = withoutLeaders(scene.eu.client(), 'orders');
  await expect(scene.save('backup', { client, resume: true })).rejects.toThrow('first orders/0');
  await scene.save('backup', { client, resume: true, withoutMajority: true });
  await scene.restore();
  expect(await valuesIn(target)).toEqual(['a']);
  expect(await listOf(target.admin.listLater('orders'))).toMatchObject([{ id: delivered.id }, { id: waiting.id }]);
  expect(scene.lines).toContain('orders: 2 delayed records');
});

test('--resume needs new dead letters for a queue that does not list its dead jobs', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createUnscannedJobs(source, ['a']);
  await interrupt(scene);
  await work(source, 1, (job) => job.reject('down'));
  const resumed = scene.save('backup', { client: withoutLeaders(scene.eu.client(), 'orders.dead'), resume: true });
  await expect(resumed).rejects.toThrow('first orders.dead/0');
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await listOf(target.admin.listJobs('orders', 'mails', { state: 'dead' }))).toHaveLength(1);
});

test.each([
  { settings: {}, withoutMajority: false },
  { settings: { streams: true }, withoutMajority: false },
  { settings: { streams: true }, withoutMajority: true },
  { settings: { compaction: {} }, withoutMajority: false },
] as const)('a trim that an earlier attempt met leaves no hole: %j', async ({ settings, withoutMajority }) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders', ...settings });
  await source.admin.createTopic({ name: 'other' });
  await source.admin.ensureQueue({ topic: 'other', name: 'mails' });
  const orders = source.topic('orders', utf8);
  await orders.append({ key: 'ann', value: 'saved' });
  const client = withoutLeaders(withoutJobs(scene.eu.client()), 'other');
  await expect(scene.save('backup', { client })).rejects.toThrow('not complete');
  await orders.append({ key: 'ann', value: 'trimmed' });
  await orders.appendBatch(['trimmed too', 'kept'].map((value) => ({ key: value, value })));
  await source.admin.trim('orders', 3);
  const resume = (name: string, isFinal = false): Promise<unknown> =>
    scene.save('backup', { client: withoutLeaders(scene.eu.client(), name), resume: true, withoutMajority: isFinal });
  await expect(resume('other')).rejects.toThrow('first other/0');
  await (withoutMajority ? resume('orders', true) : scene.save('backup', { resume: true }));
  await scene.restore();
  // Batches are saved whole, so a trim within one may be undone.
  expect([['kept'], ['trimmed too', 'kept']]).toContainEqual(await valuesIn(target));
});

test('a backup that is finished without one partition has the letters of the jobs trimmed in others', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.admin.createTopic({ name: 'other' });
  await expect(scene.save('backup', { client: withoutLeaders(scene.eu.client(), 'orders') })).rejects.toThrow();
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.trim('orders', 1);
  await scene.save('backup', {
    client: withoutLeaders(scene.eu.client(), 'other'),
    resume: true,
    withoutMajority: true,
  });
  await scene.restore();
  expect(await jobsIn(target)).toMatchObject([{ offset: 0, state: 'dead' }]);
});

test('--resume adds the state that a first attempt without a majority lacks', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  const client = beforeRead(withoutJobs(scene.eu.client()), () => Promise.reject(new Error('interrupted')));
  await expect(scene.save('backup', { client, withoutMajority: true })).rejects.toThrow('interrupted');
  await scene.save('backup', { resume: true });
  await scene.restore();
  expect(await jobsIn(target)).toMatchObject([{ offset: 0, state: 'dead' }]);
});

test.each([true, false])('retention.settled is not restored without all queues, resumed: %s', async (resume) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await source.admin.ensureQueue({ topic: 'orders', name: 'receipts' });
  await source.admin.run('setRetention', { topic: 'orders', settled: true });
  await work(source, 1);
  const client = intercepted(scene.eu.client(), (method, [, queue], call) =>
    method === 'describeQueue' && queue === 'receipts' ? Promise.reject(new LogError('TIMEOUT')) : call(),
  );
  if (resume) await expect(scene.save('backup', { client })).rejects.toThrow('not complete');
  await scene.save('backup', { client, resume, withoutMajority: true });
  await scene.restore();
  expect((await target.admin.describeTopic('orders')).retention.settled).not.toBe(true);
});

test('a dead-letter topic that is recreated around the plan does not get the positions of the old one', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['old']);
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.savePositions('alerts', [{ topic: 'orders.dead', partition: 0, next: 1 }]);
  await source.topic('orders', utf8).append({ value: 'new' });
  let changed: Promise<unknown> | undefined;
  const client = intercepted(scene.eu.client(), async (method, _, call) => {
    if (method !== 'tail') return await call();
    changed ??= source.admin
      .deleteTopic('orders.dead')
      .then(() => source.admin.createTopic({ name: 'orders.dead' }))
      .then(() => work(source, 1, (job) => job.reject('down')));
    await changed;
    return await call();
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect((await target.topic('orders.dead', utf8).read()).records).toMatchObject([{ offset: 0, value: 'new' }]);
  expect(await listOf(target.admin.listGroups())).toEqual([]);
});

test('a backup keeps the records before a gap in a promoted topic', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await target.admin.createTopic({ name: 'orders' });
  for (const value of ['before', 'skipped', 'after']) await target.topic('orders', utf8).append({ value });
  const { batches } = await target.topic('orders').readBatches();
  const { clusterId = '' } = await target.admin.cluster();
  const timelines = historyOf(await target.admin.describeTopic('orders'), clusterId);
  await source.admin.createTopic({
    name: 'orders',
    mirror: { source: 'us', clusterId, topicId: 1, epoch: 1 },
    timelines,
  });
  const writer = new CopyWriter(await source.topic('orders').batchAppender(0, { mirrorEpoch: 1 }), 0);
  for (const at of [0, 2]) await writer.write(batches[at]!.bytes);
  await writer.settled();
  writer.close();
  await source.admin.promoteTopic('orders');
  expect(await scene.save()).toMatchObject({ topics: [{ partitions: [{ earliest: 0, tail: 3, records: 2 }] }] });
  expect(scene.lines.join()).not.toContain('before the gap');
  await target.admin.deleteTopic('orders');
  await scene.restore();
  expect(await valuesIn(target)).toEqual(['before', 'after']);
});

test('a trim leaves no hole in a topic that is switched to streams and then loses its leader', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await source.admin.createTopic({ name: 'orders' });
  await source.admin.createTopic({ name: 'other' });
  await source.admin.ensureQueue({ topic: 'other', name: 'mails' });
  const append = (value: string): Promise<unknown> => source.topic('orders', utf8).append({ key: 'ann', value });
  const withoutOther = (): Client => withoutLeaders(scene.eu.client(), 'other');
  await append('saved');
  await expect(scene.save('backup', { client: withoutJobs(withoutOther()) })).rejects.toThrow('not complete');
  for (const value of ['trimmed', 'kept']) await append(value);
  await source.admin.trim('orders', 2);
  await expect(scene.save('backup', { client: withoutOther(), resume: true })).rejects.toThrow('first other/0');
  await source.admin.enableStreams('orders');
  const client = withoutLeaders(scene.eu.client(), 'orders');
  await scene.save('backup', { client, resume: true, withoutMajority: true });
  await scene.restore();
  expect(await valuesIn(target)).toEqual(['kept']);
});

test.each([
  { hasRecord: true, isOpen: false, diesIn: undefined },
  { hasRecord: true, isOpen: false, diesIn: 'orders.dead' },
  { hasRecord: false, isOpen: false, diesIn: 'orders.dead' },
  { hasRecord: false, isOpen: false, diesIn: 'failed' },
  { hasRecord: false, isOpen: true, diesIn: 'orders.dead' },
])('a redriven job is kept although its letter is trimmed meanwhile: %j', async ({ hasRecord, isOpen, diesIn }) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  if (!hasRecord) await source.admin.trim('orders', 1);
  if (isOpen) await source.admin.redriveQueue('orders', 'mails');
  const change = async (): Promise<void> => {
    await source.admin.redriveQueue('orders', 'mails');
    if (diesIn !== undefined) {
      await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters: diesIn });
      await work(source, 1, (job) => job.reject('still down'));
    }
    await source.admin.trim('orders.dead', 1);
  };
  await scene.save('backup', { client: beforeRead(scene.eu.client(), change, 'orders.dead') });
  await scene.restore();
  const expected = diesIn === undefined ? { state: 'waiting' } : { state: 'dead', error: 'still down' };
  expect(await jobsIn(target)).toMatchObject([expected]);
  expect(await redriven(target, 1)).toEqual(['a']);
});

test('a dead job whose letter was trimmed gets no new one from a restore', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  await source.admin.trim('orders.dead', 1);
  await scene.save();
  await scene.restore();
  await lettersWritten(target);
  expect(await target.topic('orders.dead').tail()).toMatchObject({ earliest: 1, offset: 1 });
});

test.each(['first attempt', 'revision'])(
  'a record from before the switch to streams deletes no stream if the %s cannot see its partition',
  async (blind) => {
    await using scene = await Scene.start();
    const { source, target } = scene;
    await source.admin.createTopic({ name: 'chats', partitions: 2 });
    const chats = source.topic('chats', utf8);
    for (const key of 'abcdefgh') await chats.append({ key, value: key });
    const { partition } = await chats.append({ key: 'a', value: '', headers: { [MARKER_HEADER]: 'delete' } });
    await source.admin.enableStreams('chats');
    await createJobs(source, ['a']);
    const hidden = (info: TopicInfo): object => ({
      ...info,
      partitions: info.partitions.map((one, at) => (at === partition ? { ...one, streamsFrom: undefined } : one)),
    });
    const client = intercepted(withoutLeaders(scene.eu.client(), 'chats'), async (_, [operation], call) => {
      if (operation === 'describeTopic') return hidden((await call()) as TopicInfo);
      if (operation !== 'listTopics') return await call();
      return { topics: ((await call()) as { topics: TopicInfo[] }).topics.map(hidden) };
    });
    const resume = blind === 'revision';
    if (resume) await interrupt(scene);
    await expect(scene.save('backup', { client, resume })).rejects.toThrow('not complete');
    await scene.save('backup', { resume: true, ...(resume && { client, withoutMajority: true }) });
    await scene.restore();
    expect(await target.topic('chats').stream('a').info()).toEqual(await chats.stream('a').info());
  },
);

/** Switches `chats` to streams, after each of its streams got a record that looks like a marker. */
async function switchChats(client: Client, partitions: number): Promise<void> {
  await client.admin.createTopic({ name: 'chats', partitions, replicas: 1 });
  const headers = { [MARKER_HEADER]: 'delete' };
  const chats = client.topic('chats', utf8);
  for (const key of 'abcdefgh')
    await chats.appendBatch([
      { key, value: key },
      { key, value: '', headers },
    ]);
  await client.admin.enableStreams('chats');
}

/** A client for which the descriptions of these partitions are overwritten with `status`. */
function withStatus(client: Client, partitions: readonly number[], status: object): Client {
  const changed = (info: TopicInfo): object => ({
    ...info,
    partitions: info.partitions.map((one, at) => (partitions.includes(at) ? { ...one, ...status } : one)),
  });
  return intercepted(client, async (_, [operation], call) => {
    if (operation === 'describeTopic') return changed((await call()) as TopicInfo);
    if (operation !== 'listTopics') return await call();
    return { topics: ((await call()) as { topics: TopicInfo[] }).topics.map(changed) };
  });
}

const UNREPORTED = { state: 'unknown', tail: 0, streamsFrom: undefined } as const;

test('--resume learns where the streams begin in partitions that its node does not host', async () => {
  await using scene = await Scene.start();
  await using cluster = await testBroker({ nodes: 3 });
  const client = cluster.client();
  await switchChats(client, 3);
  await createJobs(client, ['a']);
  const listed = (await listOf(client.admin.listTopics())).find(({ name }) => name === 'chats')!;
  const remote = listed.partitions.filter(({ state }) => state === 'unknown').map(({ partition }) => partition);
  const blind = withStatus(withoutLeaders(cluster.client(), 'chats'), remote, UNREPORTED);
  await expect(scene.save('backup', { client: blind })).rejects.toThrow('not complete');
  await scene.save('backup', { client, resume: true });
  await scene.restore();
  const { partitions } = await scene.target.admin.describeTopic('chats');
  expect(partitions.map(({ streamsFrom = 0 }) => streamsFrom)).toEqual(partitions.map(({ tail }) => tail));
});

test.each([
  [{}, []],
  [{ storedTail: 3 }, ['orders/0: offsets [1, 3) are not saved']],
  [{ state: 'damaged' }, ['orders/0: the replica is damaged']],
  [{ state: 'unknown' }, ['orders/0: this node has no open replica']],
])('a backup without a majority says what the survivor could not give: %j', async (status, warnings) => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'orders' });
  await scene.source.topic('orders', utf8).append({ value: 'paid' });
  await scene.save('backup', { client: withStatus(scene.eu.client(), [0], status), withoutMajority: true });
  const expected = ['orders/0: saving the records below offset 1', ...warnings];
  expect(scene.lines.filter((line) => line.startsWith('orders/0'))).toEqual(
    expected.map((text) => expect.stringContaining(text)),
  );
});

test.each([
  { status: {}, isNamed: false },
  { status: UNREPORTED, isNamed: true },
  { status: { tail: 4, streamsFrom: 4 }, isNamed: true },
])('a backup says if no node knows where the streams begin: %j', async ({ status, isNamed }) => {
  await using scene = await Scene.start();
  await switchChats(scene.source, 1);
  await scene.source.topic('chats', utf8).stream('a').append('later');
  await scene.save('backup', { client: withStatus(scene.eu.client(), [0], status), withoutMajority: true });
  await scene.restore();
  const { isDeleted = false } = await scene.target.topic('chats').stream('h').info();
  expect(isDeleted).toBe(isNamed);
  expect(scene.lines.join('\n').includes('the offset at which the streams of chats/0 begin')).toBe(isNamed);
});

test.each([true, false])('a backup says if it may lack a redriven job that it does not list: %s', async (isTrimmed) => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  // A queue that is restored before its dead letters finds them with its first redrive.
  await source.admin.run('setRetention', { topic: 'orders', settled: true });
  for (const topic of ['orders', 'orders.dead']) await scene.save(topic, { topics: [topic] });
  for (const topic of ['orders', 'orders.dead']) await source.admin.deleteTopic(topic);
  for (const topic of ['orders', 'orders.dead']) await scene.restore(topic, { client: scene.eu.client(AS_RESTORE) });
  await source.admin.run('setRetention', { topic: 'orders', settled: false });
  const change = async (): Promise<void> => {
    await source.admin.redriveQueue('orders', 'mails');
    if (isTrimmed) await source.admin.trim('orders.dead', 1);
  };
  await scene.save('backup', { client: beforeRead(scene.eu.client(), change, 'orders.dead') });
  expect(await jobsIn(source)).toMatchObject([{ state: 'waiting' }]);
  await scene.restore();
  await target.admin.redriveQueue('orders', 'mails');
  expect(await jobsIn(target)).toHaveLength(isTrimmed ? 0 : 1);
  expect(scene.lines.join('\n').includes('any job of queue mails of orders that was redriven')).toBe(isTrimmed);
});

test('a backup warns if it stops following a job whose letters are trimmed again and again', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  let letters = 1;
  const client = intercepted(scene.eu.client(), async (method, [topic], call) => {
    if (method === 'readBatches' && topic === 'orders.dead') {
      await source.admin.redriveQueue('orders', 'mails');
      await work(source, 1, (job) => job.reject('still down'));
      await source.admin.trim('orders.dead', letters++);
    }
    return await call();
  });
  await scene.save('backup', { client });
  await scene.restore();
  expect((await target.topic('orders.dead').read()).records).toEqual([]);
  expect(scene.lines).toContain('orders.dead is trimmed faster than it is saved, so dead jobs may be missing');
});

test('revisions for added partitions do not keep a backup from saving new dead letters', async () => {
  await using scene = await Scene.start();
  const { source, target } = scene;
  await createJobs(source, ['a']);
  const orders = source.topic('orders', utf8);
  const grow = async (partitions: number, partition: number): Promise<void> => {
    await source.admin.setPartitions('orders', partitions, { anyOrder: true });
    await orders.append({ value: 'done', partition });
  };
  const lose = async (): Promise<void> => {
    await work(source, 3, (job) => job.value === 'a' && job.reject('down'));
    await source.admin.trim('orders', 2, 0);
  };
  const changes = [() => grow(2, 1), () => grow(3, 0), lose];
  const client = intercepted(scene.eu.client(), async (method, [topic], call) => {
    if (method === 'readBatches' && topic === 'orders') await changes.shift()?.();
    return await call();
  });
  await scene.save('backup', { client });
  expect(changes).toEqual([]);
  await scene.restore();
  expect((await jobsIn(target)).filter(({ partition }) => partition === 0)).toMatchObject([{ offset: 0 }]);
});

test.each(['deleted', 'recreated'])('a topic that is %s after the end of a backup hides no omission', async (fate) => {
  await using scene = await Scene.start();
  const { source } = scene;
  await switchChats(source, 2);
  for (const key of 'abcdefgh') await source.topic('chats', utf8).stream(key).append('later');
  const client = intercepted(scene.eu.client(), async (method, _, call) => {
    if (method === 'describeTopic' && existsSync(scene.pathOf('backup'))) {
      await source.admin.deleteTopic('chats');
      if (fate === 'recreated') await source.admin.createTopic({ name: 'chats' });
    }
    return await call();
  });
  await scene.save('backup', { client });
  expect(scene.lines).toEqual([expect.stringContaining('not in this backup: users and issuers')]);
});

test('a trim of dead letters before a backup is not named', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createUnscannedJobs(source, ['a', 'b']);
  await work(source, 2, (job) => job.reject('down'));
  await source.admin.trim('orders.dead', 1);
  await scene.save();
  expect(scene.lines.join('\n')).not.toContain('redriven');
});

test('a backup of a healthy cluster names only what no backup contains', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await switchChats(source, 3);
  await source.topic('chats', utf8).stream('a').append('later');
  await source.admin.createTopic({ name: 'carts', streams: true, partitions: 2 });
  await source.topic('carts', utf8).stream('a').append('first');
  await createJobs(source, ['a', 'b']);
  await work(source, 2, (job) => job.reject('down'));
  await source.admin.trim('orders.dead', 1);
  await scene.save();
  expect(scene.lines).toEqual([expect.stringContaining('not in this backup: users and issuers')]);
  await scene.restore();
  scene.lines.length = 0;
  await scene.save('again', { client: scene.target });
  expect(scene.lines).toEqual([expect.stringContaining('not in this backup: users and issuers')]);
});

test('a backup ends although partitions are added while dead letters are trimmed again and again', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createJobs(source, ['a']);
  await work(source, 1, (job) => job.reject('down'));
  let letters = 1;
  const client = intercepted(scene.eu.client(), async (method, [topic], call) => {
    if (method === 'readBatches' && topic === 'orders.dead') {
      expect(letters).toBeLessThan(20);
      await source.admin.redriveQueue('orders', 'mails');
      await work(source, 1, (job) => job.reject('still down'));
      await source.admin.trim('orders.dead', letters++);
      if (letters <= 5) await source.admin.setPartitions('orders', letters, { anyOrder: true });
    }
    return await call();
  });
  await scene.save('backup', { client });
  expect(scene.lines).toContain('orders.dead is trimmed faster than it is saved, so dead jobs may be missing');
});

test.each([
  { status: { state: 'damaged' }, isNamed: false },
  { status: { state: 'damaged', isStreamsFromFinal: false }, isNamed: true },
])('a backup doubts the start of the streams only if the source does: %j', async ({ status, isNamed }) => {
  await using scene = await Scene.start();
  await switchChats(scene.source, 1);
  await scene.source.topic('chats', utf8).stream('a').append('later');
  const client = intercepted(scene.eu.client(), async (method, _, call) => {
    if (method !== 'describeTopic') return await call();
    const info = (await call()) as TopicInfo;
    return { ...info, partitions: [{ ...info.partitions[0], ...status }] };
  });
  await scene.save('backup', { client });
  expect(scene.lines.join('\n').includes('the offset at which the streams of chats/0 begin')).toBe(isNamed);
});

test.each([{ state: 'damaged', tail: 0, streamsFrom: 0, isStreamsFromFinal: false }, UNREPORTED])(
  'a backup doubts a planned lower bound of the streams if the source knows less afterward: %j',
  async (status) => {
    await using scene = await Scene.start();
    await switchChats(scene.source, 1);
    const damaged = withStatus(scene.eu.client(), [0], { state: 'damaged', streamsFrom: 4, isStreamsFromFinal: false });
    const client = intercepted(damaged, async (method, _, call) => {
      if (method !== 'describeTopic') return await call();
      const info = (await call()) as TopicInfo;
      return { ...info, partitions: [{ ...info.partitions[0], ...status }] };
    });
    await scene.save('backup', { client, withoutMajority: true });
    await scene.restore();
    expect((await scene.target.admin.describeTopic('chats')).partitions).toMatchObject([{ streamsFrom: 4 }]);
    expect(await scene.target.topic('chats').stream('h').info()).toMatchObject({ isDeleted: true });
    expect(scene.lines.join('\n')).toContain('the offset at which the streams of chats/0 begin');
  },
);
