/**
 * The types from which docs/openapi.json takes its schemas. Most are those of the source. The others describe JSON that
 * the routes parse or write by hand, and test/server/openapi.test.ts compares them with a real node.
 */
import type { FieldTypes } from '../../../src/protocol/fields.ts';
import type {
  ClusterInfo,
  ErrorCode,
  ErrorDetails,
  OperationName,
  Outcome,
  ResultOf,
} from '../../../src/protocol/index.ts';
import type { Appended as AppendedNow } from '../../../src/server/http/append.ts';
import type { EnqueuedJob } from '../../../src/server/http/enqueue.ts';
import type { appendToStream } from '../../../src/server/http/key-stream.ts';
import type { AcceptedLater } from '../../../src/server/http/later.ts';
import type { ShownRecord } from '../../../src/server/http/read.ts';

/** The results of the table of operations. Their routes send `undefined` as null. */
export type Results = { [Name in OperationName]: Name extends keyof HttpResults ? HttpResults[Name] : ResultOf<Name> };

/** The results that have other fields over HTTP than their types declare. */
interface HttpResults {
  cluster: Cluster;
  answerJob: ResultOf<'answerJob'> & { topic: string; queue: string; job: string; name: string };
  listStreams: StreamList;
  describeStream: StreamInfo;
  closeStream: StreamInfo;
  trimStream: StreamInfo;
  takeSnapshot: ResultOf<'takeSnapshot'> & { topic: string; partition: number };
}

export interface Responses {
  appended: Appended;
  enqueued: Enqueued;
  page: RecordPage;
  streamAppended: StreamAppended;
  streamPage: StreamPage;
  foldPage: FoldPage;
  taken: TakeResponse;
  version: Version;
  error: ErrorResponse;
}

export interface Requests extends Omit<FieldTypes, 'compaction' | 'retention' | 'archive' | 'version'> {
  archive: NonNullable<FieldTypes['archive']>;
  compaction: { tombstoneRetentionMs?: number; keepsEmpty?: boolean; minLagMs?: number; maxLagMs?: number };
  retention: NonNullable<FieldTypes['retention']>;
  records: AppendRequest;
  jobs: EnqueueRequest;
  preparedRecords: PreparedRecord[];
  take: TakeRequest;
}

interface Cluster extends Omit<ClusterInfo, 'nodeId' | 'nodes'> {
  /** The responding node. */
  node: string;
  nodes: ClusterNode[];
}

interface ClusterNode extends Omit<ClusterInfo['nodes'][number], 'isUp'> {
  up: boolean;
}

type AlwaysAppended = 'topic' | 'partition' | 'count';

/** Covers immediate and delayed appends, because generated clients decode every success with one schema. */
interface Appended
  extends Pick<AppendedNow, AlwaysAppended>,
    Partial<Omit<AppendedNow & AcceptedLater, AlwaysAppended>> {}

interface Value {
  /** The value as text. Exactly one of `value` and `valueBase64` is present. */
  value?: string;
  /** The value in base64. Responses use it for bytes that are not UTF-8. */
  valueBase64?: string;
}

interface RecordHeader extends Value {
  key: string;
  /** Whether a value without bytes is null. Responses have it only with `?nulls=true`. */
  isNull?: boolean;
}

interface Content extends Value {
  /** Whether a value without bytes is null. False keeps it from deleting its key. */
  isNull?: boolean;
  key?: string | null;
  /** Replaces `key` for bytes that are not UTF-8. */
  keyBase64?: string;
  /** An object of strings, or a list for repeated keys and binary values. */
  headers?: Record<string, string> | RecordHeader[];
}

interface NewRecord extends Content {
  /** Milliseconds since the epoch. Default: the append time. */
  timestamp?: number;
}

interface NewJob extends NewRecord {
  /** The name of the job, which prevents duplicates. */
  name?: string;
  /** How long the name stays taken after the job has ended. */
  keepNameMs?: number;
  /** Replaces the job that has this name. */
  replace?: boolean;
  /** The delay of the job. */
  afterMs?: number;
  /** The earliest start in ms since the epoch, instead of `afterMs`. */
  at?: number;
  /** The job's priority, from 0 to 31. Higher priorities start first. */
  priority?: number;
  /** Overrides the setting of the queue. */
  maxDeliveries?: number;
  /** Overrides the setting of the queue. */
  backoffMs?: number[];
}

interface PreparedRecord extends NewJob {
  topic: string;
}

/** Exactly one of the two members is present. */
interface EnqueueRequest {
  /** The one record of a job whose options are in the query. */
  records?: NewRecord[];
  jobs?: NewJob[];
}

/** Covers one job and a list, because generated clients decode every success with one schema. */
interface Enqueued extends Partial<EnqueuedJob> {
  /** The result of each job of a list. */
  jobs?: EnqueuedJob[];
}

interface AppendRequest {
  records: NewRecord[];
  // For a map, generated Java clients would send `{}` with every append, which a node refuses.
  /** For an append to a topic: the etag that each of these streams must have, or `new`. */
  ifVersions?: unknown;
}

interface StoredRecord extends ShownRecord, Content {}

interface RecordPage {
  records: StoredRecord[];
  /** The `offset` of the next request. */
  nextOffset: number;
  /** Offsets may have gaps. */
  compacted: boolean;
  /** The first stored offset. */
  earliest: number;
  /** The offset after the last committed record. */
  tail: number;
  level: string;
  /** The node that read the records. */
  node: string;
  appliedOffset: number;
  term: number;
  /** The read token of the last record. */
  token?: string;
  /** The `from` of the next request. */
  cursor: string;
  /** Tombstones below this offset may be gone. Only a page that begins below it returns it. */
  removedBefore?: number;
  /** With `removedBefore`: a reader that began at the start less than this long ago has missed no deletion. */
  removedAgoMs?: number;
}

