/** Compares each form of each option and argument, in a short sequence of calls in which its value has an effect. */

import { test } from 'vitest';
import { HOUR_MS, LOCK_MS, TOKEN } from '../scenarios/application.ts';
import { type Call, variantsOf } from './calls.ts';
import { compare } from './compare.ts';
import { startSides } from './sides.ts';

/** Only the values of the call in the middle take other forms. */
type Script = readonly [before: Call[], varied: Call, after: Call[]];

const TOMORROW_MS = Date.now() + 24 * HOUR_MS;
/** A day about half a year from now. */
const YEARLY = `0 0 1 ${((new Date().getMonth() + 6) % 12) + 1} *`;

const queue = (method: string, ...args: unknown[]): Call => ['queue', method, ...args];
const job = (method: string, ...args: unknown[]): Call => ['job', method, '#a', ...args];
const add = (name: string, opts = {}): Call => queue('add', name, {}, opts);
const take = (options = {}): Call => ['worker', 'take', options];
const complete = (name: string): Call => ['job', 'moveToCompleted', `#${name}`, 'done', TOKEN, false];
const fail = (name: string): Call => ['job', 'moveToFailed', `#${name}`, 'broken', TOKEN];
const upsert = (repeat: object, opts = {}): Call => queue('upsertJobScheduler', 's1', repeat, { opts });

const THREE = [
  queue(
    'addBulk',
    ['a', 'b', 'c'].map((name) => ({ name, data: {} })),
  ),
];
const ACTIVE = [add('a'), take()];
const DELAYED = [add('a', { delay: HOUR_MS })];
const FAILED = [...ACTIVE, fail('a')];
const LOGS = [job('log', 'x'), job('log', 'y'), job('log', 'z')];
const READ_LOGS = queue('getJobLogs', '#a');
const TWO_FAILURES = [take(), fail('a'), job('promote'), take(), fail('a')];
const TWO_RUNS = [queue('promoteJobs'), take(), queue('promoteJobs'), take()];
const LIMITER = { limiter: { max: 2, duration: HOUR_MS } };
const DEDUPLICATED = { deduplication: { id: 'd1' } };

function retention(option: string, end: typeof fail): Script[] {
  const first = [...ACTIVE, end('a')];
  const byJob = [true, false, 1, { count: 1 }, { age: 3_600, limit: 5 }];
  return [
    ...byJob.map((keep): Script => [first, add('b', { [option]: keep }), [take(), end('b')]]),
    [[...first, add('b')], take({ [option]: { count: 1, age: 3_600 } }), [end('b')]],
  ];
}

