/** The operator's API: topics, nodes and users. Each call goes to whichever node is available. */
import { FEATURE_LEVEL } from '../../protocol/feature-level.ts';
import {
  type ArchiveChange,
  type ArchivedPart,
  type ArchiveSettings,
  assumedEtag,
  type BalancePlan,
  type BalanceStatus,
  type CallerInfo,
  type ClusterInfo,
  type CompactionChange,
  type CompactionOptions,
  checkedFields,
  type Demotion,
  type ExportedUser,
  FIELD_CHECKS,
  type FieldsOf,
  type GroupInfo,
  type GroupSummary,
  type Growth,
  type IssuerSettings,
  integerOf,
  isOperation,
  JOBS_PER_PAGE_MAX,
  type JobDetails,
  type JobInfo,
  type JobState,
  type KafkaDeclarations,
  LATER_PER_PAGE_MAX,
  type LaterInfo,
  type ListedJob,
  type ListedStream,
  type LogEndInfo,
  type LogEndList,
  LogError,
  type MirrorMark,
  type MissingPartition,
  type NewToken,
  type OperationName,
  type Overview,
  type PartitionInfo,
  type PositionUpdate,
  type PreparedInfo,
  type QueueInfo,
  type QueueSettings,
  type Quota,
  type ReplicaLagList,
  type ResultOf,
  type Rights,
  readTopicNameProblem,
  relatedTopicsOf,
  STREAMS_PER_PAGE_MAX,
  type StopCheck,
  type StoredSchedule,
  shown,
  stepsTopicOf,
  type Throughput,
  type Timeline,
  type TopicInfo,
  topicNameProblem,
  type UserInfo,
  type Verdict,
} from '../../protocol/index.ts';
import type { NodePool } from '../connection/node-pool.ts';
import { withOutcome } from '../connection/operation.ts';
import { checkOptions, type OptionNames } from '../connection/options.ts';
import type { Platform } from '../connection/platform.ts';
import type { RequestOptions, Requests } from '../connection/requests.ts';
import type { TopicDirectory } from '../connection/topic-directory.ts';
import type { AnyScheduledRecord, ScheduledRecord } from '../schedule/scheduled-record.ts';
import { type StoredScheduleOptions, storeFieldsOf } from '../schedule/stored.ts';
import { type JobName, keyFieldsOf, nameFieldsOf } from '../topic/enqueue.ts';
import type { TopicOrName } from '../topic/topic-record.ts';
import { type GroupReset, type Locate, type ResetGroupOptions, type ResetParts, resetGroup } from './group-reset.ts';
import { checkSpec } from './spec-options.ts';
import {
  differencesOf,
  RETENTION_OPTIONS,
  type RetentionSpec,
  TOPIC_OPTIONS,
  type TopicDifference,
  type TopicSpec,
} from './topic-spec.ts';
import { asksToKeep, type TopicUpdate, TopicUpdater, topicUpdateOf } from './topic-update.ts';
import { type HandledTarget, type WhenHandledOptions, whenHandled } from './when-handled.ts';

export interface SnapshotInfo {
  /** The last log index that the snapshot covers. */
  readonly index: number;
  /** The offset after the last one that the snapshot covers. */
  readonly nextOffset: number;
}

export interface ScheduleFilter extends AdminCallOptions {
  readonly topic?: string | undefined;
  /** The beginning of their names. */
  readonly prefix?: string | undefined;
}

/** The operations that can leave out partitions without a leader. */
type PartialName = {
  [Name in OperationName]: 'partial' extends keyof FieldsOf<Name> ? Name : never;
}[OperationName];

const JOB_FILTER = {
  job: true,
  jobs: true,
  count: true,
  error: true,
  olderThanMs: true,
  newerThanMs: true,
} as const;
/** The options that narrow a redrive or a drop. */
const SELECTORS = ['job', 'jobs', 'name', 'offset', 'partition', 'error', 'olderThanMs', 'newerThanMs'] as const;
/** The order in which jobs are listed: the states that people look for come first. */
const LISTED_STATES = ['running', 'postponed', 'dead', 'waiting'] as const satisfies readonly JobState[];
const FIRST_PAGE_JOBS = 100;

/** The steps of a job are deleted after this long without a write, as when the job was dropped or is dead. */
const STEPS_IDLE_MS = 90 * 24 * 3_600_000;

const CALL_OPTIONS: OptionNames<AdminCallOptions> = { signal: true };
const BALANCE_OPTIONS: OptionNames<BalanceOptions> = { bytesPerSecond: true, signal: true };

interface AdminCallOptions {
  /** Aborts the call. */
  readonly signal?: AbortSignal | undefined;
}

interface RunOptions extends AdminCallOptions {
  /** The record batches that follow the request, for the operations that accept them. */
  readonly payload?: readonly Uint8Array[];
}

export interface BalanceOptions extends AdminCallOptions {
  /** Rate limit of each sending node, at least 1 MiB. Default: its `raft.snapshotBytesPerSecond`. */
  readonly bytesPerSecond?: number;
}

export interface MoveOptions extends AdminCallOptions {
  /** The id of the node that holds the replica. */
  readonly from: string;
  /** The id of the node that receives the replica. */
  readonly to: string;
}

export interface DescribeOptions extends AdminCallOptions {
  /** Lists partitions that do not respond in `missing`, instead of failing. Default: false. */
  readonly partial?: boolean;
}

export interface DescribeQueueOptions extends DescribeOptions {
  /** Also counts the completed jobs in the history. Default: false. */
  readonly completed?: boolean;
}

/** The topic and name of a work queue, and the settings that differ from the defaults. */
export type QueueSpec = Partial<QueueSettings> & {
  readonly topic: string;
  readonly name: string;
  /** The first unsettled offset of each partition, which a restore passes in place of `from`. */
  readonly firstOffsets?: readonly number[];
  /** Also creates `TOPIC.steps`, which `job.step()` and `job.waitFor()` need. Default: false. */
  readonly steps?: boolean;
};

/** Selects jobs of a queue. */
export interface JobFilter {
  /** Selects the job with this id. */
  readonly job?: string;
  /** Selects the jobs with these ids, such as those that a person has confirmed. An empty list selects none. */
  readonly jobs?: readonly string[];
  /** The maximum number of jobs, oldest first. Default: all. */
  readonly count?: number;
  /** Selects jobs whose last error is exactly this text. */
  readonly error?: string;
  /** Jobs that have been dead for longer than this, in ms. Refused for jobs in other states. */
  readonly olderThanMs?: number;
  /** Jobs that have been dead for less than this, in ms. Refused for jobs in other states. */
  readonly newerThanMs?: number;
}

export interface DropOptions extends JobFilter, AdminCallOptions {
  /** Selects the job that was enqueued with this name. */
  readonly name?: string;
  /** The key that the job with `name` was enqueued with. */
  readonly key?: string | Uint8Array | undefined;
  /** Selects all jobs in this state. */
  readonly state?: JobState;
  /** Ends the `keepNameMs` of the dropped jobs, or of a finished job that `job` or `name` alone selects. */
  readonly freeName?: boolean;
}

export interface ListJobsOptions extends AdminCallOptions {
  /** Lists only jobs in this state. Default: all states, with waiting jobs last. */
  readonly state?: JobState;
}

export interface FinishedJobsOptions extends AdminCallOptions {
  /** Lists completed and dropped jobs. */
  readonly state: 'finished';
}

/** What findJobs() looks for. A name without a key finds the jobs with that name, whatever their keys are. */
export interface JobSearch {
  readonly name?: string | undefined;
  readonly key?: string | undefined;
}

export interface JobPageOptions extends AdminCallOptions {
  /** `'completed'` and `'finished'` need `history`. Default: all other states, with waiting jobs last. */
  readonly state?: JobState | 'completed' | 'finished' | undefined;
  /** Adds the whole record of each job, and its result. Needs the permission `read` too. Default: false. */
  readonly values?: boolean | undefined;
  /** Sorts the jobs of `state` across partitions, newest or oldest first. Default: true for the history. */
  readonly newest?: boolean | undefined;
  /** How many jobs of `state` to leave out at the start. Default: 0. */
  readonly skip?: number | undefined;
  /** The maximum number of jobs. Default: all. */
  readonly count?: number | undefined;
  /**
   * Skips a partition that does not respond, and fails after the jobs of the others. With false, the list waits for
   * that partition as other calls do. Default: true.
   */
  readonly partial?: boolean | undefined;
}

/** Selects the most recent intervals. */
export interface ThroughputOptions extends AdminCallOptions {
  /** The number of intervals, at most 20,160. Default: 60. */
  readonly intervals?: number;
  /** The length of one interval, at most a day. Default: 60,000. */
  readonly intervalMs?: number;
}

