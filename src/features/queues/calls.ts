/** The calls to the leader of a partition about its queues. On the wire, all of them are forms of the method `take`. */
import { type CallTable, defineCalls, type FieldCheck } from '../../cluster/index.ts';
import type {
  AdmissionExport,
  DropCause,
  ExportedJob,
  JobExport,
  JobInfo,
  JobOutput,
  JobRange,
  JobState,
  JobWait,
  ListedJob,
  TakeBody,
  TakenRange,
} from '../../protocol/index.ts';
import type { HistoryState } from './history/entries.ts';
import type { DeadLetterRef } from './machine/index.ts';
import type { Intervals } from './pages/intervals.ts';
import type { Place } from './pages/merge.ts';

export type TakeRequest = Omit<TakeBody, 'kind' | 'topic' | 'partition' | 'queue'>;

/** A job as the leader of its partition describes it, without the fields that come from the catalog. */
export interface PartitionJob extends Omit<JobInfo, 'job' | 'partition' | 'deadLetter'> {
  readonly copy?: DeadLetterRef | undefined;
}

/** A job in any state, with what it waits for. */
export interface InspectedJob
  extends Omit<PartitionJob, 'state'>,
    Pick<ListedJob, 'state' | 'outcome' | 'finishedMs'>,
    JobOutput,
    DropCause {
  readonly waitsFor?: JobWait | undefined;
  /** The priority that retry() or postpone() has set. */
  readonly priority?: number | undefined;
}

/** An exported job whose dead letter is named by its Raft group. */
export interface PartitionExportedJob extends Omit<ExportedJob, 'letter'> {
  readonly copy?: DeadLetterRef | undefined;
}

export interface JobExportPage extends Omit<JobExport, 'jobs' | 'originalPartitions'> {
  readonly jobs: readonly PartitionExportedJob[];
}

/** Selects jobs of one partition, and says whether to reopen or to drop them. */
export interface JobChange {
  /** The queue that gets the reopened jobs, or empty for their own. Undefined drops them. */
  readonly to?: string | undefined;
  /** With `offset`, this may be undefined to accept any state. */
  readonly state?: JobState | undefined;
  readonly offset?: number | undefined;
  /** Only jobs whose dead letter is in this Raft group, and at this offset if one is given. */
  readonly copy?: { readonly group: number; readonly offset?: number | undefined } | undefined;
  /** Only jobs whose whole error is this string. */
  readonly error?: string | undefined;
  readonly olderThanMs?: number | undefined;
  readonly newerThanMs?: number | undefined;
  /** Reopens a postponed job even if it has no answer. */
  readonly isForced?: boolean | undefined;
  /** The delay until the job is due. It applies only with `isForced` and `offset`. */
  readonly afterMs?: number | undefined;
  /** The user who drops the jobs. */
  readonly by?: string | undefined;
  /** Ends the `keepNameMs` of the dropped jobs, or of a finished one at `offset`. */
  readonly freesNames?: boolean | undefined;
  /** The offset at which the scan starts. */
  readonly from: number;
  readonly max: number;
}

/** Selects carried jobs: those at these offsets, or those with a key hash below an offset, newest first. */
export type CarriedQuery =
  { readonly offsets: readonly number[] } | { readonly keyHash?: number | undefined; readonly before: number };

/** Selects `max` rows of a list in one partition, after it has skipped some. Without `max`, it only counts. */
interface RankQuery {
  readonly isNewest?: boolean | undefined;
  readonly skip?: number | undefined;
  readonly max?: number | undefined;
  /** The list has the rows below this place, or with the oldest first, those from it on. */
  readonly place?: Place | undefined;
}

export interface UnsettledQuery extends RankQuery {
  readonly state: JobState;
  /** Like `place`, as an offset. */
  readonly bound?: number | undefined;
}

export interface FinishedQuery extends RankQuery {
  readonly state: HistoryState;
  /** Selects only this job. See jobKeyOf(). */
  readonly jobKey?: number | undefined;
}

