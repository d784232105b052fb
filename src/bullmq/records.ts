/** How a BullMQ job is stored: an immutable record, notes for what changes later, and a result. */

import type { JobJson, JobProgress, JobsOptions } from 'bullmq';
import type { NewJob } from '../client/index.ts';
import { unsupported } from './errors.ts';
import { DURATION_MS_MAX, numberOf } from './numbers.ts';
import { DAY_MS } from './timing.ts';

export interface StoredJob {
  readonly name: string;
  readonly data: unknown;
  readonly opts: JobsOptions;
  readonly timestamp: number;
  readonly repeatJobKey?: string | undefined;
  /** Only in a copy that changeDelay() of 0.11.0 has stored: the id and the notes of the replaced job. */
  readonly id?: string;
  readonly notes?: JobNotes;
}

/** The mutable fields of a job. `data`, `stacktrace` and `returnvalue` are JSON text. */
export interface JobNotes {
  readonly data?: string;
  readonly progress?: JobProgress;
  readonly delay?: number;
  readonly priority?: number;
  readonly attemptsMade?: number;
  /** Does not include the attempt that is running. */
  readonly attemptsStarted?: number;
  readonly stalledCounter?: number;
  /** How many of the node's crashes `stalledCounter` includes. The node resets its count when a job ends. */
  readonly crashes?: number;
  readonly processedOn?: number | undefined;
  readonly processedBy?: string | undefined;
  readonly finishedOn?: number;
  readonly failedReason?: string | undefined;
  /** Makes the next worker fail the job without running it. */
  readonly deferredFailure?: string;
  readonly stacktrace?: string | undefined;
  readonly returnvalue?: string;
}

export type JobRecord = NewJob<StoredJob, string>;

const DEDUPLICATION_OPTIONS = ['id', 'ttl', 'extend', 'replace', 'keepLastIfActive'];
const ID_BYTES_MAX = 490;
const PRIORITY_MAX = 31;
/** The id of a scheduler's run contains its time, so it is never used again, and must not fill the table of names. */
const KEEP_RUN_ID_MS = 35 * DAY_MS;

/** BullMQ runs priority 0 first, and logdrive last. */
export function rankOf(priority: number | undefined): number {
  const rank = PRIORITY_MAX - (priority || 0);
  if (Number.isInteger(rank) && rank >= 0 && rank <= PRIORITY_MAX) return rank;
  throw unsupported(`priority ${priority}. Use 0 to ${PRIORITY_MAX}`);
}

/** @throws LogError UNSUPPORTED */
export function checkJobOptions({ parent, lifo, priority, deduplication, jobId, delay }: JobsOptions): void {
  if (parent) throw unsupported('flows (the option parent)');
  if (lifo) throw unsupported('the option lifo');
  for (const [mode, value] of Object.entries(deduplication ?? {})) {
    if (value && !DEDUPLICATION_OPTIONS.includes(mode)) throw unsupported(`deduplication with ${mode}`);
  }
  if (Number(delay) > DURATION_MS_MAX) throw unsupported('a delay of more than ten years');
  if ([jobId, deduplication?.id].some((id) => Buffer.byteLength(String(id)) > ID_BYTES_MAX))
    throw unsupported(`an id of more than ${ID_BYTES_MAX} bytes`);
  rankOf(priority);
}

/** Whether the options ask for a repeatable job of BullMQ 5. Those that were copied from a scheduler's run do not. */
export function isRepeatable(opts: object): boolean {
  const { repeat } = opts as { readonly repeat?: { readonly count?: number } };
  return Boolean(repeat) && !(repeat!.count && 'timestamp' in opts);
}

/** The offset of the record behind a Job, by the object of its options. A `jobId` can belong to a later job. */
export const jobOffsets: WeakMap<object, number> = new WeakMap();

export function dueMsOf({ opts, timestamp }: StoredJob): number | undefined {
  return Number(opts.delay) > 0 ? timestamp + Math.ceil(Number(opts.delay)) : undefined;
}

export function recordOf(value: StoredJob): JobRecord {
  const { jobId, priority } = value.opts;
  const record = { value, priority: rankOf(priority), at: dueMsOf(value) };
  const keepNameMs = value.repeatJobKey === undefined ? DURATION_MS_MAX : KEEP_RUN_ID_MS;
  return jobId ? { ...record, name: jobId, keepNameMs } : record;
}

export function jsonOf(id: string, stored: StoredJob, notes: JobNotes): JobJson {
  const { name, opts, timestamp, repeatJobKey } = stored;
  return {
    id,
    name,
    data: JSON.stringify(stored.data),
    opts,
    timestamp,
    repeatJobKey,
    delay: numberOf(opts.delay) ?? 0,
    priority: numberOf(opts.priority) ?? 0,
    deduplicationId: opts.deduplication?.id?.toString(),
    attemptsMade: 0,
    attemptsStarted: 0,
    stalledCounter: 0,
    ...stored.notes,
    ...notes,
  } as JobJson;
}
