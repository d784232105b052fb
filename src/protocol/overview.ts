/** The state of a cluster for the people who run it. */
import type { JobCounts } from './queues.ts';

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

/** A condition that an operator should know about. The most urgent problems are listed first. */
export interface Problem {
  /** 'error': something does not work. 'warning': it soon will not. 'note': nothing is urgent. */
  readonly severity: 'error' | 'warning' | 'note';
  /** An identifier that all problems of this kind share. */
  readonly kind: string;
  /** A description in one sentence. It may contain names that users chose. */
  readonly text: string;
  /** The affected node. */
  readonly node?: string | undefined;
  readonly topic?: string | undefined;
  readonly group?: string | undefined;
  readonly queue?: string | undefined;
  readonly schedule?: string | undefined;
}

/** The append requests that a node has answered in the last minute. Each retry counts. */
export interface AppendOutcomes {
  readonly total: number;
  /** The failures by error code, the most frequent first. */
  readonly failed: readonly { readonly code: string; readonly count: number }[];
}

export interface NodeOverview {
  readonly node: string;
  /** Why the node's state is unknown. Absent if it responded. */
  readonly missing?: string | undefined;
  readonly version?: string | undefined;
  /** The checks of /readyz. */
  readonly checks: readonly { readonly name: string; readonly isOk: boolean; readonly detail: string }[];
  readonly diskFreeBytes?: number | undefined;
  readonly diskTotalBytes?: number | undefined;
  readonly certificateExpiresAtMs?: number | undefined;
  /** Absent if the node has not measured them. */
  readonly appends?: AppendOutcomes | undefined;
  /** The recent round-trip time to each other node. */
  readonly roundTripMs: Readonly<Record<string, number>>;
  /** The requested chart points, 10 seconds apart, oldest first. Null means unknown. */
  readonly series: Readonly<Partial<Record<SeriesName, readonly (number | null)[]>>>;
}

export interface TopicOverview {
  readonly topic: string;
  readonly recordsPerSecond: number;
  readonly bytesPerSecond: number;
  /** Size of all replicas together, before packing. */
  readonly storedBytes: number;
  /** The size of all replicas on disk. */
  readonly diskBytes?: number;
  /** The consumer group that has the most left to read. */
  readonly furthest?: { readonly group: string; readonly records: number } | undefined;
}

export interface QueueOverview {
  readonly topic: string;
  readonly queue: string;
  /** The number of jobs in each state, as listJobs() lists them. */
  readonly jobs: JobCounts;
  /** Jobs that no worker has had yet. */
  readonly waiting: number;
  /** Jobs that workers have. */
  readonly running: number;
  /** Jobs that wait for another attempt. */
  readonly postponed: number;
  /** Jobs completed per second. */
  readonly donePerSecond: number;
  /** Age of the oldest job that is not settled, counted from its due time. */
  readonly oldestSeconds: number;
  /** Dead jobs that were neither redriven nor dropped. */
  readonly dead: number;
}

/** What adds up over partitions and nodes. */
export type QueueCount = 'waiting' | 'running' | 'postponed' | 'dead' | 'donePerSecond';

export interface Overview {
  readonly problems: readonly Problem[];
  readonly nodes: readonly NodeOverview[];
  /** The busiest topics. */
  readonly topics: readonly TopicOverview[];
  /** The queues with the most jobs. */
  readonly queues: readonly QueueOverview[];
}

/** A replica whose end an administrator can accept. */
export interface LogEndInfo {
  /** The number of the log, which is its Raft group. The catalog has number 0. */
  readonly log: number;
  /** Absent for the catalog. */
  readonly topic?: string | undefined;
  readonly partition?: number | undefined;
  /**
   * `stopped`: the only voter has lost entries. `waiting`: no leader is elected without the absent voters.
   * `continued`: neither of two voters had the lost entries, and the partition runs without them.
   */
  readonly state: 'stopped' | 'waiting' | 'continued';
  /** How many flushed entries are provably missing. An entry is a batch of records or a command. More may be lost. */
  readonly lostEntries: number;
  /** The last entry that the log had when it was opened. The highest term, then index, marks the best replica. */
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The offset after the records that it had then. New records may reuse the offsets from here on. */
  readonly nextOffset: number;
  readonly voters: readonly string[];
  /** The voters that this node cannot reach. They may have the missing entries. */
  readonly absent: readonly string[];
}

/** The log ends of one node. */
export interface LogEndList {
  readonly node: string;
  readonly logs: readonly LogEndInfo[];
}
