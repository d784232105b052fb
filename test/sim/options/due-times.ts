/** No job is leased before it is due by its leader's clock, and its record holds the time that was asked for. */
import { type Job, type MoveKind, type Oracle, type Run, type StoryWorld, shown } from './story.ts';

export class DueTimes implements Oracle {
  readonly #world: StoryWorld;
  /** The due time of a job holds for each of its runs, until that gets its own. */
  readonly #notBeforeMs = new Map<Job | Run, number>();

  constructor(world: StoryWorld) {
    this.#world = world;
  }

  appended(job: Job, storedDueMs: number): void {
    const { areClocksTrue, nowMs, report } = this.#world;
    const { at = 0, afterMs = 0 } = job.request;
    // A wrong clock starts a delay at a wrong time, so only the record knows its end.
    const delayedMs = areClocksTrue() ? job.beganMs + afterMs : storedDueMs;
    const latestMs = Math.max(at, nowMs() + Math.max(0, afterMs)) + 1;
    if (areClocksTrue() && storedDueMs > latestMs)
      report('late-job', `${shown(job)} is due ${storedDueMs - latestMs} ms late`);
    this.#notBeforeMs.set(job, afterMs > 0 ? delayedMs : at);
  }

  moved(run: Run, kind: MoveKind): void {
    if (['failed', 'postponed', 'woken', 'redriven'].includes(kind)) this.#notBeforeMs.set(run, run.dueMs);
    const earlyMs = (this.#notBeforeMs.get(run) ?? this.#notBeforeMs.get(run.job)!) - this.#world.leaderMs();
    if (kind === 'leased' && earlyMs > 0) this.#world.report('early-job', `${shown(run)} starts ${earlyMs} ms early`);
  }
}