/** Selects completed jobs by one of `job`, `olderThanMs` and `all`. */
export interface RemoveCompletedOptions extends AdminCallOptions {
  /** Selects the job with this id. */
  readonly job?: string;
  /** Selects the jobs that completed at least this long ago, in ms. */
  readonly olderThanMs?: number;
  /** Selects all jobs that have completed so far. */
  readonly all?: boolean;
  /** The maximum number of jobs, oldest first. Default: no limit. */
  readonly count?: number;
  /** Ends the `keepNameMs` of the removed jobs. */
  readonly freeName?: boolean;
}

/** The queue settings to change. Omitted settings keep their current values, and `null` removes a limit. */
export type QueueChanges = Partial<
  Pick<
    QueueSettings,
    'holdMs' | 'maxDeliveries' | 'backoffMs' | 'jitterPercent' | 'retries' | 'deadLetters' | 'history'
  > & {
    readonly [Limit in 'ratePerSecond' | 'ratePerKey' | 'perKey' | 'concurrency' | 'maxCrashes' | 'expiresAfterMs']:
      | number
      | null;
  } & { readonly [Rule in 'order' | 'share']: 'key' | 'none' } & { readonly paused: boolean }
>;

export interface GroupChanges {
  /** Deletes the group after this long without consumers or saves. `null` disables expiry. */
  readonly expiresAfterMs: number | null;
}

export interface RedriveOptions extends JobFilter, AdminCallOptions {
  /** Selects the dead letter at this offset of the dead-letter topic. */
  readonly offset?: number;
  /** The partition of the dead-letter topic. Default: all, or 0 if `offset` is given. */
  readonly partition?: number;
  /** Another queue of the same topic that receives the jobs. */
  readonly to?: string;
}

/** Optimistic concurrency control for settings that are read and then replaced. */
interface Replaced {
  /**
   * The version from listUsers() or listIssuers(), or `'new'` to require an unused name. On a mismatch, the call fails
   * with VERSION_CONFLICT. Spreading a listed object does not copy the version, so write
   * `{ ...listed, version: listed.version }`.
   */
  readonly version?: string | undefined;
}

export interface UserSpec extends Rights, Replaced {
  readonly name: string;
  /** The user's limits on each node. Default: no limits. */
  readonly quota?: Quota;
}

/** The settings of a token issuer. Give either `keys` or `jwksUrl`. */
export type IssuerSpec = Omit<IssuerSettings, 'keys'> & Partial<Pick<IssuerSettings, 'keys'>> & Replaced;

export interface TokenOptions extends AdminCallOptions {
  /** The token's lifetime. Default: no expiry. */
  readonly expiresInMs?: number | undefined;
}

/** The options of `describeGroup()`. */
export interface DescribeGroupOptions extends AdminCallOptions {
  /** Adds `process` and `heartbeatAgeMs` to consumers, and `lagMs` and `failure` to partitions. */
  readonly details?: boolean | undefined;
}

/** The options of `deleteTopic()`. */
export interface DeleteTopicOptions extends AdminCallOptions {
  /**
   * Also deletes `NAME.steps` and `NAME.dead`, atomically. It needs the permission `manage` on all three, and fails if
   * a queue of another topic sends its dead letters to one of the two. Default: false.
   */
  readonly withRelated?: boolean | undefined;
}

export interface TrimOptions extends AdminCallOptions {
  /** The epoch of the mirror, if the topic is its copy. */
  readonly mirrorEpoch?: number;
  /** The id that the topic must have. */
  readonly topicId?: number | undefined;
}

export interface SetMirrorOptions extends AdminCallOptions {
  /** Allows a promoted topic to become a copy again. */
  readonly again?: boolean;
  /** The history of the source. */
  readonly timelines?: readonly Timeline[] | undefined;
  /** The id that the topic must have. */
  readonly topicId?: number | undefined;
}

export interface PromoteOptions extends AdminCallOptions {
  /** Removes `mirror` from the topic, as a restore does. */
  readonly forgetSource?: boolean;
  /** The id that the topic must have. */
  readonly topicId?: number | undefined;
}

export interface OverviewOptions extends AdminCallOptions {
  /** The number of chart points per node, 10 seconds apart, at most 360. Default: none. */
  readonly points?: number;
}

export interface EnsureTopicOptions extends AdminCallOptions {
  /**
   * Raises the replicas of an existing topic to those of the spec, and applies its `archive`. An
   * object also allows lower retention limits and more partitions. Omitted settings keep their values. Default: false.
   */
  readonly update?: boolean | TopicUpdate;
  /** Omits the warning about another number of partitions, for callers that read `differences`. Default: false. */
  readonly quiet?: boolean;
}

export interface EnsureQueueOptions extends AdminCallOptions {
  /** Applies the given settings, except `from`, to an existing queue. Others keep their values. Default: false. */
  readonly update?: boolean;
}

export interface EnsuredTopic extends TopicInfo {
  /** False if the topic already existed. */
  readonly created: boolean;
  /** The fields in which the topic differs from the spec. */
  readonly differences: readonly TopicDifference[];
}

