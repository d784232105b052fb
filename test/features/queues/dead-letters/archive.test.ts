/** Dead letters of a queue that was deleted and created again, on simulated nodes. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { DeadJobArchive, type DeadJobArchiveParts } from '../../../../src/features/queues/dead-letters/archive.ts';
import { ARCHIVE_PREFIX, encodeQueueCommand, Queues } from '../../../../src/features/queues/machine/index.ts';
import { type JobList, LogError } from '../../../../src/protocol/index.ts';
import { append, THREE } from '../../../broker/support/clients.ts';
import { crashAll } from '../../../broker/support/endings.ts';
import type { SimCluster } from '../../../broker/support/sim-cluster.ts';
import { A, acked, B, leaderOf, take, withQueue } from '../workers.ts';

afterEach(crashAll);

const run = (cluster: SimCluster, name: string, fields: object = {}): Promise<object> =>
  cluster.wait(cluster.broker('n1').run(name, { topic: 'mails', queue: 'send', ...fields }));
const warningsOf = (cluster: SimCluster): readonly unknown[] =>
  THREE.flatMap((id) => cluster.node(id).lines).filter((line) => JSON.stringify(line).includes('earlier queue'));

async function withDeadJobs(count: number): Promise<SimCluster> {
  const cluster = await withQueue(count);
  for (let left = count; left > 0; left -= 1_000) {
    const { taken } = await cluster.wait(take(cluster, A, { max: 1_000 }));
    const settle = taken.map((range) => ({ ...range, how: 'reject', reason: 'no address' }) as const);
    await cluster.wait(take(cluster, A, { settle, max: 0 }));
  }
  await cluster.time.advance(2_000);
  return cluster;
}

/** Acknowledges the jobs that the queue delivers. */
async function work(cluster: SimCluster): Promise<readonly string[]> {
  const { taken, values } = await cluster.wait(take(cluster, A));
  await cluster.wait(take(cluster, A, { settle: acked(taken), max: 0 }));
  return values;
}

async function recreate(cluster: SimCluster, from = 'latest'): Promise<void> {
  await run(cluster, 'deleteQueue');
  await run(cluster, 'createQueue', { from });
}

test.each([3, 2])('a redrive finds those that were neither redriven nor dropped, with %i nodes up', async (count) => {
  const cluster = await withDeadJobs(4);
  if (count === 2) await cluster.crash('n3');
  await cluster.ready();
  await run(cluster, 'dropJobs', { state: 'dead', count: 1 });
  await run(cluster, 'redriveQueue', { count: 1 });
  expect(await work(cluster)).toEqual(['m1']);
  await recreate(cluster);
  await recreate(cluster);
  expect(((await run(cluster, 'listJobs', { state: 'dead' })) as JobList).jobs).toEqual([]);
  expect(await run(cluster, 'redriveQueue', { error: 'no address' })).toMatchObject({ records: 2 });
  expect(await work(cluster)).toEqual(['m2', 'm3']);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 0 });
  await recreate(cluster);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 0 });
  expect(warningsOf(cluster)).toEqual([]);
});

test('a redrive does not repeat a job that the new queue has delivered itself', async () => {
  const cluster = await withDeadJobs(2);
  await recreate(cluster, 'earliest');
  expect(await work(cluster)).toEqual(['m0', 'm1']);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 0 });
});

test('a redrive does not repeat a job that a queue with firstOffsets has delivered itself', async () => {
  const cluster = await withDeadJobs(2);
  await run(cluster, 'deleteQueue');
  await run(cluster, 'createQueue', { firstOffsets: [1] });
  expect(await work(cluster)).toEqual(['m1']);
  await run(cluster, 'redriveQueue');
  expect(await work(cluster)).toEqual(['m0']);
});

test('all are kept when the leader crashes during the deletion', async () => {
  const cluster = await withDeadJobs(2_500);
  const leader = await leaderOf(cluster);
  const archive = vi.spyOn(DeadJobArchive.prototype, 'archive');
  onTestFinished(() => archive.mockRestore());
  const survivor = leader === 'n1' ? 'n2' : 'n1';
  const deletion = cluster.broker(survivor).run('deleteQueue', { topic: 'mails', queue: 'send' });
  while (archive.mock.calls.length === 0) await cluster.time.advance(1);
  await cluster.time.advance(5);
  await cluster.crash(leader);
  await cluster.start(leader);
  await cluster.ready();
  await cluster.wait(deletion);
  await run(cluster, 'createQueue', { from: 'latest' });
  expect(archive.mock.calls.length).toBeGreaterThan(1);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 2_500 });
});

test('each letter is sent once, with a warning, if the queue was deleted without an archive', async () => {
  const cluster = await withDeadJobs(2);
  await run(cluster, 'dropJobs', { state: 'dead', count: 1 });
  // As a leader of 0.3.0 deletes it.
  const archive = vi.spyOn(DeadJobArchive.prototype, 'archive').mockResolvedValue();
  onTestFinished(() => archive.mockRestore());
  await recreate(cluster);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 2 });
  expect(await work(cluster)).toEqual(['m0', 'm1']);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 0 });
  expect(warningsOf(cluster)).toHaveLength(1);
});

