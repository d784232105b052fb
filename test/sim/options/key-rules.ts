/**
 * Jobs of one key stay within `perKey`, and never overlap under `order`. There, jobs without a delay or a priority
 * also keep their order, and only a job that has started may hold back a due one.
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
  readonly #world: StoryWorld;
  readonly #jobs: readonly Job[];
  #starts: readonly Start[] = [];

  constructor(world: StoryWorld, jobs: readonly Job[]) {
    this.#world = world;
    this.#jobs = jobs;
  }

  moved(run: Run, kind: MoveKind): void {
    if (kind !== 'leased') return;
    const { report } = this.#world;
    const others = othersOfKey(run, this.#jobs);
    const leased = others.filter(({ state }) => state === 'leased');
    if (leased.length >= limitOf(run)) report('key-overlap', `${shown(run)} is leased beside ${leased.map(shown)}`);
    if (run.queue.order === undefined || !isInLine(run.job)) return;
    const overtaken = others.find(
      (other) =>
        isUnfinished(other) &&
        other.job.verdict === 'accepted' &&
        isInLine(other.job) &&
        other.job.offset < run.job.offset,
    );
    if (overtaken !== undefined) report('reordered-job', `${shown(run)} overtakes ${shown(overtaken)}`);
  }

  /** Only the workers know of a job that was canceled while it ran. */
  started(start: Start): void {
    const others = othersOfKey(start.run, this.#jobs);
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
}

function limitOf({ queue }: Run): number {
  return queue.order === undefined ? (queue.perKey ?? Number.POSITIVE_INFINITY) : 1;
}

function isInLine({ request: { afterMs = 0, at = 0, priority = 0 } }: Job): boolean {
  return afterMs <= 0 && at <= 0 && priority === 0;
}