/** The administrative methods of a client: `client.admin`. */
export interface Admin {
  /** Creates a topic. Resolves once each partition has a leader. @throws LogError TOPIC_EXISTS if the name is taken. */
  createTopic(spec: TopicSpec, options?: AdminCallOptions): Promise<TopicInfo>;
  /**
   * Creates a topic unless it exists, and reports how an existing one differs from the spec. An existing topic gets
   * each retention limit that the spec names, if that keeps more. `retention: {}` removes all limits, and
   * `streams: true` enables streams. Other changes need `update`.
   * @throws LogError FORBIDDEN if a change needs the permission `manage`, or TOPIC_EXISTS if the spec has a longer
   * `tombstoneRetentionMs` or `minLagMs` than the topic.
   */
  ensureTopic(spec: TopicSpec, options?: EnsureTopicOptions): Promise<EnsuredTopic>;
  /** Lists the topics, optionally only those with a name prefix. */
  listTopics(filter?: { readonly prefix?: string } & AdminCallOptions): AsyncIterable<TopicInfo>;
  /** Returns a topic's settings and the state of its partitions. */
  describeTopic(name: string, options?: AdminCallOptions): Promise<TopicInfo>;
  /**
   * Lists a topic's streams, most recently written first. With a name `prefix`, a node scans the list for them. With
   * `partial: false`, the list waits for each partition as other calls do.
   * @throws LogError NO_LEADER after the streams that were found, if a partition did not respond.
   */
  listStreams(
    topic: string,
    options?: { readonly prefix?: string | undefined; readonly partial?: boolean | undefined } & AdminCallOptions,
  ): AsyncIterable<ListedStream>;
  /**
   * Lists a topic's delayed records in due order. With `batches`, it includes their contents. With
   * `destinations`, it says where records go whose keys have moved to added partitions.
   */
  listLater(
    topic: string,
    options?: { readonly batches?: boolean; readonly destinations?: boolean } & AdminCallOptions,
  ): AsyncIterable<LaterInfo>;
  /** Cancels a delayed record. @returns false if it was too late. */
  cancelLater(topic: string, id: string, options?: AdminCallOptions): Promise<boolean>;
  /**
   * Resends due records that may already have been appended, or drops them with `drop`.
   * @returns the number of records.
   */
  resolveLater(topic: string, options?: { readonly drop?: boolean } & AdminCallOptions): Promise<number>;
  /** Lists the prepared records that await a verdict, oldest first, for one outbox or all. */
  listPrepared(options?: { readonly outbox?: string } & AdminCallOptions): Promise<readonly PreparedInfo[]>;
  /**
   * Commits or rolls back prepared records on behalf of an outbox.
   * @throws LogError DECIDED if they already have the opposite verdict.
   */
  decidePrepared(outbox: string, id: string, verdict: Verdict, options?: AdminCallOptions): Promise<void>;
  /**
   * Creates or replaces a schedule whose record the cluster appends, with the caller's permissions and without any
   * client. A replacement keeps the count of runs and a pause.
   * @throws LogError WRONG_KIND if a schedule of `client.schedule()` has the name.
   */
  storeSchedule<T extends TopicOrName = string>(
    name: string,
    options: StoredScheduleOptions,
    record: ScheduledRecord<T>,
  ): Promise<StoredSchedule>;
  /** Lists the stored schedules by name. `client.schedules()` lists the others. */
  listSchedules(options?: ScheduleFilter): AsyncIterable<StoredSchedule>;
  /** Returns a stored schedule. @throws LogError NOT_FOUND */
  describeSchedule(name: string, options?: AdminCallOptions): Promise<StoredSchedule>;
  /** Pauses a stored schedule. */
  pauseSchedule(name: string, options?: AdminCallOptions): Promise<StoredSchedule>;
  /** Resumes a stored schedule, and skips the runs of its pause. */
  resumeSchedule(name: string, options?: AdminCallOptions): Promise<StoredSchedule>;
  /** Deletes a stored schedule. @throws LogError NOT_FOUND */
  deleteSchedule(name: string, options?: AdminCallOptions): Promise<void>;
  /** Deletes a topic and its records. */
  deleteTopic(name: string, options?: DeleteTopicOptions): Promise<void>;
  /**
   * Deletes a partition's records below the offset `before`. The start offset never moves backward or past the tail.
   * A topic with several partitions needs `partition`.
   */
  trim(topic: string, before: number, partition?: number, options?: TrimOptions): Promise<void>;
  /**
   * Makes a topic a copy that only the mirror with this epoch can write, until it is promoted. `timelines` replaces the
   * topic's history.
   * @throws LogError PRODUCER_FENCED if the topic has a higher epoch, FORBIDDEN if it was promoted and `again` is not
   * set.
   */
  setMirror(topic: string, mirror: MirrorMark, options?: SetMirrorOptions): Promise<void>;
  /**
   * Stops mirroring a copy, starts a new timeline at its tails, and makes it writable. The call is idempotent, and has
   * no effect on other topics.
   */
  promoteTopic(topic: string, options?: PromoteOptions): Promise<TopicInfo>;
  /**
   * Replaces all retention limits of a topic; omitted limits are removed. Resolves when the change is committed, and
   * excess records are deleted soon after.
   */
  setRetention(topic: string, retention: RetentionSpec, options?: AdminCallOptions): Promise<void>;
  /**
   * Turns compaction on, or changes its settings. Compaction deletes all but the latest record of each key, and cannot
   * be turned off. Stored records without a key are kept.
   * @throws LogError INVALID for a topic with queues, streams or an archive. Without `evenIfGrown`, also for a topic
   *   with records from before it gained partitions, where a deleted key could return.
   */
  setCompaction(
    topic: string,
    compaction: CompactionChange,
    options?: { readonly evenIfGrown?: boolean } & AdminCallOptions,
  ): Promise<void>;
  /**
   * Turns the archive on, or changes the given settings. The archive can be paused, but not turned off.
   * @throws LogError INVALID for a topic with queues, streams or compaction, or if a node has no `archive.url`.
   */
  setArchive(topic: string, archive: ArchiveChange, options?: AdminCallOptions): Promise<void>;
  /**
   * Increases the number of replicas per partition. Resolves when the change is committed; describeTopic() shows the
   * progress.
   */
  setReplicas(topic: string, replicas: number, options?: AdminCallOptions): Promise<void>;
  /** Reduces the number of replicas per partition. Fewer than 3 need `force`. */
  reduceReplicas(
    topic: string,
    replicas: number,
    options?: { readonly force?: boolean } & AdminCallOptions,
  ): Promise<void>;
  /**
   * Increases the number of partitions of a topic. A key's new records may go to another partition, and keep their
   * order unless `anyOrder` is set. Resolves once each partition has a leader.
   * @throws LogError INVALID for a compacted topic with records. Without `anyOrder`: INVALID if the topic has records
   *   and the number is not a multiple of the current one, and NO_LEADER while a partition has no leader.
   */
  setPartitions(
    topic: string,
    partitions: number,
    options?: { readonly anyOrder?: boolean } & AdminCallOptions,
  ): Promise<void>;
  /**
   * Makes each key's records a stream, including existing records. This cannot be undone, and it fixes the number of
   * partitions. Stream operations wait until the nodes have indexed the topic.
   * @throws LogError INVALID for a compacted topic.
   */
  enableStreams(topic: string, options?: AdminCallOptions): Promise<void>;
  /** Returns the cluster's id and members. */
  cluster(options?: AdminCallOptions): Promise<ClusterInfo>;
  /**
   * Adds a running node with an empty data directory. Resolves when the change is accepted; cluster() shows when the
   * node is a member.
   * @throws LogError NODE_EXISTS, NODE_DOWN, CHANGE_IN_FLIGHT
   */
  addNode(id: string, peerAddress: string, options?: AdminCallOptions): Promise<void>;
  /**
   * Moves a node's replicas away, then removes the node. Its id can never be reused. Resolves when the change is
   * accepted.
   * @throws LogError NODE_NOT_FOUND, NODE_DOWN, CHANGE_IN_FLIGHT, or INVALID for the last node.
   */
  removeNode(id: string, options?: AdminCallOptions): Promise<void>;
  /** Moves a node's replicas to the node `by`, then removes it. With `peerAddress`, `by` is added first. */
  replaceNode(id: string, by: string, options?: { readonly peerAddress?: string } & AdminCallOptions): Promise<void>;
  /** Drains a node, or ends the drain with `false`. A drained node hands over leadership and gets no new replicas. */
  drainNode(id: string, isDrained?: boolean, options?: AdminCallOptions): Promise<void>;
  /** Reports how far followers are behind their leaders, in the whole cluster or in one topic. */
  replicaLag(options?: AdminCallOptions & { readonly topic?: string | undefined }): Promise<ReplicaLagList>;
  /** Checks whether every partition keeps a majority that is up to date and has a full vote without these nodes. */
  canStop(nodes: readonly string[], options?: AdminCallOptions): Promise<StopCheck>;
  /** Lists the logs of one node whose end is lost or in doubt. Connect to that node alone, with `discover: false`. */
  listLogEnds(options?: AdminCallOptions): Promise<LogEndList>;
  /** Accepts an end that `listLogEnds()` has returned. Acknowledged records after it may be lost permanently. */
  acceptLogEnd(end: { node: string; log: number; lostEntries: number }, options?: AdminCallOptions): Promise<void>;
  /**
   * Raises the feature level to that of the client's release. Afterward, no node can go back to an older release.
   * @throws LogError UNSUPPORTED while a member is down, runs an earlier release, or has a lower `featureLevelMax`
   */
  upgradeCluster(options?: AdminCallOptions): Promise<void>;
  /** Drains a node and moves its replicas away. It stays a member, and `drainNode(id, false)` ends the drain. */
  emptyNode(id: string, options?: AdminCallOptions): Promise<void>;
  /** Returns what startBalance() would move, without changing anything. @throws LogError NODE_DOWN, CHANGE_IN_FLIGHT */
  planBalance(options?: BalanceOptions): Promise<BalancePlan>;
  /** Starts one run that evens out replicas and leaders. During a run it only sets the rate, if one is given. */
  startBalance(options?: BalanceOptions): Promise<void>;
  /** Stops balancing and aborts the moves in progress, except those off a node that is being removed or emptied. */
  stopBalance(options?: AdminCallOptions): Promise<void>;
  /** Returns each node's load and the moves in progress. Poll `isDone` to wait for them. */
  describeBalance(options?: AdminCallOptions): Promise<BalanceStatus>;
  /** Moves a replica to another node. Resolves when the move has begun. Balancing may move the replica again. */
  moveReplica(topic: string, partition: number, move: MoveOptions): Promise<void>;
  /** Transfers a partition's leadership. Resolves when node `to` is the leader. */
  transferLeader(topic: string, partition: number, to: string, options?: AdminCallOptions): Promise<void>;
  /** Takes a Raft snapshot of a partition's state. This is not a backup. */
  snapshot(topic: string, partition: number, options?: AdminCallOptions): Promise<SnapshotInfo>;
  /**
   * Creates a work queue unless it exists.
   * @throws LogError QUEUE_EXISTS if it exists with different settings, and `update` is not set.
   */
  ensureQueue(spec: QueueSpec, options?: EnsureQueueOptions): Promise<QueueInfo>;
  /** Lists a topic's work queues. */
  listQueues(topic: string, options?: AdminCallOptions): AsyncIterable<QueueSettings>;
  /** Returns a queue's settings, job counts and lag. @throws LogError QUEUE_NOT_FOUND */
  describeQueue(topic: string, queue: string, options?: DescribeQueueOptions): Promise<QueueInfo>;
  /** Counts the retained jobs that completed or died in each recent interval. */
  queueThroughput(topic: string, queue: string, options?: ThroughputOptions): Promise<Throughput>;
  /** Changes the given settings of a queue, and keeps its jobs and other settings. @throws LogError QUEUE_NOT_FOUND */
  setQueue(topic: string, queue: string, changes: QueueChanges, options?: AdminCallOptions): Promise<QueueInfo>;
  /** Lists the finished jobs of a queue with `history`, newest first. */
  listJobs(topic: string, queue: string, options: FinishedJobsOptions): AsyncIterable<ListedJob>;
  /** Lists a queue's waiting, running, postponed and dead jobs. */
  listJobs(topic: string, queue: string, options?: ListJobsOptions): AsyncIterable<JobInfo>;
  /** Lists jobs with their values, or a part of the list such as jobs 200 to 249. */
  listJobs(topic: string, queue: string, options: JobPageOptions): AsyncIterable<ListedJob>;
  /**
   * Returns the job with an id or name, or the first that findJobs() finds for a key.
   * @throws LogError NOT_FOUND, or INVALID if the id is not one of this topic's, or its job was lost
   */
  getJob(
    topic: string,
    queue: string,
    job: string | JobName | { readonly key: string },
    options?: AdminCallOptions,
  ): Promise<JobDetails>;
  /**
   * Finds jobs by key, name or both, in any state, newest first in each partition. A string is a key.
   * It scans the topic as far as you iterate.
   */
  findJobs(
    topic: string,
    queue: string,
    search: string | JobSearch,
    options?: AdminCallOptions,
  ): AsyncIterable<ListedJob>;
  /** Ends the delay of a postponed job. @returns false if the job is not postponed. */
  runJob(topic: string, queue: string, job: string, options?: AdminCallOptions): Promise<boolean>;
  /**
   * Permanently cancels one job, or all jobs in one state. The `signal` of a running job aborts.
   * @returns the number of jobs.
   */
  dropJobs(topic: string, queue: string, options: DropOptions): Promise<number>;
  /**
   * Removes completed jobs from the history, with their results and steps. The topic keeps their records.
   * @returns the number of jobs.
   */
  removeCompletedJobs(topic: string, queue: string, options: RemoveCompletedOptions): Promise<number>;
  /**
   * Redelivers dead jobs with the same `job.id`. Other readers of the topic do not see them again.
   * @returns the number of jobs.
   */
  redriveQueue(topic: string, queue: string, options?: RedriveOptions): Promise<number>;
  /**
   * Resolves the stalled dead letters that describeQueue() reports. It resends those that may already have arrived, or
   * drops all stalled ones with `drop`.
   * @returns the number of records.
   */
  resolveDeadLetters(
    topic: string,
    queue: string,
    options?: { readonly drop?: boolean } & AdminCallOptions,
  ): Promise<number>;
  /** Deletes a work queue. The topic keeps its records. */
  deleteQueue(topic: string, queue: string, options?: AdminCallOptions): Promise<void>;
  /**
   * Lists the consumer groups and the locks in use.
   * @throws LogError NO_LEADER after those that were found, if some are missing.
   */
  listGroups(options?: AdminCallOptions): AsyncIterable<GroupSummary>;
  /** Returns a group's consumers, positions and lag. @throws LogError GROUP_NOT_FOUND */
  describeGroup(group: string, options?: DescribeGroupOptions): Promise<GroupInfo>;
  /**
   * Moves the positions of a group in one topic, to replay or skip records. Stop the group's consumers first.
   * @throws LogError GROUP_IN_USE, GROUP_NOT_FOUND, or POSITION_MOVED if a position has changed meanwhile.
   */
  resetGroup(group: string, options: ResetGroupOptions): Promise<GroupReset>;
  /** Changes when an unused group expires. @throws LogError GROUP_NOT_FOUND */
  setGroup(group: string, changes: GroupChanges, options?: AdminCallOptions): Promise<void>;
  /**
   * Resolves once a group has handled the record of a token, and all earlier records of its partition. With
   * `{ topic }`, it waits for every record that was acknowledged before the call. It works from any process.
   * @throws LogError TIMEOUT that says where the group is, or STALE_TOKEN if the topic has lost the record.
   */
  whenHandled(group: string, target: HandledTarget, options?: WhenHandledOptions): Promise<void>;
  /** Deletes a group with its positions. @throws LogError GROUP_IN_USE while it has consumers. */
  deleteGroup(group: string, options?: AdminCallOptions): Promise<void>;
  /**
   * Atomically saves positions of a group, for tools and for consumers that choose their own partitions.
   * @throws LogError POSITION_MOVED if an `ifWas` does not match, GROUP_IN_USE if a consumer of the group owns one of
   * the partitions.
   */
  savePositions(group: string, positions: readonly PositionUpdate[], options?: AdminCallOptions): Promise<void>;
  /** Creates a user, or replaces all of its permissions and its quota. Its tokens remain valid. */
  setUser(user: UserSpec, options?: AdminCallOptions): Promise<UserInfo>;
  /** Lists the users. With `uses`, it includes when each token was last used, as far as the running nodes know. */
  listUsers(options?: { readonly uses?: boolean } & AdminCallOptions): AsyncIterable<UserInfo & Replaced>;
  /**
   * Deletes a user, and revokes its tokens immediately.
   * @throws LogError NOT_FOUND, or INVALID for the last administrator.
   */
  deleteUser(name: string, options?: AdminCallOptions): Promise<void>;
  /** Creates a token for a user. The token itself cannot be retrieved again. */
  createToken(user: string, options?: TokenOptions): Promise<NewToken>;
  /** Revokes a token immediately. Its `id` comes from createToken() or listUsers(). */
  deleteToken(user: string, id: string, options?: AdminCallOptions): Promise<void>;
  /** Exports a user with its token hashes, for importUser() in another cluster. */
  exportUser(name: string, options?: AdminCallOptions): Promise<ExportedUser>;
  /** Creates or replaces a user from an export. The exported tokens become valid. */
  importUser(user: ExportedUser & Replaced, options?: AdminCallOptions): Promise<UserInfo>;
  /** Creates or replaces a token issuer: an application or identity provider whose signed tokens the nodes accept. */
  setIssuer(issuer: IssuerSpec, options?: AdminCallOptions): Promise<IssuerSettings>;
  /** Lists the token issuers. */
  listIssuers(options?: AdminCallOptions): AsyncIterable<IssuerSettings & Replaced>;
  /** Deletes an issuer, and revokes its tokens immediately. */
  deleteIssuer(name: string, options?: AdminCallOptions): Promise<void>;
  /** Revokes all tokens that an issuer has signed for a subject so far. */
  revokeSubject(issuer: string, subject: string, options?: AdminCallOptions): Promise<void>;
  /** Returns this client's user name and permissions. */
  whoami(options?: AdminCallOptions): Promise<CallerInfo>;
  /**
   * Exchanges this client's token for a browser session token. It lasts at most 12 hours, and no longer than the
   * original.
   * @throws LogError INVALID unless the client is a user.
   */
  createSession(options?: TokenOptions): Promise<NewToken>;
  /** Logs out by revoking the session token that this client is connected with. */
  endSession(options?: AdminCallOptions): Promise<void>;
  /** Returns the cluster's problems, the state of each node, and the busiest topics and queues. */
  overview(options?: OverviewOptions): Promise<Overview>;
  /** Runs an operation of the HTTP API by its name, for tools that need one without a method here. */
  run<Name extends OperationName>(name: Name, fields: FieldsOf<Name>, options?: RunOptions): Promise<ResultOf<Name>>;
}

