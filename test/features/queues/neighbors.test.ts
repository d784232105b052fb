/** One key or queue at a limit leaves the others their turns, leases and results. See docs/sizing.md. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import type { QueueLimits } from '../../../src/features/queues/leader/limits.ts';
import { countOf } from '../../../src/features/queues/machine/index.ts';
import { DROPPED_RANGES_MAX } from '../../../src/features/queues/machine/outcomes.ts';
import { type JobBlocker, type JobSettlement, QUEUES_PER_TOPIC_MAX } from '../../../src/protocol/index.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { COARSE_TICKS } from '../support/node-options.ts';
import { appendTo, describeQueue, PLACE } from './dead-letters/support/queue-cluster.ts';
import { A, B, changeLeader, leaderOf, take, withQueue } from './workers.ts';

const DAY_MS = 86_400_000;
type Outcome = Pick<JobSettlement, 'how' | 'delayMs' | 'reason'>;
const ACK: Outcome = { how: 'ack' };
const POSTPONE: Outcome = { how: 'return', delayMs: DAY_MS };
const REJECT: Outcome = { how: 'reject', reason: 'broken' };

function queueWith(settings: object, limits: Partial<QueueLimits> = {}, nodes = ['n1']): Promise<SimCluster> {
  const queueLimits = new Map([['mails', limits]]);
  return withQueue(0, { holdMs: 600_000, ...settings }, { ...COARSE_TICKS, queueLimits }, nodes);
}

/** Appends one batch. Each letter is the key and the value of a job. */
function append(cluster: SimCluster, letters: string): Promise<void> {
  const records = [...letters].map((letter) => ({ key: Buffer.from(letter), value: Buffer.from(letter) }));
  return appendTo(cluster, 'mails', records);
}

/** Runs jobs until none is left to start. @returns their keys, and their offsets. */
async function work(
  cluster: SimCluster,
  outcomeOf: (key: string) => Outcome = () => ACK,
  { max = 10, queue = 'send', jobsMax = Number.POSITIVE_INFINITY } = {},
): Promise<{ readonly keys: string; readonly offsets: readonly number[] }> {
  let keys = '';
  const offsets: number[] = [];
  while (offsets.length < jobsMax) {
    const { taken, values } = await cluster.wait(take(cluster, B, { max, queue, waitMs: 1_500 }));
    if (taken.length === 0) break;
    const jobs = taken.flatMap(({ first, last, grant }) =>
      Array.from({ length: last - first + 1 }, (_, at) => ({ first: first + at, last: first + at, grant })),
    );
    const settle = jobs.map((job, at) => ({ ...job, ...outcomeOf(values[at]!) }));
    await cluster.wait(take(cluster, B, { max: 0, queue, settle }));
    keys += values.join('');
    offsets.push(...jobs.map(({ first }) => first));
  }
  return { keys, offsets };
}

const postponingA = (key: string): Outcome => (key === 'a' ? POSTPONE : ACK);

async function blockersOf(cluster: SimCluster): Promise<readonly (JobBlocker | undefined)[]> {
  const { jobs } = await cluster.wait(cluster.broker('n1').run('listJobs', { ...PLACE, state: 'waiting' }));
  return [...new Set(jobs.map(({ blockedBy }) => blockedBy))];
}

async function dropPostponed(cluster: SimCluster): Promise<void> {
  await cluster.wait(cluster.broker('n1').run('dropJobs', { ...PLACE, state: 'postponed' }));
}

/** What the gauge of a limit shows on the leader, and how often the log has named the queue. */
async function reportOf(cluster: SimCluster, limit: string): Promise<readonly [used: number, warnings: number]> {
  const { metrics, lines } = cluster.node(await leaderOf(cluster));
  const warnings = lines
    .map((line) => JSON.stringify(line))
    .filter((line) => line.includes(limit) && line.includes('send'));
  return [metrics.get(limit)!, warnings.length];
}

function isAscending(offsets: readonly number[]): boolean {
  return offsets.every((offset, at) => at === 0 || offsets[at - 1]! < offset);
}

