/** Every option that BullMQ declares is honored or refused, or cannot change a result. A new one fails this test. */
// @module-tag slow
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type JobsOptions, Worker } from 'bullmq';
import { expect, test } from 'vitest';
import { createBackendFactory } from '../../../src/bullmq/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { Application } from '../scenarios/application.ts';
import { declaredOptions } from './options.ts';

const under = (parent: string, names: string): string[] => names.split(' ').map((name) => `${parent}.${name}`);
const ofAll = (names: string): string[] => ['queue', 'worker', 'events'].flatMap((kind) => under(kind, names));
const ofRemovals = (names: string): string[] =>
  ['job', 'worker'].flatMap((kind) => under(kind, 'removeOnComplete removeOnFail')).flatMap((one) => under(one, names));

/** The back end applies these options, and a test of this folder passes each one. */
const HONORED = [
  ...ofAll('connection prefix'),
  ...ofRemovals('age count'),
  'queue.streams.events.maxLen',
  'events.lastEventId',
  ...under(
    'worker',
    'name concurrency lockDuration maxStalledCount limiter.max limiter.duration metrics.maxDataPoints',
  ),
  ...under('job', 'timestamp priority delay attempts keepLogs jobId'),
  ...under('job.deduplication', 'id ttl extend replace keepLastIfActive'),
  ...under('repeat', 'every offset startDate endDate limit pattern tz'),
];

/** BullMQ applies these options itself, before or after it calls any back end. */
const APPLIED_BY_BULLMQ = [
  ...under('queue', 'defaultJobOptions jobsAddedMetricAttributes skipMetasUpdate telemetry'),
  ...under('queue.settings', 'repeatStrategy repeatKeyHashAlgorithm'),
  ...under('worker', 'autorun maxStartedAttempts skipLockRenewal lockRenewTime runRetryDelay telemetry'),
  ...under('worker', 'useWorkerThreads workerForkOptions workerThreadsOptions'),
  ...under('worker.settings', 'backoffStrategy repeatStrategy repeatKeyHashAlgorithm'),
  'events.autorun',
  ...under(
    'job',
    'backoff.type backoff.delay backoff.jitter stackTraceLimit sizeLimit telemetry repeatJobKey prevMillis',
  ),
  ...under('repeat', 'immediately key jobId prevMillis'),
];

/** A value of each option that the back end refuses. */
const REFUSED: Readonly<Record<string, object>> = {
  'worker.skipStalledCheck': { skipStalledCheck: true },
  'job.lifo': { lifo: true },
  'job.parent': { parent: { id: '1', queue: 'bull:other' } },
  'job.deduplication.reschedule': { deduplication: { id: 'a', reschedule: true } },
};

const WITHOUT_EFFECT: Readonly<Record<string, readonly string[]>> = {
  'It concerns the connection to Redis.': ofAll('blockingConnection skipVersionCheck skipWaitingForReady'),
  'It only sets how often BullMQ asks.': [
    ...under('worker', 'drainDelay stalledInterval maximumRateLimitDelay'),
    'events.blockingTimeout',
  ],
  'It only spreads the removal of expired jobs over time.': ofRemovals('limit'),
  'It needs a parent, which is refused.': [
    ...under('job', 'failParentOnFailure continueParentOnFailure ignoreDependencyOnFailure removeDependencyOnFailure'),
  ],
};

test('each declared option has one verdict', () => {
  const judged = [...HONORED, ...APPLIED_BY_BULLMQ, ...Object.keys(REFUSED), ...Object.values(WITHOUT_EFFECT).flat()];
  expect(declaredOptions().sort()).toEqual(judged.sort());
});

test('a test passes each honored option', () => {
  const folder = join(import.meta.dirname, '..');
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) =>
    /^(?!declared).*\.ts$/.test(name),
  );
  const code = files.map((name) => readFileSync(join(folder, name), 'utf8')).join();
  expect(HONORED.filter((path) => !new RegExp(`\\b${path.split('.').at(-1)}(:| })`).test(code))).toEqual([]);
});

test.for(Object.entries(REFUSED))('%s is refused', async ([path, options]) => {
  await using broker = await testBroker();
  const factory = createBackendFactory(broker.client());
  await using app = new Application('mails', () => factory);
  const use = async (): Promise<unknown> =>
    path.startsWith('job.')
      ? await app.queue.add('a', {}, options as JobsOptions)
      : new Worker('mails', null, { connection: {}, ...options }, factory);
  const message = expect.stringContaining(path.split('.').at(-1)!);
  await expect(use()).rejects.toMatchObject({ code: 'UNSUPPORTED', message });
});
