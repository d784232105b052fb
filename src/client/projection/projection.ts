/** The interface of a projection, implemented by client-projection.ts. */
import type { OptionNames } from '../connection/options.ts';
import type { GroupSubscribeOptions, RunOptions } from '../consumer/subscription.ts';
import type { LogRecord } from '../records/record.ts';
import type { DrainOptions } from '../waiting/ending.ts';
import type { ProjectionDatabase } from './databases.ts';

/** The options of `project()`. A batch exceeds `maxRecords` rather than divide records that were appended together. */
export interface ProjectionOptions<T>
  extends Pick<GroupSubscribeOptions, 'instance' | 'sessionMs' | 'onUndecodable'>,
    Omit<RunOptions, 'exactlyOnce'> {
  /** Names the projection, its consumer group and its cursors. A rebuild takes a new name and new tables. */
  readonly group: string;
  /** The database of the projection's tables, such as `postgres(pool)` or `sqlite(db)`. */
  readonly database: ProjectionDatabase<T>;
  /** Creates the tables. It commits once for each group, together with the first cursor. */
  readonly setup?: (transaction: T) => unknown;
  /** Lets a new projection start although the topic has lost its first records. Without it, that fails. */
  readonly from?: 'earliest' | null;
  /** The time limit of a transaction in ms, after which its batch is halved. Default: `sessionMs`, at most 30000. */
  readonly timeoutMs?: number;
}

export const PROJECTION_OPTIONS: OptionNames<ProjectionOptions<unknown>> = {
  group: true,
  database: true,
  setup: true,
  from: true,
  timeoutMs: true,
  instance: true,
  sessionMs: true,
  onUndecodable: true,
  maxRecords: true,
  waitMs: true,
  concurrency: true,
  reportMessages: true,
};

/** A record, or the deletion of the stream with this key. */
export type ProjectedRecord<V, K> =
  | (Omit<LogRecord<V, K>, 'marker'> & { readonly marker?: undefined })
  | (Omit<LogRecord<undefined, K>, 'marker'> & { readonly marker: 'delete' });

/** Changes the rows for records of one partition. If it throws, the transaction rolls back, and they come again. */
export type ProjectionHandler<V, K, T> = (records: readonly ProjectedRecord<V, K>[], transaction: T) => unknown;

/** A running projection. Its processes divide the partitions, like the consumers of a group. */
export interface Projection extends AsyncDisposable {
  /**
   * Resolves after drain().
   * @throws LogError STALE_TOKEN if the topic has lost handled records, TRIMMED if it has lost unhandled ones, and
   * INVALID if the cursors are gone or the handler breaks a rule of its transaction.
   */
  readonly done: Promise<void>;
  /**
   * Resolves when all processes of the projection have committed every record that was acknowledged before the call.
   * @throws LogError CLOSED after drain(), or the error of `done`.
   */
  caughtUp(): Promise<void>;
  /** Commits the running batches, and leaves the group. */
  drain(options?: DrainOptions): Promise<void>;
}
