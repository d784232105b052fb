/** Work queues, as requests and results have them. */
import type { FailedAttempt } from './attempts.ts';
import { LogError } from './errors.ts';
import { FRACTIONS_LEVEL } from './feature-level.ts';
import { jobMarkOf } from './job-marks.ts';
import { OPTIONS_HEADER } from './job-options.ts';
import type { PartitionTimeline } from './messages.ts';
import { readBatchHeader } from './record-batch.ts';
import { type DecodedRecord, decodeRecords, type RecordHeader } from './records.ts';
import type { MissingPartition } from './topics.ts';

/** The settings of a work queue. Every replica applies those that are current at the time. */
export interface QueueSettings {
  readonly name: string;
  /** Where the queue starts: at the topic's first record, or at the next one appended. Default: `'earliest'`. */
  readonly from: 'earliest' | 'latest';
  /** The lease: a worker that is silent for this long loses its jobs. Default: 30000. */
  readonly holdMs: number;
  /** The number of deliveries before a job is dead-lettered. Default: 8. */
  readonly maxDeliveries: number;
  /** The delays before successive retries. The last one repeats. Default: `[1000, 10000, 60000, 600000]`. */
  readonly backoffMs: readonly number[];
  /** Shortens each delay of `backoffMs` by a random part of up to this percentage, from 0 to 100. Default: 0. */
  readonly jitterPercent?: number | undefined;
  /**
   * The scope of `maxDeliveries` and `backoffMs`. With `'step'`, storing a new step resets them. Default: `'step'` with
   * `client.queue()`, otherwise `'job'`.
   */
  readonly retries?: 'job' | 'step' | undefined;
  /** How many expired leases a job survives. They then do not count toward `maxDeliveries`. Default: they count. */
  readonly maxCrashes?: number | undefined;
  /** The topic for rejected and exhausted jobs, or `false` to drop them. Default: `TOPIC.dead`. */
  readonly deadLetters: string | false;
  /** The maximum number of deliveries per second, across all partitions. It may be a fraction. Default: no limit. */
  readonly ratePerSecond?: number | undefined;
  /** The maximum number of deliveries per second for each key. It may be a fraction. Default: no limit. */
  readonly ratePerKey?: number | undefined;
  /** With `'key'`, a job waits until the previous job of its key is settled. */
  readonly order?: 'key' | undefined;
  /** With `'key'`, keys are served in round-robin order. */
  readonly share?: 'key' | undefined;
  /** The maximum number of running jobs per key. Default: no limit. */
  readonly perKey?: number | undefined;
  /** The maximum number of running jobs across all workers. The topic must have one partition. Default: no limit. */
  readonly concurrency?: number | undefined;
  /** Stops new deliveries. */
  readonly paused?: true | undefined;
  /** Deletes the queue after this long without workers. Default: never. */
  readonly expiresAfterMs?: number | undefined;
  /** Keeps the outcome, result and steps of finished jobs in `TOPIC.steps`. Default: true only in `client.queue()`. */
  readonly history?: boolean | undefined;
}

export type QueueSettingName = Exclude<keyof QueueSettings, 'name'>;
/** The settings that setQueue() accepts. */
export type ChangeableQueueSetting = Exclude<QueueSettingName, 'from'>;

interface QueueSettingRow {
  /** The feature level that a queue with this setting needs. */
  readonly level: number;
  /** The value that turns the setting off. The catalog stores it as undefined. */
  readonly off?: 0 | 'none' | 'job' | false;
}

/** Every list of settings is derived from this table, or typed by its keys. */
export const QUEUE_SETTINGS: Readonly<Record<QueueSettingName, QueueSettingRow>> = {
  from: { level: 3 },
  holdMs: { level: 3 },
  maxDeliveries: { level: 3 },
  backoffMs: { level: 3 },
  jitterPercent: { level: 11, off: 0 },
  retries: { level: 12, off: 'job' },
  maxCrashes: { level: 12 },
  deadLetters: { level: 3 },
  ratePerSecond: { level: 3 },
  ratePerKey: { level: 7 },
  order: { level: 3, off: 'none' },
  share: { level: 3, off: 'none' },
  perKey: { level: 3 },
  concurrency: { level: 11 },
  paused: { level: 7, off: false },
  expiresAfterMs: { level: 7 },
  history: { level: 11, off: false },
};

/** The names of all settings. */
export function queueSettingNames(): readonly QueueSettingName[] {
  return Object.keys(QUEUE_SETTINGS) as QueueSettingName[];
}

