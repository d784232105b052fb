/**
 * Two days pass during the faults, and retention overtakes a dead job and a reminder.
 *
 * - A lookup by name finds a job while it is unfinished or dead, and for the retention period after its end.
 * - It has the job's value and its failed attempt, unless it says that a part cannot be read now.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { failure, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import { repeat } from '../regions/applications/application.ts';
import { HOUR_MS, trueTimeMs } from '../workloads/skip-time.ts';
import type { Workload, WorkloadRun } from '../workloads/workload.ts';
import { none, settle, untilOver } from './settling.ts';

const TOPIC = 'letters';
const QUEUE = 'post';
const KEEP_MS = 30 * HOUR_MS;
/** How long a finished job is owed. The rest is a margin for wrong clocks. */
const OWED_MS = 27 * HOUR_MS;
const DELAY_MS = 28 * HOUR_MS;
/** The skipped time after each leap. The reminder runs after the first, and is over a day old after the second. */
const LEAPS_MS = [29 * HOUR_MS, 55 * HOUR_MS];
/** Retention ignores a forward jump of the clocks for this long. */
const CLOCK_HOLD_MS = 5_000;
/** Long enough for that, and for a relocation and a trim. */
const EXPIRY_MS = 3 * CLOCK_HOLD_MS;
const SEGMENT_BYTES = 8 * 1024;
const NAMES = ['dead', 'reminder'] as const;

export const KEPT_JOBS: Workload = {
  name: 'kept-jobs',
  chance: 0.04,
  excludes: ['clock-drift'],
  settleMs: 90_000,
  shape: () => ({ chaosMsMin: 6_000 }),
  options: () => ({
    segmentBytes: SEGMENT_BYTES,
    clockHoldMs: CLOCK_HOLD_MS,
    attemptsRetention: { maxAgeMs: 2 * HOUR_MS, maxBytes: 1024 ** 3 },
  }),
  create: ({ kinds }) => new Notices(kinds.includes('full-disk')),
};

class Notices implements WorkloadRun {
  /** The reminder has not ended before this time. */
  #startedMs = Number.POSITIVE_INFINITY;
  readonly #hasFullDisks: boolean;

  constructor(hasFullDisks: boolean) {
    this.#hasFullDisks = hasFullDisks;
  }

  readonly prepare = async (it: SimClient): Promise<void> => {
    const { admin } = it.sdk;
    const topic = it.sdk.topic(TOPIC, utf8);
    await retry(it, [], async () => {
      await admin.ensureTopic({ name: TOPIC, retention: { maxAgeMs: KEEP_MS } });
      await admin.ensureTopic({ name: `${TOPIC}.steps`, streams: true, retention: { streamIdleMs: KEEP_MS } });
      await admin.ensureQueue({ topic: TOPIC, name: QUEUE, history: true, holdMs: SESSION_MS, maxDeliveries: 1_000 });
    });
    const worker = topic.queue(QUEUE).work(async (job) => {
      if (job.value === 'dead') await job.reject('no address');
    });
    await retry(it, [], () => topic.enqueue({ name: 'dead', value: 'dead', keepNameMs: 1_000 }));
    await retry(it, [], () => topic.enqueue({ name: 'reminder', value: 'reminder', afterMs: DELAY_MS }));
    // These seal the segment of the two jobs.
    for (let left = 6; left > 0; left -= 1)
      await retry(it, [], () => topic.append({ value: 'filler'.padEnd(SEGMENT_BYTES / 4, '.') }));
    await settle(it, async () => {
      const job = await admin.getJob(TOPIC, QUEUE, { name: 'dead' }).catch(none);
      return job?.state === 'dead' && job.attempts?.length ? undefined : `the job "dead" of ${TOPIC} is alive`;
    });
    await worker.drain();
  };

  async run(it: SimClient): Promise<void> {
    const { scheduler } = it.process;
    const stopping = new AbortController();
    const handler = ({ value }: { readonly value: string }): void => {
      if (value === 'reminder') this.#startedMs = Math.min(this.#startedMs, trueTimeMs(scheduler));
    };
    const worker = it.sdk.topic(TOPIC, utf8).queue(QUEUE).work(handler, { signal: stopping.signal });
    const stopped = worker.closed.catch(none);
    await Promise.all([this.#leap(it), repeat(it, 500, () => this.#lookUp(it))]);
    await untilOver(it);
    await it.sleep(EXPIRY_MS);
    await settle(it, () => this.#lookUp(it));
    const { earliest = 0 } = (await it.sdk.topic(TOPIC).tail(0).catch(none)) ?? {};
    if (earliest > 0) it.count('kept job overtaken by retention');
    stopping.abort();
    await stopped;
  }

  /** Other workloads skip time too, and expect none of that after the faults. */
  async #leap(it: SimClient): Promise<void> {
    const { scheduler } = it.process;
    for (const skippedMs of LEAPS_MS) {
      await it.sleep(1_000 + it.random.below(1_900));
      if (!it.world.isHealed) scheduler.skippedMs = Math.max(scheduler.skippedMs, skippedMs);
    }
  }

  /** @returns a description of what cannot be read now. */
  async #lookUp(it: SimClient): Promise<string | undefined> {
    for (const name of NAMES) {
      const what = `the job "${name}" of ${TOPIC}`;
      const job = await it.sdk.admin.getJob(TOPIC, QUEUE, { name }).catch(failure);
      // On a full disk, retention gives up the record of a completed job.
      const owedMs = this.#hasFullDisks ? 0 : OWED_MS;
      if (name === 'reminder' && trueTimeMs(it.process.scheduler) > this.#startedMs + owedMs) continue;
      if ('kind' in job) {
        if (job.kind === 'failed' && job.code === 'NOT_FOUND') throw new Violation(`${what} is not found by its name`);
        return `${what} cannot be read`;
      }
      if (job.missing?.some(({ reason }) => reason.startsWith('cannot be read'))) return `${what} is incomplete`;
      if (job.record?.value !== name) throw new Violation(`${what} is ${job.state}, and has lost its value`);
      if (name === 'dead' && !job.attempts?.length) throw new Violation(`${what} has lost its attempts`);
    }
    return undefined;
  }
}
