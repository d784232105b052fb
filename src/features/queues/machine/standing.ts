/**
 * What the attempts of a job have changed about its priority and its retry budget in one queue. Most jobs have no
 * standing. It is part of the job's row, and so ends with the job.
 */
import type { Layout } from '../../../machines/index.ts';

export interface Standing {
  /** The priority that a worker has set. It replaces the one that the job was enqueued with. */
  readonly priority: number | undefined;
  /**
   * How many deliveries do not count toward `maxDeliveries`: crashes, those before the last new step, and
   * the postponed ones of manual takes.
   */
  readonly forgiven: number;
  /** How many expired leases count toward `maxCrashes`. */
  readonly crashes: number;
}

/** What a worker reports beside a settlement. */
export interface Adjustment {
  readonly priority: number | undefined;
  /** The current delivery is the first one of a new budget. */
  readonly isRestart: boolean;
}

/** The fields of a standing share one safe integer. */
const [PRIORITY_VALUES, CRASH_VALUES] = [2 ** 6, 2 ** 14];
export const CRASHES_MAX: number = CRASH_VALUES - 1;
export const FORGIVEN_MAX: number = 2 ** 32 - 1;

const NONE: Standing = { priority: undefined, forgiven: 0, crashes: 0 };

/** @returns 0 for a job without a standing. */
export function packStanding({ priority = -1, forgiven, crashes }: Standing = NONE): number {
  const budget = Math.min(forgiven, FORGIVEN_MAX) * CRASH_VALUES + Math.min(crashes, CRASHES_MAX);
  return budget * PRIORITY_VALUES + priority + 1;
}

export function unpackStanding(packed: number): Standing | undefined {
  if (packed === 0) return undefined;
  const [priority, budget] = [(packed % PRIORITY_VALUES) - 1, Math.floor(packed / PRIORITY_VALUES)];
  return {
    priority: priority < 0 ? undefined : priority,
    forgiven: Math.floor(budget / CRASH_VALUES),
    crashes: budget % CRASH_VALUES,
  };
}

export const STANDING: Layout<Standing | undefined> = {
  write: (writer, standing) => writer.varint(packStanding(standing)),
  read: (reader) => unpackStanding(reader.varint()),
};

/** The standing of a leased job after an adjustment. Repeating it changes nothing. */
export function adjusted(
  { priority, isRestart }: Adjustment,
  deliveries: number,
  standing: Standing = NONE,
): Standing | undefined {
  const budget = isRestart ? { forgiven: deliveries - 1, crashes: 0 } : standing;
  return asStored({ ...budget, priority: priority ?? standing.priority });
}

export function afterCrash({ priority, forgiven, crashes }: Standing = NONE): Standing | undefined {
  return asStored({ priority, forgiven: forgiven + 1, crashes: crashes + 1 });
}

export function afterForgiving(standing: Standing = NONE): Standing | undefined {
  return asStored({ ...standing, forgiven: standing.forgiven + 1 });
}

/** A redriven job keeps its priority, and gets a new budget. */
export function afterRedrive({ priority }: Standing = NONE): Standing | undefined {
  return asStored({ ...NONE, priority });
}

/** A replica that was restored from a snapshot must have the same value. */
function asStored(standing: Standing): Standing | undefined {
  return unpackStanding(packStanding(standing));
}
