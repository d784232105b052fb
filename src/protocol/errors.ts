/**
 * All errors that users can get. The SDK, the protocol, HTTP and the command line use the same codes.
 *
 * A row has a description, whether a retry can help, what the failure means for the caller's data ('none': the
 * operation did not happen; 'unknown': it may have happened), and how HTTP and the command line show it. docs/errors.md
 * has one heading for each code, and a test compares the two.
 */

/** Whether a failed operation had no effect (`none`) or may have had one (`unknown`). */
export type Outcome = 'none' | 'unknown';

/** The code of a `LogError`. */
export type ErrorCode =
  | 'NOT_LEADER'
  | 'NO_LEADER'
  | 'NOT_YET'
  | 'TIMEOUT'
  | 'CONNECTION'
  | 'DRAINING'
  | 'OVERLOADED'
  | 'CIRCUIT_OPEN'
  | 'STORAGE_FULL'
  | 'STORAGE_CORRUPT'
  | 'TRIMMED'
  | 'STALE_TOKEN'
  | 'OUT_OF_RANGE'
  | 'TOPIC_NOT_FOUND'
  | 'PARTITION_NOT_FOUND'
  | 'TOPIC_EXISTS'
  | 'NODE_EXISTS'
  | 'NODE_NOT_FOUND'
  | 'NODE_DOWN'
  | 'CHANGE_IN_FLIGHT'
  | 'GROUP_NOT_FOUND'
  | 'GROUP_IN_USE'
  | 'CONSUMER_FENCED'
  | 'POSITION_MOVED'
  | 'WRONG_KIND'
  | 'QUEUE_NOT_FOUND'
  | 'QUEUE_EXISTS'
  | 'NOT_HELD'
  | 'JOB_FAILED'
  | 'RESULT_UNAVAILABLE'
  | 'DECIDED'
  | 'CLOSED_STREAM'
  | 'VERSION_CONFLICT'
  | 'HAS_FORKS'
  | 'STREAMS_FULL'
  | 'PRODUCER_FENCED'
  | 'SEQUENCE_GAP'
  | 'TOO_LARGE'
  | 'CRC'
  | 'INVALID'
  | 'UNSUPPORTED'
  | 'UNAUTHENTICATED'
  | 'FORBIDDEN'
  | 'NOT_FOUND'
  | 'METHOD_NOT_ALLOWED'
  | 'CLOSED'
  | 'ABORTED'
  | 'INTERNAL';

/** The description of one error code. */
export interface ErrorRow {
  /** What happened, in one sentence. */
  readonly sentence: string;
  /** What to do next. */
  readonly advice: string;
  readonly isRetriable: boolean;
  readonly outcome: Outcome;
  readonly httpStatus: number;
  /** Exit code of the command line. */
  readonly exitCode: number;
}

function row(
  sentence: string,
  advice: string,
  isRetriable: boolean,
  outcome: Outcome,
  httpStatus: number,
  exitCode: number,
): ErrorRow {
  return { sentence, advice, isRetriable, outcome, httpStatus, exitCode };
}

