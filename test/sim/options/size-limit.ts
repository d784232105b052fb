/**
 * Only a size limit removes the record of an unfinished job. It spares a job that has never been due, as long as the
 * copies of all waiting jobs fit into half of that limit.
 */
import { bytesOf } from './stored-bytes.ts';
import { type Job, type Run, type StoryWorld, shown } from './story.ts';

export class SizeLimit {
  readonly #world: StoryWorld;
  readonly #jobs: readonly Job[];
  readonly #maxBytes: number | undefined;
  /** The partitions whose waiting and carried jobs have exceeded their share. */
  readonly #crowded = new Set<number>();
  /** The runs that were rejected when their records were removed, so that their dead letters may be empty. */
  readonly #emptied = new Set<Run>();

  constructor(world: StoryWorld, jobs: readonly Job[], maxBytes: number | undefined) {
    this.#world = world;
    this.#jobs = jobs;
    this.#maxBytes = maxBytes;
  }

  /** To be called after each command. */
  measure(partition: number, logStart: number): void {
    if (this.#maxBytes === undefined) return;
    const isCopied = ({ isCarried, runs }: Job): boolean =>
      isCarried === true || runs.some(({ state, previous }) => state === 'waiting' && previous !== undefined);
    const jobs = this.#jobs.filter((job) => job.partition === partition);
    for (const { runs } of jobs.filter(({ offset, isCarried }) => offset < logStart && isCarried !== true)) {
      for (const run of runs) if (run.state === 'rejected') this.#emptied.add(run);
    }
    const copied = jobs.filter(isCopied);
    if (bytesOf(copied) > this.#maxBytes / 2) this.#crowded.add(partition);
    // A leader may still act on an earlier state, unless no job was left to carry.
    else if (copied.length === 0) this.#crowded.delete(partition);
  }

  /** Whether a redrive may find no record for the run. */
  isEmptied(run: Run): boolean {
    return this.#emptied.has(run);
  }

  /** To be called before the run is settled. */
  trimmed(run: Run): void {
    const { job, isLate, grant } = run;
    // Retention may have decided on the trim before this queue was opened.
    if (isLate && grant === 0) return;
    const isDelayed = (each: Run): boolean => each.grant === 0 && each.dueMs > this.#world.leaderMs();
    const isSpared = job.runs.every(isDelayed) && !this.#crowded.has(job.partition);
    if (this.#maxBytes === undefined || isSpared) this.#world.report('lost-job', `${shown(run)} is trimmed`);
  }
}
