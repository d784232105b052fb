/** A worker whose handlers run steps, and retry, postpone and reject their jobs. */
import type { Job } from '../../../src/client/queue/job.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import { isStopped, none } from '../queues/settling.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import { drawPriority } from './draws.ts';
import type { OptionsOracle } from './oracle.ts';
import type { Attempt, AttemptEnd, Run } from './story.ts';

export interface WorkerParts {
  readonly own: SimClient;
  readonly topic: string;
  readonly queue: string;
  readonly hasSteps: boolean;
  readonly oracle: OptionsOracle;
  /** Whether handlers complete every job from now on. */
  isEnding(): boolean;
}

/** A job whose value begins with this makes its workers lose their leases. */
export const POISON = 'poison';
/** A job whose value begins with this is postponed by a day on its first attempt. */
export const SLEEPER = 'sleeper';
/** A job whose value begins with this is rejected on its first attempt. */
export const DOOMED = 'doomed';
/** A job whose value begins with this is doomed, and postponed by a day on its second attempt. */
export const DOOMED_SLEEPER: string = `${DOOMED} ${SLEEPER}`;
/** One more than any small `maxCrashes`. */
const POISONED_ATTEMPTS = 3;

const STEPS = ['reserve', 'charge'];
const ENDS: readonly AttemptEnd['how'][] = ['ack', 'ack', 'ack', 'retry', 'retry', 'retry', 'postpone', 'reject'];
const DAY_MS = 86_400_000;

export function workOf(parts: WorkerParts): Work {
  const { own, topic, queue } = parts;
  const stopping = new AbortController();
  const options = { concurrency: own.random.pick([1, 2, 8]), signal: stopping.signal };
  const jobs = own.sdk.topic(topic, utf8).queue(queue);
  return {
    run: () => jobs.work((job) => handle(parts, job), options).closed.catch(none),
    drain: () => stopping.abort(),
  };
}

async function handle(parts: WorkerParts, job: Job<string, string>): Promise<void> {
  const { own, queue, hasSteps, oracle, isEnding } = parts;
  const { random, process } = own;
  const { grant, signal } = job;
  const run = oracle.runAt(queue, job.partition, job.offset);
  const attempt: Attempt = {};
  let isOver = false;
  oracle.started({ run, grant, isRunning: () => !isOver && !signal.aborted && !isStopped(own) });
  oracle.contents.delivered(run, job);
  run.attempts.set(grant, attempt);
  if (run.isRedriven === true) own.count('redriven job with options started');
  if (run.isLate) own.count('job of a later queue started');
  if (run.job.isCarried === true) own.count('carried job started');
  const sleeps = run.attempts.size <= 2 && job.value.startsWith(run.attempts.size === 1 ? SLEEPER : DOOMED_SLEEPER);
  const dies = job.value.startsWith(DOOMED) && run.attempts.size === 1;
  const how = sleeps ? 'postpone' : dies ? 'reject' : isEnding() ? 'ack' : random.pick(ENDS);
  try {
    if (job.value.startsWith(POISON) && run.attempts.size <= POISONED_ATTEMPTS) {
      process.pause(2.5 * SESSION_MS);
      await own.sleep(1);
    }
    const steps = STEPS.slice(0, !hasSteps ? 0 : how === 'ack' ? undefined : random.below(STEPS.length + 1));
    for (const step of steps) await runStep(oracle, run, job, step);
    await own.sleep(random.below(isEnding() ? 10 : random.pick([20, 400])));
  } finally {
    isOver = true;
  }
  // The worker has given the job up, and settles it itself.
  if (signal.aborted) return;
  const priority = how !== 'ack' && how !== 'reject' && random.chance(0.3) ? drawPriority(random) : undefined;
  const options = priority === undefined ? {} : { priority };
  attempt.end = { how, priority, atMs: trueTimeMs(process.scheduler) };
  if (how === 'retry') await job.retry(options).catch(none);
  const afterMs = sleeps ? DAY_MS : random.pick([1, 500, DAY_MS]);
  if (how === 'postpone') await job.postpone({ ...options, afterMs }).catch(none);
  if (how === 'reject') await job.reject('no address').catch(none);
}

async function runStep(oracle: OptionsOracle, run: Run, job: Job<string, string>, step: string): Promise<void> {
  const attempt = run.attempts.get(job.grant)!;
  const own = `grant ${job.grant}`;
  attempt.mayBePostponed = true;
  const result = await job.step(step, () => {
    attempt.newStep ??= 'begun';
    return own;
  });
  attempt.mayBePostponed = false;
  if (result === own) attempt.newStep = 'stored';
  oracle.contents.stepReturned(run, step, result);
}
