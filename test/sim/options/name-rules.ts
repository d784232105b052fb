/**
 * A name has one unfinished job per key. It is refused while it is taken or within `keepNameMs`, and only then. The
 * oracle gives each admitted job its verdict.
 */
import type { Enqueued } from '../../../src/client/enqueue.ts';
import { type Call, type Job, type Moment, type StoryWorld, shown } from './story.ts';

export class NameRules {
  readonly #world: StoryWorld;
  /** The accepted jobs of each name, in order. The last one has the name, or had it last. */
  readonly #holders = new Map<string, Job[]>();
  /** The event at which each job lost its name to a later one. */
  readonly #succeededAt = new Map<Job, number>();

  constructor(world: StoryWorld) {
    this.#world = world;
  }

  /**
   * @param jobs The jobs that one command admits, in order.
   * @param isKept Whether some queue may still lease the job after that command.
   */
  admitted(jobs: readonly Job[], isKept: (job: Job) => boolean, now: Moment): void {
    for (const [at, job] of jobs.entries()) {
      const slot = slotOf(job);
      const holders = (slot !== undefined && this.#holders.get(slot)) || [];
      const holder = holders.at(-1);
      const isOvertaken = slot !== undefined && jobs.slice(at + 1).some((it) => it.replaces && slotOf(it) === slot);
      if (!isOvertaken) this.#check(job, job.replaces ? undefined : holder, isKept(job), now);
      job.verdict = isOvertaken || isKept(job) ? 'accepted' : 'duplicate';
      if (slot === undefined || job.verdict === 'duplicate') continue;
      this.#holders.set(slot, [...holders, job]);
      if (holder === undefined) continue;
      holder.verdict = 'replaced';
      this.#succeededAt.set(holder, now.event);
    }
  }

  /** @param job The job that the answer names. */
  answered(call: Call, { id, isNew }: Enqueued, job: Job | undefined): void {
    const { report } = this.#world;
    const what = `${JSON.stringify({ ...call.request, value: call.request.value.slice(0, 12) })} got ${id}`;
    if (job === undefined || (isNew ? job.request !== call.request : slotOf(job) !== slotOf(call)))
      report('wrong-id', `${what}, which is another job`);
    else if (isNew) {
      if (job.verdict === 'duplicate') report('lost-job', `${what} as a new job, which was skipped as a duplicate`);
    } else if (call.replaces || slotOf(call) === undefined || job.request === call.request)
      report('name-refused', `${what} as an existing job`);
    else if (!call.isNameKey && this.#wasFree(job, call))
      report('name-refused', `${what}, although ${shown(job)} had given up the name`);
  }

  #check(job: Job, holder: Job | undefined, isKept: boolean, now: Moment): void {
    const { report } = this.#world;
    if (holder !== undefined && isKept) {
      const { logMs = Number.POSITIVE_INFINITY } = lastOf(holder, 'decided') ?? {};
      const { keepNameMs = 0 } = holder.request;
      if (now.logMs < logMs + keepNameMs)
        report('name-not-unique', `${shown(job)} is accepted while ${shown(holder)} has the name`);
    } else if (!isKept && (holder === undefined || (!job.isNameKey && isFreeAt(holder, job.appended)))) {
      report('name-refused', `${shown(job)} is skipped, although its name is free`);
    }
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
  if (settled === undefined || settled.event > event || holder.isNameKey) return false;
  return keepNameMs === 0 || settled.logMs + keepNameMs < logMs;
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
