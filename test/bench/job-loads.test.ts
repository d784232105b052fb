/** The loads of job queues, on a queue in memory and a fake clock. */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { arriving, busyShare, looping, oneAtATime, type Span } from '../../bench/peers/job-loads.ts';
import type { JobQueue, JobValue } from '../../bench/peers/peer.ts';
import { Schedule } from '../../bench/schedule.ts';

const ADD_MS = 2;
const RUN_MS = 1;
const DRAIN_MS = 100;

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Acknowledges a call after ADD_MS, and runs one job every RUN_MS. */
class FakeQueue implements JobQueue {
  readonly clients = new Set<number>();
  waitingMax = 0;
  ran = 0;
  readonly #waiting: JobValue[] = [];
  readonly #store: (job: JobValue) => JobValue[];
  #timer: NodeJS.Timeout | undefined;

  constructor(store: (job: JobValue) => JobValue[] = (job) => [job]) {
    this.#store = store;
  }

  add(job: JobValue, client: number): Promise<void> {
    this.clients.add(client);
    return this.addAll([job]);
  }

  async addAll(jobs: readonly JobValue[]): Promise<void> {
    await sleep(ADD_MS);
    this.waitingMax = Math.max(this.waitingMax, this.#waiting.push(...jobs.flatMap(this.#store)));
  }

  async work(handler: (job: JobValue) => unknown): Promise<void> {
    this.#timer = setInterval(() => {
      for (const job of this.#waiting.splice(0, 1)) {
        this.ran++;
        handler(job);
      }
    }, RUN_MS);
  }

  drain(): Promise<void> {
    clearInterval(this.#timer);
    return sleep(DRAIN_MS);
  }

  async remove(): Promise<void> {}
}

/** Advances the clock until `running` has ended. */
async function finish<T>(running: Promise<T>): Promise<T> {
  let hasEnded = false;
  const end = (): void => {
    hasEnded = true;
  };
  running.then(end, end);
  while (!hasEnded) await vi.advanceTimersByTimeAsync(100);
  return running;
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'performance'] });
});
afterEach(() => {
  vi.useRealTimers();
});

describe('looping callers', () => {
  test("pause at the backlog, and count the worker's rate until the last acknowledgment", async () => {
    const queue = new FakeQueue();
    const { records, seconds } = await finish(looping(queue, { callers: 10, backlog: 20, until: { jobs: 200 } }));
    expect([records, queue.ran]).toEqual([200, 200]);
    expect(queue.waitingMax).toBeLessThanOrEqual(20);
    expect(seconds).toBeCloseTo((200 * RUN_MS + DRAIN_MS) / 1_000, 2);
  });

  test('add lists until the time is up', async () => {
    const queue = new FakeQueue();
    const { records } = await finish(looping(queue, { callers: 2, list: 7, backlog: 20, until: { seconds: 0.1 } }));
    expect([records % 7, records]).toEqual([0, queue.ran]);
    expect(records).toBeGreaterThan(90);
  });

  test('spread over their clients', async () => {
    const queue = new FakeQueue();
    await finish(looping(queue, { callers: 4, clients: 3, backlog: 20, until: { jobs: 8 } }));
    expect([...queue.clients]).toEqual([0, 1, 2]);
  });
});

test.each<[string, (job: JobValue) => JobValue[]]>([
  ['lost', (job) => (job.n === 1 ? [] : [job])],
  ['damaged', (job) => [job.n === 1 ? { ...job, text: '' } : job]],
  ['replaced by a repeat of another', (job) => [job.n === 1 ? { ...job, n: 0 } : job]],
])('a load fails if a job is %s', async (_, store) => {
  const queue = new FakeQueue(store);
  const failing = expect(oneAtATime(queue, { jobs: 3 })).rejects.toThrow('2 of 3 records were settled');
  await vi.advanceTimersByTimeAsync(100);
  void queue.drain();
  await finish(failing);
});

test('one call at a time measures the calls alone', async () => {
  expect(await finish(oneAtATime(new FakeQueue(), { jobs: 5 }))).toMatchObject({ count: 5, min: ADD_MS, max: ADD_MS });
  expect(await finish(oneAtATime(new FakeQueue(), { seconds: 0.1 }))).toMatchObject({ count: 100 / ADD_MS });
});

test('arrivals use every client, and count from the planned time, so that a queue that falls behind shows', async () => {
  const queue = new FakeQueue();
  const { count, max } = await finish(arriving(queue, { clients: 3, perSecond: 10_000, jobs: 300 }));
  expect([count, queue.clients.size]).toEqual([270, 3]);
  expect(max).toBeGreaterThan(200 * RUN_MS);
});

test('a random schedule has the given rate, and gaps of all sizes', async () => {
  const schedule = new Schedule(10_000, 'random');
  await finish(schedule.run(5_000, async () => undefined));
  const gaps = Array.from({ length: 4_999 }, (_, n) => schedule.dueMs(n + 1) - schedule.dueMs(n));
  // Both bounds are about seven standard deviations wide. Of exponential gaps, 1/e exceed the mean.
  expect(gaps.reduce((sum, gap) => sum + gap) / 1_000).toBeCloseTo(0.5, 1);
  expect(gaps.filter((gap) => gap > 0.1).length / gaps.length).toBeCloseTo(1 / Math.E, 1);
});

test('the busy share leaves out the ramp and the end of the backlog', () => {
  const steady = Array.from({ length: 9 }, (_, n): Span => [1_000 + 40 * n, 1_020 + 40 * n]);
  expect(busyShare([[0, 20], ...steady], 1)).toBe(0.5);
  expect(busyShare([[0, 20], ...steady], 2)).toBe(0.25);
});