export type {
  ArchiveChange,
  ArchivedPart,
  ArchiveSettings,
  BalancePlan,
  BalanceStatus,
  CallerInfo,
  ClusterInfo,
  CompactionChange,
  CompactionOptions,
  Demotion,
  ExportedUser,
  GroupInfo,
  GroupSummary,
  Growth,
  IssuerSettings,
  JobInfo,
  JobState,
  KafkaDeclarations,
  LaterInfo,
  ListedStream,
  LogEndInfo,
  LogEndList,
  MirrorMark,
  MissingPartition,
  NewToken,
  Overview,
  PartitionInfo,
  PositionUpdate,
  PreparedInfo,
  QueueInfo,
  QueueSettings,
  Quota,
  ReplicaLagList,
  Rights,
  StopCheck,
  Timeline,
  TopicInfo,
  UserInfo,
};

/** How long a node that replaces another may take to join, on top of a request's own time. */
const JOIN_MS = 15_000;

export class ClientAdmin implements Admin {
  readonly #requests: Requests;
  readonly #directory: TopicDirectory;
  readonly #pool: NodePool;
  readonly #platform: Platform;
  readonly #locate: Locate;
  /** The topics for which ensureTopic() has warned. */
  readonly #warnedTopics = new Set<string>();

  constructor(requests: Requests, directory: TopicDirectory, pool: NodePool, platform: Platform, locate: Locate) {
    this.#locate = locate;
    this.#platform = platform;
    this.#requests = requests;
    this.#directory = directory;
    this.#pool = pool;
  }

  async createTopic(spec: TopicSpec, options: AdminCallOptions = {}): Promise<TopicInfo> {
    checkOptions('createTopic()', options, CALL_OPTIONS);
    return await this.#create(spec, options);
  }

