/** What the oracles of job options know about each job: its request, its record, and its state in each queue. */
import type { JobOptions } from '../../../src/protocol/index.ts';

/** A job as its producer sends it. The value is unique in the run. */
export interface JobRequest extends JobOptions {
  readonly value: string;
  readonly key?: string | undefined;
}

export interface QueueRules {
  readonly name: string;
  readonly maxDeliveries: number;
  readonly backoffMs: readonly number[];
  readonly retries?: 'job' | 'step' | undefined;
  readonly maxCrashes?: number | undefined;
  readonly order?: 'key' | undefined;
  readonly perKey?: number | undefined;
}

export interface StoryWorld {
  /** The time that a correct wall clock shows. */
  nowMs(): number;
  /** Whether every clock has shown that time so far. */
  areClocksTrue(): boolean;
  /** The latest time that a leader of the topic has read. */
  leaderMs(): number;
  report(kind: string, text: string): void;
}

/** The limits of the topic. */
export interface TopicLimits {
  /** The taken names of a partition, if a run can reach that limit. */
  readonly names?: number | undefined;
  readonly maxBytes?: number | undefined;
}

/** A point in the history of a partition. */
export interface Moment {
  /** Orders the events of a run. */
  readonly event: number;
  /** The append time of the log entry. */
  readonly logMs: number;
}

export interface Call {
  readonly request: JobRequest;
  /** Whether it replaces the job that has its name. */
  readonly replaces: boolean;
  readonly isPrepared: boolean;
  /** Whether it is a marked record, whose key is its name. Such a job always replaces. */
  readonly isNameKey: boolean;
  readonly beganMs: number;
  readonly beganAt: number;
}

/** A committed record. */
export interface Job extends Call {
  readonly partition: number;
  readonly offset: number;
  readonly appended: Moment;
  /** One for each queue that has opened in its partition, unless that queue starts behind it. */
  readonly runs: Run[];
  /** Absent until a named job is admitted. */
  verdict?: 'accepted' | 'duplicate' | 'replaced';
  /** Its name is its key, and no record of its partition had options yet. It needs no admission. */
  readonly isEarly: boolean;
  /** The event at which a redrive or a new queue last gave it another run. */
  revivedAt?: number;
  /** A trim has removed one of its runs. */
  isTrimmed?: boolean;
  /** Whether a parcel has its record now. */
  isCarried?: boolean;
}

/** A job in one queue. */
export interface Run {
  readonly job: Job;
  readonly queue: QueueRules;
  state: 'waiting' | 'leased' | 'rejected' | 'settled';
  /** The state before its latest move. */
  previous?: Run['state'];
  /** The grant of its latest lease, or 0. */
  grant: number;
  /** The due time that the queue has stored, or 0. */
  dueMs: number;
  changedMs: number;
  /** The queue was opened after the job was appended. */
  readonly isLate: boolean;
  isRedriven?: boolean;
  /** The queue may drop it for a later job of its name. */
  isWithdrawn?: boolean;
  /** When it was rejected or settled, whichever came first. */
  decided?: Moment | undefined;
  settled?: Moment | undefined;
  /** What the handlers have done, by grant. */
  readonly attempts: Map<number, Attempt>;
}

export interface Attempt {
  /** `begun`: a step has run, and its result may be stored. */
  newStep?: 'begun' | 'stored';
  /** A step has failed, which postpones the job if the cause lasts. */
  mayBePostponed?: boolean;
  end?: AttemptEnd;
}

/** The settlement that a handler has asked for. It may never be applied. */
export interface AttemptEnd {
  readonly how: 'ack' | 'retry' | 'postpone' | 'reject';
  readonly atMs: number;
  readonly priority?: number | undefined;
}

/**
 * What a log entry does to a run.
 *
 * - `lost`: its lease has expired, or its worker has given it up.
 * - `lost-unstarted`: likewise, but the job was only prefetched.
 * - `left`: a rejected job has become a dead letter. `removed`: it was settled without a worker.
 * - `trimmed`: it has lost its record.
 * - `woken`: an operator has ended its delay.
 */
export type MoveKind =
  | 'deferred'
  | 'woken'
  | 'leased'
  | 'returned'
  | 'postponed'
  | 'failed'
  | 'lost'
  | 'lost-unstarted'
  | 'rejected'
  | 'left'
  | 'completed'
  | 'removed'
  | 'trimmed'
  | 'redriven';

/** The delivery of a job to a worker, as that worker sees it. */
export interface Start {
  readonly run: Run;
  readonly grant: number;
  /** Whether the worker is still at work on the job, and trusts its lease. */
  isRunning(): boolean;
}

/** One oracle. Its methods are called after the story was updated. */
export interface Oracle {
  /** @param storedDueMs The due time in the record. */
  appended?(job: Job, storedDueMs: number): void;
  moved?(run: Run, kind: MoveKind): void;
  started?(start: Start): void;
}

export function isUnfinished({ state }: Run): boolean {
  return state === 'waiting' || state === 'leased';
}

/** Whether some queue has yet to run the job. That includes a job whose partition has no queue yet. */
export function isPending({ runs }: Job): boolean {
  return runs.length === 0 || runs.some(isUnfinished);
}

/** The runs in the same queue of the other jobs with the same key. */
export function othersOfKey({ job, queue }: Run, jobs: readonly Job[]): readonly Run[] {
  const key = recordKeyOf(job);
  const others = key === undefined ? [] : jobs.filter((other) => other !== job && recordKeyOf(other) === key);
  return others.flatMap(({ runs }) => runs.filter((run) => run.queue === queue));
}

/** The runs in the same queue of the jobs of its name that were replaced. It must wait while one of them is leased. */
export function predecessorsOf({ job, queue }: Run, jobs: readonly Job[]): readonly Run[] {
  const { name, key } = job.request;
  const namesakes = jobs.filter((other) => other !== job && other.request.name === name && other.request.key === key);
  return namesakes.flatMap(({ runs }) => runs.filter((run) => run.queue === queue && run.isWithdrawn === true));
}

/** The key of the job's record. */
export function recordKeyOf({ request, isNameKey }: Call): string | undefined {
  return isNameKey ? request.name : request.key;
}

export function shown(subject: Job | Run): string {
  if ('job' in subject) return `${shown(subject.job)} in queue ${subject.queue.name}`;
  const { value: _, ...options } = subject.request;
  return `job ${subject.partition}/${subject.offset} ${JSON.stringify(options)}`;
}
