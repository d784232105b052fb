/** Warns of jobs that differ from Redis in a way that BullMQ's interface cannot report. */
import { RepeatFilter } from '../base/repeat-filter.ts';
import { LogError, nodePlatform } from '../client/index.ts';
import { monotonicMs } from './timing.ts';

type Cause = 'replacement' | 'stalled-add' | 'stalled-keeper' | 'expired-job' | 'expired-id';

/** Each cause is written at most once in this period. */
const REPEAT_MS = 60_000;
const IDEMPOTENT = 'Make the processor idempotent.';

/** Handles the failure of a read that serves only a warning, which must not fail the application's call. */
export function skipWarning(error: unknown): undefined {
  if (!LogError.is(error)) throw error;
}

/** The warnings of one queue. They contain no id that the application has chosen. */
export class Warnings {
  readonly #topic: string;
  readonly #repeats = new RepeatFilter(REPEAT_MS);

  constructor(topic: string) {
    this.#topic = topic;
  }

  onMissedReplacement(ref: string): void {
    const what = `Job ${ref} of queue "${this.#topic}" started, or its deduplication ttl ended,`;
    this.#warn('replacement', `${what} while add() was replacing it, so both jobs can run. ${IDEMPOTENT}`);
  }

  onStalledAdd(): void {
    const what = `An add() with deduplication has stalled or died in queue "${this.#topic}"`;
    this.#warn('stalled-add', `${what}, and another call has taken over, so its job can run twice. ${IDEMPOTENT}`);
  }

  onStalledKeeper(ref: string): void {
    const what = `Job ${ref} of queue "${this.#topic}" has keepLastIfActive and has stalled`;
    const effect = 'so it can run at the same time as the next job with its deduplication id';
    this.#warn('stalled-keeper', `${what}, ${effect}. ${IDEMPOTENT}`);
  }

  onExpiredJob(): void {
    const what = `A lookup in queue "${this.#topic}" found no job, because the data of that completed job has expired`;
    this.#warn('expired-job', `${what}. To keep completed jobs for longer, set an age or a count in removeOnComplete.`);
  }

  onExpiredId(): void {
    const what = `A job was not added to queue "${this.#topic}", because a completed job whose data has expired`;
    const remedy = 'Free that id with remove() or clean(), or set removeOnComplete.';
    this.#warn('expired-id', `${what} still has its jobId. ${remedy}`);
  }

  #warn(cause: Cause, line: string): void {
    if (this.#repeats.admit(cause, monotonicMs())) nodePlatform.warn(`logdrive: ${line}`);
  }
}