describe('gaps between delivered jobs', () => {
  test('a blocked key whose 55,000 jobs lie between those of other keys holds back none of them', async () => {
    const cluster = await queueWith({ order: 'key' });
    const records = Array.from({ length: 2_000 }, (_, at) => {
      return { key: Buffer.from(at % 2 === 0 ? 'a' : `${at}`), value: Buffer.from(at % 2 === 0 ? 'a' : 'b') };
    });
    for (let batches = 0; batches < 55; batches += 1) await appendTo(cluster, 'mails', records);
    expect((await work(cluster, postponingA, { max: 1_000 })).offsets).toHaveLength(55_001);
    expect(await blockersOf(cluster)).toEqual(['order']);
  });

  test('delayed jobs stop no runnable key, also beside a blocked one', async () => {
    const cluster = await queueWith({ order: 'key' });
    await cluster.wait(cluster.broker('n1').run('enableStreams', { topic: 'mails' }));
    await cluster.time.advance(2_000);
    await append(cluster, 'a');
    await work(cluster, postponingA);
    const headers = [{ key: 'logdrive-job', value: Buffer.from(`due=${cluster.time.nowMs + DAY_MS}`) }];
    const records = [...'aaaaaaaaaaaabcdef'].flatMap((letter) => [
      { key: Buffer.from(letter), value: Buffer.from(letter) },
      { value: Buffer.from('reminder'), headers },
    ]);
    await appendTo(cluster, 'mails', records);
    expect((await work(cluster)).keys).toBe('bcdef');
  });
});

describe('the read-ahead', () => {
  const LIMITS = { indexed: 400 };

  /** Fills the index with jobs of the key `a`, and appends more of them between those of other keys. */
  async function flood(cluster: SimCluster): Promise<void> {
    for (const letters of ['a'.repeat(400), 'a'.repeat(200), 'aba', 'a'.repeat(200), 'aca']) {
      await append(cluster, letters);
      await cluster.wait(take(cluster, A, { max: 0 }));
      await cluster.time.advance(300);
    }
  }

  test('a blocked key that fills it hides no other key, and later runs all its jobs in order', async () => {
    const cluster = await queueWith({ order: 'key' }, LIMITS);
    await flood(cluster);
    expect((await work(cluster, postponingA)).keys).toBe('abc');
    const { jobs } = await cluster.wait(
      cluster.broker('n1').run('listJobs', { ...PLACE, state: 'waiting', max: 1_000 }),
    );
    expect([jobs[0]!.blockedBy, jobs.at(-1)!.blockedBy]).toEqual(['order', 'read-ahead']);
    expect(await reportOf(cluster, 'QUEUE_INDEXED_MAX')).toEqual([expect.closeTo(1, 1), 1]);
    await dropPostponed(cluster);
    const { offsets } = await work(cluster);
    expect([offsets.length, isAscending(offsets)]).toEqual([803, true]);
  });

  test('a busy key that fills it leaves the other keys their turns', async () => {
    const cluster = await queueWith({ share: 'key' }, LIMITS);
    await flood(cluster);
    const { keys, offsets } = await work(cluster);
    expect([...keys.slice(0, 10)].filter((key) => key !== 'a')).toEqual(['b', 'c']);
    expect([offsets.length, new Set(offsets).size]).toEqual([806, 806]);
  });

  test('passed jobs of a deleted stream do not run', async () => {
    const cluster = await queueWith({ order: 'key' }, LIMITS);
    await cluster.wait(cluster.broker('n1').run('enableStreams', { topic: 'mails' }));
    await cluster.time.advance(2_000);
    await flood(cluster);
    await cluster.wait(cluster.broker('n1').run('deleteStream', { topic: 'mails', stream: 'a' }));
    await cluster.time.advance(1_000);
    const { offsets } = await work(cluster);
    expect(offsets).toEqual([601, 804]);
    expect((await describeQueue(cluster)).partitions[0]!.lag).toBe(0);
  });
});