  async #create(spec: TopicSpec, options: RequestOptions): Promise<TopicInfo> {
    checkOptions('A topic', spec, TOPIC_OPTIONS);
    checkName(topicNameProblem(spec.name));
    const topic = await this.#requests.run('createTopic', checkedFields('createTopic', { ...spec }), options);
    this.#directory.learn(topic);
    return topic;
  }

  async ensureTopic(spec: TopicSpec, given: EnsureTopicOptions = {}): Promise<EnsuredTopic> {
    checkOptions('ensureTopic()', given, { signal: true, update: true, quiet: true });
    const isQuiet = FIELD_CHECKS.flag(given.quiet ?? false, 'quiet');
    const options = { signal: given.signal };
    const update = topicUpdateOf(given.update ?? false);
    const topic = await this.#ensure(spec, options, () => {
      if (update !== undefined) return this.#update(spec, options, (updater) => updater.apply(update));
      if (asksToKeep(spec)) return this.#update(spec, options, (updater) => updater.raiseRetention());
      return this.describeTopic(spec.name, options);
    });
    if (!isQuiet && !topic.created) this.#warnOfPartitions(spec, topic);
    return topic;
  }

  /** Like ensureTopic(), for a retention that is our own default. It must not replace what a user has chosen. */
  provideTopic(spec: TopicSpec, options: AdminCallOptions): Promise<EnsuredTopic> {
    return this.#ensure(spec, options, () => this.describeTopic(spec.name, options));
  }

  /** @param adopt Returns the topic if it exists already. */
  async #ensure(spec: TopicSpec, options: AdminCallOptions, adopt: () => Promise<TopicInfo>): Promise<EnsuredTopic> {
    try {
      return { ...(await this.#create(spec, { ...options, isRepeatable: true })), created: true, differences: [] };
    } catch (error) {
      // After an unknown outcome too, the topic may exist now.
      const isUnknown = LogError.is(error) && error.outcome === 'unknown';
      const isForbidden = LogError.is(error) && error.code === 'FORBIDDEN';
      const mayExist = isUnknown || isForbidden || (LogError.is(error) && error.code === 'TOPIC_EXISTS');
      if (!mayExist || options.signal?.aborted === true) throw error;
      let mayHaveChanged = isUnknown;
      try {
        let topic = await adopt();
        if (spec.streams === true && topic.streams !== true) {
          await this.enableStreams(spec.name, options);
          mayHaveChanged = true;
          topic = await this.describeTopic(spec.name, options);
        }
        return { ...topic, created: false, differences: differencesOf(spec, topic) };
      } catch (failure) {
        // The reason why the topic was not created is more useful than TOPIC_NOT_FOUND.
        const isAbsent = LogError.is(failure) && failure.code === 'TOPIC_NOT_FOUND';
        if ((isUnknown || isForbidden) && isAbsent) throw error;
        throw mayHaveChanged && LogError.is(failure) ? withOutcome(failure, 'unknown') : failure;
      }
    }
  }

  #warnOfPartitions({ name, partitions }: TopicSpec, topic: TopicInfo): void {
    const actual = topic.partitions.length;
    if (partitions === undefined || partitions === actual || this.#warnedTopics.has(name)) return;
    this.#warnedTopics.add(name);
    let remedy = 'To add some, pass update: { addPartitions: true }';
    if (partitions < actual) remedy = 'None can be removed';
    else if (topic.streams === true) remedy = 'None can be added, because it has streams';
    else if (topic.compaction !== undefined) remedy = 'None can be added, because it is compacted';
    this.#platform.warn(
      `logdrive: Topic "${name}" keeps its number of partitions: ${actual}, not ${partitions}. ${remedy}.`,
    );
  }

  async #update(
    spec: TopicSpec,
    options: AdminCallOptions,
    change: (updater: TopicUpdater) => Promise<TopicInfo>,
  ): Promise<TopicInfo> {
    const updater = new TopicUpdater(this.#requests, spec, options);
    try {
      const topic = await change(updater);
      this.#directory.learn(topic);
      return topic;
    } catch (error) {
      throw updater.hasChanged && LogError.is(error) ? withOutcome(error, 'unknown') : error;
    }
  }

  async *listTopics(filter: { readonly prefix?: string } & AdminCallOptions = {}): AsyncGenerator<TopicInfo> {
    checkOptions('listTopics()', filter, { prefix: true, signal: true });
    const { prefix = '', signal } = filter;
    const { topics } = await this.#requests.run('listTopics', {}, { signal });
    for (const topic of topics) if (topic.name.startsWith(prefix)) yield topic;
  }

  async *listStreams(
    topic: string,
    options: { readonly prefix?: string | undefined; readonly partial?: boolean | undefined } & AdminCallOptions = {},
  ): AsyncGenerator<ListedStream> {
    checkOptions('listStreams()', options, { prefix: true, partial: true, ...CALL_OPTIONS });
    const { prefix, partial = true, ...call } = options;
    for (let after: string | undefined; ;) {
      const page = await this.#run('listStreams', { topic, max: STREAMS_PER_PAGE_MAX, after, prefix, partial }, call);
      // @compat 0.12.0: its nodes list no etags.
      const id = page.streams.every(({ etag }) => etag) ? 0 : (await this.#run('describeTopic', { topic }, call)).id;
      for (const row of page.streams) yield row.etag ? row : { ...row, etag: assumedEtag(id, row.version) };
      if (page.next === undefined) {
        expectWhole(page.missing);
        return;
      }
      after = page.next;
    }
  }

  async *listLater(
    topic: string,
    options: { readonly batches?: boolean; readonly destinations?: boolean } & AdminCallOptions = {},
  ): AsyncGenerator<LaterInfo> {
    checkOptions('listLater()', options, { batches: true, destinations: true, ...CALL_OPTIONS });
    const { batches, destinations, ...call } = options;
    const missing: MissingPartition[] = [];
    const fields = { topic, max: LATER_PER_PAGE_MAX, batches };
    let after: string | undefined;
    do {
      const page = await this.#runPartial('listLater', { ...fields, destinations, after }, call);
      yield* page.later;
      missing.push(...(page.missing ?? []));
      after = page.next;
    } while (after !== undefined);
    expectWhole(missing);
  }

  async cancelLater(topic: string, id: string, options?: AdminCallOptions): Promise<boolean> {
    return (await this.#run('cancelLater', { topic, id }, options)).cancelled;
  }

  async resolveLater(topic: string, options: { readonly drop?: boolean } & AdminCallOptions = {}): Promise<number> {
    checkOptions('resolveLater()', options, { drop: true, ...CALL_OPTIONS });
    const { drop, ...call } = options;
    return (await this.#run('resolveLater', { topic, drop }, call)).records;
  }

  async storeSchedule(
    name: string,
    options: StoredScheduleOptions,
    record: AnyScheduledRecord,
  ): Promise<StoredSchedule> {
    const times = { cron: true, everyMs: true, timeZone: true, missed: true } as const;
    checkOptions('storeSchedule()', options, { ...times, maxRuns: true, ...CALL_OPTIONS });
    const fields = await storeFieldsOf(this.#directory, name, options, record);
    return await this.#run('storeSchedule', fields, { signal: options.signal });
  }

  async *listSchedules(options: ScheduleFilter = {}): AsyncGenerator<StoredSchedule> {
    checkOptions('listSchedules()', options, { topic: true, prefix: true, ...CALL_OPTIONS });
    const { topic, prefix, ...call } = options;
    const filter = { ...(topic !== undefined && { topic }), prefix: prefix || undefined };
    // The first page is short, because a caller may stop early.
    for (let page = await this.#run('listSchedules', filter, call); ;) {
      yield* page.schedules;
      if (page.next === undefined) return;
      page = await this.#run('listSchedules', { ...filter, max: 1_000, after: page.next }, call);
    }
  }

  describeSchedule(schedule: string, options?: AdminCallOptions): Promise<StoredSchedule> {
    return this.#run('describeSchedule', { schedule }, options);
  }

  pauseSchedule(schedule: string, options?: AdminCallOptions): Promise<StoredSchedule> {
    return this.#run('pauseSchedule', { schedule }, options);
  }

  resumeSchedule(schedule: string, options?: AdminCallOptions): Promise<StoredSchedule> {
    return this.#run('resumeSchedule', { schedule }, options);
  }

  async deleteSchedule(schedule: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteSchedule', { schedule }, options);
  }

  async listPrepared(options: { readonly outbox?: string } & AdminCallOptions = {}): Promise<readonly PreparedInfo[]> {
    checkOptions('listPrepared()', options, { outbox: true, ...CALL_OPTIONS });
    const { outbox, ...call } = options;
    const { prepared, missing } = await this.#runPartial('listPrepared', { outbox }, call);
    expectWhole(missing);
    return prepared;
  }

  async decidePrepared(outbox: string, id: string, verdict: Verdict, options: AdminCallOptions = {}): Promise<void> {
    checkOptions('decidePrepared()', options, CALL_OPTIONS);
    await this.#run('decide', { outbox, id, verdict }, options);
  }

  async describeTopic(name: string, options?: AdminCallOptions): Promise<TopicInfo> {
    const topic = await this.#run('describeTopic', { topic: name }, options);
    this.#directory.learn(topic);
    return topic;
  }

  async deleteTopic(name: string, options: DeleteTopicOptions = {}): Promise<void> {
    checkOptions('deleteTopic()', options, { ...CALL_OPTIONS, withRelated: true });
    const { withRelated = false, ...call } = options;
    if (typeof withRelated !== 'boolean') throw new LogError('INVALID', 'withRelated must be true or false.');
    await this.#run(withRelated ? 'deleteTopicWithRelated' : 'deleteTopic', { topic: name }, call);
    for (const topic of [name, ...(withRelated ? relatedTopicsOf(name) : [])]) this.#directory.forget(topic);
  }

  async trim(topic: string, before: number, partition?: number, options: TrimOptions = {}): Promise<void> {
    checkOptions('trim()', options, { mirrorEpoch: true, topicId: true, signal: true });
    const { mirrorEpoch, topicId, ...call } = options;
    await this.#run('trim', { topic, before, partition, mirrorEpoch, topicId }, call);
  }

  async setMirror(topic: string, mirror: MirrorMark, options: SetMirrorOptions = {}): Promise<void> {
    checkOptions('setMirror()', options, { again: true, timelines: true, topicId: true, signal: true });
    const { again, timelines, topicId, ...call } = options;
    await this.#run('setMirror', { topic, mirror, again, timelines, topicId }, call);
  }

  async promoteTopic(name: string, options: PromoteOptions = {}): Promise<TopicInfo> {
    checkOptions('promoteTopic()', options, { forgetSource: true, topicId: true, signal: true });
    const { forgetSource, topicId, ...call } = options;
    const topic = await this.#run('promoteTopic', { topic: name, forgetSource, topicId }, call);
    this.#directory.learn(topic);
    return topic;
  }

  async setRetention(topic: string, retention: RetentionSpec, options?: AdminCallOptions): Promise<void> {
    checkOptions('retention', retention, RETENTION_OPTIONS);
    await this.#run('setRetention', { topic, ...retention }, options);
  }

  async setCompaction(
    topic: string,
    compaction: CompactionChange,
    options: { readonly evenIfGrown?: boolean } & AdminCallOptions = {},
  ): Promise<void> {
    checkOptions('setCompaction()', options, { evenIfGrown: true, signal: true });
    const { evenIfGrown, signal } = options;
    // The node refuses null, but would take undefined as no change.
    await this.#run('configureTopic', { topic, compaction: compaction ?? null, evenIfGrown }, { signal });
    this.#directory.forget(topic);
  }

  async setArchive(topic: string, archive: ArchiveChange, options?: AdminCallOptions): Promise<void> {
    await this.#run('configureTopic', { topic, archive: archive ?? null }, options);
  }

  async setReplicas(topic: string, replicas: number, options?: AdminCallOptions): Promise<void> {
    await this.#run('setReplicas', { topic, replicas }, options);
  }

  async reduceReplicas(
    topic: string,
    replicas: number,
    options: { readonly force?: boolean } & AdminCallOptions = {},
  ): Promise<void> {
    checkOptions('reduceReplicas()', options, { force: true, signal: true });
    await this.#run('reduceReplicas', { topic, replicas, force: options.force }, { signal: options.signal });
  }

  async setPartitions(
    topic: string,
    partitions: number,
    options: { readonly anyOrder?: boolean } & AdminCallOptions = {},
  ): Promise<void> {
    checkOptions('setPartitions()', options, { anyOrder: true, signal: true });
    const { anyOrder, signal } = options;
    this.#directory.forget(topic);
    await this.#run('setPartitions', { topic, partitions, anyOrder }, { signal });
  }

  async enableStreams(topic: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('enableStreams', { topic }, options);
    this.#directory.forget(topic);
  }

  async cluster(options?: AdminCallOptions): Promise<ClusterInfo> {
    const cluster = await this.#run('cluster', {}, options);
    this.#pool.learnCluster(cluster);
    return cluster;
  }

  async addNode(id: string, peerAddress: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('addNode', { id, peerAddress }, options);
  }

  async removeNode(id: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('removeNode', { node: id }, options);
  }

  async replaceNode(
    id: string,
    by: string,
    options: { readonly peerAddress?: string } & AdminCallOptions = {},
  ): Promise<void> {
    checkOptions('replaceNode()', options, { peerAddress: true, signal: true });
    const { peerAddress, signal } = options;
    const fields = checkedFields('replaceNode', { node: id, by, peerAddress });
    // The node waits until the new one has joined.
    await this.#requests.run('replaceNode', fields, { signal, extraMs: JOIN_MS });
  }

  async replicaLag(options?: AdminCallOptions & { readonly topic?: string | undefined }): Promise<ReplicaLagList> {
    const { topic, ...rest } = options ?? {};
    return await this.#run('replicaLag', topic === undefined ? {} : { topic }, rest);
  }

  async canStop(nodes: readonly string[], options?: AdminCallOptions): Promise<StopCheck> {
    return await this.#run('canStop', { nodes }, options);
  }

  async listLogEnds(options?: AdminCallOptions): Promise<LogEndList> {
    return await this.#run('listLogEnds', {}, options);
  }

  async acceptLogEnd(end: FieldsOf<'acceptLogEnd'>, options?: AdminCallOptions): Promise<void> {
    await this.#run('acceptLogEnd', end, options);
  }

  async drainNode(id: string, isDrained = true, options?: AdminCallOptions): Promise<void> {
    await this.#run('drainNode', { node: id, drained: isDrained }, options);
  }

  async upgradeCluster(options?: AdminCallOptions): Promise<void> {
    await this.#run('upgradeCluster', { level: FEATURE_LEVEL }, options);
  }

  async emptyNode(id: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('emptyNode', { node: id }, options);
  }

  async planBalance(options: BalanceOptions = {}): Promise<BalancePlan> {
    checkOptions('planBalance()', options, BALANCE_OPTIONS);
    return await this.#run('planBalance', { bytesPerSecond: options.bytesPerSecond }, { signal: options.signal });
  }

  async startBalance(options: BalanceOptions = {}): Promise<void> {
    checkOptions('startBalance()', options, BALANCE_OPTIONS);
    await this.#run('startBalance', { bytesPerSecond: options.bytesPerSecond }, { signal: options.signal });
  }

  async stopBalance(options?: AdminCallOptions): Promise<void> {
    await this.#run('stopBalance', {}, options);
  }

  describeBalance(options?: AdminCallOptions): Promise<BalanceStatus> {
    return this.#run('describeBalance', {}, options);
  }

  async moveReplica(topic: string, partition: number, move: MoveOptions): Promise<void> {
    checkOptions('moveReplica()', move, { from: true, to: true, signal: true });
    const { from, to, signal } = move;
    await this.#run('moveReplica', { topic, partition, from, to }, { signal });
  }

  async transferLeader(topic: string, partition: number, to: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('transferLeader', { topic, partition, to }, options);
  }

  async snapshot(topic: string, partition: number, options: AdminCallOptions = {}): Promise<SnapshotInfo> {
    checkOptions('snapshot()', options, CALL_OPTIONS);
    const { index, nextOffset } = await this.#run('takeSnapshot', { topic, partition }, options);
    return { index, nextOffset };
  }

  async ensureQueue({ name, steps = false, ...spec }: QueueSpec, given: EnsureQueueOptions = {}): Promise<QueueInfo> {
    checkOptions('ensureQueue()', given, { signal: true, update: true });
    const { update = false, ...options } = given;
    if (typeof update !== 'boolean') throw new LogError('INVALID', `update is true or false, not ${shown(update)}.`);
    checkSpec('ensureQueue', spec);
    // The steps topic is created before the queue, whose workers may already be waiting.
    // With history, the cluster creates it.
    if (steps && spec.history !== true) await this.#ensureSteps(spec.topic, options);
    try {
      return await this.#run('createQueue', { queue: name, ...spec }, options);
    } catch (error) {
      if (!update || !LogError.is(error) || error.code !== 'QUEUE_EXISTS') throw error;
      // One request carries all given settings, so concurrent callers never leave a mix of their values.
      const { from: _from, firstOffsets: _firstOffsets, ...settings } = spec;
      return await this.#run('setQueue', { queue: name, ...settings }, options);
    }
  }

  async #ensureSteps(topic: string, options?: AdminCallOptions): Promise<void> {
    const { partitions } = await this.describeTopic(topic, options);
    const retention = { streamIdleMs: STEPS_IDLE_MS };
    const spec = { name: stepsTopicOf(topic), partitions: partitions.length, streams: true, retention };
    await this.provideTopic(spec, { signal: options?.signal });
  }

  async *listQueues(topic: string, options?: AdminCallOptions): AsyncGenerator<QueueSettings> {
    yield* (await this.#run('listQueues', { topic }, options)).queues;
  }

  async describeQueue(topic: string, queue: string, options: DescribeQueueOptions = {}): Promise<QueueInfo> {
    checkOptions('describeQueue()', options, { partial: true, completed: true, signal: true });
    const { partial = false, completed, signal } = options;
    const fields = { topic, queue, completed: completed || undefined, partial: partial || undefined };
    return await this.#run('describeQueue', fields, { signal });
  }

  async queueThroughput(topic: string, queue: string, options: ThroughputOptions = {}): Promise<Throughput> {
    checkOptions('queueThroughput()', options, { intervals: true, intervalMs: true, signal: true });
    const { signal, ...which } = options;
    return await this.#run('queueThroughput', { topic, queue, ...which }, { signal });
  }

  async setQueue(
    topic: string,
    queue: string,
    changes: QueueChanges,
    options: AdminCallOptions = {},
  ): Promise<QueueInfo> {
    checkOptions('setQueue()', options, CALL_OPTIONS);
    checkSpec('setQueue', changes);
    const fields = checkedFields('setQueue', { topic, queue, ...changes });
    return await this.#requests.run('setQueue', { ...fields, ...removedBy(changes) }, options);
  }

  listJobs(topic: string, queue: string, options: FinishedJobsOptions): AsyncGenerator<ListedJob>;
  listJobs(topic: string, queue: string, options?: ListJobsOptions): AsyncGenerator<JobInfo>;
  listJobs(topic: string, queue: string, options: JobPageOptions): AsyncGenerator<ListedJob>;
  async *listJobs(topic: string, queue: string, options: JobPageOptions = {}): AsyncGenerator<ListedJob> {
    checkOptions('listJobs()', options, {
      state: true,
      values: true,
      newest: true,
      skip: true,
      count: true,
      partial: true,
      signal: true,
    });
    const { partial = true } = options;
    const { state: chosen, values, newest = chosen === 'completed' || undefined, skip, count, signal } = options;
    if (chosen === undefined && (newest ?? skip) !== undefined)
      throw new LogError('INVALID', 'newest and skip need a state.');
    let left = count === undefined ? Number.POSITIVE_INFINITY : integerOf(count, 'count', 0);
    const missing: MissingPartition[] = [];
    // A caller without a count may stop early, so its pages begin short, and double.
    let size = count !== undefined || values ? JOBS_PER_PAGE_MAX : FIRST_PAGE_JOBS;
    for (const state of chosen === undefined ? LISTED_STATES : [chosen]) {
      for (let after: string | undefined; left > 0; size *= 2) {
        const max = Math.min(left, size, JOBS_PER_PAGE_MAX);
        // The later pages must have the order of the first, which `skip` alone selects too.
        const order = { values: values || undefined, newest, skip: after === undefined ? skip : skip && 0 };
        const page = await this.#run('listJobs', { topic, queue, state, after, max, ...order, partial }, { signal });
        missing.push(...(page.missing ?? []));
        left -= page.jobs.length;
        // With yield*, each job would cost further promises.
        for (const job of page.jobs) yield job;
        after = page.next;
        if (after === undefined) break;
      }
    }
    expectWhole(missing);
  }

  async getJob(
    topic: string,
    queue: string,
    job: string | JobName | { readonly key: string },
    options?: AdminCallOptions,
  ): Promise<JobDetails> {
    if (typeof job !== 'object') return await this.#run('getJob', { topic, queue, job }, options);
    if (job === null || 'name' in job) {
      const { name, ...key } = nameFieldsOf('getJob()', job);
      return await this.#run('getJob', { topic, queue, job: name, byName: true, ...key }, options);
    }
    checkOptions('getJob()', job, { key: true });
    for await (const found of this.#findJobs({ topic, queue, key: job.key, max: 1 }, options)) {
      return await this.getJob(topic, queue, found.job, options);
    }
    const what = `Queue "${queue}" has no job with the key ${JSON.stringify(job.key)}.`;
    throw new LogError('NOT_FOUND', what, { details: { topic } });
  }

  async *findJobs(
    topic: string,
    queue: string,
    search: string | JobSearch,
    options?: AdminCallOptions,
  ): AsyncGenerator<ListedJob> {
    const wanted = typeof search === 'object' && search !== null ? search : { key: search };
    checkOptions('findJobs()', wanted, { name: true, key: true });
    yield* this.#findJobs({ topic, queue, ...wanted }, options);
  }

  async *#findJobs(fields: FieldsOf<'findJobs'>, options?: AdminCallOptions): AsyncGenerator<ListedJob> {
    let after: string | undefined;
    do {
      const { jobs, next } = await this.#run('findJobs', { ...fields, after }, options);
      yield* jobs;
      after = next;
    } while (after !== undefined);
  }

  async runJob(topic: string, queue: string, job: string, options?: AdminCallOptions): Promise<boolean> {
    return (await this.#run('runJob', { topic, queue, job }, options)).records > 0;
  }

  async dropJobs(topic: string, queue: string, options: DropOptions): Promise<number> {
    checkOptions('dropJobs()', options, {
      ...JOB_FILTER,
      name: true,
      key: true,
      state: true,
      freeName: true,
      signal: true,
    });
    expectSelectors('dropJobs()', options);
    const { key, ...which } = options;
    if (key !== undefined && which.name === undefined) throw new LogError('INVALID', 'key needs the name of a job.');
    return await this.#changeJobs('dropJobs', { topic, queue, ...keyFieldsOf(key) }, which);
  }

  async removeCompletedJobs(topic: string, queue: string, options: RemoveCompletedOptions): Promise<number> {
    checkOptions('removeCompletedJobs()', options, {
      job: true,
      olderThanMs: true,
      all: true,
      count: true,
      freeName: true,
      signal: true,
    });
    return await this.#changeJobs('removeCompletedJobs', { topic, queue }, options);
  }

  async redriveQueue(topic: string, queue: string, options: RedriveOptions = {}): Promise<number> {
    const where = { offset: true, partition: true, to: true } as const;
    checkOptions('redriveQueue()', options, { ...JOB_FILTER, ...where, signal: true });
    expectSelectors('redriveQueue()', options);
    return await this.#changeJobs('redriveQueue', { topic, queue }, options);
  }

  /** Repeats the request until all selected jobs are changed, because one request covers only some of them. */
  async #changeJobs(
    name: 'dropJobs' | 'redriveQueue' | 'removeCompletedJobs',
    queue: { readonly topic: string; readonly queue: string },
    { signal, count, ...which }: Omit<DropOptions, 'key'> | RedriveOptions | RemoveCompletedOptions,
  ): Promise<number> {
    const missing: MissingPartition[] = [];
    let changed = 0;
    try {
      if (name !== 'removeCompletedJobs' && 'jobs' in which && Array.isArray(which.jobs)) {
        for (let at = 0; at < which.jobs.length; at += JOBS_PER_PAGE_MAX) {
          const jobs = which.jobs.slice(at, at + JOBS_PER_PAGE_MAX);
          changed += (await this.#run(name, { ...queue, ...which, count, jobs }, { signal })).records;
        }
        return changed;
      }
      for (let after: string | undefined; ;) {
        const left = count === undefined ? undefined : count - changed;
        const fields = { ...queue, ...which, count: left, after };
        const answer = await (name === 'removeCompletedJobs'
          ? this.#run(name, fields, { signal })
          : this.#runPartial(name, fields, { signal }));
        changed += answer.records;
        missing.push(...(answer.missing ?? []));
        if (changed === count) return changed;
        if (!answer.more) break;
        after = answer.next;
      }
      expectWhole(missing, 'Some jobs were not reached');
      return changed;
    } catch (error) {
      // A partition that did not answer may have changed some, too.
      if (!LogError.is(error) || changed + missing.length === 0) throw error;
      const { code, message, details, cause } = error;
      const advice = count === undefined ? '' : ' List the jobs before you repeat this with a count.';
      const what = `At least ${changed} of the jobs were changed.${advice} ${message}`;
      throw new LogError(code, what, { outcome: 'unknown', details, cause });
    }
  }

  async resolveDeadLetters(
    topic: string,
    queue: string,
    options: { readonly drop?: boolean } & AdminCallOptions = {},
  ): Promise<number> {
    checkOptions('resolveDeadLetters()', options, { drop: true, signal: true });
    const { signal, drop } = options;
    const { records } = await this.#run('resolveDeadLetters', { topic, queue, drop }, { signal });
    return records;
  }

  async deleteQueue(topic: string, queue: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteQueue', { topic, queue }, options);
  }

  async *listGroups(options?: AdminCallOptions): AsyncGenerator<GroupSummary> {
    const { groups, missing } = await this.#runPartial('listGroups', {}, options);
    yield* groups;
    expectWhole(missing);
  }

  async describeGroup(group: string, options: DescribeGroupOptions = {}): Promise<GroupInfo> {
    checkOptions('describeGroup()', options, { ...CALL_OPTIONS, details: true });
    const { details, ...call } = options;
    return await this.#run(details ? 'describeGroupDetails' : 'describeGroup', { group }, call);
  }

  resetGroup(group: string, options: ResetGroupOptions): Promise<GroupReset> {
    const call = { signal: options?.signal };
    const parts: ResetParts = {
      describeGroup: () => this.describeGroup(group, call),
      partitionsOf: async (topic) => (await this.describeTopic(topic, call)).partitions.length,
      locate: (topic, partition) => this.#locate(topic, { ...call, partition, from: options.to }),
      save: (positions) => this.savePositions(group, positions, call),
    };
    return resetGroup(parts, group, options);
  }

  async setGroup(group: string, changes: GroupChanges, options: AdminCallOptions = {}): Promise<void> {
    checkOptions('setGroup()', options, CALL_OPTIONS);
    checkSpec('setGroup', changes);
    const fields = checkedFields('setGroup', { group, ...changes });
    await this.#requests.run('setGroup', { ...fields, ...removedBy(changes) }, options);
  }

  whenHandled(group: string, target: HandledTarget, options: WhenHandledOptions = {}): Promise<void> {
    return whenHandled(this.#requests, this.#platform, group, target, options);
  }

  async deleteGroup(group: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteGroup', { group }, options);
  }

  async savePositions(group: string, positions: readonly PositionUpdate[], options?: AdminCallOptions): Promise<void> {
    await this.#run('savePositions', { group, positions }, options);
  }

  async setUser(spec: UserSpec, options?: AdminCallOptions): Promise<UserInfo> {
    // The spread leaves out the version of a listed user that was edited in place.
    const { name, version, ...user } = { ...spec };
    checkSpec('setUser', user);
    return await this.#run('setUser', { user: name, ...user, ifVersion: version }, options);
  }

  async *listUsers(options: { readonly uses?: boolean } & AdminCallOptions = {}): AsyncGenerator<UserInfo & Replaced> {
    checkOptions('listUsers()', options, { uses: true, signal: true });
    const { uses, ...call } = options;
    const { users, versions } = await this.#run('listUsers', { uses }, call);
    yield* withVersions(users, versions);
  }

  async deleteUser(name: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteUser', { user: name }, options);
  }

  async createToken(user: string, options: TokenOptions = {}): Promise<NewToken> {
    checkOptions('createToken()', options, { expiresInMs: true, signal: true });
    const { expiresInMs, ...call } = options;
    return await this.#run('createToken', { user, expiresInMs }, call);
  }

  async deleteToken(user: string, id: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteToken', { user, token: id }, options);
  }

  exportUser(name: string, options?: AdminCallOptions): Promise<ExportedUser> {
    return this.#run('exportUser', { user: name }, options);
  }

  async importUser({ name, version, ...user }: ExportedUser & Replaced, options?: AdminCallOptions): Promise<UserInfo> {
    checkSpec('importUser', user);
    return await this.#run('importUser', { user: name, ...user, ifVersion: version }, options);
  }

  async setIssuer(spec: IssuerSpec, options?: AdminCallOptions): Promise<IssuerSettings> {
    // The spread leaves out the version of a listed issuer that is passed as it is.
    const { name, version, ...issuer } = { ...spec };
    checkSpec('setIssuer', issuer);
    return await this.#run('setIssuer', { issuer: name, ...issuer, ifVersion: version }, options);
  }

  async *listIssuers(options?: AdminCallOptions): AsyncGenerator<IssuerSettings & Replaced> {
    const { issuers, versions } = await this.#run('listIssuers', {}, options);
    yield* withVersions(issuers, versions);
  }

  async deleteIssuer(name: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteIssuer', { issuer: name }, options);
  }

  async revokeSubject(issuer: string, subject: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('revokeSubject', { issuer, subject }, options);
  }

  whoami(options?: AdminCallOptions): Promise<CallerInfo> {
    return this.#run('whoami', {}, options);
  }

  async createSession(options: TokenOptions = {}): Promise<NewToken> {
    checkOptions('createSession()', options, { expiresInMs: true, signal: true });
    const { signal, expiresInMs } = options;
    return await this.#run('createSession', { expiresInMs }, { signal });
  }

  async endSession(options?: AdminCallOptions): Promise<void> {
    await this.#run('endSession', {}, options);
  }

  async run<Name extends OperationName>(
    name: Name,
    fields: FieldsOf<Name>,
    options?: RunOptions,
  ): Promise<ResultOf<Name>> {
    if (!isOperation(name)) throw new LogError('INVALID', `There is no operation "${name}".`);
    return await this.#run(name, fields, options, { ...CALL_OPTIONS, payload: true });
  }

  async overview(options: OverviewOptions = {}): Promise<Overview> {
    checkOptions('overview()', options, { points: true, signal: true });
    const { signal, points } = options;
    return await this.#run('overview', { points }, { signal });
  }

  /** Asks for the answer of the partitions that can be reached. */
  #runPartial<Name extends PartialName>(
    name: Name,
    fields: FieldsOf<Name>,
    options?: AdminCallOptions,
  ): Promise<ResultOf<Name>> {
    return this.#run(name, { ...fields, partial: true }, options);
  }

  /** Checks the options and fields, and runs the operation. Most methods need nothing else. */
  async #run<Name extends OperationName>(
    name: Name,
    fields: FieldsOf<Name>,
    options: RunOptions = {},
    known: OptionNames<AdminCallOptions> | OptionNames<RunOptions> = CALL_OPTIONS,
  ): Promise<ResultOf<Name>> {
    checkOptions<AdminCallOptions>(`${name}()`, options, known);
    if ('topic' in fields) checkName(readTopicNameProblem(fields.topic as string));
    return await this.#requests.run(name, checkedFields(name, fields), options);
  }
}

/** Throws if partitions are missing. The same one may be listed several times, once per page. */
function expectWhole(missing: readonly MissingPartition[] = [], what = 'The list is not complete'): void {
  const [first] = missing;
  if (first === undefined) return;
  const { size } = new Set(missing.map(({ partition }) => partition));
  const which = `partition ${first.partition}${size === 1 ? '' : ` and ${size - 1} more`}`;
  throw new LogError('NO_LEADER', `${what}, since ${which} did not answer: ${first.reason}`);
}

function checkName(problem: string | undefined): void {
  if (problem !== undefined) throw new LogError('INVALID', problem);
}

function withVersions<Row extends { readonly name: string }>(
  rows: readonly Row[],
  versions: Readonly<Record<string, string>> = {},
): readonly (Row & Replaced)[] {
  return rows.map((row) => {
    const version = Object.hasOwn(versions, row.name) ? versions[row.name] : undefined;
    if (version === undefined) return row;
    // Not enumerable, so that a copy made with a spread does not turn into a conditional write.
    return Object.defineProperties(row, {
      version: { value: version, writable: true, configurable: true },
      toJSON: { value: () => ({ ...row, version: (row as Replaced).version }), writable: true, configurable: true },
    });
  });
}

/** The limits that are set to null. The field check would turn them into undefined, which JSON omits. */
function removedBy(changes: object): Readonly<Record<string, undefined>> {
  return Object.fromEntries(Object.entries(changes).filter(([, value]) => value === null));
}

/** A selector that is undefined by mistake would widen the call to all jobs. @throws LogError INVALID */
function expectSelectors(call: string, options: Omit<DropOptions, 'key'> & RedriveOptions): void {
  if ((options.job ?? options.jobs ?? options.name ?? options.offset) !== undefined) return;
  const missing = SELECTORS.find((selector) => selector in options && options[selector] === undefined);
  if (missing === undefined) return;
  throw new LogError('INVALID', `The option ${missing} of ${call} is undefined. Omit it to select jobs without it.`);
}
