/** Seeded sequences of calls. A draw depends only on the seed and on what Redis has answered. */
import { Prng } from '../../../src/tools/crash-lab/prng.ts';
import { HOUR_MS, LOCK_MS, TOKEN } from '../scenarios/application.ts';
import { type Call, variantsOf } from './calls.ts';
import { compare, type Fault } from './compare.ts';
import { DEDUPLICATION_IDS, STATES, type State, type View } from './driver.ts';
import type { Both, Side } from './sides.ts';

export const GATE_SEEDS: readonly number[] = [1, 2, 3];
const STEPS = 100;
const JOB_IDS = ['i1', 'i2', 'i3'];
const SCHEDULERS = ['s1', 's2'];
const GETTERS = ['count', 'isPaused', 'isMaxed', 'getJobSchedulersCount', 'getGlobalConcurrency', 'getRateLimitTtl'];
const WORKERS = [{}, { name: 'w' }, { removeOnComplete: { count: 2 }, maxStartedAttempts: 2 }];

/** After a known difference, the remaining steps get a new queue. */
export async function compareSeed(sides: Both<Side>, seed: number, fault?: Fault): Promise<void> {
  const random = new Prng(seed);
  let step = 0;
  const next = (view: View): Call | undefined => {
    if (step === STEPS) return undefined;
    step += 1;
    const call = drawCall(random, view, step);
    return random.chance(0.15) ? (random.pick(variantsOf(call)) ?? call) : call;
  };
  while (step < STEPS) await compare(sides, `seed-${seed}-from-${step}`, next, fault);
}

function drawCall(random: Prng, { jobs }: View, step: number): Call {
  const any = <T>(...items: T[]): T => random.pick(items);
  const some = (share: number, options: object): object =>
    Object.fromEntries(Object.entries(options).filter(() => random.chance(share)));
  const all = Object.values(jobs).flat();
  const anyJob = (): string => (random.chance(0.9) && random.pick(all)?.id) || any(...JOB_IDS, `#j${step - 5}`);
  const job = (state: State): string => (random.chance(0.9) && random.pick(jobs[state])?.id) || anyJob();
  const token = random.chance(0.95) ? TOKEN : 'other';
  // No two steps have the same delay.
  const delay = (1 + ((step * 37) % 101)) * HOUR_MS;
  const keep = (): unknown => any<unknown>(true, false, 2, { count: 1 }, { age: 3_600 });
  const template = (): object => ({
    ...some(0.5, { attempts: any(2, 3), backoff: any<unknown>(delay, { type: any('fixed', 'exponential'), delay }) }),
    ...some(0.2, { priority: any(1, 2, 30), removeOnComplete: keep(), removeOnFail: keep(), keepLogs: 1 }),
  });
  const id = any(...DEDUPLICATION_IDS);
  const modes = {
    ...some(0.4, { ttl: delay, extend: true, replace: true }),
    ...some(id === 'd1' ? 0.9 : 0.02, { keepLastIfActive: true }),
  };
  const options = {
    ...template(),
    ...some(0.3, { delay, jobId: any(...JOB_IDS), deduplication: { id, ...modes } }),
    ...some(0.02, { lifo: true, priority: 32, sizeLimit: 1 }),
  };
  const repeat = { every: any(1_009, 1_511) * HOUR_MS, ...some(0.3, { limit: 2 }) };
  const bulk = ['a', 'b'].map((letter) => ({ name: `j${step}${letter}`, data: {}, opts: template() }));
  const ifAny = (state: State, weight: number): number => (jobs[state].length > 0 ? weight : 1);
  const weighted: [weight: number, ...call: Call][] = [
    [all.length < 12 ? 40 : 15, 'queue', 'add', `j${step}`, { data: step }, options],
    [3, 'queue', 'addBulk', bulk],
    [40, 'worker', 'take', random.pick(WORKERS)],
    [ifAny('active', 20), 'job', 'moveToCompleted', job('active'), { step }, token, false],
    [ifAny('active', 25), 'job', 'moveToFailed', job('active'), `failure ${step}`, token],
    [ifAny('active', 5), 'job', 'moveToDelayed', job('active'), Date.now() + delay + HOUR_MS / 2, token],
    [ifAny('active', 5), 'job', 'moveToWait', job('active'), token],
    [1, 'job', 'extendLock', job('active'), token, any(1, 2) * LOCK_MS],
    [1, 'job', 'changePriority', job('active'), { priority: any(0, 1) }],
    [ifAny('delayed', 10), 'job', 'promote', job('delayed')],
    [ifAny('delayed', 4), 'job', 'changeDelay', job('delayed'), delay],
    [ifAny('failed', 8), 'job', 'retry', job('failed'), 'failed', some(0.5, { resetAttemptsMade: true })],
    [1, 'job', 'retry', job('completed'), 'completed'],
    [6, 'job', any('updateData', 'updateProgress'), anyJob(), { step }],
    [4, 'job', 'log', anyJob(), `row ${step}`],
    [6, 'job', any('remove', 'clearLogs', 'removeDeduplicationKey', 'isWaiting', 'isDelayed'), anyJob()],
    [10, 'queue', any('remove', 'getJob', 'getJobState', 'getJobLogs'), anyJob()],
    [2, 'queue', 'getJobs', any('completed', 'delayed'), any(0, 1, -2), any(-1, 0, 2), any(true, false)],
    [3, 'queue', any(...GETTERS)],
    [1, 'queue', 'getCountsPerPriority', [0, 1, 2]],
    [1, 'queue', 'removeDeduplicationKey', any(...DEDUPLICATION_IDS)],
    [4, 'queue', 'upsertJobScheduler', any(...SCHEDULERS), repeat, { data: { step }, opts: template() }],
    [3, 'queue', any('removeJobScheduler', 'getJobScheduler'), any(...SCHEDULERS)],
    [2, 'queue', 'clean', any(0, 0, HOUR_MS), 0, any(...STATES)],
    [1, 'queue', 'drain', any(true, false)],
    [3, 'queue', any('pause', 'promoteJobs', 'retryJobs', 'obliterate')],
    [1, 'queue', 'setGlobalConcurrency', any(1, 3)],
    [1, 'queue', 'setGlobalRateLimit', any(3, 100), HOUR_MS],
    [8, 'queue', any('resume', 'resume', 'removeGlobalConcurrency', 'removeGlobalRateLimit', 'removeRateLimitKey')],
  ];
  return random.pick(weighted.flatMap(([weight, ...call]) => Array<Call>(weight).fill(call)));
}