describe('open jobs', () => {
  test('a key whose jobs keep running leaves the others a reserve, and keeps its own leases', async () => {
    const cluster = await queueWith({ share: 'key' }, { open: 20 }, ['n1', 'n2', 'n3']);
    await append(cluster, 'a'.repeat(30));
    const { taken: held } = await cluster.wait(take(cluster, A, { max: 30, waitMs: 500 }));
    expect(countOf(held)).toBe(20);
    await append(cluster, 'bcb');
    expect((await work(cluster)).keys).toBe('bcb');
    expect(await blockersOf(cluster)).toEqual(['open-limit']);
    expect(await reportOf(cluster, 'QUEUE_OPEN_MAX')).toEqual([1, 1]);
    await changeLeader(cluster);
    await append(cluster, 'd');
    expect((await work(cluster)).keys).toBe('d');
    expect((await cluster.wait(take(cluster, A, { held, max: 0 }))).notHeld).toEqual([]);
  });

  test('the reserve has an end', async () => {
    const cluster = await queueWith({ share: 'key' }, { open: 4 });
    await append(cluster, 'abcdefgh');
    let running = 0;
    for (let requests = 0; requests < 8; requests += 1) {
      running += countOf((await cluster.wait(take(cluster, `${requests}`.repeat(32), { max: 1, waitMs: 500 }))).taken);
    }
    expect([running, await blockersOf(cluster)]).toEqual([5, ['open-limit']]);
  });

  test('a key whose dead letters cannot be written stops neither other keys nor other queues', async () => {
    const cluster = await queueWith({ share: 'key' }, { open: 20 });
    const run = cluster.broker('n1').run.bind(cluster.broker('n1'));
    await cluster.wait(run('createQueue', { topic: 'mails', queue: 'bill', deadLetters: 'bills.dead' }));
    await cluster.wait(run('deleteTopic', { topic: 'mails.dead' }));
    await append(cluster, 'a'.repeat(30));
    expect((await work(cluster, () => REJECT)).keys).toBe('a'.repeat(20));
    await append(cluster, 'b');
    expect((await work(cluster)).keys).toBe('b');
    expect((await work(cluster, () => REJECT, { queue: 'bill' })).keys).toHaveLength(31);
    const { partitions } = await cluster.wait(run('describeQueue', { topic: 'mails', queue: 'bill' }));
    expect(partitions[0]).toMatchObject({ dead: 31, leaving: 0 });
  });

  test('retries of one key, which ignore the limit, do not use up the reserve', async () => {
    const cluster = await queueWith({ share: 'key' }, { open: 20 });
    await append(cluster, 'a'.repeat(40));
    await work(cluster, () => ({ how: 'return', delayMs: 10_000 }));
    await cluster.time.advance(10_000);
    expect(countOf((await cluster.wait(take(cluster, A, { max: 40, waitMs: 500 }))).taken)).toBe(40);
    await append(cluster, 'b');
    expect((await work(cluster)).keys).toBe('b');
  });
});

describe('turns', () => {
  test.each([{}, { concurrency: 1 }, { ratePerSecond: 5 }])(
    'a key with a backlog gets every second free handler, with %o',
    async (settings) => {
      const cluster = await queueWith({ share: 'key', ...settings });
      await append(cluster, `${'a'.repeat(100)}bbb`);
      expect((await work(cluster, () => ACK, { max: 1, jobsMax: 6 })).keys).toBe('ababab');
    },
  );

  test('the due retries of one key do not delay those of another', async () => {
    const cluster = await queueWith({ share: 'key' });
    for (const letters of ['a'.repeat(100), 'bb']) {
      await append(cluster, letters);
      await work(cluster, () => ({ how: 'return', delayMs: 20_000 }));
    }
    await cluster.time.advance(30_000);
    expect((await work(cluster, () => ACK, { max: 1, jobsMax: 4 })).keys).toBe('abab');
  });

  test('jobs of one key that have crashed workers leave the other keys their turns', async () => {
    const cluster = await queueWith({ share: 'key', maxDeliveries: 2, holdMs: 2_000 });
    await append(cluster, 'aaaaa');
    await cluster.wait(take(cluster, A, { waitMs: 500 }));
    await cluster.time.advance(5_000);
    await append(cluster, 'bbb');
    await cluster.time.advance(300);
    expect((await cluster.wait(take(cluster, B))).values.join('')).toBe('abbb');
  });

  test('a queue with a backlog and a full worker leaves another queue its jobs', async () => {
    const cluster = await queueWith({}, { open: 5, workerJobs: 5 });
    await cluster.wait(cluster.broker('n1').run('createQueue', { topic: 'mails', queue: 'bill' }));
    await append(cluster, 'a'.repeat(20));
    expect(countOf((await cluster.wait(take(cluster, B, { waitMs: 500 }))).taken)).toBe(5);
    expect((await work(cluster, () => ACK, { queue: 'bill' })).keys).toHaveLength(20);
    expect(await blockersOf(cluster)).toEqual(['open-limit']);
  });
});

