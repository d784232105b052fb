// @module-tag slow
/** The stored attempts of jobs, on simulated nodes. */
import { afterEach, expect, test, vi } from 'vitest';
import { Reads } from '../../../src/partition/reads.ts';
import type { FailedAttempt, JobExport, JobSettlement, TakenRange } from '../../../src/protocol/index.ts';
import { append, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { holdersOf } from './stored-text.ts';
import { A, B, leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);
afterEach(() => void vi.restoreAllMocks());

const QUEUE = { topic: 'mails', queue: 'send' };
const errorOf = (message: string) => ({ name: 'TypeError', message, stack: `TypeError: ${message}\n    at send` });

function failing(taken: readonly TakenRange[], message: string, how: 'retry' | 'reject' = 'retry'): JobSettlement[] {
  return taken.map((range) => ({ ...range, how, reason: message, error: JSON.stringify(errorOf(message)) }));
}

async function takeOne(cluster: SimCluster, worker = A): Promise<readonly TakenRange[]> {
  return (await cluster.wait(take(cluster, worker, { max: 1, waitMs: 500, workerName: 'host:1' }))).taken;
}

function settle(cluster: SimCluster, settlements: readonly JobSettlement[]): Promise<unknown> {
  return cluster.wait(take(cluster, A, { settle: settlements, max: 0, workerName: 'host:1' }));
}

async function attemptsOf(cluster: SimCluster, offset = 0, on = 'n2'): Promise<readonly FailedAttempt[]> {
  const page = (await cluster.wait(cluster.broker(on).run('exportJobs', { ...QUEUE, partition: 0 }))) as JobExport;
  return page.jobs.find((job) => job.offset === offset)?.attempts ?? [];
}

const messagesOf = (attempts: readonly FailedAttempt[]): string[] => attempts.map(({ error }) => error.message);

/** Resolves once the topic of the attempts has a leader, so that a settlement need not give up its wait. */
async function failFirst(cluster: SimCluster): Promise<void> {
  await settle(cluster, failing(await takeOne(cluster), 'first'));
  await cluster.time.advance(2_000);
}

test('each failure keeps its time, delivery, worker and error, also after all nodes have crashed', async () => {
  const cluster = await withQueue(1, { backoffMs: [1] });
  await failFirst(cluster);
  const taken = await takeOne(cluster);
  await settle(cluster, [{ ...taken[0]!, how: 'retry', reason: 'only a reason' }]);
  await settle(cluster, failing(await takeOne(cluster), 'last', 'reject'));
  for (const id of cluster.nodes.keys()) await cluster.crash(id);
  await cluster.startAll();
  await cluster.ready();
  const attempts = await attemptsOf(cluster);
  const common = { worker: 'host:1', timeMs: expect.any(Number) };
  expect(attempts).toEqual([
    { ...common, delivery: 1, error: errorOf('first') },
    { ...common, delivery: 2, error: { name: 'Error', message: 'only a reason' } },
    { ...common, delivery: 3, error: errorOf('last') },
  ]);
  expect(attempts[1]!.timeMs - attempts[0]!.timeMs).toBeGreaterThanOrEqual(2_000);
});

test('a repeated or outdated settlement adds no attempt, and neighbors do not share theirs', async () => {
  const cluster = await withQueue(2, { backoffMs: [60_000] });
  const first = failing(await takeOne(cluster), 'of 0');
  await cluster.wait(Promise.all([1, 2].map(() => take(cluster, A, { settle: first, max: 0 }))));
  await settle(cluster, first);
  const [second] = failing(await takeOne(cluster), 'of 1');
  await settle(cluster, [{ ...second!, grant: second!.grant - 1, error: '"outdated"' }, second!]);
  await cluster.time.advance(2_000);
  expect(messagesOf(await attemptsOf(cluster, 0))).toEqual(['of 0']);
  expect(messagesOf(await attemptsOf(cluster, 1))).toEqual(['of 1']);
});

test('an expired lease is an attempt, and an error that is malformed or too large is stored in part', async () => {
  const cluster = await withQueue(1, { backoffMs: [1] });
  await failFirst(cluster);
  await takeOne(cluster, B);
  await cluster.time.advance(3_000);
  for (const error of ['{broken', JSON.stringify(errorOf('x'.repeat(40_000)))]) {
    await settle(cluster, [{ ...(await takeOne(cluster))[0]!, how: 'retry', error }]);
  }
  const [, expired, malformed, large] = await attemptsOf(cluster);
  expect(expired).toMatchObject({ delivery: 2, worker: 'host:1', error: { name: 'LeaseExpired' } });
  expect(malformed?.error).toEqual({ name: 'Error', message: '{broken' });
  expect(large?.error.truncated).toBe(true);
  expect(JSON.stringify(large?.error).length).toBeLessThanOrEqual(16 * 1024);
});

test('the job of a recreated topic has none of the attempts of the deleted one', async () => {
  const cluster = await withQueue(1, { backoffMs: [60_000] });
  await failFirst(cluster);
  await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 'mails' }));
  await cluster.createTopic('mails');
  await cluster.wait(append(cluster, 'mails', ['again']));
  await cluster.wait(cluster.broker('n1').run('createQueue', QUEUE));
  await settle(cluster, failing(await takeOne(cluster), 'of the new topic'));
  expect(messagesOf(await attemptsOf(cluster))).toEqual(['of the new topic']);
});

