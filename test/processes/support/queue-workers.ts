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
  /** The worker stalled before it was confirmed: others may have got it, even if a late settlement is accepted. */
  mayHaveExpired: boolean;
  /** The first one after a stall. Its lease may have been checked before the stall, so its time proves nothing. */
  readonly mayBeStale: boolean;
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
  #hasJustStalled = false;

  constructor(dir: string, name: string, options: WorkerOptions) {
    super('queue-worker.mjs', dir, name, { concurrency: 20, workMs: 0, ...options });
  }

  protected override note(line: string): void {
    const [kind, what = '', atUs] = line.split(' ');
    if (kind === 'began') {
      const flags = { isAcked: false, mayRepeat: false, mayHaveExpired: false, mayBeStale: this.#hasJustStalled };
      const delivery = { record: what, atUs: Number(atUs), ...flags };
      this.#hasJustStalled = false;
      this.deliveries.push(delivery);
      this.#latest.set(what, delivery);
    } else if (kind === 'acked') this.#latest.get(what)!.isAcked = true;
    else if (kind === 'ended') this.failure = what || undefined;
    else if (kind === 'stalled') {
      this.#hasJustStalled = true;
      for (const delivery of this.deliveries) if (!delivery.isAcked) delivery.mayHaveExpired = true;
    } else {
      this.#latest.get(what)!.mayRepeat = true;
      if (kind === 'lost') this.lost += 1;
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

function isExcused({ isAcked, mayRepeat, mayHaveExpired }: Delivery): boolean {
  return mayHaveExpired || (mayRepeat && !isAcked);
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
    const ordered = times.filter(({ mayBeStale }) => !mayBeStale).sort((a, b) => a.atUs - b.atUs);
    if (ordered.slice(0, -1).every(isExcused)) excused += times.length - 1;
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
