/**
 * A name has one unfinished job per key. It is refused while it is taken or within `keepNameMs`, and only then. The
 * oracle gives each admitted job its verdict. Where the rules leave it open, the log tells whether a job has its name.
 */
import type { Enqueued } from '../../../src/client/topic/enqueue.ts';
import { reserveOf } from '../../../src/features/queues/leader/limits.ts';
import { type Call, isPending, type Job, type Moment, type StoryWorld, shown } from './story.ts';

/** What one `admit` command has done. */
export interface Admission {
  readonly before: number;
  /** Whether the command lists the job. */
  isScanned(job: Job): boolean;
  /** Whether some queue may still lease the job afterward. */
  isKept(job: Job): boolean;
  /** Whether a lookup of its name finds the job afterward. */
  hasName(job: Job): boolean;
}

export class NameRules {
  readonly #world: StoryWorld;
  readonly #jobs: readonly Job[];
  readonly #namesMax: number;
  /** The job that has each name or had it last, and the event at which it got it. */
  readonly #holders = new Map<string, { readonly job: Job; readonly since: number }>();
  /** The event at which each job lost its name to another one. */
  readonly #succeededAt = new Map<Job, number>();
  /** The jobs that the current command redrives, and whether each must get its name back. Undefined: it may. */
  readonly #redriven = new Map<Job, boolean | undefined>();
  /** The names of jobs that lost their records before their admission, which hides their verdicts. */
  readonly #uncertain = new Set<string | undefined>();
  #latestEvent = 0;

  constructor(world: StoryWorld, jobs: readonly Job[], namesMax: number = Number.POSITIVE_INFINITY) {
    this.#world = world;
    this.#jobs = jobs;
    this.#namesMax = namesMax;
  }