/** The description, advice, HTTP status and exit code of every error code. */
// biome-ignore format: one line per error is easier to read.
export const ERROR_TABLE: Readonly<Record<ErrorCode, ErrorRow>> = {
  NOT_LEADER: row('This node does not lead the partition.', 'Send the request to the leader that the error names.', true, 'none', 503, 4),
  NO_LEADER: row('The partition has no leader at the moment.', 'Retry shortly; check that a majority of its replicas is up.', true, 'none', 503, 5),
  NOT_YET: row('This replica has not applied that offset yet.', 'Retry. If a follower lags, read from the leader.', true, 'none', 503, 5),
  TIMEOUT: row('No response arrived within the time allowed.', 'The operation may still happen: check before you repeat it. Repeat an append only with an idempotent producer.', true, 'unknown', 504, 6),
  CONNECTION: row('The connection failed or was lost.', 'Check the address, and that the node is up.', true, 'unknown', 503, 3),
  DRAINING: row('This node is shutting down.', 'Use another node.', true, 'none', 503, 4),
  OVERLOADED: row('Too many requests or bytes are waiting for a response.', 'Retry after retryAfterMs.', true, 'none', 429, 4),
  CIRCUIT_OPEN: row('Recent appends to the topic failed, so this one was not sent.', 'Retry after retryAfterMs; the error names what failed.', true, 'none', 503, 4),
  STORAGE_FULL: row('The node cannot write: its disk is full or read-only.', "Free disk space on the node, for example by shortening a topic's retention; appends then resume automatically.", true, 'none', 507, 4),
  STORAGE_CORRUPT: row('Stored bytes failed their checksum, and no other replica could supply them.', 'Run `logdrive wal verify` on the node: it names the file and what to do.', false, 'none', 500, 4),
  TRIMMED: row('The offset is below the first stored record.', 'If the error names earliest, start there. Otherwise, follow its message.', false, 'none', 410, 7),
  STALE_TOKEN: row('This log does not contain the record that the token or cursor names.', 'Resume where the error says. If it names no offset, discard the token or cursor.', false, 'none', 412, 7),
  OUT_OF_RANGE: row('The offset is past the tail.', 'Start at or below the tail, which the error names.', false, 'none', 400, 7),
  TOPIC_NOT_FOUND: row('There is no such topic.', 'Create it, or check the name.', false, 'none', 404, 7),
  PARTITION_NOT_FOUND: row('The topic has no such partition.', 'Check the number: partitions count from 0.', false, 'none', 404, 7),
  TOPIC_EXISTS: row('A topic with that name exists.', 'Use it, or choose another name.', false, 'none', 409, 8),
  NODE_EXISTS: row('A node with that id is a member, or was one.', 'Start the new node with an id that was never used.', false, 'none', 409, 8),
  NODE_NOT_FOUND: row('No member of the cluster has that id.', 'Run `logdrive cluster info` to see the members.', false, 'none', 404, 7),
  NODE_DOWN: row('A node that this operation needs does not respond.', 'Start the node that the error names, or check its address.', false, 'none', 503, 5),
  CHANGE_IN_FLIGHT: row('Another membership change is still in progress.', 'Retry when `logdrive cluster info` shows no node that is joining or leaving.', false, 'none', 409, 8),
  GROUP_NOT_FOUND: row('There is no consumer group with that name.', 'Check the name: `logdrive group ls` lists the groups.', false, 'none', 404, 7),
  GROUP_IN_USE: row('The consumer group has active consumers.', 'Stop them first, or wait until their sessions end.', false, 'none', 409, 8),
  CONSUMER_FENCED: row('The partition or the lock belongs to another consumer.', 'Stop working on it: another process has taken over.', false, 'none', 409, 8),
  POSITION_MOVED: row('The saved position differs from the expected one.', 'Read the position again, then decide.', false, 'none', 409, 8),
  WRONG_KIND: row('The name of a lock was used for a consumer group, or vice versa.', 'Use another name.', false, 'none', 409, 8),
  QUEUE_NOT_FOUND: row('The topic has no such work queue.', 'Create it, or check the name.', false, 'none', 404, 7),
  QUEUE_EXISTS: row('A work queue with that name exists with different settings.', 'Use it as it is, or change its settings.', false, 'none', 409, 8),
  NOT_HELD: row('The job belongs to another worker.', 'Stop working on it: another worker has taken over.', false, 'none', 409, 8),
  JOB_FAILED: row('The job is dead or was dropped.', 'Read `reason`, or run `logdrive queue job` to see all attempts. A dead job can be redriven.', false, 'none', 409, 8),
  RESULT_UNAVAILABLE: row('The job has completed, but its result is not stored.', 'Do not run the job again. Return JSON of at most 16 KiB, and read it before the history expires. If it is evicted early, raise `streams.memoryBytes`.', false, 'none', 410, 7),
  DECIDED: row('The prepared records already have the opposite verdict.', 'The first verdict is final. If the records were rolled back although the database has committed, prepare them again with the same `ref`, and commit them.', false, 'none', 409, 8),
  CLOSED_STREAM: row('The stream is closed.', 'Append to another stream, or delete this one first.', false, 'none', 409, 8),
  VERSION_CONFLICT: row('The stream, user or issuer does not have the expected version.', 'Read the changes, then decide again. For a stream, the error has the etag and the version.', false, 'none', 412, 8),
  HAS_FORKS: row('The stream has forks that depend on its records.', 'Delete its forks first.', false, 'none', 409, 8),
  STREAMS_FULL: row('The node has no memory left for new streams.', 'Raise `streams.memoryBytes`, or add nodes and run `logdrive cluster balance`.', false, 'none', 507, 4),
  PRODUCER_FENCED: row('A producer with this id and a newer epoch has taken over, a new producer\'s epoch is already used, or a replay would cross the addition of partitions.', 'Stop this producer, or continue with a higher epoch.', false, 'unknown', 403, 8),
  SEQUENCE_GAP: row("The sequence number does not follow this producer's last one.", 'Send the expected sequence number, or raise the epoch and start at 0.', false, 'none', 409, 8),
  TOO_LARGE: row('The record, batch or message is over the size limit.', 'Send less at once; the error names the limit.', false, 'none', 413, 2),
  CRC: row('The bytes do not match their checksum.', 'Send or read the data again: it was damaged in transit.', true, 'none', 400, 4),
  INVALID: row('The request is malformed or breaks a rule.', 'Correct the request; the error names what is wrong.', false, 'none', 400, 2),
  UNSUPPORTED: row('This version or feature is not supported here.', 'Check the versions of the client and the nodes.', false, 'none', 400, 2),
  UNAUTHENTICATED: row('The credentials are missing, wrong or expired.', 'Give a valid token: LOGDRIVE_TOKEN, --token-file, or auth.token of connect().', false, 'none', 401, 9),
  FORBIDDEN: row('The request is not allowed.', 'The error names the cause: a missing permission (`logdrive user set`), or a setting such as `http.origins`.', false, 'none', 403, 9),
  NOT_FOUND: row('Nothing with that name exists.', 'Check the name or the path.', false, 'none', 404, 7),
  METHOD_NOT_ALLOWED: row('This path does not support that method.', 'Use a method that the Allow header lists.', false, 'none', 405, 2),
  CLOSED: row('The client, producer, subscription or broker was closed.', 'Open a new one.', false, 'none', 503, 1),
  ABORTED: row('The caller canceled the operation.', 'Check whether it happened: what was already sent may take effect.', false, 'unknown', 499, 130),
  INTERNAL: row('An internal error occurred in logdrive.', "Please report it with the node's log.", false, 'unknown', 500, 1),
};

