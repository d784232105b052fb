/** The source changes between the plan of a backup and the end of its records. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, LogError, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { intercepted } from '../mirror/support.ts';
import { createJobs, DAY_MS, jobsIn, listOf, Scene, work } from './support/scene.ts';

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

test('a backup is not resumed if a delayed record may have gone to a partition that its plan lacks', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createJobs(source, ['a']);
  const records = [...'abcdefgh'].map((key) => ({ key, value: key }));
  await source.topic('orders', utf8).appendLater(records, { afterMs: DAY_MS });
  const client = intercepted(scene.eu.client(), (_, [operation], call) =>
    operation === 'exportJobs' ? Promise.reject(new LogError('NO_LEADER')) : call(),
  );
  await expect(scene.save('backup', { client })).rejects.toThrow('The backup is not complete');
  await source.admin.setPartitions('orders', 2);
  await scene.eu.advance(DAY_MS + 60_000);
  await eventually(async () => (await source.topic('orders').tail(1)).offset > 0, { what: 'the delayed records' });
  await expect(scene.save('backup', { resume: true })).rejects.toThrow('partitions that were added');
  expect(scene.lines.filter((line) => line.includes('--resume'))).toHaveLength(1);
});

test('the gap of a stream that is erased meanwhile is not taken for a trim of the records before it', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await source.admin.createTopic({ name: 'orders' });
  const orders = source.topic('orders', utf8);
  for (const key of ['first', 'erased', 'last']) await orders.append({ key, value: key });
  // Each read returns one batch, as if the batches were large.
  const reader = scene.eu.client();
  const small = intercepted(reader, (method, [, options], call) =>
    method === 'readBatches' ? reader.topic('orders').readBatches({ ...(options as object), maxBytes: 1 }) : call(),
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
  await expect(scene.save('backup', { client })).rejects.toThrow('were enabled and erased');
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

test.each([true, false])('a letter in an added partition fails a backup only if it is needed: %s', async (isNeeded) => {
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
    if (isNeeded) await source.admin.trim('orders', 2, 1);
  });
  const saved = scene.save('backup', { client });
  if (isNeeded) return await expect(saved).rejects.toThrow('partitions that were added');
  await saved;
  await scene.restore();
  expect(await work(target, 1)).toEqual(['a']);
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
    await work(source, 1, (job) => job.reject('down'));
    for (const topic of ['orders', 'payments']) await source.admin.trim(topic, 1);
  };
  await scene.save('backup', { client: beforeRead(scene.eu.client(), change, 'payments') });
  await scene.restore();
  expect(await jobsIn(target)).toMatchObject([{ offset: 0, state: 'dead' }]);
});

test('a backup fails if a trimmed job may have gone to another dead-letter topic than the saved one', async () => {
  await using scene = await Scene.start();
  const { source } = scene;
  await createJobs(source, ['a']);
  await source.admin.createTopic({ name: 'failed' });
  const client = beforeRead(scene.eu.client(), async () => {
    await source.admin.run('setQueue', { topic: 'orders', queue: 'mails', deadLetters: 'failed' });
    await work(source, 1, (job) => job.reject('down'));
    await source.admin.trim('orders', 1);
  });
  await expect(scene.save('backup', { client })).rejects.toThrow('another dead-letter topic');
});
