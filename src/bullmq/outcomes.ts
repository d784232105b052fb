/**
 * The lookup behind waitUntilFinished(). BullMQ listens for the job's event, and asks once whether the job has already
 * ended. An event can be lost, so that question is answered only when the job has ended, by polling.
 */

import type { Job } from 'bullmq';
import { backoffMs } from '../base/backoff.ts';
import { sleep } from '../base/sleep.ts';
import { hasCode, missingJob } from './errors.ts';
import { describeJob, findAskedJob, findJob } from './lookup.ts';
import { persist } from './outages.ts';
import { jobOffsets } from './records.ts';
import type { Store } from './store.ts';
import { timers } from './timing.ts';

/** A status, and the result or the reason of the failure. */
export type Outcome = [status: number, value: string];

const [MISSING, UNFINISHED, COMPLETED, FAILED] = [-1, 0, 1, 2];
const POLL_MS_MIN = 1_000;
const POLL_MS_MAX = 15_000;
/** A job that is removed at its end leaves its result only in its event, which gets at least this long. */
const EVENT_MS = 2_000;

export async function outcomeOf(store: Store, id: string): Promise<Outcome> {
  const job = await findAskedJob(store, id);
  if (job === undefined) return [MISSING, missingJob(id, 'isFinished').message];
  if (job.state !== 'completed' && job.state !== 'dead') return [UNFINISHED, ''];
  const { returnvalue = 'null', failedReason } = await describeJob(store, job);
  return job.state === 'dead' ? [FAILED, failedReason] : [COMPLETED, returnvalue];
}

/** Never throws, because BullMQ would leave that rejection unhandled. */
export async function awaitOutcome(
  opening: Promise<Store>,
  id: string,
  key: string,
  isAwaited: () => boolean,
): Promise<Outcome> {
  try {
    const store = await opening;
    const { closed } = store;
    for (let polls = 0; !closed.aborted && isAwaited(); polls++) {
      const outcome = await persist(closed, () => outcomeOf(store, id));
      if (outcome[0] > UNFINISHED) return outcome;
      const eventMs = polls === 0 ? EVENT_MS : POLL_MS_MAX;
      await sleep(timers, outcome[0] === MISSING ? eventMs : backoffMs(POLL_MS_MIN, POLL_MS_MAX, polls), closed);
      if (outcome[0] === MISSING) return [MISSING, missingJob(key, 'isFinished').message];
    }
    return [UNFINISHED, ''];
  } catch (error) {
    return hasCode(error, 'CLOSED') ? [UNFINISHED, ''] : [FAILED, (error as Error).message];
  }
}

/** Whether an event reports the end of this job, rather than one before a retry or of an earlier job with its id. */
export async function isOwnEnd(store: Store, { id, opts }: Job, eventId: string, hasFailed: boolean): Promise<boolean> {
  const ended = Number(eventId.split('-')[2]);
  if (ended < (jobOffsets.get(opts) ?? 0)) return false;
  const job = hasFailed ? await findJob(store, id!) : undefined;
  return job?.offset !== ended || job.state === 'dead';
}
