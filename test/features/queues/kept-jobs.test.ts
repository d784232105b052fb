/** The name, record and attempts of a job last as long as the job, and no longer. */
// @module-tag slow

import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type QueueOptions, utf8 } from '../../../src/client/index.ts';
import { PartitionLeader } from '../../../src/features/queues/leader/partition-leader.ts';
import type { Queues } from '../../../src/features/queues/machine/index.ts';
import { encodeQueueCommand } from '../../../src/features/queues/machine/index.ts';
import { Partition } from '../../../src/partition/partition.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';

const DAY = 86_400_000;
const NOT_FOUND = { code: 'NOT_FOUND' };

/** Jobs whose values begin with `fail` do so until `isFixed` is set. */
async function mailer(options: QueueOptions = {}, nodes: 1 | 3 = 1) {
  const ticks = vi.spyOn(PartitionLeader.prototype, 'tick');
  onTestFinished(() => void vi.restoreAllMocks());
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const queue = await client.queue<string>('mails', { maxDeliveries: 1, ...options });
  const state = { isFixed: false };
  const handler = ({ value }: { value: string }): string => {
    if (value.startsWith('fail') && !state.isFixed) throw new Error('no such mailbox');
    return 'sent';
  };
  queue.work(handler, { onFailed: () => undefined });
  /** Runs an ordinary job and a failing one every second day, so that all logs move on. */
  const pass = async (days: number): Promise<void> => {
    for (let left = days; left > 0; left -= 2) {
      await queue.enqueue([{ value: 'plain' }, { value: 'fail too' }]);
      await broker.idle();
      await sleep(1_100);
      await broker.advance(Math.min(left, 2) * DAY);
      await sleep(1_100);
    }
  };
  const earliest = async (): Promise<number> => (await client.topic('mails').tail(0)).earliest;
  const machine = (): Queues =>
    (ticks.mock.contexts as PartitionLeader[]).findLast(({ queues }) => queues.has('mails'))!.machine;
  return { broker, client, queue, state, pass, earliest, machine };
}

test.each([
  ['is carried', 10, 1],
  ['runs just before its record expires', 6, 3],
] as const)('a reminder that %s keeps its name and value for a week after it has run', async (_, days, nodes) => {
  const { broker, queue, pass, earliest, machine } = await mailer({}, nodes);
  const job = { key: 'ann', name: 'trial-ends' };
  const { id } = await queue.enqueue({ ...job, value: 'Your trial ends', afterMs: days * DAY });
  await pass(days + 4);
  await (nodes === 1 ? broker.restart() : broker.kill('leader', 'mails'));
  await pass(2);
  expect(await earliest()).toBeGreaterThan(0);
  const whole = { job: id, ...job, state: 'completed', value: 'Your trial ends' };
  expect(await queue.getJob(job)).toMatchObject(whole);
  expect(await queue.result(job)).toBe('sent');
  expect(await listOf(queue.findJobs('ann'))).toMatchObject([{ job: id }]);
  expect(await listOf(queue.listJobs({ state: 'completed', values: true }))).toContainEqual(
    expect.objectContaining(whole),
  );
  expect(await listOf(queue.listJobs({ state: 'finished' }))).toContainEqual(
    expect.objectContaining({ job: id, ...job }),
  );

  await pass(4);
  for (const which of [id, job]) await expect(queue.getJob(which)).rejects.toMatchObject(NOT_FOUND);
  expect(await listOf(queue.findJobs('ann'))).toEqual([]);
  expect(machine().admitted.table.size).toBe(0);
  await pass(10);
  expect(machine().carried.has(0)).toBe(false);
});

test('a dead job keeps its name and attempts, and so does its history after it is canceled', async () => {
  const { broker, queue, pass, machine } = await mailer();
  const name = 'invoice-7';
  const { id } = await queue.enqueue({ name, value: 'fail' });
  const whole = { job: id, name, value: 'fail', attempts: [{ error: { message: 'no such mailbox' } }] };
  await pass(12);
  await broker.restart();
  await pass(16);
  expect(await queue.getJob({ name })).toMatchObject({ ...whole, state: 'dead' });
  expect(await queue.dropJobs({ name })).toBe(1);
  await pass(6);
  expect(await queue.getJob({ name })).toMatchObject({ ...whole, state: 'dropped' });
  await pass(4);
  await expect(queue.getJob({ name })).rejects.toMatchObject(NOT_FOUND);
  expect(machine().admitted.table.size).toBe(0);
});

