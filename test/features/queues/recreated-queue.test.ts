/** Where a queue starts after the deletion of a queue of its name, on a real broker in memory. */
// @module-tag slow
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { type Client, type QueueOptions, Reject, utf8 } from '../../../src/client/index.ts';
import { QueueEnds } from '../../../src/features/queues/leader/queue-ends.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { Scene } from '../../tools/backup/support/scene.ts';
import { copy, Region } from '../../tools/mirror/support.ts';

const GOLDEN = new URL('../../golden/backup/backup.v9-ends.hex', import.meta.url);
const REFUSED = { code: 'INVALID', message: expect.stringContaining("from: 'latest'") };

async function scene(options: QueueOptions = {}) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const queue = await client.queue<string>('mails', options);
  /** Creates the queue unless it exists, and returns the jobs that it runs. */
  const run = async (given: QueueOptions = {}): Promise<readonly string[]> => {
    const ran: string[] = [];
    const handler = ({ value }: { value: string }): void => {
      ran.push(value);
      if (value === 'dies') throw new Reject('on purpose');
    };
    const worker = (await client.queue<string>('mails', given)).work(handler, { onFailed: () => undefined });
    await sleep(3_000);
    await worker.drain();
    return ran.sort();
  };
  await queue.enqueue([{ value: 'done' }, { value: 'dies' }]);
  await run();
  await queue.enqueue([
    { value: 'waiting', name: 'sync' },
    { value: 'delayed', afterMs: 1_000 },
  ]);
  const restart = (): Promise<unknown> => broker.kill('n1').then(() => broker.restart());
  return { client, queue, run, restart, remove: () => client.admin.deleteQueue('mails', 'mails') };
}

describe('a queue that is created again', () => {
  test.each([1, 3])('runs only the jobs since the deletion, in %i partitions', async (partitions) => {
    const { queue, run, remove, restart } = await scene({ partitions });
    for (const value of ['second', 'third']) {
      await remove();
      await queue.enqueue([{ value }, { value: 'named', name: 'sync', afterMs: 1 }]);
      await restart();
      expect(await run()).toEqual(['named', value]);
    }
  });

  test('gets its start from the next leader, if the first has died before it stored the end', async () => {
    const { queue, run, remove, restart } = await scene();
    const store = vi.spyOn(QueueEnds.prototype, 'store').mockRejectedValue(new LogError('NOT_LEADER'));
    onTestFinished(() => store.mockRestore());
    await remove();
    await restart();
    await queue.enqueue({ value: 'new' });
    store.mockRestore();
    expect(await run()).toEqual(['new']);
  });

  test('continues after a queue that has expired', async () => {
    const { client, queue, run } = await scene({ expiresAfterMs: 60_000 });
    await sleep(180_000);
    await expect(client.admin.describeQueue('mails', 'mails')).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
    await queue.enqueue({ value: 'new' });
    expect(await run()).toEqual(['new']);
  });

  test.each([1, 3])('runs the jobs that arrived while it expired, in %i partitions', async (partitions) => {
    const { client, queue, run } = await scene({ partitions, expiresAfterMs: 60_000 });
    const { change } = Topics.prototype;
    const spy = vi.spyOn(Topics.prototype, 'change');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementation(async function (this: Topics, ...args) {
      if (args[0].kind === 'delete-queue') {
        await queue.enqueue([{ value: 'late' }, { value: 'named', name: 'report', afterMs: 1 }]);
        await sleep(1_000);
      }
      return await change.apply(this, args);
    });
    await sleep(180_000);
    await expect(client.admin.describeQueue('mails', 'mails')).rejects.toMatchObject({ code: 'QUEUE_NOT_FOUND' });
    expect(await run()).toEqual(['late', 'named']);
  });

  test('shows the dead jobs that a redrive runs', async () => {
    const { queue, run, remove } = await scene();
    await remove();
    await run();
    expect(await queue.counts()).toMatchObject({ dead: 1, waiting: 0 });
    expect(await queue.redrive()).toBe(1);
    expect(await run()).toEqual(['dies']);
  });

  test.each([
    ['earliest', ['delayed', 'dies', 'done', 'new', 'waiting']],
    ['latest', []],
  ] as const)('follows from: %s', async (from, ran) => {
    const { queue, run, remove } = await scene();
    await remove();
    await queue.enqueue({ value: 'new' });
    expect(await run({ from })).toEqual(ran);
  });

  test('is refused if the end of the deleted queue is unknown', async () => {
    const { client, run, remove } = await scene();
    const store = vi.spyOn(QueueEnds.prototype, 'store').mockResolvedValue();
    onTestFinished(() => store.mockRestore());
    await remove();
    await expect(run()).rejects.toMatchObject(REFUSED);
    await expect(client.admin.ensureQueue({ topic: 'mails', name: 'audit' })).rejects.toMatchObject(REFUSED);
    expect(await run({ from: 'latest' })).toEqual([]);
  });
});

