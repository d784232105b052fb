/** Workers of a queue as processes of their own, and what became of the records. */
import { JournaledProcess } from './journaled-process.ts';

/** What the handler of a record does. `stumble` throws at the first delivery, `fail` always. */
export type Fate = 'ack' | 'return' | 'stumble' | 'fail' | 'reject';

export interface WorkerOptions {
  /** Separated by commas. */
  readonly servers: string;
  /** Also the name of the queue. */
  readonly topic: string;
  /** The lease duration of the queue. */
  readonly holdMs: number;
  readonly concurrency?: number;
  /** How long a handler takes. */
  readonly workMs?: number;
}

interface Delivery {
  /** partition/offset */
  readonly record: string;
  readonly atUs: number;
  isAcked: boolean;
  /** The handler threw, or the worker lost the job or was killed before it was confirmed: others may get it. */
  mayRepeat: boolean;
  /** The start of a stall during which its lease may have expired, even if a late settlement was accepted. */
  stalledUs?: number;
  /** One lease after its confirmation. By then, a worker that got it earlier has begun it or lost it. */
  finalUs?: number;
  /** The worker may have stalled between its check of the lease and the handler, so the time proves nothing. */
  isLate?: boolean;
}

/** One run of a worker, from its start to its end. */
export class WorkerProcess extends JournaledProcess {
  readonly deliveries: Delivery[] = [];
  /** Jobs that it lost because it was silent for too long. */
  lost = 0;
  /** The error with which it ended. */
  failure: string | undefined;
  /** The latest one of each record. */
  readonly #latest = new Map<string, Delivery>();
  readonly #holdUs: number;

  constructor(dir: string, name: string, options: WorkerOptions) {
    super('queue-worker.mjs', dir, name, { concurrency: 20, workMs: 0, ...options });
    this.#holdUs = options.holdMs * 1_000;
  }

  protected override note(line: string): void {
    const [kind, what = '', atUs] = line.split(' ');
    if (kind === 'began') {
      const delivery = { record: what, atUs: Number(atUs), isAcked: false, mayRepeat: false };
      this.deliveries.push(delivery);
      this.#latest.set(what, delivery);
    } else if (kind === 'acked') {
      Object.assign(this.#latest.get(what)!, { isAcked: true, finalUs: Number(atUs) + this.#holdUs });
    } else if (kind === 'ended') this.failure = what || undefined;
    else if (kind === 'late') this.#latest.get(what)!.isLate = true;
    else if (kind === 'stalled') this.#noteStall(Number(what));
    else {
      this.#latest.get(what)!.mayRepeat = true;
      if (kind === 'lost') this.lost += 1;
    }
  }

  /** A handler that returns notes no confirmation, so all jobs that began within one lease count as pending. */
  #noteStall(fromUs: number): void {
    for (const delivery of this.deliveries) {
      if (!delivery.isAcked && delivery.atUs > fromUs - this.#holdUs) delivery.stalledUs ??= fromUs;
    }
  }

  override async kill(): Promise<boolean> {
    const wasRunning = await super.kill();
    if (wasRunning) for (const delivery of this.deliveries) if (!delivery.isAcked) delivery.mayRepeat = true;
    return wasRunning;
  }
}

export interface Outcome {
  /** Records that no worker had. */
  readonly skipped: readonly string[];
  /** Records that were delivered again although their worker had settled them. */
  readonly repeated: readonly string[];
  /** Records that do not appear in the dead letters exactly as often as expected. */
  readonly misplaced: readonly string[];
  /** Records that were delivered again because a worker was killed or too slow, or a handler threw. */
  readonly excused: number;
  /** Jobs that running workers lost. */
  readonly lost: number;
}

function mayFollow({ isAcked, mayRepeat, stalledUs = Infinity }: Delivery, next: Delivery): boolean {
  return (mayRepeat && !isAcked) || next.atUs > stalledUs;
}

/** @param times The deliveries of one record. */
function areExcused(times: readonly Delivery[]): boolean {
  const ordered = times.filter(({ isLate }) => !isLate).sort((a, b) => a.atUs - b.atUs);
  const finalUs = Math.min(...times.map((delivery) => delivery.finalUs ?? Infinity));
  return ordered.every((next, at) => next.atUs < finalUs && (at === 0 || mayFollow(ordered[at - 1]!, next)));
}

/**
 * @param expected Each record, as partition/offset.
 * @param deadLetters The records of the dead letters.
 */
export function outcomeOf(
  runs: readonly WorkerProcess[],
  expected: ReadonlyMap<string, Fate>,
  deadLetters: readonly string[],
): Outcome {
  const deliveries = new Map<string, Delivery[]>();
  for (const delivery of runs.flatMap((run) => run.deliveries)) {
    const others = deliveries.get(delivery.record);
    if (others === undefined) deliveries.set(delivery.record, [delivery]);
    else others.push(delivery);
  }
  const repeated: string[] = [];
  let excused = 0;
  for (const [record, times] of deliveries) {
    if (areExcused(times)) excused += times.length - 1;
    else repeated.push(record);
  }
  const dead = new Map<string, number>();
  for (const record of deadLetters) dead.set(record, (dead.get(record) ?? 0) + 1);
  const isMisplaced = ([record, fate]: readonly [string, Fate]): boolean =>
    (dead.get(record) ?? 0) !== (fate === 'fail' || fate === 'reject' ? 1 : 0);
  return {
    skipped: [...expected.keys()].filter((record) => !deliveries.has(record)),
    repeated,
    misplaced: [...expected].filter(isMisplaced).map(([record]) => record),
    excused,
    lost: runs.reduce((sum, run) => sum + run.lost, 0),
  };
}