  /** To be called before an early job joins the others. A queue drops its predecessors when it reaches them. */
  appendedEarly(job: Job): void {
    job.verdict = 'accepted';
    for (const earlier of this.#jobs.filter((other) => slotOf(other) === slotOf(job))) withdraw(earlier);
  }

  /** @param jobs The jobs that one command admits, in order. */
  admitted(jobs: readonly Job[], { isKept, hasName }: Admission, now: Moment): void {
    this.#latestEvent = now.event;
    for (const [at, job] of jobs.entries()) {
      const slot = slotOf(job)!;
      const holder = this.#holders.get(slot)?.job;
      if (job.isTrimmed === true && !job.isEarly) this.#uncertain.add(slot);
      const isReplacement = (other: Job): boolean => other.replaces && slotOf(other) === slot;
      const isOvertaken = !(isKept(job) && !job.isEarly) && jobs.slice(at + 1).some(isReplacement);
      const isChecked = !isOvertaken && !job.isEarly && !this.#uncertain.has(slot);
      if (isChecked) this.#check(job, job.replaces ? undefined : holder, isKept(job), now);
      job.verdict ??= isOvertaken || isKept(job) ? 'accepted' : 'duplicate';
      if (job.verdict === 'duplicate') continue;
      const isNameless = isChecked && !hasName(job);
      if (isChecked) this.#checkRoom(job, holder, isNameless);
      if (this.#uncertain.has(slot)) for (const other of this.#namesakesOf(job)) withdraw(other);
      else if (holder !== undefined && isPending(holder)) {
        if (job.replaces || isOvertaken) holder.verdict = 'replaced';
        if (holder.verdict === 'replaced') withdraw(holder);
      }
      this.#give(slot, isNameless ? undefined : job);
    }
  }

  /** Whether a queue that finds the job unfinished may drop it. */
  isOutdated(job: Job): boolean {
    if (job.verdict === 'replaced' || this.#uncertain.has(slotOf(job))) return true;
    return job.isNameKey && this.#namesakesOf(job).some(({ offset }) => offset > job.offset);
  }

  /** To be called before the job is unfinished again. It takes its name back if and only if that is free. */
  redriving(job: Job, now: Moment): void {
    this.#latestEvent = now.event;
    const slot = slotOf(job);
    if (slot === undefined || this.#uncertain.has(slot)) return;
    const holder = this.#holders.get(slot)?.job;
    const isUnswept = holder?.isTrimmed === true;
    // The row of an early job may be missing, and that of a job in two queues may have lost its name for good.
    const isPlain = !job.isEarly && !isUnswept && job.runs.every(({ settled }) => settled !== undefined);
    const isFree = holder === undefined || holder === job || isFreeAt(holder, now);
    const isTaken = holder !== undefined && holder !== job && holder.revivedAt === undefined && isPending(holder);
    this.#redriven.set(job, isTaken ? false : isFree && isPlain ? true : undefined);
  }

  /** To be called after each command, which may have given a revived job its name, or left it without. */
  reviewed(jobs: readonly Job[], hasName: (job: Job) => boolean): void {
    for (const [job, isOwed] of this.#redriven) {
      const hasRival = this.#namesakesOf(job).some((other) => this.#redriven.has(other));
      if (isOwed === true && !hasRival && !hasName(job))
        this.#world.report('name-lost', `the redriven ${shown(job)} has no name`);
      if (isOwed === false && hasName(job))
        this.#world.report('name-not-unique', `the redriven ${shown(job)} takes a name that is in use`);
    }
    this.#redriven.clear();
    for (const job of jobs) {
      if (job.revivedAt === undefined || job.request.name === undefined || !isPending(job)) continue;
      const slot = slotOf(job)!;
      const isHolder = this.#holders.get(slot)?.job === job;
      if (hasName(job) !== isHolder) this.#give(slot, isHolder ? undefined : job);
    }
  }

  /** @param job The job that the answer names. */
  answered(call: Call, { id, isNew }: Enqueued, job: Job | undefined): void {
    const { report } = this.#world;
    const what = `${JSON.stringify({ ...call.request, value: call.request.value.slice(0, 12) })} got ${id}`;
    if (this.#uncertain.has(slotOf(call))) return;
    if (job === undefined || (isNew ? job.request !== call.request : slotOf(job) !== slotOf(call)))
      report('wrong-id', `${what}, which is another job`);
    else if (isNew) {
      if (job.verdict === 'duplicate') report('lost-job', `${what} as a new job, which was skipped as a duplicate`);
    } else if (call.replaces || slotOf(call) === undefined || job.request === call.request)
      report('name-refused', `${what} as an existing job`);
    else if (this.#wasFree(job, call)) report('name-refused', `${what}, although ${shown(job)} had given up the name`);
  }

  #give(slot: string, job: Job | undefined): void {
    const holder = this.#holders.get(slot)?.job;
    if (holder !== undefined) this.#succeededAt.set(holder, this.#latestEvent);
    this.#holders.delete(slot);
    if (job === undefined) return;
    this.#holders.set(slot, { job, since: this.#latestEvent });
    this.#succeededAt.delete(job);
  }

  #namesakesOf(job: Job): readonly Job[] {
    const { name, key } = job.request;
    return this.#jobs.filter((other) => other !== job && other.request.name === name && other.request.key === key);
  }

  #check(job: Job, holder: Job | undefined, isKept: boolean, now: Moment): void {
    const { report } = this.#world;
    if (holder !== undefined && isKept) {
      const { logMs = Number.POSITIVE_INFINITY } = lastOf(holder, 'decided') ?? {};
      // A job that is revived and ends between two reviews does not keep its name a second time.
      const keepNameMs = holder.revivedAt === undefined ? (holder.request.keepNameMs ?? 0) : 0;
      if (now.logMs < logMs + keepNameMs)
        report('name-not-unique', `${shown(job)} is accepted while ${shown(holder)} has the name`);
    } else if (!isKept) {
      const isFree = holder === undefined || isFreeAt(holder, job.appended);
      if (isFree) report('name-refused', `${shown(job)} is skipped, although its name is free`);
    }
  }

  /** A call adds no name beyond the limit. A job of an outbox uses the reserve, and beyond that runs without a name. */
  #checkRoom(job: Job, holder: Job | undefined, isNameless: boolean): void {
    const { report } = this.#world;
    const held = [...this.#holders.values()].filter((each) => each.job.partition === job.partition);
    const withReserve = this.#namesMax + reserveOf(this.#namesMax);
    if (isNameless && held.length + this.#uncertain.size < withReserve)
      report('name-lost', `${shown(job)} runs without its name, beside ${held.length} names`);
    if (isNameless || holder !== undefined || job.isNameKey) return;
    const isTaken = (other: Job): boolean =>
      other.revivedAt === undefined && isPending(other) && !this.#uncertain.has(slotOf(other));
    const taken = held.filter((each) => each.since < job.beganAt && isTaken(each.job));
    if (taken.length >= (job.isPrepared ? withReserve : this.#namesMax))
      report('too-many-names', `${shown(job)} gets its name beside ${taken.length} others`);
  }

  /** Whether the job had given up its name before the call began. */
  #wasFree(job: Job, { beganAt, beganMs }: Call): boolean {
    if (job.verdict === 'duplicate' || (this.#succeededAt.get(job) ?? beganAt) < beganAt) return true;
    return isFreeAt(job, { event: beganAt, logMs: this.#world.areClocksTrue() ? beganMs : 0 });
  }
}

function isFreeAt(holder: Job, { event, logMs }: Moment): boolean {
  const settled = lastOf(holder, 'settled');
  const { keepNameMs = 0 } = holder.request;
  if (settled === undefined || settled.event > event) return false;
  // After a trim, the time for which the name is kept begins with the leader's next sweep.
  return keepNameMs === 0 || (holder.isTrimmed !== true && settled.logMs + keepNameMs < logMs);
}

function withdraw({ runs }: Job): void {
  for (const run of runs) run.isWithdrawn = true;
}

/** When the last queue reached that point with the job. */
function lastOf({ runs }: Job, point: 'decided' | 'settled'): Moment | undefined {
  const moments = runs.flatMap((run) => run[point] ?? []).sort((a, b) => a.event - b.event);
  return moments.length === runs.length ? moments.at(-1) : undefined;
}

/** Names are unique per key. */
export function slotOf({ request: { key, name } }: Pick<Call, 'request'>): string | undefined {
  return name === undefined ? undefined : JSON.stringify([key, name]);
}