test('a queue of a new name starts at the first record', async () => {
  const { client, remove } = await scene();
  await remove();
  await client.admin.ensureQueue({ topic: 'mails', name: 'audit' });
  await sleep(2_000);
  expect(await client.topic('mails').queue('audit').counts()).toMatchObject({ waiting: 4 });
});

test.each(['mails', 'send'])('queue %s needs `from` after a restore of a topic without queues', async (name) => {
  await using backup = await Scene.start();
  const { source, target } = backup;
  const spec = { topic: 'mails', name };
  await source.admin.createTopic({ name: 'mails' });
  await source.admin.ensureQueue(spec);
  await source.topic('mails').append({ value: Buffer.from('purged') });
  await source.admin.deleteQueue('mails', name);
  await backup.save();
  await backup.restore();
  await expect(target.admin.ensureQueue(spec)).rejects.toMatchObject(REFUSED);
  await target.admin.ensureQueue({ ...spec, from: 'latest' });
  await target.admin.ensureQueue(spec);
});

describe('on a copy of a topic with another queue', () => {
  const spec = { topic: 'mails', name: 'send' };

  async function deleteBetweenJobs(client: Client, beforeDeletion?: () => Promise<unknown>): Promise<void> {
    const { admin } = client;
    const append = (value: string): Promise<unknown> =>
      Promise.all([0, 1].map((partition) => client.topic('mails', utf8).append({ value, partition })));
    await admin.createTopic({ name: 'mails', partitions: 2 });
    for (const name of ['send', 'audit']) await admin.ensureQueue({ topic: 'mails', name });
    await append('purged');
    await beforeDeletion?.();
    await admin.deleteQueue('mails', 'send');
    await append('new');
  }

  async function jobsOf(client: Client, name: string): Promise<readonly unknown[]> {
    const ran: string[] = [];
    await client.admin.ensureQueue({ ...spec, name });
    const worker = client
      .topic('mails', utf8)
      .queue(name)
      .work(({ value }) => void ran.push(value));
    await sleep(3_000);
    await worker.drain();
    return ran.sort();
  }

  test('a queue continues after its deleted predecessor once the topic is restored', async () => {
    await using backup = await Scene.start();
    await deleteBetweenJobs(backup.source);
    await backup.save();
    await backup.restore();
    expect(await jobsOf(backup.target, 'send')).toEqual(['new', 'new']);
    expect(await jobsOf(backup.target, 'other')).toEqual(['new', 'new', 'purged', 'purged']);
  });

  test('the ends in the golden backup are restored', async () => {
    await using backup = await Scene.start();
    if (!existsSync(GOLDEN) && process.env.LOGDRIVE_UPDATE_GOLDEN !== undefined) {
      await deleteBetweenJobs(backup.source);
      await backup.save('golden');
      writeFileSync(GOLDEN, readFileSync(backup.pathOf('golden'), 'hex').replace(/.{1,64}/g, '$&\n'));
    }
    writeFileSync(backup.pathOf('backup'), readFileSync(GOLDEN, 'utf8').replace(/\s/g, ''), 'hex');
    await backup.restore();
    expect(await jobsOf(backup.target, 'send')).toEqual(['new', 'new']);
  });

  test.each([false, true])('a queue continues after a promotion (the mirror had the queue: %s)', async (hadQueue) => {
    await using eu = await Region.start();
    await using us = await Region.start();
    await deleteBetweenJobs(eu.client, hadQueue ? () => copy(eu, us, ['mails']) : undefined);
    await copy(eu, us, ['mails']);
    await us.promote();
    expect(await jobsOf(us.client, 'send')).toEqual(['new', 'new']);
  });
});

test('client.queue() needs `from` beside a queue of another name', async () => {
  const { client } = await scene();
  await client.admin.createTopic({ name: 'orders' });
  await client.admin.ensureQueue({ topic: 'orders', name: 'billing' });
  await expect(client.queue('orders')).rejects.toMatchObject(REFUSED);
  await client.queue('orders', { from: 'earliest' });
  await client.queue('orders');
});