interface Types {
  readonly unsettledQuery: UnsettledQuery;
  readonly finishedQuery: FinishedQuery;
  readonly intervals: Intervals;
  readonly carriedQuery: CarriedQuery;
  readonly take: TakeRequest;
  readonly takenRange: TakenRange;
  readonly jobRange: JobRange;
  readonly jobPage: { readonly state: JobState; readonly from: number; readonly max: number };
  readonly partitionJob: PartitionJob;
  readonly inspectedJob: InspectedJob;
  readonly jobChange: JobChange;
  readonly admissionPage: AdmissionExport;
  readonly exportPage: JobExportPage;
  readonly importPage: Omit<JobExportPage, 'firstOpen' | 'next'>;
}

const ROWS = {
  // Removes the state of a deleted queue. `deletedBy` is a catalog index by which the queue had been deleted.
  // Without `keepsEnd`, the next queue of this name starts at the first record. queue-start.ts explains the answer.
  'close-queue': {
    method: 'take',
    form: 'deletedBy',
    fields: { groupId: 'count', queue: 'text', deletedBy: 'count', keepsEnd: 'flag?' },
    answer: { hasEnd: 'flag?', hasAnyEnd: 'flag?', isEmpty: 'flag?', hasMovedNames: 'flag?' },
    isRepeatable: true,
  },
  // Asks the leader of the first partition for time slots of the queue's rate limit.
  'queue-slots': {
    method: 'take',
    form: 'isSlots',
    fields: { groupId: 'count', queue: 'text', isSlots: 'flag', partition: 'count?' },
    answer: { count: 'count', waitMs: 'number', slot: 'count?' },
    isRepeatable: false,
  },
  // Returns an unused slot of a rate below one job per second.
  'return-slot': {
    method: 'take',
    form: 'unusedSlot',
    fields: { groupId: 'count', queue: 'text', unusedSlot: 'count' },
    answer: {},
    isRepeatable: true,
  },
  'list-jobs': {
    method: 'take',
    form: 'list',
    fields: { groupId: 'count', queue: 'text', list: 'jobPage' },
    answer: { jobs: 'partitionJob[]' },
    isRepeatable: true,
  },
  // `below` counts the jobs below the place or bound of the query.
  'find-unsettled': {
    method: 'take',
    form: 'unsettled',
    fields: { groupId: 'count', partition: 'count', queue: 'text', unsettled: 'unsettledQuery' },
    answer: { total: 'count', below: 'count', tail: 'count', jobs: 'partitionJob[]' },
    isRepeatable: true,
  },
  // Goes to a partition of the steps topic. `topicId` is the topic of the jobs.
  'find-finished': {
    method: 'take',
    form: 'finished',
    fields: { groupId: 'count', topicId: 'count', queue: 'text', finished: 'finishedQuery' },
    answer: { total: 'count', below: 'count', rows: 'count[]' }, // the columns of one FinishedRow after the other
    isRepeatable: true,
  },
  // Goes to a partition of the steps topic.
  'live-streams': {
    method: 'take',
    form: 'liveAmong',
    fields: { groupId: 'count', liveAmong: 'text[]', sinceMs: 'count?' },
    answer: { live: 'text[]' },
    isRepeatable: true,
  },
  // Waits briefly until the steps topic has the history of the jobs that have ended.
  'flush-history': {
    method: 'take',
    form: 'flushesHistory',
    fields: { groupId: 'count', queue: 'text', flushesHistory: 'flag' },
    answer: { isFlushed: 'flag' },
    isRepeatable: true,
  },
  // Goes to a partition of the steps topic. See completedIn().
  'count-completed': {
    method: 'take',
    form: 'completedIn',
    fields: { groupId: 'count', topicId: 'count', queue: 'text', completedIn: 'intervals' },
    answer: { pairs: 'count[]' },
    isRepeatable: true,
  },
  'count-dead': {
    method: 'take',
    form: 'deadIn',
    fields: { groupId: 'count', queue: 'text', deadIn: 'intervals' },
    answer: { pairs: 'count[]' },
    isRepeatable: true,
  },
  'inspect-jobs': {
    method: 'take',
    form: 'inspect',
    fields: { groupId: 'count', queue: 'text', inspect: 'count[]', withBlockers: 'flag?' },
    answer: { jobs: 'inspectedJob[]' },
    isRepeatable: true,
  },
  // A long poll for the job at the offset `awaited`.
  'await-job': {
    method: 'take',
    form: 'awaited',
    fields: { groupId: 'count', queue: 'text', awaited: 'count', after: 'text?', waitMs: 'count' },
    answer: { jobs: 'inspectedJob[]?' }, // empty if there is no such job; absent if the caller must ask again
    isRepeatable: true,
  },
  'change-jobs': {
    method: 'take',
    form: 'steer',
    fields: { groupId: 'count', queue: 'text', steer: 'jobChange', catalogIndex: 'count?' },
    answer: {
      records: 'count',
      next: 'count?', // the offset at which to continue; absent if the scan is complete
      state: 'text?', // the earlier state of the job at `offset`; absent if it is settled
      awaits: 'text[]?', // the names that the job at `offset` waits for
    },
    isRepeatable: false,
  },
  'export-jobs': {
    method: 'take',
    form: 'exportFrom',
    fields: { groupId: 'count', queue: 'text', exportFrom: 'count', view: 'count?' },
    answer: { page: 'exportPage' },
    isRepeatable: true,
  },
  'import-jobs': {
    method: 'take',
    form: 'imported',
    fields: { groupId: 'count', queue: 'text', imported: 'importPage' },
    answer: {},
    isRepeatable: true,
  },
  // The bytes of a parcel follow the head.
  'export-admission': {
    method: 'take',
    form: 'admissionFrom',
    fields: { groupId: 'count', admissionFrom: 'count' },
    answer: { page: 'admissionPage' },
    isRepeatable: true,
  },
  'import-admission': {
    method: 'take',
    form: 'admission',
    fields: { groupId: 'count', admission: 'admissionPage' },
    answer: {},
    isRepeatable: true,
  },
  'export-parcels': {
    method: 'take',
    form: 'parcelsFrom',
    fields: { groupId: 'count', parcelsFrom: 'count', withBatches: 'flag?' },
    answer: { ids: 'count[]' },
    isRepeatable: true,
  },
  'import-parcel': {
    method: 'take',
    form: 'isParcel',
    fields: { groupId: 'count', isParcel: 'flag' },
    answer: {},
    isRepeatable: true,
  },
  // The keys of the unfinished jobs below an offset, for the barrier or cut with `tails`.
  'unfinished-keys': {
    method: 'take',
    form: 'keysBefore',
    fields: { groupId: 'count', queue: 'text', from: 'count', keysBefore: 'count', tails: 'count[]' },
    answer: { keyHashes: 'count[]?', hasDeferred: 'flag?', next: 'count?' },
    isRepeatable: true,
  },
  // Makes keys wait for the jobs at these offsets of another partition.
  'claim-keys': {
    method: 'take',
    form: 'claimedKeys',
    fields: { groupId: 'count', queue: 'text', partition: 'count', offsets: 'count[]', claimedKeys: 'count[]' },
    answer: { busy: 'count[]', claimsBelow: 'count?' },
    isRepeatable: true,
  },
  // Stores the tails of all partitions before their count changes.
  'store-cut': {
    method: 'take',
    form: 'cut',
    fields: { groupId: 'count', queue: 'text', cut: 'count[]' },
    answer: {},
    isRepeatable: true,
  },
  // The offset of the latest job with a name. `jobKey` is in base64.
  'find-name': {
    method: 'take',
    form: 'jobName',
    fields: { groupId: 'count', jobName: 'text', jobKey: 'text?', isInTableOnly: 'flag?', runningIn: 'text?' },
    answer: { offset: 'count?', running: 'count[]?' }, // the replaced jobs of the name in the queue `runningIn`
    isRepeatable: true,
  },
  // Ends the `keepNameMs` of the jobs at these ascending offsets.
  'free-names': {
    method: 'take',
    form: 'freedNames',
    fields: { groupId: 'count', queue: 'text', freedNames: 'count[]', catalogIndex: 'count?' },
    answer: {},
    isRepeatable: true,
  },
  // Ends the `keepNameMs` of the finished jobs that have ended before a time.
  'free-old-names': {
    method: 'take',
    form: 'endedBeforeMs',
    fields: { groupId: 'count', queue: 'text', endedBeforeMs: 'number', catalogIndex: 'count?' },
    answer: { records: 'count' },
    isRepeatable: true,
  },
  // See name-fence.ts.
  'count-names': {
    method: 'take',
    form: 'countsNames',
    fields: { groupId: 'count', countsNames: 'flag', fencedEpoch: 'count?' },
    answer: { taken: 'count', hasDeadNames: 'flag?' },
    isRepeatable: true,
  },
  // Forgets the dead jobs whose letters lie below `before` in `letterGroup`.
  'release-letters': {
    method: 'take',
    form: 'letterGroup',
    fields: { groupId: 'count', letterGroup: 'count', from: 'count', before: 'count' },
    answer: { firstNeeded: 'count?' }, // the first letter from `from` on whose job was redriven and is unsettled
    isRepeatable: true,
  },
  // The head of the answer is followed by the records of carried jobs.
  'read-carried': {
    method: 'take',
    form: 'carried',
    fields: { groupId: 'count', carried: 'carriedQuery' },
    answer: { next: 'count?' }, // the first offset that did not fit
    isRepeatable: true,
  },
  // The head of the answer is followed by record batches.
  take: {
    form: 'take',
    fields: { groupId: 'count', queue: 'text', take: 'take', catalogIndex: 'count?' },
    answer: {
      taken: 'takenRange[]',
      notHeld: 'jobRange[]',
      holdMs: 'count',
      hasHistory: 'flag?',
      stalled: 'jobRange[]?',
      mayLead: 'flag?',
      needsHandler: 'flag?',
      prefetched: 'count?',
      lastAttempts: 'jobRange[]?',
      lastAttemptsOfStep: 'jobRange[]?',
      nowMs: 'count?', // the leader's time, if jobs were taken
    },
    isRepeatable: false,
  },
  // With `changedBy`, a catalog index, the leader answers once it follows the settings of that index.
  // With `mayBeStale`, the leader does not confirm its leadership.
  // Only a call with `withStuck` gets `stuck`.
  'describe-queue': {
    method: 'take',
    fields: { groupId: 'count', queue: 'text', changedBy: 'count?', mayBeStale: 'flag?', withStuck: 'flag?' },
    answer: {
      held: 'count',
      waiting: 'count',
      leaving: 'count',
      lag: 'count',
      firstOpen: 'count',
      blocked: 'text?',
      stopped: 'text?',
      stuck: 'text?',
      workers: 'text[]',
      due: 'count', // how many of `waiting` are due
      dead: 'count',
      oldestSeconds: 'number',
      donePerSecond: 'number',
      tail: 'count',
      usedAtMs: 'count',
      firstRemoved: 'count?', // the first job that was dropped or trimmed, but may still be running
    },
    isRepeatable: false,
  },
} as const;

const isObject: FieldCheck = (value) => typeof value === 'object' && value !== null;

export type QueueCalls = CallTable<typeof ROWS, Types>;
export const QUEUE_CALLS: QueueCalls = defineCalls<typeof ROWS, Types>(ROWS, {
  unsettledQuery: isObject,
  finishedQuery: isObject,
  intervals: isObject,
  carriedQuery: isObject,
  take: isObject,
  takenRange: isObject,
  jobRange: isObject,
  jobPage: isObject,
  partitionJob: isObject,
  inspectedJob: isObject,
  jobChange: isObject,
  admissionPage: isObject,
  exportPage: isObject,
  importPage: isObject,
});