/** Structured information about a failure. Each field is present only where it applies. */
export interface ErrorDetails {
  /** The topic name. */
  readonly topic?: string;
  /** The requested partition. */
  readonly partition?: number;
  /** The requested offset. */
  readonly offset?: number;
  /** The first stored offset. */
  readonly earliest?: number;
  /** The offset after the last committed record. */
  readonly tail?: number;
  /** The first offset that the responding node has not applied. */
  readonly appliedOffset?: number;
  /** The node id of the partition's leader. */
  readonly leader?: string;
  /** The leader's client address. */
  readonly leaderUrl?: string;
  /** How long to wait before retrying. */
  readonly retryAfterMs?: number;
  /** The size limit. */
  readonly limitBytes?: number;
  /** The size that exceeded the limit. */
  readonly actualBytes?: number;
  /** The expected sequence number or checksum. */
  readonly expected?: number;
  /** The received sequence number or checksum. */
  readonly received?: number;
  /** The current producer epoch. */
  readonly epoch?: number;
  /** The damaged file. */
  readonly file?: string;
  /** The byte position of the damage. */
  readonly position?: number;
  /** The consumer group or lock. */
  readonly group?: string;
  /** The current owner of the partition, lock or instance name. */
  readonly owner?: string;
  /** How many leading records were appended before the request failed. */
  readonly appended?: number;
  /** The input line, counted from 1. */
  readonly line?: number;
  /** The offset of the stream's last record; absent if the stream does not exist. */
  readonly version?: number;
  /** The stream's current etag, or `'new'` if the stream does not exist. */
  readonly etag?: string;
  /** The zero-based indexes of the refused records, such as `0,4`. */
  readonly records?: string;
  /** Replaces `records` in a refusal that precedes the check for duplicates. Clients and HTTP show it as `records`. */
  readonly refusedRecords?: string;
  /** The id of the job that has the name already. */
  readonly job?: string;
  /** The offset at which to continue after a fork. Records that were read at or after it are lost. */
  readonly resumeOffset?: number;
  /** The cursor with which to continue after a fork. */
  readonly resumeFrom?: string;
  /** The last error of a job that has failed. */
  readonly reason?: string;
  /** The field of the request that the node does not know. */
  readonly unknownField?: string;
  /** What prevents a feature level: a node that is `old` or `unreachable`, or has it `held`. */
  readonly obstacle?: string;
  /** What an unreadable archive was needed for: `records`, or only the check of a `cursor`. */
  readonly archive?: string;
  /** The topic for which a stalled commit waits. */
  readonly target?: string;
  /** The topic's partition count, if an append has named a lower one, or a request has to name a partition. */
  readonly partitions?: number;
}

