/**
 * Jobs of one key stay within `perKey`, and never overlap under `order`. There, jobs without a delay or a priority
 * also keep their order, and only a job that has started may hold back a due one. `order` also holds between the jobs
 * from before partitions were added and those in the key's new partition. A redriven job precedes all later jobs of its
 * key and partition, except for one lease, which the leader may have chosen before the redrive.
 */
import {
  isUnfinished,
  type Job,
  type MoveKind,
  type Oracle,
  othersOfKey,
  type Run,
  type Start,
  type StoryWorld,
  shown,
} from './story.ts';

export class KeyRules implements Oracle {
  /** Whether the topic may have grown. */
  mayHaveGrown = false;
  readonly #world: StoryWorld;
  readonly #jobs: readonly Job[];
  readonly #beforeGrowth = new Set<Job>();
  /** The redriven jobs whose key has had no lease since. */
  readonly #justRedriven = new Set<Run>();
  #starts: readonly Start[] = [];

  constructor(world: StoryWorld, jobs: readonly Job[]) {
    this.#world = world;
    this.#jobs = jobs;
  }

  appended(job: Job): void {
    if (!this.mayHaveGrown) this.#beforeGrowth.add(job);
  }

  moved(run: Run, kind: MoveKind): void {
    if (kind === 'redriven') this.#justRedriven.add(run);
    if (kind !== 'leased') return;
    const { report } = this.#world;
    const others = this.#rivalsOf(run);
    const leased = others.filter(({ state }) => state === 'leased');
    if (leased.length >= limitOf(run)) report('key-overlap', `${shown(run)} is leased beside ${leased.map(shown)}`);
    const isFirstTurn = run.attempts.size === 0 && run.isRedriven !== true && (run.job.request.priority ?? 0) > 0;
    const holder = (isFirstTurn ? this.blockersOf(run) : []).find(
      ({ job, isRedriven, isWithdrawn }) => job.partition === run.job.partition && !isRedriven && !isWithdrawn,
    );
    if (holder !== undefined) report('key-overlap', `${shown(run)} is leased while ${shown(holder)} holds the key`);
    if (run.queue.order === undefined) return;
    this.#checkRedriven(run, others);
    if (!isInLine(run)) return;
    const overtaken = others.find(
      (other) =>
        isUnfinished(other) &&
        other.job.verdict === 'accepted' &&
        other.isWithdrawn !== true &&
        isInLine(other) &&
        other.job.appended.event < run.job.appended.event,
    );
    if (overtaken !== undefined) report('reordered-job', `${shown(run)} overtakes ${shown(overtaken)}`);
  }

  #checkRedriven(run: Run, others: readonly Run[]): void {
    const neighbors = others.filter(({ job }) => job.partition === run.job.partition);
    const overtaken = neighbors.find(
      (other) =>
        other.isRedriven === true &&
        other.state === 'waiting' &&
        other.isWithdrawn !== true &&
        other.job.offset < run.job.offset &&
        !this.#justRedriven.has(other),
    );
    for (const each of [run, ...neighbors]) this.#justRedriven.delete(each);
    if (overtaken !== undefined)
      this.#world.report('reordered-job', `${shown(run)} overtakes the redriven ${shown(overtaken)}`);
  }

  /** Only the workers know of a job that was canceled while it ran. */
  started(start: Start): void {
    const others = this.#rivalsOf(start.run);
    this.#starts = this.#starts.filter((other) => other.isRunning());
    const running = this.#starts.map(({ run }) => run).filter((run) => others.includes(run));
    if (running.length >= limitOf(start.run))
      this.#world.report('key-overlap', `${shown(start.run)} starts beside ${running.map(shown)}`);
    this.#starts = [...this.#starts, start];
  }

  /** The jobs of its key that have had their turn, and wait for their next delivery. */
  blockersOf(run: Run): readonly Run[] {
    const blocks = ({ state, grant, dueMs }: Run): boolean =>
      state === 'waiting' && grant > 0 && dueMs > this.#world.nowMs();
    return run.queue.order === undefined ? [] : othersOfKey(run, this.#jobs).filter(blocks);
  }

  /** The other jobs to which the rules of the key apply. */
  #rivalsOf(run: Run): readonly Run[] {
    const isCovered = ({ job, isLate, queue }: Run): boolean =>
      queue.order !== undefined && !isLate && this.#beforeGrowth.has(job);
    const others = othersOfKey(run, this.#jobs);
    if (run.queue.perKey !== undefined || isCovered(run)) return others;
    return others.filter((other) => other.job.partition === run.job.partition || isCovered(other));
  }
}

function limitOf({ queue }: Run): number {
  return queue.order === undefined ? (queue.perKey ?? Number.POSITIVE_INFINITY) : 1;
}

function isInLine({ job, isRedriven }: Run): boolean {
  const { afterMs = 0, at = 0, priority = 0 } = job.request;
  return isRedriven !== true && afterMs <= 0 && at <= 0 && priority === 0;
}
