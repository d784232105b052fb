import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { problemsOf } from '../../src/api/overview/problems.ts';
import { type Client, utf8 } from '../../src/client/index.ts';
import type { QueueUse } from '../../src/features/queues/index.ts';
import { type Broker, createBroker } from '../../src/index.ts';
import { SharedCluster } from '../server/kafka/shared-port/cluster.ts';

const fail = (): Promise<never> => Promise.reject(new Error('no mail server'));

/** The nodes tick seldom, because these tests let many idle minutes pass. */
const raft = { tickMs: 1_000, heartbeatMs: 1_000, electionMsMin: 5_000, electionMsMax: 10_000 };

async function startSlowNode(): Promise<Broker> {
  const broker = await createBroker({ storage: 'memory', listen: false, log: { level: 'error' }, raft });
  await broker.ready();
  return broker;
}

/** Creates the queue `send` with one job in the first of three partitions. */
async function withJob(client: Client, maxDeliveries = 100): Promise<Client> {
  await client.admin.createTopic({ name: 'mails', partitions: 3 });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send', maxDeliveries, backoffMs: [30_000] });
  await client.topic('mails', utf8).append({ value: 'bad', partition: 0 });
  return client;
}

async function stallsAfter(minutes: number, { admin }: Client): Promise<string[]> {
  await sleep(minutes * 60_000);
  const { problems } = await admin.overview();
  return problems.filter(({ kind }) => kind.startsWith('queue-')).map(({ kind, queue }) => `${kind} ${queue}`);
}

describe('the overview', { tags: 'slow' }, () => {
  test('names a queue whose jobs have had no worker for ten minutes, but no paused or empty one', async () => {
    await using broker = await startSlowNode();
    const client = await withJob(broker.client());
    await client.admin.ensureQueue({ topic: 'mails', name: 'paused', paused: true });
    await client.admin.ensureQueue({ topic: 'mails', name: 'empty', from: 'latest' });
    expect(await stallsAfter(9.75, client)).toEqual([]);
    expect(await stallsAfter(0.5, client)).toEqual(['queue-no-worker send']);
    client
      .topic('mails')
      .queue('send')
      .work(() => undefined);
    await client.admin.setQueue('mails', 'paused', { paused: false });
    expect(await stallsAfter(0.25, client)).toEqual([]);
  });

  test('names a queue whose attempts have failed for ten minutes, until one succeeds on any node', async () => {
    const client = await withJob((await SharedCluster.start(3, { raft })).client);
    const mails = client.topic('mails', utf8);
    mails.queue('send').work(({ value }) => (value === 'bad' ? fail() : undefined), { onFailed: () => undefined });
    expect(await stallsAfter(9.75, client)).toEqual([]);
    expect((await client.admin.overview()).problems).toMatchObject([{ severity: 'note', kind: 'late-jobs' }]);
    expect(await stallsAfter(1.25, client)).toEqual(['queue-failing send']);
    await mails.append({ value: 'good', partition: 1 });
    expect(await stallsAfter(1, client)).toEqual([]);
  });

  test('counts a retry that is due as a waiting job, and drops the problem when the queue is paused', async () => {
    await using broker = await startSlowNode();
    const client = await withJob(broker.client());
    const other = broker.client();
    other
      .topic('mails')
      .queue('send')
      .work(fail, { onFailed: () => undefined });
    await sleep(5_000);
    await other.drain();
    expect(await stallsAfter(11, client)).toEqual(['queue-no-worker send']);
    await client.admin.setQueue('mails', 'send', { paused: true });
    expect(await stallsAfter(0.25, client)).toEqual([]);
  });

  test('counts expired leases as failed attempts', async () => {
    await using broker = await startSlowNode();
    const client = await withJob(broker.client());
    for (let crash = 0; crash < 2; crash++) {
      const dying = broker.client();
      dying
        .topic('mails')
        .queue('send')
        .work(() => new Promise(() => undefined));
      expect(await stallsAfter(crash === 0 ? 0.25 : 9.75, client)).toEqual([]);
      await dying.close();
      expect(await stallsAfter(1, client)).toEqual(crash === 0 ? [] : ['queue-failing send']);
    }
  });

  test('forgets the failures ten minutes after the last job has died', async () => {
    await using broker = await startSlowNode();
    const client = await withJob(broker.client(), 23);
    client
      .topic('mails')
      .queue('send')
      .work(fail, { onFailed: () => undefined });
    expect(await stallsAfter(12, client)).toEqual(['queue-failing send']);
    expect(await stallsAfter(11, client)).toEqual([]);
  });
});

describe('stalled queues', () => {
  const stall = { seconds: 600, healthyAgeSeconds: 600 };
  const stalls = { 'no-worker': stall, failing: stall };
  const counts = { waiting: 1, running: 0, postponed: 0, dead: 0, donePerSecond: 0, oldestSeconds: 600 };
  const cluster = { clusterId: 'c', nodeId: 'n1', nodes: [], catalogLeader: 'n1' };

  test('are listed once each and at most ten, and displace no other problem', () => {
    const queues = Array.from(
      { length: 70 },
      (_, at): QueueUse => ({ topic: 't', queue: `q${at}`, stalls, jobs: counts, ...counts }),
    );
    const placement = Array.from(
      { length: 50 },
      (_, at) => ({ severity: 'note', kind: 'other', text: `${at}` }) as const,
    );
    const problems = problemsOf({
      cluster,
      peers: [],
      reports: [],
      queues,
      topics: [],
      leaderless: [],
      restoring: [],
      groupFailures: [],
      replicaLag: undefined,
      placement,
      nowMs: 0,
    });
    expect(problems).toMatchObject([
      ...queues.slice(0, 10).map(({ queue }) => ({ kind: 'queue-no-worker', queue })),
      ...placement,
      { text: 'Only 10 of 70 stalled queues are listed.' },
    ]);
  });
});
