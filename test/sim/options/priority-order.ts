/**
 * A dispatch leases no job while one of a higher priority in its partition is due, unblocked and not yet sent. A leader
 * chooses jobs some time before their lease is applied, so the urgent job must have been ready when the dispatch began,
 * and no other dispatch, which could have chosen it, may have run meanwhile.
 */
import {
  isUnfinished,
  type Job,
  type MoveKind,
  type Oracle,
  othersOfKey,
  predecessorsOf,
  type Run,
  type StoryWorld,
  shown,
} from './story.ts';

/** A job that was still waiting when one of a lower priority was leased. */
interface Passed {
  readonly leased: Run;
  readonly urgent: Run;
  readonly readyMs: number;
}

export interface Dispatch {
  readonly queue: string;
  readonly worker: string;
  readonly grant: number;
  readonly beganMs: number;
}

export class PriorityOrder implements Oracle {
  /** The offsets that a leader has failed to read. It passes such a job over for a while. */
  readonly unread: Set<number> = new Set();
  /** Whether the topic may have grown. A job of an ordered queue may then wait for any other partition. */
  mayHaveGrown = false;
  readonly #world: StoryWorld;
  readonly #jobs: readonly Job[];
  /** The priority that the last applied settlement has set, and the grant of that delivery. */
  readonly #changes = new Map<Run, { readonly priority: number; readonly grant: number }>();
  /** Jobs that may be isolated as poison jobs, or may hold their key after they were canceled. */
  readonly #lost = new Set<Run>();
  readonly #canceled = new Set<Run>();
  /** By queue, worker and grant. */
  readonly #passed = new Map<string, readonly Passed[]>();

  constructor(world: StoryWorld, jobs: readonly Job[]) {
    this.#world = world;
    this.#jobs = jobs;
  }

  moved(run: Run, kind: MoveKind): void {
    const { how, priority } = run.attempts.get(run.grant)?.end ?? {};
    const isApplied = (kind === 'failed' && how === 'retry') || (kind === 'postponed' && how === 'postpone');
    if (isApplied && priority !== undefined) this.#changes.set(run, { priority, grant: run.grant });
    if (kind === 'lost' || kind === 'lost-unstarted') this.#lost.add(run);
    if ((kind === 'removed' || kind === 'trimmed') && run.grant > 0) this.#canceled.add(run);
  }

  /** To be called after all moves of a command that leases jobs. */
  leased(worker: string, runs: readonly Run[]): void {
    const passed = runs.flatMap((leased) => {
      const priority = Math.max(...this.#prioritiesOf(leased));
      return this.#jobs
        .filter(({ partition, verdict }) => partition === leased.job.partition && verdict === 'accepted')
        .flatMap((job) => job.runs.filter(({ queue, state }) => queue === leased.queue && state === 'waiting'))
        .filter((urgent) => Math.min(...this.#prioritiesOf(urgent)) > priority)
        .map((urgent) => ({ leased, urgent, readyMs: this.#readyMsOf(urgent, runs) }));
    });
    const lease = `${runs[0]!.queue.name} ${worker} ${runs[0]!.grant}`;
    // A dispatch does not say which partition it is of, and two may use the same grant.
    this.#passed.set(lease, this.#passed.has(lease) ? [] : passed);
  }

  /** A dispatch has ended that no other one of its queue and partition has overlapped. */
  dispatched({ queue, worker, grant, beganMs }: Dispatch): void {
    const passed = this.#passed.get(`${queue} ${worker} ${grant}`)?.find(({ readyMs }) => readyMs < beganMs);
    if (passed === undefined) return;
    const { leased, urgent, readyMs } = passed;
    const waited = `which had been ready for ${beganMs - readyMs} ms`;
    this.#world.report('priority-inversion', `${shown(leased)} is leased before ${shown(urgent)}, ${waited}`);
  }

  /** The priorities that a job may have. A late settlement can set one without a move. */
  #prioritiesOf(run: Run): readonly number[] {
    const { priority = run.job.request.priority ?? 0, grant = 0 } = this.#changes.get(run) ?? {};
    return [priority, ...[...run.attempts].flatMap(([at, { end }]) => (at > grant ? (end?.priority ?? []) : []))];
  }

  /** Since when the job has certainly been ready, or Infinity. @param leased The jobs that have passed it. */
  #readyMsOf(run: Run, leased: readonly Run[]): number {
    const { order, perKey } = run.queue;
    const others = (order ?? perKey) === undefined ? [] : othersOfKey(run, this.#jobs);
    const mayBlock = (other: Run): boolean =>
      this.#canceled.has(other) ||
      (order === undefined ? other.state === 'leased' && !leased.includes(other) : isUnfinished(other));
    // A job without a move awaits its admission.
    const isExcused =
      run.previous === undefined || this.#lost.has(run) || this.unread.has(run.job.offset) || others.some(mayBlock);
    if (order !== undefined && this.mayHaveGrown) return Number.POSITIVE_INFINITY;
    if (isExcused || (run.dueMs > 0 && !this.#world.areClocksTrue())) return Number.POSITIVE_INFINITY;
    const predecessors = predecessorsOf(run, this.#jobs);
    if (predecessors.some(({ state }) => state === 'leased')) return Number.POSITIVE_INFINITY;
    return Math.max(run.dueMs, run.changedMs, ...[...others, ...predecessors].map(({ changedMs }) => changedMs));
  }
}