test.each([false, true])('the errors of a deleted topic leave all disks, also after a crash: %s', async (crashes) => {
  const erasing = { eraseMs: 2_000, compactionPeriods: { lookMs: 200, retryMs: 1_000, reportMs: 200 } };
  const cluster = await withQueue(1, { backoffMs: [3_600_000], deadLetters: false }, erasing);
  await settle(cluster, failing(await takeOne(cluster), 'the secret of ann'));
  // The first scan finds the attempt while its topic exists.
  await cluster.time.advance(12_000);
  expect(await attemptsOf(cluster)).toHaveLength(1);
  await cluster.wait(cluster.broker('n1').run('deleteTopic', { topic: 'mails' }));
  if (crashes) {
    for (const id of THREE) await cluster.crash(id);
    await cluster.startAll();
    await cluster.ready();
  }
  await cluster.createTopic('mails');
  await cluster.wait(append(cluster, 'mails', ['again']));
  await cluster.wait(cluster.broker('n1').run('createQueue', QUEUE));
  await settle(cluster, failing(await takeOne(cluster), 'of the new topic'));
  await cluster.time.advance(16_000);
  expect(await holdersOf(cluster, 'the secret of ann')).toEqual([]);
  expect(messagesOf(await attemptsOf(cluster))).toEqual(['of the new topic']);
});

test('while the attempts have no leader, jobs are settled and exported before a client times out', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('mails', { replicas: 1 });
  await cluster.wait(append(cluster, 'mails', ['a', 'b']));
  await cluster.wait(cluster.broker('n1').run('createQueue', { ...QUEUE, backoffMs: [3_600_000] }));
  await failFirst(cluster);
  const on = await leaderOf(cluster);
  for (const id of THREE) if (id !== on) cluster.kill(id);
  await cluster.time.advance(5_000);
  const { taken } = await cluster.wait(take(cluster, A, { on }));
  await cluster.wait(take(cluster, A, { on, max: 0, settle: failing(taken, 'second') }), 1_500);
  const page = await cluster.wait(cluster.broker(on).run('exportJobs', { ...QUEUE, partition: 0 }), 5_000);
  expect((page as JobExport).jobs.map(({ error }) => error)).toEqual(['first', 'second']);
});

test('an export reads each attempt once, although neighboring jobs share a stream', async () => {
  const cluster = await withQueue(12, { backoffMs: [60_000] });
  const { taken } = await cluster.wait(take(cluster, A, { max: 12 }));
  const offsets = Array.from({ length: 12 }, (_, offset) => offset);
  const jobOf = (offset: number): TakenRange => ({ ...taken[0]!, first: offset, last: offset });
  const failures = offsets.flatMap((offset) => failing([jobOf(offset)], `of ${offset}`));
  await settle(cluster, failures);
  await cluster.time.advance(2_000);
  const reads = vi.spyOn(Reads.prototype, 'streamRecord');
  const page = await cluster.wait(cluster.broker('n1').run('exportJobs', { ...QUEUE, partition: 0 }));
  const messages = (page as JobExport).jobs.map(({ attempts = [] }) => messagesOf(attempts));
  expect(messages).toEqual(offsets.map((offset) => [`of ${offset}`]));
  expect(reads).toHaveBeenCalledTimes(12);
});

test('while reads of attempts hang, jobs are exported without them before a client times out', async () => {
  const cluster = await withQueue(1, { backoffMs: [60_000] });
  await failFirst(cluster);
  vi.spyOn(Reads.prototype, 'streamRecord').mockReturnValue(new Promise(() => undefined));
  const page = await cluster.wait(cluster.broker('n1').run('exportJobs', { ...QUEUE, partition: 0 }), 5_000);
  expect((page as JobExport).jobs.map(({ error, attempts }) => [error, attempts])).toEqual([['first', undefined]]);
});

// One of these nodes leads the topic of the attempts.
test.each(['n1', 'n2', 'n3'])('an attempt is stored although %s dies', async (victim) => {
  const cluster = await withQueue(1, { backoffMs: [1], holdMs: 60_000 });
  await failFirst(cluster);
  const on = victim === 'n1' ? 'n2' : 'n1';
  await cluster.wait(cluster.broker(on).run('transferLeader', { topic: 'mails', partition: 0, to: on }));
  const { taken } = await cluster.wait(take(cluster, A, { on }));
  cluster.kill(victim);
  await cluster.wait(take(cluster, A, { on, max: 0, settle: failing(taken, 'second') }));
  await cluster.time.advance(5_000);
  expect(messagesOf(await attemptsOf(cluster, 0, on))).toEqual(['first', 'second']);
});

test('retention removes old attempts, and the job stays', async () => {
  const attemptsRetention = { maxAgeMs: 8_000, maxBytes: 1024 ** 2 };
  const cluster = await withQueue(1, { backoffMs: [3_600_000] }, { attemptsRetention });
  await failFirst(cluster);
  expect(await attemptsOf(cluster)).toHaveLength(1);
  await cluster.time.advance(12_000);
  const page = await cluster.wait(cluster.broker('n1').run('exportJobs', { ...QUEUE, partition: 0 }));
  expect((page as JobExport).jobs.map(({ error, attempts }) => [error, attempts])).toEqual([['first', undefined]]);
});

test.each([
  { where: 'at the limit', kept: 200, rest: 'x'.repeat(100) },
  { where: 'before a surrogate pair', kept: 199, rest: '😀 timeout' },
])('a list marks an error that it cuts $where', async ({ kept, rest }) => {
  const cluster = await withQueue(1);
  await settle(cluster, failing(await takeOne(cluster), 'x'.repeat(kept) + rest, 'reject'));
  const listed = await cluster.wait(cluster.broker('n1').run('listJobs', { ...QUEUE, state: 'dead' }));
  expect(listed).toMatchObject({ jobs: [{ error: `${'x'.repeat(kept)}…` }] });
});