/** The feature level that a queue with these settings needs. */
export function levelOfQueue(settings: QueueSettings): number {
  return Math.max(...queueSettingNames().map((name) => levelOfSetting(settings, name)));
}

/** The feature level that one of these settings needs, or 0 if it is not set. */
function levelOfSetting(settings: QueueSettings, name: QueueSettingName): number {
  const value = settings[name];
  if (value === undefined) return 0;
  return typeof value === 'number' && !Number.isInteger(value) ? FRACTIONS_LEVEL : QUEUE_SETTINGS[name].level;
}

/** Shown as `deadLetters` to a user who may not know that topic. No topic can have this name. */
export const HIDDEN_TOPIC = '(hidden)';

/** The header of a dead letter: a DeadLetter as JSON. Of several ones the last counts. */
export const DEAD_LETTER_HEADER = 'logdrive-dead';
/** Headers of a dead letter that was sent back to its topic: the id of the first job, and the queue that it is for. */
export const ORIGIN_HEADER = 'logdrive-origin';
export const QUEUE_HEADER = 'logdrive-queue';

export interface DeadLetter {
  readonly reason: string;
  /** How often the record was delivered. */
  readonly deliveries: number;
  /** The id of the job. */
  readonly origin: string;
  readonly topic: string;
  readonly queue: string;
  /**
   * Why the dead letter has no key and no value: the record was trimmed before it could be moved, its batch is
   * malformed, or it is too large with this header.
   */
  readonly missing?: 'trimmed' | 'malformed' | 'too large' | undefined;
  /** The key of the record is the name of its job. */
  readonly isNamed?: true | undefined;
}

/** Parses the header of a dead letter. Undefined: the record is not a dead letter. */
export function readDeadLetter({ headers }: DecodedRecord): DeadLetter | undefined {
  const header = headers.filter(({ key }) => key === DEAD_LETTER_HEADER).at(-1);
  if (header === undefined) return undefined;
  try {
    const about = JSON.parse(new TextDecoder().decode(header.value)) as DeadLetter | null;
    const texts = [about?.origin, about?.topic, about?.queue, about?.reason];
    if (about === null || texts.some((text) => typeof text !== 'string')) return undefined;
    return Number.isSafeInteger(about.deliveries) && about.deliveries >= 0 ? about : undefined;
  } catch {
    // An application wrote it.
    return undefined;
  }
}

export interface QueuePartitionInfo {
  readonly partition: number;
  /** The number of jobs in each state, as listJobs() lists them. */
  readonly jobs: JobCounts;
  /** The number of running jobs. */
  readonly held: number;
  /** The number of postponed jobs, despite the name. */
  readonly waiting: number;
  /** The number of jobs on their way to the dead-letter topic. */
  readonly leaving: number;
  /** Why dead letters cannot reach their topic, if they are stalled. */
  readonly stopped?: string | undefined;
  /** The number of dead jobs that were neither redriven nor dropped. */
  readonly dead: number;
  /** The number of jobs that were never delivered. */
  readonly lag: number;
  /** The age of the oldest unsettled job, counted from its due time, or 0 if none is due. */
  readonly oldestSeconds: number;
  /** Jobs completed per second. */
  readonly donePerSecond: number;
  /** All records before this offset are settled. */
  readonly firstOpen: number;
  /** Why no new jobs are delivered, if the partition is blocked. */
  readonly blocked?: string | undefined;
  /** Names a handler that still runs a minute after its job has timed out or was lost. Only describeQueue() sets it. */
  readonly stuck?: string | undefined;
}

export const JOB_STATES = ['waiting', 'running', 'postponed', 'dead'] as const;

/**
 * The state of a job: `waiting` for a worker, `running`, `postponed` until its next delivery, or `dead` until it is
 * redriven.
 */
export type JobState = (typeof JOB_STATES)[number];

export type JobCounts = Readonly<Record<JobState, number>>;

/** @param due How many of the jobs in the field `waiting` are due. */
export function jobCountsOf(
  { lag, held, waiting, leaving, dead }: Pick<QueuePartitionInfo, 'lag' | 'held' | 'waiting' | 'leaving' | 'dead'>,
  due: number,
): JobCounts {
  return { waiting: lag + due, running: held, postponed: waiting - due, dead: dead + leaving };
}

export function sumOfCounts(counts: readonly JobCounts[]): JobCounts {
  const sum = (state: JobState): number => counts.reduce((total, jobs) => total + jobs[state], 0);
  return { waiting: sum('waiting'), running: sum('running'), postponed: sum('postponed'), dead: sum('dead') };
}