interface StreamList extends Omit<ResultOf<'listStreams'>, 'streams'> {
  streams: ListedStream[];
}

// @compat 0.12.0: its nodes list no etags.
interface ListedStream extends Omit<ResultOf<'listStreams'>['streams'][number], 'etag'> {
  /** The version as an entity tag. A node of 0.12.0 omits it. */
  etag?: string;
}

interface StreamInfo extends Omit<ResultOf<'describeStream'>, 'etag'> {
  /** The version as an entity tag, or `new` if the stream is deleted. */
  etag: string;
}

interface StreamAppended extends Omit<Awaited<ReturnType<typeof appendToStream>>, 'etag'> {
  /** The entity tag of that version, for `If-Match`. */
  etag: string | null;
}

interface StreamPage {
  records: StoredRecord[];
  /** The `after` of the next request, unless it is null. */
  after: number | null;
  isClosed: boolean;
  /** Set if the stream that was being read is deleted. Only a request with `from` returns it. */
  isDeleted?: boolean;
  /** The entity tag of the last record of this page, for `If-Match`. It is absent without records. */
  etag?: string;
  /** The `from` of the next request. */
  cursor: string;
}

interface FoldPage {
  records: StoredRecord[];
  /** On the first page: true if the records follow the snapshot, and false if the state must be built anew. */
  isResumed?: boolean;
  /** The version after this page, as an offset or `new`. It is absent if that of the previous page still holds. */
  version?: unknown;
  /** The entity tag of that version, for `If-Match`. */
  etag?: string;
  /** The cursor of that version, to save with the state and pass as `from`. */
  cursor?: string;
  /** The `next` of the next request. It is absent on the last page. */
  next?: string;
}

interface JobLease {
  partition: number;
  offset: number;
  /** Identifies this delivery of the job. */
  grant: number;
}

interface HeldJob extends JobLease {
  progress?: unknown;
}

interface SettledJob extends HeldJob {
  /** Default: `ack`. `reject` dead-letters the job, and `return` gives back one that was not started. */
  how?: 'ack' | 'retry' | 'reject' | 'return';
  /** The delay of a retry, or of a returned job. */
  afterMs?: number;
  /** The job's priority from now on, from 0 to 31. It needs a retry, or a return with `afterMs`. */
  priority?: number;
  reason?: string;
  /** A traceback, or an object with `name`, `message`, `stack` and `cause`. */
  error?: unknown;
  result?: unknown;
  /** Replaces a result that the worker cannot send. */
  resultOmitted?: 'too large' | 'not JSON';
  /** The job has a result that is left out. If the queue has history, the request fails with VERSION_CONFLICT. */
  resultWithheld?: boolean;
  /** Lists the job in `notHeld` if it was canceled before this acknowledgment. */
  strict?: boolean;
}

interface TakeRequest {
  /** A name that is unique to the worker. */
  worker: string;
  /** The number of jobs to take. Default: 1. Send 0 to only settle and renew. */
  max?: number;
  /** The time to wait for a job: at most 30,000, and a third of `holdMs`. */
  waitMs?: number;
  /** All jobs that the worker has. Send them every `holdMs` or sooner to renew their leases. */
  held?: HeldJob[];
  settle?: SettledJob[];
  /** Takes jobs from one partition. Required if the topic has more than 64. */
  partition?: number;
  /** The `topicId` of the previous response, so that a recreated topic fails the request. */
  topicId?: number;
  /** Lists slow partitions in `unavailable` instead of failing. */
  partial?: boolean;
  /** Promises that the worker lists or settles every job that it has started, so that any other may be resent. */
  resend?: boolean;
  /** A positive number that increases with each request of the worker. */
  sequence?: number;
  /** Jobs, even lost ones, whose handler still runs a minute after it was told to stop. Operators see them. */
  stuck?: JobLease[];
  /** Has no effect. */
  lastAttempt?: boolean;
}

interface TakenJob extends JobLease, Content {
  id: string;
  /** An id that is also unique across clusters. */
  eventId: string;
  /** Present if the job has a name. */
  name?: string;
  /** Present if the previous delivery ended with a lost lease. */
  stalled?: boolean;
  /** Whether the job becomes dead if this delivery fails. */
  isLastAttempt?: boolean;
  deliveries: number;
  timestamp: number;
}

interface TakeResponse {
  jobs: TakenJob[];
  /** The jobs in `held` and `settle` that the worker has lost. */
  notHeld: JobLease[];
  /** The partitions whose part of `held` and `settle` must be sent again. */
  unavailable: number[];
  /** The duration of a lease. */
  holdMs: number;
  topicId: number;
  /** The queue stores results and progress. */
  history?: boolean;
}

interface Version {
  name: string;
  node: string;
  version: string;
  node_js: string;
}

interface ErrorResponse extends Omit<ErrorDetails, 'refusedRecords'> {
  type: string;
  title: string;
  status: number;
  code: ErrorCode;
  detail: string;
  /** `none`: the request had no effect. `unknown`: it may have had one. */
  outcome: Outcome;
  retriable: boolean;
  /** The checks of a failed probe. */
  checks?: { name: string; ok: boolean; detail: string }[];
}
