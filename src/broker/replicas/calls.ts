/** The calls between nodes about the state of replicas. */
import {
  type AnswerOf,
  type CallTable,
  defineCalls,
  having,
  isCount,
  isFlag,
  isText,
  listOf,
  optional,
} from '../../cluster/index.ts';
import type { GroupLag } from '../../node/index.ts';

/** What a node knows of one of its open replicas. */
export interface ReplicaState {
  readonly groupId: number;
  readonly term: number;
  /** Why a majority must not rely on the replica, as the end of a sentence about its node. */
  readonly fault?: string | undefined;
  /** Only a leader reports this. */
  readonly led?: LedGroup | undefined;
}

export interface LedGroup {
  readonly voters: readonly string[];
  readonly votersOutgoing: readonly string[];
  /** The voters that store everything that was committed when the call arrived. */
  readonly upToDate: readonly string[];
}

interface Types {
  readonly groupLag: GroupLag;
  readonly replicaState: ReplicaState;
}

const ROWS = {
  // The answer has the groups that the node leads, and their followers that lack committed entries.
  lags: {
    method: 'replicas',
    form: 'ofLags',
    fields: { ofLags: 'flag' },
    answer: { led: 'count[]', lags: 'groupLag[]' },
    isRepeatable: true,
  },
  // The leader of a group does not wait for the nodes in `without`. `linked` lists the peers that the node reaches.
  // `lost` lists the groups with an entry that is damaged on every replica, and `broken` those that the node has
  // stopped for another fault.
  replicas: {
    fields: { without: 'text[]' },
    answer: { states: 'replicaState[]', linked: 'text[]', lost: 'count[]?', broken: 'count[]?' },
    isRepeatable: true,
  },
} as const;

const isNodes = listOf(isText);

export type ReplicaCalls = CallTable<typeof ROWS, Types>;
export type NodeStates = AnswerOf<'replicas', ReplicaCalls>;
export const REPLICA_CALLS: ReplicaCalls = defineCalls(ROWS, {
  groupLag: having<GroupLag>({
    groupId: isCount,
    node: isText,
    records: isCount,
    lagMs: isCount,
    isLowerBound: isFlag,
  }),
  replicaState: having<ReplicaState>({
    groupId: isCount,
    term: isCount,
    fault: optional(isText),
    led: optional(having<LedGroup>({ voters: isNodes, votersOutgoing: isNodes, upToDate: isNodes })),
  }),
});