/** The rule that keeps a waiting job from a free worker. Later versions may add values. */
export type JobBlocker =
  | 'paused'
  | 'order'
  | 'per-key'
  | 'name'
  | 'concurrency'
  | 'rate'
  | 'rate-per-key'
  | 'added-partition'
  | 'demoted'
  | 'history'
  | 'dead-letter'
  | 'isolation'
  | 'unknown-key'
  | 'open-limit'
  | 'read-ahead';

/** A job as operators see it. Its record is in the topic, at this partition and offset. */
export interface JobInfo {
  /** The `id` that its handler gets. */
  readonly job: string;
  readonly partition: number;
  readonly offset: number;
  /** The key as UTF-8 text for display: after 200 characters it ends with an ellipsis. */
  readonly key?: string | undefined;
  /** The record could not be read, so the job may have a key. */
  readonly isKeyUnknown?: true | undefined;
  readonly state: JobState;
  /** The number of times that a worker started the job. */
  readonly deliveries: number;
  /**
   * The timestamp of the job's record, in ms since the epoch. Lists and searches set it if they can read it.
   */
  readonly createdMs?: number | undefined;
  /** The name that the job was enqueued with. It is set like `createdMs`. */
  readonly name?: string | undefined;
  /** When the latest attempt was leased to a worker, in ms since the epoch. */
  readonly startedMs?: number | undefined;
  /** The rule that holds back a waiting job. Only listJobs() sets it: getJob() has it in `waitsFor`. */
  readonly blockedBy?: JobBlocker | undefined;
  /** When a postponed job is delivered again, in ms since the epoch. */
  readonly dueMs?: number | undefined;
  /** When a dead job was dead-lettered, in ms since the epoch. */
  readonly deadSinceMs?: number | undefined;
  /** Why the last delivery failed. Absent if none failed, or if there are too many jobs to keep all reasons. */
  readonly error?: string | undefined;
  /** The name of the worker that has it, or had it last. */
  readonly worker?: string | undefined;
  /** The position of a dead job's copy in the dead-letter topic. */
  readonly deadLetter?: { readonly partition: number; readonly offset: number } | undefined;
}

export interface JobList<Job = JobInfo> {
  readonly jobs: readonly Job[];
  /** `after` of the next page. Absent: there is none. */
  readonly next?: string | undefined;
  /** Partitions that could not be asked, with `partial`. */
  readonly missing?: readonly MissingPartition[] | undefined;
}

/** 'open': it waits for a worker, from `timeMs` on. 'rejected': its dead letter is not written yet. */
export const EXPORTED_STATES = ['open', 'dead', 'rejected'] as const;
export type ExportedState = (typeof EXPORTED_STATES)[number];

/** An inclusive range of offsets. */
export interface OffsetSpan {
  readonly first: number;
  readonly last: number;
}

/** A job that was dispatched and is not done, as a backup or a mirror carries it. */
export interface ExportedJob {
  readonly offset: number;
  readonly state: ExportedState;
  /** When an open job is due, or when a dead job died, in ms since the epoch. */
  readonly timeMs: number;
  readonly deliveries: number;
  /** How many times a worker lost its lease on the job. */
  readonly losses: number;
  /** If it is absent, an import takes it from the dead letter. */
  readonly keyHash?: number | undefined;
  /** The job's dead letter. A redriven job runs from it once retention has removed the record. */
  readonly letter?: ExportedLetter | undefined;
  readonly error?: string | undefined;
  readonly worker?: string | undefined;
  /** The names of the answers that the job waits for. */
  readonly awaits?: readonly string[] | undefined;
  /** The latest failed attempts. Only the first jobs of a partition have them. */
  readonly attempts?: readonly FailedAttempt[] | undefined;
  /** How the attempts have changed the job's priority and retry budget. Needs `level` 12, like the next three. */
  readonly standing?: ExportedStanding | undefined;
  /** The job was enqueued with a delay or a priority, and has never been leased. */
  readonly isDeferred?: boolean | undefined;
  /** The job has never been leased, and waits for an earlier one of its key. */
  readonly isParked?: boolean | undefined;
  /** Since when the job has waited for a worker, in ms since the epoch. 0 stands for its append time. */
  readonly readyMs?: number | undefined;
}

interface ExportedStanding {
  /** The priority that a worker has set. */
  readonly priority?: number | undefined;
  /** How many deliveries do not count toward `maxDeliveries`. */
  readonly forgiven: number;
  /** How many expired leases count toward `maxCrashes`. */
  readonly crashes: number;
}

