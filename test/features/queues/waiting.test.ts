/** Jobs that wait for an answer, on simulated nodes. */

import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { REQUEST_MS } from '../../../src/broker/leaders/leader-requests.ts';
import { awaitedIn } from '../../../src/features/queues/jobs/intents.ts';
import { AnswerWatcher } from '../../../src/features/queues/leader/workers/answer-watcher.ts';
import { Queue } from '../../../src/features/queues/machine/queue.ts';
import {
  type JobList,
  type JobSettlement,
  LogError,
  type TakenRange,
  waitingReasonOf,
} from '../../../src/protocol/index.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { rewriteCommands } from './earlier/commands.ts';
import { A, B, leaderOf, take, withQueue } from './workers.ts';

afterEach(crashAll);

type How = Omit<JobSettlement, 'first' | 'last' | 'grant'>;

const DELAY_MS = 10_000;
/** The settlement of a wait that also ends after its delay. */
const pollingFor = (...names: string[]): How => ({ how: 'return', delayMs: DELAY_MS, reason: waitingReasonOf(names) });
const waitingFor = (...names: string[]): How => ({ ...pollingFor(...names), isUntilAnswered: true });

class Scene {
  readonly cluster: SimCluster;
  readonly job: string;
  /** The node that gets the requests. */
  on = 'n1';

  constructor(cluster: SimCluster, job: string) {
    this.cluster = cluster;
    this.job = job;
  }

  static async create(): Promise<Scene> {
    const cluster = await withQueue(1);
    await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'mails.steps', streams: true }));
    const fields = { topic: 'mails', queue: 'send', state: 'waiting' } as const;
    const { jobs } = (await cluster.wait(cluster.broker('n1').run('listJobs', fields))) as JobList;
    return new Scene(cluster, jobs[0]!.job);
  }

  run(name: string, fields: object): Promise<object> {
    return this.cluster.wait(this.cluster.broker(this.on).run(name, { topic: 'mails', queue: 'send', ...fields }));
  }

  answer(name: string): Promise<object> {
    return this.run('answerJob', { job: this.job, name, value: true });
  }

  async take(): Promise<readonly TakenRange[]> {
    return (await this.cluster.wait(take(this.cluster, A, { on: this.on }))).taken;
  }

  async settle(taken: readonly TakenRange[], how: How): Promise<void> {
    expect(taken).toHaveLength(1);
    const settle = taken.map(({ first, last, grant }) => ({ first, last, grant, ...how }));
    await this.cluster.wait(take(this.cluster, A, { on: this.on, settle, max: 0 }));
  }

  /** Takes the job, and settles it. */
  async attempt(how: How): Promise<void> {
    await this.settle(await this.take(), how);
  }

  async stateAfter(ms: number): Promise<string | undefined> {
    await this.cluster.time.advance(ms);
    for (const state of ['waiting', 'postponed']) {
      if (((await this.run('listJobs', { state })) as JobList).jobs.length > 0) return state;
    }
    return undefined;
  }

  async restartLeader(): Promise<void> {
    const leader = await leaderOf(this.cluster);
    await this.cluster.crash(leader);
    await this.cluster.start(leader);
    await this.cluster.ready();
  }
}