describe('what a queue remembers of its jobs', () => {
  async function firstJobOf(cluster: SimCluster): Promise<typeof PLACE & { readonly job: string }> {
    const { jobs } = await cluster.wait(cluster.broker('n1').run('listJobs', { ...PLACE, state: 'waiting' }));
    return { ...PLACE, job: jobs[0]!.job };
  }

  test('a key with more failures than lists show leaves another key its failed attempt', async () => {
    const cluster = await queueWith({ share: 'key', backoffMs: [DAY_MS] });
    await append(cluster, 'b');
    const job = await firstJobOf(cluster);
    await work(cluster, () => ({ how: 'retry', reason: 'timeout of b' }));
    for (let batches = 0; batches < 11; batches += 1) await append(cluster, 'a'.repeat(1_000));
    await work(cluster, () => ({ how: 'retry', reason: 'outage of a' }), { max: 1_000 });
    expect(JSON.stringify(await cluster.wait(cluster.broker('n1').run('getJob', job)))).toContain('timeout of b');
  });

  test('a key with more dropped ranges than the queue stores leaves another key its history', async () => {
    const cluster = await queueWith({ share: 'key', history: true });
    await append(cluster, 'b');
    const job = await firstJobOf(cluster);
    await work(cluster);
    // The queue tracks the ranges without `history` too, which saves writing 100,000 entries.
    await cluster.wait(cluster.broker('n1').run('setQueue', { ...PLACE, history: false, deadLetters: false }));
    for (let ranges = 0; ranges <= DROPPED_RANGES_MAX; ranges += 1_000) await append(cluster, 'ac'.repeat(1_000));
    await work(cluster, (key) => (key === 'a' ? REJECT : ACK), { max: 1_000 });
    await cluster.wait(cluster.broker('n1').run('setQueue', { ...PLACE, history: true }));
    expect(await cluster.wait(cluster.broker('n1').run('jobResult', job))).toMatchObject({ state: 'completed' });
  });
});

test('a topic with too many queues refuses another one, and the others keep their jobs', async () => {
  const cluster = await queueWith({});
  const create = (queue: string) => cluster.wait(cluster.broker('n1').run('createQueue', { topic: 'mails', queue }));
  for (let queues = 1; queues < QUEUES_PER_TOPIC_MAX; queues += 1) await create(`q${queues}`);
  await expect(create('extra')).rejects.toMatchObject({ message: expect.stringContaining('64 queues') });
  await append(cluster, 'ab');
  expect((await work(cluster)).keys).toBe('ab');
  expect(await reportOf(cluster, 'QUEUES_PER_TOPIC_MAX')).toEqual([1, 0]);
});

describe('a queue without key settings on a topic with streams', () => {
  async function withStreams(): Promise<SimCluster> {
    const cluster = await queueWith({});
    await cluster.wait(cluster.broker('n1').run('enableStreams', { topic: 'mails' }));
    await cluster.time.advance(2_000);
    await append(cluster, 'aaaabcda');
    return cluster;
  }

  test('starts new jobs in log order', async () => {
    expect((await work(await withStreams(), () => ACK, { max: 1 })).keys).toBe('aaaabcda');
  });

  test('starts postponed jobs in the order of their due times', async () => {
    const cluster = await withStreams();
    await work(cluster, () => ({ how: 'return', delayMs: 20_000 }), { max: 1 });
    await cluster.time.advance(30_000);
    expect((await work(cluster, () => ACK, { max: 1 })).keys).toBe('aaaabcda');
  });

  test('serves the keys round robin once it has a key setting', async () => {
    const cluster = await withStreams();
    await cluster.wait(cluster.broker('n1').run('setQueue', { ...PLACE, share: 'key' }));
    expect((await work(cluster, () => ACK, { max: 1 })).keys).toBe('abcdaaaa');
  });
});
