/** The state of a cluster for the people who run it. */

/** Points of each chart, one for 10 seconds. */
export const SERIES_POINTS_MAX = 360;

export type SeriesName =
  | 'appendedRecordsPerSecond'
  | 'appendedBytesPerSecond'
  | 'appendErrorsPerSecond'
  /** 99 of 100 appends were acknowledged within this time, in ms. */
  | 'appendP99Ms'
  | 'readBytesPerSecond'
  | 'httpRequestsPerSecond'
  | 'connections'
  | 'peerBytesSentPerSecond'
  | 'flushesPerSecond'
  | 'leaderChangesPerSecond'
  | 'partitionsStopped'
  | 'diskFreeBytes'
  | 'processorShare'
  | 'heapBytes'
  | 'residentBytes'
  | 'eventLoopDelayMs';

/** Something that a person should know. The most urgent ones come first. */
export interface Problem {
  /** 'error': something does not work. 'warning': it soon will not. 'note': nothing has to be done at once. */
  readonly severity: 'error' | 'warning' | 'note';
  /** The same for all problems of one kind. */
  readonly kind: string;
  /** A sentence. It contains names that users have chosen. */
  readonly text: string;
  /** What it is about. */
  readonly node?: string | undefined;
  readonly topic?: string | undefined;
  readonly group?: string | undefined;
  readonly queue?: string | undefined;
  readonly schedule?: string | undefined;
}

export interface NodeOverview {
  readonly node: string;
  /** Why nothing else is known of it. Absent: it answered. */
  readonly missing?: string | undefined;
  readonly version?: string | undefined;
  /** The checks of /readyz. */
  readonly checks: readonly { readonly name: string; readonly isOk: boolean; readonly detail: string }[];
  readonly diskFreeBytes?: number | undefined;
  readonly diskTotalBytes?: number | undefined;
  readonly certificateExpiresAtMs?: number | undefined;
  /** To the other nodes, in the last seconds. */
  readonly roundTripMs: Readonly<Record<string, number>>;
  /** One value for each 10 s, the latest last, as many as were requested. Null: unknown. */
  readonly series: Readonly<Partial<Record<SeriesName, readonly (number | null)[]>>>;
}

export interface TopicOverview {
  readonly topic: string;
  readonly recordsPerSecond: number;
  readonly bytesPerSecond: number;
  /** Size of all replicas together, before packing. */
  readonly storedBytes: number;
  /** Their size on disk. Absent: the node that answered is older than 0.4.0. */
  readonly diskBytes?: number;
  /** The consumer group that has the most left to read. */
  readonly furthest?: { readonly group: string; readonly records: number } | undefined;
}

export interface QueueOverview {
  readonly topic: string;
  readonly queue: string;
  /** Jobs that no worker has had yet. */
  readonly waiting: number;
  /** Jobs that workers have. */
  readonly running: number;
  /** Jobs that wait for another attempt. */
  readonly postponed: number;
  /** Jobs that workers complete in a second. */
  readonly donePerSecond: number;
  /** Age of the oldest job that is not settled. */
  readonly oldestSeconds: number;
  /** Jobs that were given up, and that nobody has handled since. */
  readonly dead: number;
}

/** What adds up over partitions and nodes. */
export type QueueCount = 'waiting' | 'running' | 'postponed' | 'dead' | 'donePerSecond';

export interface Overview {
  readonly problems: readonly Problem[];
  readonly nodes: readonly NodeOverview[];
  /** The busiest ones. */
  readonly topics: readonly TopicOverview[];
  /** Those with the most jobs. */
  readonly queues: readonly QueueOverview[];
}