interface ExportedLetter {
  /** A letter stays in its topic when the queue's `deadLetters` changes. An import defaults to that setting. */
  readonly topic?: string | undefined;
  readonly partition: number;
  readonly offset: number;
}

export const JOB_OUTCOMES = ['completed', 'dropped', 'rejected'] as const;
/** How a job has ended. A `rejected` job has failed for good and has no dead letter. */
export type JobOutcome = (typeof JOB_OUTCOMES)[number];

/** The unwritten history at which a partition of a queue accepts no more. */
export const PENDING_HISTORY_MAX: Readonly<Record<'rows' | 'bytes', number>> = { rows: 60_000, bytes: 32 * 1024 ** 2 };

/** Consecutive jobs that ended alike, and whose history has not been written yet. Absent texts are empty. */
export interface FinishedJobs extends OffsetSpan {
  readonly outcome: JobOutcome;
  /** When they ended, in ms since the epoch. */
  readonly timeMs: number;
  readonly deliveries: number;
  readonly error: string;
  /** JSON text, or one of RESULT_OMISSIONS, which are not valid JSON. */
  readonly result: string;
  /** JSON text. */
  readonly progress: string;
}

/** One page of the state of a queue in one partition. */
export interface JobExport {
  /** All records before this offset are settled. */
  readonly firstOpen: number;
  /** The records of this page that were dispatched. Those that are not in `jobs` are done. */
  readonly dispatched: readonly OffsetSpan[];
  readonly jobs: readonly ExportedJob[];
  /** How many partitions the topic had when the queue was created. */
  readonly originalPartitions: number;
  /** The next redrive searches the dead-letter topic for letters of jobs below this offset. */
  readonly unscannedBelow?: number | undefined;
  /** For each partition before an added one of an ordered queue, the offset below which its jobs go first. */
  readonly orderBarrier?: readonly number[] | undefined;
  /** The tails of all partitions of an ordered queue, before each growth of their count to a non-multiple. */
  readonly orderCuts?: readonly (readonly number[])[] | undefined;
  /** The records of this page that have left the queue without success. */
  readonly dropped?: readonly OffsetSpan[] | undefined;
  /** Below this offset, `dropped` may be incomplete. */
  readonly unknownBelow?: number | undefined;
  /** The history that the steps topic has not accepted yet. */
  readonly finished?: readonly FinishedJobs[] | undefined;
  /** The unsettled jobs of this page that a later job of their name has replaced. */
  readonly replaced?: readonly number[] | undefined;
  /** Is 12 if the page has the state of job options. */
  readonly level?: number | undefined;
  /**
   * Names the moment that the first of several pages of an ordered queue shows. Later requests with this `view`
   * show the same moment, or fail with VERSION_CONFLICT.
   */
  readonly view?: number | undefined;
  /** `from` of the next page. Absent on the last page. */
  readonly next?: number | undefined;
}

export interface QueueInfo extends QueueSettings {
  readonly topic: string;
  readonly workers: number;
  readonly partitions: readonly QueuePartitionInfo[];
  /** The number of completed jobs in the history, on request. With `partial`, it is absent if it is unknown. */
  readonly completed?: number | undefined;
  /** The partitions that did not respond, if any. */
  readonly missing?: readonly MissingPartition[];
}

/** The partition that a job comes from. */
export interface JobSource {
  readonly topicId: number;
  readonly partition: number;
  /** Absent if the topic was never copied or restored. */
  readonly timelines?: readonly PartitionTimeline[] | undefined;
}

type JobRecord = { readonly offset: number; readonly headers: readonly RecordHeader[] };

/** The same for each delivery of a record, in each copy of its topic, and when a dead letter was sent back. */
export function jobIdOf({ offset, headers }: JobRecord, source: JobSource): string {
  const origin = headers.find(({ key }) => key === ORIGIN_HEADER);
  const first = origin === undefined ? '' : new TextDecoder().decode(origin.value);
  // Producers can set any header, and ids are signed and stored by others.
  if (/^\d+-\d+-\d+$/.test(first)) return first;
  return `${coveringTimeline(source, offset)?.number ?? source.topicId}-${source.partition}-${offset}`;
}

/**
 * The id of a job, preceded by that of the cluster in which the job was first appended.
 * @param clusterId The cluster that delivers the job.
 */