describe('a waiting job', () => {
  test('is woken by an answer to any of its names and by nothing else, also after an election', {
    tags: 'slow',
  }, async () => {
    const scene = await Scene.create();
    await scene.attempt(waitingFor('approved', 'canceled'));
    const { jobs } = (await scene.run('listJobs', { state: 'postponed' })) as JobList;
    expect(jobs.map(({ error, dueMs }) => [error, dueMs])).toEqual([['waits for "approved", "canceled"', undefined]]);
    await scene.restartLeader();
    await scene.answer('other');
    expect(await scene.stateAfter(2 * DELAY_MS)).toBe('postponed');
    await scene.answer('canceled');
    expect(await scene.take()).toMatchObject([{ deliveries: 1 }]);
  });

  test('is woken by an answer that came long before its attempt ended', { tags: 'slow' }, async () => {
    const scene = await Scene.create();
    await scene.run('setQueue', { holdMs: 60_000 });
    const taken = await scene.take();
    await scene.answer('approved');
    await scene.cluster.time.advance(8_000);
    await scene.settle(taken, waitingFor('approved'));
    expect(await scene.stateAfter(100)).toBe('waiting');
  });

  test('is woken within seconds by an answer whose node fails after storing it', { tags: 'slow' }, async () => {
    const scene = await Scene.create();
    await scene.attempt(waitingFor('approved'));
    const report = vi.spyOn(AnswerWatcher.prototype, 'answered').mockRejectedValue(new LogError('TIMEOUT'));
    onTestFinished(() => report.mockRestore());
    await expect(scene.answer('approved')).rejects.toMatchObject({ code: 'TIMEOUT' });
    expect(await scene.stateAfter(2_000)).toBe('waiting');
  });

  test('without isUntilAnswered keeps its delay, and is woken by its answer', async () => {
    const scene = await Scene.create();
    await scene.attempt(waitingFor('first'));
    await scene.answer('first');
    await scene.attempt(pollingFor('second'));
    expect(await scene.stateAfter(DELAY_MS)).toBe('waiting');
    await scene.attempt(pollingFor('second'));
    await scene.answer('second');
    expect(await scene.stateAfter(0)).toBe('waiting');
  });

  test('that was stored below level 10 keeps its delay, and is woken by its answer alone', {
    tags: 'slow',
  }, async () => {
    rewriteCommands((command) => {
      if (command.kind !== 'settle' || command.settlement.kind !== 'await') return command;
      const { error, worker } = command.settlement;
      return { ...command, settlement: { kind: 'wait', dueMs: scene.cluster.time.nowMs + DELAY_MS, error, worker } };
    });
    const scene = await Scene.create();
    await scene.attempt(waitingFor('approved'));
    expect(await scene.stateAfter(DELAY_MS)).toBe('waiting');
    // The note of the wait must not outlive it.
    await scene.attempt({ how: 'return', delayMs: DELAY_MS });
    await scene.answer('early');
    expect(await scene.stateAfter(DELAY_MS / 2)).toBe('postponed');
    await scene.cluster.time.advance(DELAY_MS);
    await scene.attempt(waitingFor('approved'));
    await scene.answer('other');
    expect(await scene.stateAfter(100)).toBe('postponed');
    await scene.answer('approved');
    expect(await scene.stateAfter(0)).toBe('waiting');
  });
});

test.each([waitingReasonOf(['approved']), 'sleeps in "pause"'])(
  'a job that %s is due at its timeout, also after an election',
  { tags: 'slow' },
  async (reason) => {
    const scene = await Scene.create();
    await scene.attempt({ ...waitingFor(), reason, delayMs: 1_000, timeoutMs: 2 * DELAY_MS });
    await scene.restartLeader();
    expect(await scene.stateAfter(2_000)).toBe('postponed');
    expect(await scene.stateAfter(2 * DELAY_MS)).toBe('waiting');
  },
);

test.each<How['how']>(['retry', 'return'])(
  'the delay of a %s keeps its length when all clocks are set back',
  { tags: 'slow' },
  async (how) => {
    const scene = await Scene.create();
    await scene.attempt({ how, delayMs: DELAY_MS });
    for (const id of ['n1', 'n2', 'n3']) scene.cluster.node(id).life.skewMs = -3_600_000;
    expect(await scene.stateAfter(DELAY_MS - 1_000)).toBe('postponed');
    await scene.cluster.time.advance(2_000);
    expect(await scene.take()).toHaveLength(1);
  },
);

test("a job comes with its leader's time, also through a node whose clock lags", { tags: 'slow' }, async () => {
  const cluster = await withQueue(1);
  const leader = await leaderOf(cluster);
  const on = leader === 'n1' ? 'n2' : 'n1';
  // The other nodes tolerate this difference, so they do not outvote the clock.
  cluster.node(on).life.skewMs = -5_000;
  const sentMs = cluster.time.nowMs;
  const asked = { held: [], settle: [], recordsMax: 1, bytesMax: 1_000_000, waitMs: 500, isLeaving: false };
  const request = { topic: { name: 'mails' }, partition: 0, queue: 'send', worker: A, ...asked };
  const { nowMs } = await cluster.wait(cluster.broker(on).take(request));
  expect(nowMs).toBeGreaterThanOrEqual(Math.floor(sentMs));
});

test.each<[string, How]>([
  ['postponement', { how: 'return', delayMs: 60_000 }],
  ['retry delay', { how: 'retry', delayMs: 60_000, reason: 'no connection' }],
])('an answer does not end a %s that follows a wait for it', { tags: 'slow' }, async (_, how) => {
  const scene = await Scene.create();
  await scene.attempt(pollingFor('approved'));
  await scene.cluster.time.advance(DELAY_MS);
  await scene.attempt(how);
  await scene.answer('approved');
  expect(await scene.stateAfter(6_000)).toBe('postponed');
});

