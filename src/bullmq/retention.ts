/**
 * Applies the counts and ages of `removeOnComplete` and `removeOnFail`, once for all jobs that end within a second.
 * Each rule counts back from the end of its own job, so it removes no job that has ended later. Jobs with the same
 * end time, such as those of one batch, are removed in the order in which they were added.
 */

import { mapBounded } from '../base/map-bounded.ts';
import type { Admin, ListedJob, WorkQueue } from '../client/index.ts';
import type { Cells } from './cells.ts';
import type { Expiry } from './expiry.ts';
import type { Journals } from './journals.ts';
import { durationOf, numberOf } from './numbers.ts';
import type { StoredJob } from './records.ts';
import { collect, listJobs } from './sequences.ts';
import { Deferred, HOUR_MS, monotonicMs, type Report } from './timing.ts';

export interface Keep {
  readonly count?: number;
  /** The maximum age in seconds. */
  readonly age?: number;
}

export type KeepOption = boolean | number | Keep | undefined;
type Finished = 'completed' | 'dead';

/** How many jobs each rule keeps, by the ref of the job that has the rule. */
type Counts = Map<string, number>;

interface Rules {
  readonly counts: Counts;
  /**
   * How many jobs the counts keep if only this process ends jobs. The list of a node cannot replace this number,
   * because the jobs of one batch have the same end time.
   */
  keptMin: number;
  /** The monotonic time up to which the ages remove jobs. */
  expiredMs: number;
  /** The longest age, and the longest time that a job with an age has taken from add() to its end. */
  ageMs: number;
  waitedMs: number;
}

interface RetentionParts {
  readonly admin: Admin;
  readonly topic: string;
  readonly queue: WorkQueue<StoredJob, string>;
  readonly cells: Cells;
  readonly journals: Journals;
  readonly expiry: Expiry;
}

const DELAY_MS = 1_000;
/** Limits the search for the job of a rule, which may have been removed. The next job with a rule catches up. */
const SEARCHED_MAX = 20_000;

/** The option of a job takes precedence over its worker's. BullMQ reads any text in it as `true`. */
export function keepOf(ofJob: KeepOption, ofWorker: KeepOption): Keep {
  const option = typeof ofJob === 'string' ? Boolean(ofJob) : (ofJob ?? ofWorker);
  if (typeof option === 'number') return { count: option };
  if (option === true) return { count: 0 };
  return option ? { count: limitOf(option.count), age: limitOf(option.age) } : {};
}

export class Retention {
  readonly #admin: Admin;
  readonly #topic: string;
  readonly #queue: WorkQueue<StoredJob, string>;
  readonly #cells: Cells;
  readonly #journals: Journals;
  readonly #expiry: Expiry;
  readonly #remover: Deferred;
  readonly #due = new Map<Finished, Rules>();
  /** The monotonic time at which the ids of expired jobs were last freed. */
  #freedMs = Number.NEGATIVE_INFINITY;

  constructor({ admin, topic, queue, cells, journals, expiry }: RetentionParts, report: Report) {
    this.#admin = admin;
    this.#topic = topic;
    this.#queue = queue;
    this.#cells = cells;
    this.#journals = journals;
    this.#expiry = expiry;
    this.#remover = new Deferred(DELAY_MS, () => this.#applyAll(), report);
  }

  /** Notes that a job with this rule has ended, `waitedMs` after it was added. */
  request(state: Finished, ref: string, keep: Keep, waitedMs: number): void {
    const age = limitOf(keep.age);
    // No clock is exact enough to tell the job from the next one, so an age of 0 becomes a count.
    const count = age === 0 ? 0 : Math.ceil(limitOf(keep.count));
    if (keep.count === 0) return;
    const rules = Number.isFinite(Math.min(count, age)) ? this.#schedule(state) : this.#due.get(state);
    if (rules === undefined) return;
    rules.keptMin = Math.min(count, rules.keptMin + 1);
    if (Number.isFinite(count)) rules.counts.set(ref, count);
    if (age === 0 || !Number.isFinite(age)) return;
    rules.expiredMs = Math.max(rules.expiredMs, monotonicMs() - age * 1000);
    rules.ageMs = Math.max(rules.ageMs, age * 1000);
    rules.waitedMs = Math.max(rules.waitedMs, waitedMs || 0);
  }

  flush(): Promise<void> {
    return this.#remover.flush();
  }