export function eventIdOf(record: JobRecord, source: JobSource, clusterId: string | undefined): string {
  const id = jobIdOf(record, source);
  // A dead letter that was sent back has the id of a job from an earlier timeline.
  const named = source.timelines?.find(({ number }) => id.startsWith(`${number}-`));
  return `${(named ?? coveringTimeline(source, record.offset))?.clusterId ?? clusterId}-${id}`;
}

function coveringTimeline({ timelines }: JobSource, offset: number): PartitionTimeline | undefined {
  return timelines?.filter(({ firstOffset }) => firstOffset <= offset).at(-1) ?? timelines?.[0];
}

/**
 * The headers without those of a redrive or of enqueue(). Handlers get only these, because they forward headers to the
 * jobs that they append, which would then share one id or replace each other.
 */
export function producerHeaders<Header extends RecordHeader>(headers: readonly Header[]): readonly Header[] {
  return headers.every(isOfProducer) ? headers : headers.filter(isOfProducer);
}

/** Like producerHeaders(), for a copy that stands for the same job, and so keeps its options. */
export function headersOfCopy<Header extends RecordHeader>(headers: readonly Header[]): readonly Header[] {
  return headers.filter((header) => header.key === OPTIONS_HEADER || isOfProducer(header));
}

function isOfProducer(header: RecordHeader): boolean {
  if (header.key === OPTIONS_HEADER) return false;
  return header.key !== ORIGIN_HEADER && header.key !== QUEUE_HEADER && jobMarkOf(header) === undefined;
}

/** False for a dead letter that was sent back for another queue of the topic, which has handled the record before. */
export function isForQueue({ headers }: { readonly headers: readonly RecordHeader[] }, queue: string): boolean {
  const header = headers.find(({ key }) => key === QUEUE_HEADER);
  return header === undefined || new TextDecoder().decode(header.value) === queue;
}

/**
 * The records of a batch with jobs. No node looks into a batch that is appended, so its producer may have put anything
 * there: then `problem` says so, and each of its offsets has an empty record, which a worker can reject.
 */
export function recordsOfJobs(batch: Uint8Array): {
  readonly records: readonly DecodedRecord[];
  readonly problem?: string;
} {
  try {
    return { records: decodeRecords(batch) };
  } catch (error) {
    if (!LogError.is(error)) throw error;
    const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
    const empty = { timestampMs: 0, key: undefined, value: new Uint8Array(0), headers: [] };
    const records = Array.from({ length: lastOffsetDelta + 1 }, (_, at) => ({ offset: baseOffset + at, ...empty }));
    return { records, problem: `its batch cannot be read as records: ${error.message}` };
  }
}

/** Where a queue of a topic sends what was rejected for good; false: nowhere. */
export function deadLettersOf(topic: string, chosen: string | false | undefined): string | false {
  return chosen ?? `${topic}.dead`;
}

/** The stream in stepsTopicOf() that has the steps of a job. */
export function stepsStreamOf(queue: string, job: string): string {
  return `${queue}/${job}`;
}

/** The stream in stepsTopicOf() that has the answer for which a job waits. */
export function answerStreamOf(queue: string, job: string, name: string): string {
  return `${stepsStreamOf(queue, job)}/${name}`;
}

/** The first record of an answer's stream if the wait has timed out. It is not JSON, so no answer can equal it. */
export const TIMED_OUT = 'timed out';

/** An event in a job's steps stream: a waitFor() or sleep() has begun or, with `end`, the handler has continued. */
export interface WaitEvent {
  readonly kind: 'wait' | 'sleep';
  readonly name: string;
  /** The deadline, in ms since the epoch. */
  readonly dueMs?: number | undefined;
  readonly end?: 'answered' | 'timed-out' | 'elapsed' | undefined;
}

export interface Answered {
  /** Whether the job was postponed and waiting for this name. If not, the answer is kept for a later waitFor(). */
  readonly wasWaiting: boolean | undefined;
}

/** The start of the reason with which a worker postpones a job whose step lacks a permission. */
export const REFUSED_STEP_PREFIX = 'step refused: ';

/** The reason with which a worker postpones a job that waits for an answer to any of these names. */
export function waitingReasonOf(names: readonly string[]): string {
  return `waits for ${names.map((name) => JSON.stringify(name)).join(', ')}`;
}

/** Where the steps of the jobs of a topic are remembered. */
export function stepsTopicOf(topic: string): string {
  return `${topic}.steps`;
}

/** The topics that queues add to theirs by default: those for steps and for dead letters. */
export function relatedTopicsOf(topic: string): readonly string[] {
  return [stepsTopicOf(topic), `${topic}.dead`];
}