const SCRIPTS: Readonly<Record<string, readonly Script[]>> = {
  'job options': [
    [[], add('a', { delay: HOUR_MS, timestamp: TOMORROW_MS }), [job('promote'), take()]],
    [[add('a', { priority: 3 })], add('b', { priority: 2, lifo: false, delay: 0, sizeLimit: 100 }), [take()]],
    [[add('a', { jobId: 'i1' })], add('b', { jobId: 'i1' }), [take()]],
    [[], add('a', { attempts: 2, backoff: HOUR_MS, stackTraceLimit: 1 }), TWO_FAILURES],
    [[], add('a', { attempts: 3, backoff: { type: 'fixed', delay: HOUR_MS } }), TWO_FAILURES],
    [[], add('a', { attempts: 3, backoff: { type: 'exponential', delay: HOUR_MS, jitter: 0 } }), TWO_FAILURES],
    [[], add('a', { keepLogs: 2 }), [...LOGS, READ_LOGS]],
  ],
  retention: [...retention('removeOnComplete', complete), ...retention('removeOnFail', fail)],
  deduplication: [
    [[add('a', { deduplication: { id: 'd1', ttl: HOUR_MS } })], job('remove', { removeChildren: true }), []],
    [[], add('a', { deduplication: { id: 'd1', ttl: HOUR_MS } }), [take(), complete('a'), add('b', DEDUPLICATED)]],
    [[], add('a', { ...DEDUPLICATED, jobId: 'i1' }), [add('b', DEDUPLICATED), add('c', { jobId: 'i1' }), take()]],
    [
      [add('a', { ...DEDUPLICATED, delay: HOUR_MS })],
      add('b', { deduplication: { id: 'd1', ttl: HOUR_MS, extend: true, replace: true }, delay: HOUR_MS }),
      [],
    ],
    [
      [add('a', { deduplication: { id: 'd1', keepLastIfActive: true } }), take()],
      add('b', { deduplication: { id: 'd1', keepLastIfActive: true, reschedule: false } }),
      [complete('a'), take()],
    ],
  ],
  'worker options': [
    [THREE, take({ name: 'w', concurrency: 1, lockDuration: LOCK_MS, lockRenewTime: LOCK_MS }), [complete('a')]],
    [THREE, take({ maxStalledCount: 1, stalledInterval: HOUR_MS, drainDelay: 1, runRetryDelay: 1 }), []],
    [THREE, take({ skipStalledCheck: false, skipLockRenewal: true, maximumRateLimitDelay: 1 }), []],
    [[add('a', { attempts: 2 })], take({ maxStartedAttempts: 1, metrics: { maxDataPoints: 5 } }), [fail('a')]],
    [THREE, take(LIMITER), [take(LIMITER), take(LIMITER), queue('getRateLimitTtl')]],
    [[...THREE, take(LIMITER), take(LIMITER)], take(LIMITER), []],
  ],
  schedulers: [
    [[], upsert({ every: 2 * HOUR_MS, limit: 2 }), TWO_RUNS],
    [[], upsert({ every: HOUR_MS, startDate: TOMORROW_MS, endDate: 2 * TOMORROW_MS, offset: 5 }), TWO_RUNS],
    [[], upsert({ pattern: YEARLY, tz: 'Asia/Tokyo', immediately: false }), TWO_RUNS],
    [[upsert({ every: HOUR_MS }), take()], upsert({ every: HOUR_MS }, { priority: 1, attempts: 2 }), TWO_RUNS],
    [[], upsert({ every: HOUR_MS }, DEDUPLICATED), TWO_RUNS],
    [[upsert({ pattern: YEARLY })], queue('getJobSchedulers', 0, 1, true), []],
  ],
  'methods of a job': [
    [DELAYED, job('changeDelay', 2 * HOUR_MS), [job('promote'), take()]],
    [ACTIVE, job('changePriority', { priority: 2, lifo: false }), [complete('a')]],
    [ACTIVE, job('extendLock', TOKEN, LOCK_MS), [complete('a')]],
    [ACTIVE, job('moveToDelayed', TOMORROW_MS, TOKEN), []],
    [ACTIVE, job('moveToCompleted', 1, TOKEN, false), []],
    [ACTIVE, job('updateProgress', 50), []],
    [ACTIVE, job('updateData', 1), []],
    [ACTIVE, job('log', 1), [READ_LOGS]],
    [FAILED, job('retry', 'failed', { resetAttemptsMade: true, resetAttemptsStarted: false }), [take()]],
    [[add('a'), ...LOGS], job('clearLogs', 1), [READ_LOGS]],
  ],
  'methods of a queue': [
    [THREE, queue('getJobs', 'waiting', 1, 1, false), []],
    [[add('a'), ...LOGS], queue('getJobLogs', '#a', 1, 1, false), []],
    [[add('a'), ...LOGS], queue('addJobLog', '#a', 'w', 2), [READ_LOGS]],
    [[add('a', { priority: 2 }), add('b')], queue('getCountsPerPriority', [0, 2]), []],
    [DELAYED, queue('getDelayedCount', TOMORROW_MS), []],
    [[], queue('getMetrics', 'completed', 0, 1), []],
    [THREE, queue('clean', 0, 2, 'wait'), []],
    [DELAYED, queue('drain', false), []],
    [DELAYED, queue('promoteJobs', { count: 5 }), []],
    [FAILED, queue('retryJobs', { count: 5, timestamp: TOMORROW_MS }), []],
    [ACTIVE, queue('obliterate', { force: false, count: 5 }), []],
    [THREE, queue('setGlobalConcurrency', 1), [queue('getGlobalConcurrency'), take(), take(), queue('isMaxed')]],
    [THREE, queue('setGlobalRateLimit', 1, HOUR_MS), [queue('getGlobalRateLimit'), take(), take()]],
    [THREE, queue('rateLimit', HOUR_MS), [take(LIMITER), queue('getRateLimitTtl')]],
    [[...THREE, take(LIMITER)], queue('getRateLimitTtl', 2), []],
  ],
};

test.for(Object.entries(SCRIPTS))('%s: each value works the same in each form', async ([, scripts], context) => {
  const sides = await startSides(context);
  const sequences = scripts.flatMap(([before, varied, after]) =>
    [varied, ...variantsOf(varied)].map((call) => [...before, call, ...after]),
  );
  for (const [at, calls] of sequences.entries()) await compare(sides, `script-${at}`, () => calls.shift());
});
