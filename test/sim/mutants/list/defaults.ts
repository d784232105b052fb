/** Mistakes that give a wrong result to a caller who passes no option. */
import type { Mutant } from '../mutant.ts';

const EMPTY_VALUES = 'src/protocol/empty-values.ts';

export const DEFAULT_MUTANTS: readonly Mutant[] = [
  {
    id: 'default-read-lags',
    mistake: 'A read that names no level gets whatever its replica has.',
    edits: [
      {
        file: 'src/client/topic/topic.ts',
        from: "waitMs: 0,\n  level: 'linearizable',",
        to: "waitMs: 0,\n  level: 'any',",
      },
    ],
    alone: ['isolate'],
  },
  {
    id: 'latest-without-a-leader',
    mistake: 'A replica without a leader resolves `latest` to its own tail.',
    edits: [
      {
        file: 'src/broker/reads/leader-tails.ts',
        from: 'if (needsEnd && leaderTail === undefined) this.#refuseWithoutLeader(route);',
        to: '',
      },
    ],
    alone: ['slow-follower'],
  },
  {
    id: 'unnamed-read-gets-partition-0',
    mistake: 'A node serves partition 0 to a read that names no partition, although the topic has grown.',
    edits: [
      { file: 'src/broker/reads/fetch.ts', from: 'if (isUnnamed) expectOnePartition(routes.topic(ref));', to: '' },
    ],
    alone: ['calm-catalog'],
  },
  {
    id: 'growth-to-any-count',
    mistake: 'A topic with records grows to a count that is no multiple, so keys move between its old partitions.',
    edits: [
      { file: 'src/broker/topics/key-order-checks.ts', from: 'if (partitions % count === 0) return;', to: 'return;' },
    ],
    alone: ['rebuilds'],
  },
  {
    id: 'empty-value-deletes',
    mistake: 'Compaction takes an empty value that is not null for a tombstone.',
    edits: [{ file: EMPTY_VALUES, from: 'isTombstone && (keepsEmpty !== true || isNull === true)', to: 'isTombstone' }],
    alone: ['compaction'],
  },
  {
    id: 'unmarked-value-accepted',
    mistake: 'Neither clients nor nodes refuse an empty value without isNull, which then deletes its key.',
    edits: [
      { file: EMPTY_VALUES, from: 'value.length === 0 && isNull === undefined && key !== undefined', to: 'false' },
      { file: 'src/broker/appends/record-check.ts', from: 'isTombstone && isNull === undefined', to: 'false' },
    ],
    alone: ['compaction'],
  },
  {
    id: 'replay-undeclared',
    mistake: 'A producer may reuse an epoch without declaring a replay, so its new records are skipped.',
    edits: [
      {
        file: 'src/client/producer/replay-check.ts',
        from: 'parts.settings.id !== undefined && !parts.settings.replay;',
        to: 'false;',
      },
    ],
    alone: ['imports'],
  },
];