  /** Requests a removal. @returns the rules that it will apply. */
  #schedule(state: Finished): Rules {
    const rules = this.#due.get(state) ?? {
      counts: new Map(),
      keptMin: Number.POSITIVE_INFINITY,
      expiredMs: Number.NEGATIVE_INFINITY,
      ageMs: 0,
      waitedMs: 0,
    };
    this.#due.set(state, rules);
    this.#remover.request();
    return rules;
  }

  async #applyAll(): Promise<void> {
    const due = [...this.#due];
    this.#due.clear();
    for (const [state, rules] of due) {
      // Ages come first. Otherwise the excess would include expired jobs, which other processes are removing too.
      if (Number.isFinite(rules.expiredMs)) await this.#applyAges(state, rules.expiredMs);
      if (rules.counts.size > 0) await this.#applyCounts(state, rules);
      await this.#expiry.keep(state, rules.ageMs, rules.waitedMs);
      if (state === 'completed' && rules.counts.values().some((count) => count > 0)) await this.#expiry.keepCompleted();
    }
  }

  /** A rule also covers the jobs whose data has expired. The node scans all names for them, so that is done hourly. */
  async #freeIds(ageMs: number): Promise<void> {
    if (monotonicMs() - this.#freedMs < HOUR_MS) return;
    await this.#expiry.freeIds(ageMs);
    this.#freedMs = monotonicMs();
  }

  async #applyAges(state: Finished, expiredMs: number): Promise<void> {
    const expired = { olderThanMs: durationOf('age', monotonicMs() - expiredMs), freeName: true };
    await (state === 'dead' ? this.#queue.dropJobs({ state, ...expired }) : this.#queue.removeCompletedJobs(expired));
    if (state === 'completed') await this.#freeIds(expired.olderThanMs);
  }

  async #applyCounts(state: Finished, rules: Rules): Promise<void> {
    if (((await this.#queue.counts())[state] ?? 0) <= rules.keptMin) return;
    const trim = (): Promise<void> => (state === 'dead' ? this.#trimDead(rules) : this.#trimCompleted(rules));
    // Two processes that each removed the same number of oldest jobs would remove too many.
    if (await this.#cells.tryLocked(state, trim)) return;
    const next = this.#schedule(state);
    next.keptMin = Math.min(next.keptMin, rules.keptMin);
    for (const [ref, count] of rules.counts) next.counts.set(ref, count);
  }

  /** The total is read before the list, so a job that completes in between can only lower the excess. */
  async #trimCompleted(rules: Rules): Promise<void> {
    const { completed = 0 } = await this.#queue.counts();
    const newestFirst = { state: 'completed', newest: true } as const;
    const kept = await keptOf(listJobs(this.#queue, newestFirst), rules);
    if (completed <= kept) return;
    const [last] = await collect(listJobs(this.#queue, { ...newestFirst, skip: kept, count: 1 }));
    if (last?.finishedMs === undefined) return;
    await this.#removeOldest(completed - kept, last.finishedMs);
    await this.#freeIds(0);
  }

  /** Stops at the end time `lastMs`, because another process may have removed some of the oldest jobs already. */
  async #removeOldest(count: number, lastMs: number): Promise<void> {
    const fields = {
      topic: this.#topic,
      queue: this.#queue.name,
      all: true,
      freeName: true,
      after: `${Math.floor(lastMs)}`,
    };
    for (let left = count; left > 0;) {
      const { records, more } = await this.#admin.run('removeCompletedJobs', { ...fields, count: left });
      if (!more) return;
      left -= records;
    }
  }

  /** A node lists and drops dead jobs in the order in which they were added, so they are selected here. */
  async #trimDead(rules: Rules): Promise<void> {
    const dead = await collect(listJobs(this.#queue, { state: 'dead', count: Number.MAX_SAFE_INTEGER }));
    const ends = new Map<ListedJob, number>();
    // Dead letters are written in batches, and only the notes tell the order within a batch.
    const sortAround = async (jobs: readonly ListedJob[]): Promise<void> => {
      const batches = new Set(jobs.map(letterMsOf));
      const unread = dead.filter((one) => batches.has(letterMsOf(one)) && !ends.has(one));
      const read = async (one: ListedJob): Promise<void> => {
        ends.set(one, (await this.#journals.notes(one.job)).finishedOn ?? letterMsOf(one));
      };
      await mapBounded(unread, read);
      dead.sort(
        (a, b) => letterMsOf(b) - letterMsOf(a) || (ends.get(b) ?? 0) - (ends.get(a) ?? 0) || b.offset - a.offset,
      );
    };
    await sortAround(dead.filter(({ job }) => rules.counts.has(job)));
    const kept = await keptOf(dead, rules);
    await sortAround(dead.slice(kept, kept + 1));
    const excess = dead.slice(kept).reverse();
    await mapBounded(excess, ({ job }) => this.#queue.dropJobs({ job, state: 'dead', freeName: true }));
  }
}

/** How many of the newest jobs the strictest rule keeps: its count, and all jobs that have ended after its own. */
async function keptOf(newestFirst: AsyncIterable<ListedJob> | Iterable<ListedJob>, rules: Rules): Promise<number> {
  const { counts, keptMin } = rules;
  const lowest = lowestOf(counts);
  let kept = Number.POSITIVE_INFINITY;
  let later = 0;
  for await (const { job } of newestFirst) {
    kept = Math.min(kept, later + (counts.get(job) ?? Number.POSITIVE_INFINITY));
    later++;
    if (later + lowest >= kept || later === SEARCHED_MAX) break;
  }
  return Math.max(kept, keptMin);
}

/** A job whose dead letter is not written yet is among the newest. */
function letterMsOf({ deadSinceMs }: ListedJob): number {
  return deadSinceMs ?? Number.MAX_SAFE_INTEGER;
}

function lowestOf(counts: Counts): number {
  return [...counts.values()].reduce((lowest, count) => Math.min(lowest, count));
}

function limitOf(given: number | undefined): number {
  const limit = numberOf(given) ?? -1;
  return limit >= 0 && limit < Number.MAX_SAFE_INTEGER ? limit : Number.POSITIVE_INFINITY;
}
