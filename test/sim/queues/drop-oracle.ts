/**
 * Checks which jobs dropJobs() has removed.
 *
 * - A job that never reaches the last worker matched the filter of some call, and no call removed more jobs than its
 *   `count`, or than it reported. A call that failed with outcome `none` removed nothing.
 * - A job that was dropped by its id does not reach the last worker.
 * - A job with a delay is postponed from its acknowledgment on: no other state selects it, or lists it.
 */
import type { DropOptions } from '../../../src/client/admin/admin.ts';
import { Violation } from '../invariants/view.ts';
import type { Scheduler } from '../world/scheduler.ts';

/** All times are those of the scheduler, in ms. */
interface JobStory {
  /** The start and the end of its append. Undefined: that was not acknowledged. */
  append?: { readonly began: number; readonly ended: number };
  isDelayed?: boolean;
  begun?: number;
  rejected?: number;
  readonly reasons: Set<string>;
  isDone: boolean;
}

interface Drop {
  readonly filter: DropOptions;
  readonly began: number;
  /** Undefined: the outcome is unknown, and the call may take effect at any later time. */
  result?: { readonly ended: number; readonly dropped: number };
}

/** Wall clocks count whole milliseconds. */
const ROUNDING_MS = 2;

export class DropOracle {
  readonly #scheduler: Scheduler;
  readonly #fail: (error: unknown) => void;
  readonly #jobs = new Map<string, JobStory>();
  readonly #drops: Drop[] = [];

  constructor(scheduler: Scheduler, fail: (error: unknown) => void) {
    this.#scheduler = scheduler;
    this.#fail = fail;
  }

  appended(id: string, began: number, isDelayed = false): void {
    Object.assign(this.#storyOf(id), { append: { began, ended: this.#scheduler.nowMs }, isDelayed });
  }

  problemInWaiting(ids: readonly string[]): string | undefined {
    const delayed = ids.find((id) => this.#jobs.get(id)?.isDelayed === true);
    return delayed && `job ${delayed} has a delay, but is listed as waiting`;
  }

  began(id: string): void {
    this.#storyOf(id).begun ??= this.#scheduler.nowMs;
  }

  failed(id: string, reason: string, isFinal: boolean): void {
    const story = this.#storyOf(id);
    story.reasons.add(reason);
    if (isFinal) story.rejected ??= this.#scheduler.nowMs;
  }

  done(id: string): void {
    this.#storyOf(id).isDone = true;
    const drop = this.#drops.find(({ filter, result }) => filter.job === id && result?.dropped === 1);
    if (drop !== undefined) this.#fail(new Violation(`job ${id} is delivered after it was dropped by its id`));
  }

  /** @returns the function to call with the number of dropped jobs, if that becomes known. */
  dropping(filter: DropOptions): (dropped: number) => void {
    const drop: Drop = { filter, began: this.#scheduler.nowMs };
    this.#drops.push(drop);
    return (dropped) => {
      drop.result = { ended: this.#scheduler.nowMs, dropped };
      if (dropped <= limitOf(filter)) return;
      this.#fail(new Violation(`dropJobs(${JSON.stringify(filter)}) has dropped ${dropped} jobs`));
    };
  }

  /** @throws Violation */
  checkAtEnd(): void {
    const gone = [...this.#jobs].filter(([, { append, isDone }]) => append !== undefined && !isDone);
    const effective = this.#drops.filter(({ result }) => result?.dropped !== 0);
    const calls = effective.map(({ filter, result }) => `${JSON.stringify(filter)}: ${result?.dropped ?? 'unknown'}`);
    for (const [id, story] of gone) {
      if (effective.some((drop) => this.#mayMatch(drop, id, story))) continue;
      throw new Violation(`job ${id} is gone, and matched no filter of dropJobs(): ${calls.join('; ')}`);
    }
    const most = effective.reduce((sum, { filter, result }) => sum + (result?.dropped ?? limitOf(filter)), 0);
    if (gone.length > most) throw new Violation(`${gone.length} jobs are gone after dropJobs(): ${calls.join('; ')}`);
  }

  #mayMatch({ filter, began, result }: Drop, id: string, story: JobStory): boolean {
    const { append, isDelayed = false, begun, rejected, reasons } = story;
    const { job = id, state, error, olderThanMs = 0, newerThanMs = Number.POSITIVE_INFINITY } = filter;
    const ended = result?.ended ?? this.#scheduler.nowMs;
    const hasDied = rejected !== undefined && rejected <= ended;
    if (job !== id || append!.began > ended || (error !== undefined && !reasons.has(error))) return false;
    if (isDelayed && (state ?? 'postponed') !== 'postponed') return false;
    if ((state === 'dead' && !hasDied) || (state === 'postponed' && begun === undefined && !isDelayed)) return false;
    // The age of a dead job counts from its death. No other job is younger than its record.
    const since = state === 'dead' ? rejected! : append!.began;
    // Nodes notice skipped time one after the other, and a jump changes ages too.
    const isAgeUnknown = this.#scheduler.skippedMs > 0 || this.#scheduler.hasClockJumped;
    const youngestMs = hasDied && (state ?? 'dead') === 'dead' ? 0 : began - append!.ended;
    return isAgeUnknown || (youngestMs - ROUNDING_MS <= newerThanMs && ended - since + ROUNDING_MS >= olderThanMs);
  }

  #storyOf(id: string): JobStory {
    const story = this.#jobs.get(id) ?? { reasons: new Set(), isDone: false };
    this.#jobs.set(id, story);
    return story;
  }
}

function limitOf({ job, count = Number.POSITIVE_INFINITY }: DropOptions): number {
  return job === undefined ? count : Math.min(1, count);
}