test('a prefetched job that kills each of its workers begins once more than maxDeliveries, at most', {
  tags: 'slow',
}, async () => {
  const cluster = await withQueue(2, { maxDeliveries: 4 });
  let begun = 0;
  for (let round = 0; round < 12; round += 1) {
    const { values } = await cluster.wait(take(cluster, round % 2 === 0 ? A : B, { max: 4, ahead: 3 }));
    if (values.includes('m1')) begun += 1;
    await cluster.time.advance(3_000);
  }
  expect(begun).toBe(5);
  const dead = cluster.broker('n1').run('listJobs', { topic: 'mails', queue: 'send', state: 'dead' });
  expect((await cluster.wait(dead)).jobs).toHaveLength(2);
});

describe('the sweep', () => {
  const HOUR_MS = 3_600_000;

  function sweepOf(jobs: number, hasAnswer: (offset: number) => Promise<boolean>) {
    const queue = new Queue('q', 1, 0);
    const wait = (first: number, last = first): void => {
      queue.take(A, [{ first, last, keyHash: 0, after: -1 }], 0, 1);
      queue.settle([{ first, last }], 1, { kind: 'await', dueMs: 9e12, error: '', worker: '', names: ['a'] });
    };
    wait(0, jobs - 1);
    const woken: number[] = [];
    let nowMs = 0;
    const env = { clock: { monotonicMs: () => nowMs }, logger: { debug: vi.fn() } } as never;
    const wake = async (offset: number): Promise<void> => {
      woken.push(offset);
      queue.reopen([{ first: offset, last: offset }], queue, 2, 0);
    };
    const waiting = new AnswerWatcher({ env, queue: () => queue, hasAnswer, wake });
    const tick = async (times: number, ms = 250): Promise<void> => {
      for (let time = 0; time < times; time += 1) {
        nowMs += ms;
        waiting.tick();
        await new Promise((resolve) => setImmediate(resolve));
      }
    };
    return { waiting, woken, wait, tick };
  }

  test('finds answers that nobody announced: at once on a new leader, soon after, and then every hour', async () => {
    const answered = new Set([3]);
    const { woken, tick } = sweepOf(200, async (offset) => answered.has(offset));
    await tick(5);
    answered.add(150);
    await tick(5);
    expect(woken).toEqual([3]);
    await tick(1, 2 * REQUEST_MS);
    await tick(5);
    answered.add(7);
    await tick(5, 2 * REQUEST_MS);
    expect(woken).toEqual([3, 150]);
    await tick(1, HOUR_MS);
    await tick(5);
    expect(woken).toEqual([3, 150, 7]);
  });

  test('repeats a read that failed during an outage', async () => {
    const hasAnswer = vi.fn(async () => true).mockRejectedValueOnce(new LogError('NOT_LEADER'));
    const { woken, tick } = sweepOf(1, hasAnswer);
    await tick(2);
    expect(woken).toEqual([0]);
  });

  test.each([1, 120])('continues while the reads of %i jobs keep failing, and repeats those', async (failing) => {
    let isDown = true;
    const { woken, tick } = sweepOf(300, async (offset) => {
      if (isDown && offset >= 300 - failing) throw new LogError('NOT_LEADER');
      return true;
    });
    await tick(10);
    expect(woken).toHaveLength(300 - failing);
    isDown = false;
    await tick(5);
    expect(woken).toHaveLength(300);
  });

  test('does not run a job in a loop whose worker finds no value in the answer', async () => {
    const { waiting, woken, wait, tick } = sweepOf(1, async () => true);
    await tick(1);
    wait(0);
    waiting.began(0);
    await tick(5);
    expect(woken).toEqual([0]);
  });
});

test('the names of a wait survive its reason, and other reasons have none', () => {
  const names = ['a", "b', 'back\\slash', 'line\nbreak\u0001\u007f', 'größe 🙂'];
  expect(awaitedIn(waitingReasonOf(names))).toEqual(names);
  expect(awaitedIn('waits for "whole", "cut of')).toEqual(['whole']);
  expect(awaitedIn('waits for "\\x"')).toEqual([]);
  expect(awaitedIn('no file "a"')).toEqual([]);
});
