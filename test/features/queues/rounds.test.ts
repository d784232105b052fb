// @module-tag slow
/** Leases and acknowledgments that share the replication round of an append. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Job, utf8 } from '../../../src/client/index.ts';
import { Drive } from '../../../src/partition/replication/drive.ts';
import type { QueueSettings } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { append, THREE } from '../../broker/support/clients.ts';
import { A, acked, B, leaderOf, take, withQueue } from './workers.ts';

/** Long enough for several rounds, and much shorter than a deferral. */
const SOON_MS = 6;

/** Records the kinds of the entries of each round from now on. */
function recordRounds(): readonly string[] {
  const rounds: string[] = [];
  const kinds: string[] = [];
  const { accept, run } = Drive.prototype;
  vi.spyOn(Drive.prototype, 'accept').mockImplementation(function (this: Drive, entry, waiter) {
    kinds.push(entry.header.kind);
    accept.call(this, entry, waiter);
  });
  vi.spyOn(Drive.prototype, 'run').mockImplementation(function (this: Drive) {
    if (kinds.length > 0) rounds.push(kinds.splice(0).join('+'));
    run.call(this);
  });
  onTestFinished(() => void vi.restoreAllMocks());
  return rounds;
}

interface Setup {
  readonly settings?: Partial<QueueSettings>;
  readonly streams?: true;
  readonly handler?: (job: Job<unknown, unknown>) => unknown;
}

async function withWorker({ settings, streams, handler }: Setup = {}) {
  const broker = await testBroker({ nodes: 3 });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 'mails', ...(streams && { streams }) });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send', ...settings });
  const topic = client.topic('mails', utf8);
  const queue = topic.queue('send');
  const started: string[] = [];
  const worker = queue.work((job) => {
    started.push(job.id);
    return handler?.(job);
  });
  await sleep(1_000);
  const runJob = async (): Promise<void> => {
    await topic.append({ key: 'k', value: 'a' });
    await sleep(SOON_MS);
  };
  return { topic, queue, worker, started, runJob, rounds: recordRounds() };
}

describe('an idle worker', () => {
  test('needs one round per job, and one more for the last acknowledgment', async () => {
    const { started, runJob, rounds } = await withWorker();
    for (let jobs = 1; jobs <= 5; jobs += 1) {
      await runJob();
      expect(started).toHaveLength(jobs);
    }
    expect(rounds).toEqual(Array(5).fill('batch+control'));
    await sleep(20);
    expect(rounds.slice(5)).toEqual(['control']);
  });

  test.each([
    [{ name: 'a' }, ['batch+control', 'control']],
    [{ name: 'a', replace: true }, ['batch+control', 'control', 'control']],
    [{ name: 'a', priority: 1 }, ['batch+control', 'control', 'control']],
    [{ name: 'a', maxDeliveries: 1 }, ['batch+control', 'control', 'control']],
  ])('runs and acknowledges a job with %j at once, in the rounds %j', async (options, expected) => {
    const { topic, started, rounds } = await withWorker();
    await topic.enqueue({ value: 'first', name: 'first' });
    await sleep(1_000);
    const { length } = rounds;
    await topic.enqueue({ value: 'a', ...options });
    await sleep(2 * SOON_MS);
    expect(started).toHaveLength(2);
    expect(rounds.slice(length)).toEqual(expected);
  });

  test.each<[string, Setup]>([
    ['key rules', { settings: { order: 'key' } }],
    ['streams', { streams: true }],
  ])('gets only committed jobs, and acknowledges them at once, with %s', async (_, setup) => {
    const { runJob, rounds } = await withWorker(setup);
    await runJob();
    expect(rounds).toEqual(['batch', 'control', 'control']);
  });

  test.each<[string, Setup]>([
    ['after ack()', { handler: (job) => job.ack() }],
    ['after postpone()', { handler: (job) => job.postpone({ afterMs: 60_000 }) }],
    ['under a concurrency limit', { settings: { concurrency: 5 } }],
  ])('settles at once %s', async (_, setup) => {
    const { runJob, rounds } = await withWorker(setup);
    await runJob();
    expect(rounds).toEqual(['batch+control', 'control']);
  });

  describe.each([
    ['before', 10],
    ['after', 0],
  ])('does not delay a call that begins %s the end of the handler', (_, handlerMs) => {
    test.each(['drain', 'result'])('%s()', async (call) => {
      const { queue, worker, started, runJob } = await withWorker({ handler: () => sleep(handlerMs) });
      await runJob();
      const begunMs = performance.now();
      await (call === 'drain' ? worker.drain() : queue.result(started[0]!));
      expect(performance.now() - begunMs).toBeLessThan(handlerMs + SOON_MS);
    });
  });
});

