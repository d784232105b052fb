/** A leader that has been replaced gives no answer from its stale state that a caller would act on. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { A, leaderOf as queueLeaderOf, take, withQueue } from '../features/queues/workers.ts';
import { append, failure, leaderOf, PRODUCER, started, THREE } from './support/clients.ts';
import { askDeposed } from './support/deposed.ts';
import { crashAll } from './support/endings.ts';

afterEach(crashAll);

test('it reports no gap after a sequence that its successor has accepted', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  await cluster.wait(append(cluster, 'orders', ['first']));
  const leader = (await leaderOf(cluster, 'orders'))!;
  const send = (on: string, sequence: number) =>
    append(cluster, 'orders', ['a'], { on, producer: { id: PRODUCER, epoch: 0, sequence } });
  // A producer that sent its record again under the expected sequence 0 would lose it as a duplicate.
  const result = await askDeposed(
    cluster,
    leader,
    (other) => send(other, 0),
    () => send(leader, 1),
  );
  expect(result).toMatchObject({ baseOffset: 2, isDuplicate: false });
});

test('a leader reports no gap that was filled while it confirmed its leadership', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  await cluster.wait(append(cluster, 'orders', ['first']));
  const on = (await leaderOf(cluster, 'orders'))!;
  const send = (sequence: number, id = PRODUCER) =>
    append(cluster, 'orders', ['a'], { on, producer: { id, epoch: 0, sequence } });
  // The gap of another producer starts a round, so the next confirmation takes longer than a commit.
  const other = failure(send(1, 'cd'.repeat(16)));
  // After the ack of sequence 0, a producer would conclude from a gap that the leader has forgotten it.
  expect(await cluster.wait(Promise.all([send(1), send(0)]))).toMatchObject([{ baseOffset: 2 }, { baseOffset: 1 }]);
  expect(await other).toMatchObject({ code: 'SEQUENCE_GAP', details: { expected: 0 } });
});

test('it refuses no trim of records that its successor has accepted', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const leader = (await leaderOf(cluster, 'orders'))!;
  const result = await askDeposed(
    cluster,
    leader,
    (on) => append(cluster, 'orders', ['a'], { on }),
    () => cluster.broker(leader).run('trim', { topic: 'orders', before: 1 }),
  );
  expect(result).toMatchObject({ before: 1 });
});

test('it reports no conflict with a version that its successor has written', async () => {
  const cluster = await started(THREE);
  await cluster.wait(cluster.broker('n1').run('setUser', { user: 'bob' }));
  const leader = cluster.broker('n1').cluster().catalogLeader!;
  let ifVersion: string | undefined;
  const create = async (other: string): Promise<void> => {
    await cluster.broker(other).run('setUser', { user: 'ann', read: ['orders'] });
    ifVersion = (await cluster.broker(other).run('listUsers', {})).versions?.ann;
  };
  const change = () => cluster.broker(leader).run('setUser', { user: 'ann', read: ['mails'], ifVersion });
  expect(await askDeposed(cluster, leader, create, change)).toMatchObject({ read: ['mails'] });
});

test.each([
  ['answerJob', { name: 'approval', value: true }, { name: 'approval' }],
  ['dropJobs', {}, { records: 1 }],
  ['listJobs', { state: 'running' }, { jobs: [{ state: 'running' }] }],
  ['describeQueue', {}, { partitions: [{ held: 1 }] }],
] as const)('%s finds a job that its successor has accepted', async (operation, fields, result) => {
  const cluster = await withQueue(0, { holdMs: 60_000 });
  const leader = await queueLeaderOf(cluster);
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'mails.steps', streams: true }));
  const queue = { topic: 'mails', queue: 'send' };
  let job: { readonly job?: string | undefined } = {};
  const addJob = async (on: string): Promise<void> => {
    await append(cluster, 'mails', ['m0'], { on });
    await take(cluster, A, { on });
    const { jobs } = await cluster.broker(on).run('listJobs', { ...queue, state: 'running' });
    if (operation === 'answerJob' || operation === 'dropJobs') job = { job: jobs[0]!.job };
  };
  const request = () => cluster.broker(leader).run(operation, { ...queue, ...job, ...fields });
  expect(await askDeposed(cluster, leader, addJob, request)).toMatchObject(result);
});

test('it does not skip the revocation of a permission that its successor has granted', async () => {
  const cluster = await started(THREE);
  const reader = { user: 'ann', read: ['orders'] };
  const before = await cluster.wait(cluster.broker('n1').run('setUser', reader));
  const leader = cluster.broker('n1').cluster().catalogLeader!;
  let ifVersion: string | undefined;
  const grant = async (other: string): Promise<void> => {
    await cluster.broker(other).run('setUser', { ...reader, append: ['orders'] });
    ifVersion = (await cluster.broker(other).run('listUsers', {})).versions?.ann;
  };
  await askDeposed(cluster, leader, grant, () => cluster.broker(leader).run('setUser', { ...reader, ifVersion }));
  await cluster.time.advance(1_000);
  for (const id of THREE) {
    const { users } = await cluster.wait(cluster.broker(id).run('listUsers', {}));
    expect(users).toEqual([before]);
  }
});