test('a job that is redriven after its record has expired keeps its value when it completes', async () => {
  const { queue, state, pass } = await mailer();
  const { id } = await queue.enqueue({ name: 'invoice-7', value: 'fail' });
  await pass(12);
  state.isFixed = true;
  await queue.redrive({ job: id });
  await pass(6);
  expect(await queue.getJob({ name: 'invoice-7' })).toMatchObject({ job: id, state: 'completed', value: 'fail' });
});

test('the attempts of a job that is gone expire, also beside a job that waits', async () => {
  const { client, queue, pass } = await mailer({ deadLetters: false });
  await client.admin.setRetention('mails', { maxAgeMs: 100 * DAY });
  const [failed] = await queue.enqueue([{ value: 'fail' }, { value: 'later', afterMs: 100 * DAY }]);
  await pass(10);
  expect((await queue.getJob(failed!.id)).attempts).toHaveLength(1);
  await pass(12);
  expect((await queue.getJob(failed!.id)).attempts).toEqual([]);
});

test('a name that can still be looked up is free, and then finds the newer job', async () => {
  const { queue, pass } = await mailer();
  const [sent, dead] = [
    { name: 'sent', value: 'plain' },
    { name: 'dead', value: 'fail' },
  ];
  await queue.enqueue([sent, dead]);
  await pass(2);
  for (const job of [sent, dead]) {
    const { id, isNew } = await queue.enqueue(job);
    expect([isNew, (await queue.getJob({ name: job.name })).job]).toEqual([true, id]);
  }
});

test('without history, a name lasts as long as the record of its job', async () => {
  const { queue, pass, machine } = await mailer({ history: false });
  await queue.enqueue({ name: 'once', value: 'plain' });
  await pass(6);
  expect(await queue.getJob({ name: 'once' })).toMatchObject({ state: 'completed' });
  await pass(6);
  expect(machine().admitted.table.size).toBe(0);
  expect(machine().carried.parcels).toEqual([]);
});

test.each([{ maxBytes: 1024 ** 3 }, { maxRecords: 1_000 }])('no ended job is carried beside %o', async (limit) => {
  const { client, queue, pass, machine } = await mailer();
  await client.admin.setRetention('mails', { maxAgeMs: 7 * DAY, ...limit });
  await queue.enqueue({ value: 'fail' });
  await pass(12);
  expect(machine().carried.parcels).toEqual([]);
});

test('no ended job is carried in a topic whose backups lack parcels', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.ensureTopic({ name: 'mails', retention: { maxAgeMs: DAY } });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send', history: true });
  const mails = client.topic('mails', utf8);
  await mails.append({ value: 'fail' });
  mails.queue('send').work((job) => job.reject('no such mailbox'));
  const parcels = vi.spyOn(Partition.prototype, 'proposeParcel');
  onTestFinished(() => parcels.mockRestore());
  for (let left = 3; left > 0; left -= 1) {
    await sleep(1_100);
    await broker.advance(DAY);
  }
  expect((await mails.tail(0)).earliest).toBe(1);
  expect(parcels).not.toHaveBeenCalled();
});

test('retention goes on without the copies if the disk is full', async () => {
  const { queue, pass, earliest } = await mailer();
  const { id } = await queue.enqueue({ value: 'fail' });
  vi.spyOn(Partition.prototype, 'proposeParcel').mockResolvedValue({ kind: 'full' });
  await pass(12);
  expect(await earliest()).toBeGreaterThan(0);
  expect(await queue.getJob(id)).toMatchObject({ state: 'dead', value: 'fail' });
});

test('a leader keeps the names that are left in a table from before feature level 13', async () => {
  const [tag] = encodeQueueCommand({ kind: 'keep-names' });
  const { proposeCommand } = Partition.prototype;
  const earlier = vi.spyOn(Partition.prototype, 'proposeCommand');
  earlier.mockImplementation(function (this: Partition, command, isFreeing) {
    const isNew = command instanceof Uint8Array && command[0] === tag;
    return isNew ? Promise.resolve({ kind: 'overloaded' }) : proposeCommand.call(this, command, isFreeing);
  });
  onTestFinished(() => earlier.mockRestore());
  const { queue, pass, machine } = await mailer();
  await queue.enqueue({ name: 'late', value: 'fail' });
  await pass(0.5);
  expect(machine().admitted.keepsNames).toBe(false);
  earlier.mockRestore();
  await pass(0.1);
  await pass(20);
  expect(await queue.getJob({ name: 'late' })).toMatchObject({ state: 'dead', attempts: [{}] });
});