describe('a long poll', () => {
  async function withPoll(settings = {}, options: Parameters<typeof take>[2] = {}) {
    const cluster = await withQueue(0, settings);
    const on = await leaderOf(cluster);
    const poll = take(cluster, A, { on, waitMs: 500, ...options });
    await cluster.time.advance(50);
    return { cluster, on, poll };
  }

  test('shares the jobs of a round with other polls', async () => {
    const { cluster, on, poll } = await withPoll();
    const other = take(cluster, B, { on, waitMs: 500 });
    await cluster.time.advance(50);
    const rounds = recordRounds();
    await cluster.wait(append(cluster, 'mails', ['a', 'b', 'c']));
    expect(await cluster.wait(Promise.all([poll, other]))).toMatchObject([{ values: ['a', 'b'] }, { values: ['c'] }]);
    expect(rounds).toEqual(['batch+control']);
  });

  test.each([
    [{ paused: true }, {}, []],
    [{ concurrency: 1 }, {}, ['a']],
    [{}, { max: 1 }, ['a']],
    [{}, { bytesMax: 1 }, ['a']],
  ])('respects the settings %o and the limits %o', async (settings, limits, values) => {
    const { cluster, on, poll } = await withPoll(settings, limits);
    await cluster.wait(Promise.all(['a', 'b'].map((value) => append(cluster, 'mails', [value], { on }))));
    expect((await cluster.wait(poll)).values).toEqual(values);
  });

  test('gets no lease for a duplicate or a refused batch', async () => {
    const { cluster, on, poll } = await withPoll();
    const send = (sequence: number) => append(cluster, 'mails', ['a'], { on, producer: { id: A, epoch: 0, sequence } });
    expect(await cluster.wait(Promise.allSettled([send(0), send(0), send(7)]))).toMatchObject([
      { status: 'fulfilled' },
      { status: 'fulfilled' },
      { status: 'rejected' },
    ]);
    expect((await cluster.wait(poll)).taken).toMatchObject([{ first: 0, last: 0 }]);
  });

  test('gets no job from a round that is lost', async () => {
    const { cluster, on, poll } = await withPoll();
    const others = THREE.filter((id) => id !== on);
    for (const id of others) cluster.disconnect(on, id);
    void append(cluster, 'mails', ['lost'], { on, timeoutMs: 100 });
    await expect(cluster.wait(poll)).rejects.toMatchObject({ retriable: true });
    await cluster.time.advance(3_000);
    await cluster.wait(append(cluster, 'mails', ['kept'], { on: others[0]! }));
    const next = await cluster.wait(take(cluster, B, { on: others[0]! }));
    expect(next).toMatchObject({ values: ['kept'], taken: [{ first: 0, deliveries: 1 }] });
  });
});

test.each([
  ['waits on an empty queue', 1, { mayDefer: true }, 0],
  ['does not wait without the flag, as from older and HTTP workers', 1, {}, 1],
  ['does not wait while the queue has jobs', 2, { mayDefer: true }, 1],
  ['does not wait if the worker has no free handler', 1, { mayDefer: true, max: 0 }, 1],
  ['does not wait if the worker leaves', 1, { mayDefer: true, isLeaving: true }, 1],
])('an acknowledgment %s', async (_, jobs, options, roundsAtOnce) => {
  const cluster = await withQueue(jobs);
  const on = await leaderOf(cluster);
  const { taken } = await cluster.wait(take(cluster, A, { on, max: 1 }));
  const rounds = recordRounds();
  const answer = take(cluster, A, { on, settle: acked(taken), waitMs: 20, ...options });
  await cluster.time.advance(SOON_MS);
  expect(rounds).toHaveLength(roundsAtOnce);
  await cluster.wait(answer);
  expect(rounds).toEqual(['control']);
});