export interface LogErrorOptions {
  readonly details?: ErrorDetails;
  readonly cause?: unknown;
  /** Overrides the table: a CONNECTION error before anything was sent, for example, is 'none'. */
  readonly outcome?: Outcome;
}

const BRAND = Symbol.for('logdrive.LogError');

/** The error that every operation throws. Match on `code`, because the message may change. */
export class LogError extends Error {
  readonly code: ErrorCode;
  readonly outcome: Outcome;
  readonly details: ErrorDetails;

  /** @param what What happened, in one sentence. It defaults to the description of the code. */
  constructor(code: ErrorCode, what?: string, options: LogErrorOptions = {}) {
    super(what ?? ERROR_TABLE[code].sentence, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = 'LogError';
    this.code = code;
    this.outcome = options.outcome ?? ERROR_TABLE[code].outcome;
    this.details = options.details ?? {};
  }

  /** Whether the same call can succeed later. */
  get retriable(): boolean {
    const awaitsToken = this.code === 'UNAUTHENTICATED' && this.details.retryAfterMs !== undefined;
    return awaitsToken || ERROR_TABLE[this.code].isRetriable;
  }

  /** Converts the error to JSON, including the message, which JSON.stringify() omits for other errors. */
  toJSON(): object {
    return { ...this, message: this.message };
  }

  /** Tests for a LogError. Unlike `instanceof`, it works across installed copies of logdrive. */
  static is(error: unknown): error is LogError {
    return typeof error === 'object' && error !== null && (error as Record<symbol, unknown>)[BRAND] === true;
  }
}

// The brand is on the prototype: a property on each instance would be the most expensive part of creating an error.
Object.defineProperty(LogError.prototype, BRAND, { value: true });

/** Tests whether a string is a known error code. */
export function isErrorCode(code: string): code is ErrorCode {
  return Object.hasOwn(ERROR_TABLE, code);
}

/** A rejected value, as an error message shows it: the text "5" must not look like the number. */
export function shown(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value.length > 40 ? `${value.slice(0, 40)}...` : value);
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value === 'function') return 'a function';
  if (typeof value !== 'object' || value === null) return String(value);
  if (Array.isArray(value)) return 'a list';
  // In parsed JSON, `constructor` may be any value, even one whose conversion to text throws.
  const name: unknown = value.constructor?.name;
  return `an object (${typeof name === 'string' ? name : 'without a class'})`;
}

/**
 * An assertion for code that also runs in browsers, which lack node:assert. The message has the state that broke the
 * rule.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new Error(`invariant broken: ${message}`);
}