test('a queue that is recreated twice adopts the letters of the jobs that it does not deliver itself', async () => {
  const cluster = await withDeadJobs(2);
  const archive = vi.spyOn(DeadJobArchive.prototype, 'archive').mockResolvedValue();
  onTestFinished(() => archive.mockRestore());
  await recreate(cluster);
  archive.mockRestore();
  await cluster.wait(append(cluster, 'mails', ['m2']));
  await rejectNext(cluster);
  await cluster.wait(cluster.broker('n1').run('trim', { topic: 'mails', partition: 0, before: 1 }));
  await recreate(cluster, 'earliest');
  expect(await work(cluster)).toEqual(['m1', 'm2']);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 1 });
  expect(await work(cluster)).toEqual(['m0']);
});

test('an archive neither holds back retention nor lets records count as settled', () => {
  const machine = new Queues();
  const open = (queue: string, next: number): unknown =>
    machine.apply(encodeQueueCommand({ kind: 'open', queue, next }), { index: 1, appendTimeMs: 0 });
  open(`${ARCHIVE_PREFIX}send`, 5);
  expect(machine.keepFrom).toBeUndefined();
  open('send', 9);
  expect(machine.keepFrom).toBe(9);
});

/** A queue that starts at offset 1, so that it cannot rule out an earlier one, and whose only job is dead. */
async function withLateQueue(): Promise<SimCluster> {
  const cluster = await withQueue(1, { from: 'latest' });
  await cluster.wait(append(cluster, 'mails', ['m1']));
  await rejectNext(cluster);
  return cluster;
}

async function rejectNext(cluster: SimCluster): Promise<void> {
  const { taken } = await cluster.wait(take(cluster, A, { max: 1 }));
  await cluster.wait(take(cluster, A, { settle: taken.map((range) => ({ ...range, how: 'reject' })), max: 0 }));
  await cluster.time.advance(2_000);
}

test('a scan of the dead-letter topic does not bring back a job that the new queue has delivered itself', async () => {
  const cluster = await withLateQueue();
  await recreate(cluster, 'earliest');
  expect(await work(cluster)).toEqual(['m0', 'm1']);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 0 });
});

test('the dead jobs of a queue that started late are found without a warning', async () => {
  const cluster = await withLateQueue();
  await recreate(cluster);
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 1 });
  expect(await work(cluster)).toEqual(['m1']);
  expect(warningsOf(cluster)).toEqual([]);
});

/** Finds the state machine of the partition's leader, once it has an archive. */
function spyOnMachine(): () => Queues {
  const all = vi.spyOn(Queues.prototype, 'all');
  onTestFinished(() => all.mockRestore());
  const hasArchive = (machine: Queues): boolean => machine.get(`${ARCHIVE_PREFIX}send`) !== undefined;
  return () => (all.mock.contexts as Queues[]).findLast(hasArchive)!;
}

test('an archive has not settled what the deleted queue had not', async () => {
  const cluster = await withQueue(3, { holdMs: 60_000 });
  const machine = spyOnMachine();
  await cluster.wait(take(cluster, B, { max: 1 }));
  await rejectNext(cluster);
  await run(cluster, 'deleteQueue');
  await cluster.time.advance(1_000);
  expect(machine().get(`${ARCHIVE_PREFIX}send`)?.firstUnsettled).toBe(0);
  await run(cluster, 'createQueue', { from: 'latest' });
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 1 });
  expect(machine().get(`${ARCHIVE_PREFIX}send`)?.firstUnsettled).toBe(0);
});

test('a queue is deleted without an archive if the disk is full', async () => {
  const cluster = await withDeadJobs(1);
  const archive = vi.spyOn(DeadJobArchive.prototype, 'archive').mockRejectedValue(new LogError('STORAGE_FULL'));
  onTestFinished(() => archive.mockRestore());
  await recreate(cluster);
  expect(JSON.stringify(cluster.node(await leaderOf(cluster)).lines)).toContain('may not find the dead letters');
  expect(await run(cluster, 'redriveQueue')).toMatchObject({ records: 1 });
});

test('a partition keeps the archives of the last 64 deleted queues', async () => {
  const machine = new Queues();
  let index = 0;
  const propose = async (command: Uint8Array): Promise<object> => {
    index += 1;
    return { kind: 'appended', result: machine.apply(command, { index, appendTimeMs: 0 }) };
  };
  const earlier = new DeadJobArchive({ machine, log: { propose } } as unknown as DeadJobArchiveParts);
  const names = Array.from({ length: 66 }, (_, at) => `q${at}`);
  const dead = [{ offset: 0, timeMs: 1, deliveries: 1, share: 0, copy: { group: 2, offset: 0 }, reason: '' }];
  for (const queue of names) {
    await propose(encodeQueueCommand({ kind: 'open', queue, next: 1 }));
    await propose(encodeQueueCommand({ kind: 'adopt', queue, isLast: true, dead }));
    await earlier.archive(machine.get(queue)!);
    await propose(encodeQueueCommand({ kind: 'close', queue }));
  }
  expect([...machine.all()].map(({ name }) => name)).toEqual(names.slice(2).map((name) => ARCHIVE_PREFIX + name));
});
