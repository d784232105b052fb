/** The calls to the leader of a partition of `.later` about delayed records. A target is named by its Raft group. */
import { WAITING_KINDS, type Waiting } from '../../broker/appends/waiting-records.ts';
import {
  CALL_CHECKS,
  type CallTable,
  defineCalls,
  having,
  isCount,
  isFlag,
  isText,
  listOf,
  optional,
} from '../../cluster/index.ts';
import type { LaterInfo, ProducerTuple } from '../../protocol/index.ts';
import type { ImportedBatch, ImportTarget } from './importer.ts';
import type { Accepted } from './leader.ts';
import type { Due } from './machine/index.ts';

interface Types {
  readonly newBatch: {
    readonly target: number;
    readonly delayMs: number;
    readonly atMs?: number | undefined;
    readonly producer?: ProducerTuple | undefined;
    readonly isByKey?: boolean | undefined;
    readonly timeline?: number | undefined;
  };
  readonly importTarget: ImportTarget;
  readonly importedBatch: Omit<ImportedBatch, 'batch'> & { readonly bytes: number };
  readonly acceptedBatch: Accepted;
  readonly cancellation: {
    readonly target: number;
    readonly id: number;
    /** The time bucket of the batch. Nodes exchange the field under this name. */
    readonly minute: number;
    readonly timeline?: number | undefined;
    /** The permissions of a caller who may cancel only the records of some streams. */
    readonly only?: { readonly topic: string; readonly patterns: readonly string[] } | undefined;
  };
  readonly pageRequest: {
    readonly targets: readonly number[];
    readonly after: Due;
    readonly max: number;
    readonly hasBatches: boolean;
  };
  readonly listedBatch: Due & {
    readonly target: number;
    readonly records: number;
    readonly key?: string | undefined;
    readonly bytes?: number | undefined;
    readonly isCommitted?: boolean | undefined;
    readonly isByKey?: boolean | undefined;
    readonly timeline?: number | undefined;
    readonly importedId?: string | undefined;
  };
  readonly resolution: { readonly targets: readonly number[]; readonly isDropped: boolean };
  readonly discardedBatch: Pick<LaterInfo, 'id' | 'partition' | 'dueMs'> & { readonly target: number };
  readonly position: Due;
  readonly waiting: Waiting;
}

const ROWS = {
  // The record batch follows the request.
  accept: {
    method: 'later',
    form: 'accept',
    fields: { groupId: 'count', accept: 'newBatch' },
    answer: { accepted: 'acceptedBatch' },
    isRepeatable: false,
  },
  // The record batches follow the request.
  import: {
    method: 'later',
    form: 'importTo',
    fields: { groupId: 'count', importTo: 'importTarget', batches: 'importedBatch[]' },
    answer: {},
    isRepeatable: true,
  },
  cancel: {
    method: 'later',
    form: 'cancel',
    fields: { groupId: 'count', cancel: 'cancellation' },
    answer: { isCancelled: 'flag' },
    isRepeatable: true,
  },
  resolve: {
    method: 'later',
    form: 'resolve',
    fields: { groupId: 'count', resolve: 'resolution' },
    answer: { records: 'count' },
    isRepeatable: false,
  },
  // `drain` lists demoted targets.
  drain: {
    method: 'later',
    form: 'drain',
    fields: { groupId: 'count', drain: 'count[]' },
    answer: {},
    isRepeatable: true,
  },
  // `source` is the number of this partition of `.later`.
  discard: {
    method: 'later',
    form: 'discard',
    fields: { groupId: 'count', source: 'count', discard: 'discardedBatch[]' },
    answer: {},
    isRepeatable: true,
  },
  // `waitingFor` names streams, and `targets` has the Raft groups of their topic, in the order of its partitions.
  'find-waiting': {
    method: 'later',
    form: 'waitingFor',
    fields: { groupId: 'count', source: 'count', targets: 'count[]', waitingFor: 'text[]', isCanceling: 'flag' },
    answer: { waiting: 'waiting[]' },
    isRepeatable: true,
  },
  // With `hasBatches`, the record batches follow the answer. `trouble` has the stall reason of each target, or ''.
  list: {
    method: 'later',
    form: 'list',
    fields: { groupId: 'count', list: 'pageRequest' },
    answer: { listed: 'listedBatch[]', until: 'position?', trouble: 'text[]' },
    isRepeatable: false,
  },
} as const;

export type LaterCalls = CallTable<typeof ROWS, Types>;

const position = having<Due>({ dueMs: isCount, id: isCount });

export const LATER_CALLS: LaterCalls = defineCalls<typeof ROWS, Types>(ROWS, {
  newBatch: having<Types['newBatch']>({
    target: isCount,
    delayMs: isCount,
    atMs: optional(isCount),
    producer: optional(CALL_CHECKS.producer),
    isByKey: optional(isFlag),
    timeline: optional(isCount),
  }),
  importTarget: having<ImportTarget>({ target: isCount, partition: isCount, timeline: isCount }),
  importedBatch: having<Types['importedBatch']>({
    importedId: isText,
    dueMs: isCount,
    isByKey: optional(isFlag),
    isCommitted: isFlag,
    bytes: isCount,
  }),
  acceptedBatch: having<Accepted>({
    id: isCount,
    dueMs: isCount,
    appendTimeMs: isCount,
    term: isCount,
    isDuplicate: isFlag,
  }),
  cancellation: having<Types['cancellation']>({
    target: isCount,
    id: isCount,
    minute: isCount,
    timeline: optional(isCount),
    only: optional(having({ topic: isText, patterns: listOf(isText) })),
  }),
  pageRequest: having<Types['pageRequest']>({
    targets: listOf(isCount),
    after: position,
    max: isCount,
    hasBatches: isFlag,
  }),
  listedBatch: having<Types['listedBatch']>({
    id: isCount,
    dueMs: isCount,
    target: isCount,
    records: isCount,
    key: optional(isText),
    bytes: optional(isCount),
    isCommitted: optional(isFlag),
    isByKey: optional(isFlag),
    timeline: optional(isCount),
    importedId: optional(isText),
  }),
  resolution: having<Types['resolution']>({ targets: listOf(isCount), isDropped: isFlag }),
  discardedBatch: having<Types['discardedBatch']>({ id: isText, partition: isCount, dueMs: isCount, target: isCount }),
  position,
  waiting: having<Waiting>({ stream: isText, kind: (kind) => WAITING_KINDS.some((one) => one === kind), id: isText }),
});
