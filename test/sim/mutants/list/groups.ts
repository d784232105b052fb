/** Mistakes in consumer groups and locks: in their coordinator, in the leader's side of it, and in the client. */
import type { Mutant, TestedMutant } from '../mutant.ts';

const COORDINATOR = 'src/features/groups/machine/coordinator.ts';
const MODEL = 'test/client/model/model.test.ts';
const OWNED = 'src/client/consumer/owned-partition.ts';

export const GROUP_MUTANTS: readonly Mutant[] = [
  {
    id: 'outdated-count-accepted',
    mistake: 'A leader accepts records that were placed by the partition count from before a growth.',
    edits: [{ file: 'src/partition/replication/append-queue.ts', from: 'placedBy >= partitions', to: 'true' }],
    alone: ['moving-keys'],
  },
  {
    id: 'placed-again-behind-new-records',
    mistake: 'A producer places the records of refused batches behind those that it has accepted since.',
    edits: [
      {
        file: 'src/client/producer/topic-producer.ts',
        from: 'const later = this.#waiting.takeAll();',
        to: 'const later = [];',
      },
    ],
    alone: ['moving-keys'],
  },
  {
    id: 'partition-taken-at-once',
    mistake: 'A partition gets its new owner before the old one has released it.',
    edits: [
      {
        file: COORDINATOR,
        from: 'if (row.owner === undefined) this.#grant(group, { ...row, wanted }, index);',
        to: 'if (row.wanted !== wanted) this.#grant(group, { ...row, wanted }, index);',
      },
    ],
    alone: ['groups'],
  },
  {
    id: 'earlier-instance-wins',
    mistake: 'Of two consumers with one instance, the one that was started first stays.',
    edits: [{ file: COORDINATOR, from: 'startedAtMs > joined.startedAtMs', to: 'startedAtMs < joined.startedAtMs' }],
  },
  {
    id: 'failed-batch-passed',
    mistake: 'run() moves the position past a batch whose handler has thrown.',
    edits: [{ file: 'src/client/consumer/batch-runner.ts', from: 'owned.chosen ?? offset', to: 'nextOffset' }],
  },
  {
    id: 'parked-without-waiting',
    mistake: 'A consumer passes an undecodable record before its copy is durable.',
    edits: [
      {
        file: 'src/client/consumer/undecodable.ts',
        from: 'await host.appendBytes(target, copies[0]!.record);',
        to: 'host.appendBytes(target, copies[0]!.record).catch(() => undefined);',
      },
    ],
  },
  {
    id: 'saves-not-fenced',
    mistake: 'A consumer can save positions of a partition that it has lost.',
    edits: [
      {
        file: COORDINATOR,
        from: 'known.owner !== consumer || known.grant !== grant',
        to: 'known.owner === undefined && grant < 0',
      },
    ],
    alone: ['groups'],
  },
  {
    id: 'unhandled-saved',
    mistake: 'A save includes the record that the application still works on.',
    edits: [
      {
        file: OWNED,
        from: 'if (reader === this.reader && handled !== undefined && offset < handled) handled = offset;',
        to: 'if (reader === this.reader && handled === undefined) handled = offset;',
      },
    ],
    alone: ['groups'],
  },
  {
    id: 'readers-skip-growths',
    mistake: 'A reader starts an added partition without waiting for the earlier ones.',
    edits: [
      {
        file: 'src/client/consumer/growth-gate.ts',
        from: 'if (growth === undefined) return false;',
        to: 'if (growth === undefined || reader.partition > 0) return false;',
      },
    ],
    alone: ['rebuilds'],
  },
  {
    id: 'members-skip-each-other',
    mistake: "A member of a group waits only for its own earlier partitions, and not for another member's.",
    edits: [{ file: 'src/client/consumer/growth-gate.ts', from: 'remote ??= partition;', to: '' }],
    alone: ['rebuilds'],
  },
  {
    id: 'growth-tails-never-stored',
    mistake: 'No leader stores the tails of a growth, so the readers of its added partitions wait forever.',
    edits: [{ file: 'src/broker/topics/topics.ts', from: 'this.#growthTails.tick();', to: '' }],
    alone: ['rebuilds'],
  },
];

/** Those that a test finds. */
export const TESTED_GROUP_MUTANTS: readonly TestedMutant[] = [
  {
    // Simulated sessions last a second, so the extra tick that a node allows exceeds their drift.
    id: 'session-ignores-drift',
    mistake:
      'A client relies on its lock or its jobs for the whole session, although the clock of a node may be faster.',
    edits: [{ file: 'src/client/leases/session.ts', from: 'SAFE_SHARE = 0.9', to: 'SAFE_SHARE = 1' }],
    test: 'test/client/session.test.ts',
  },
  {
    id: 'dropped-buffer-passed',
    mistake: 'A batch that ends during a drain moves the position past the records that were buffered behind it.',
    test: 'test/client/groups/run.test.ts',
    edits: [
      {
        file: 'src/client/consumer/partition-reader.ts',
        from: '[0]?.fromOffset ?? this.#received;',
        to: ' && this.#received;',
      },
    ],
  },
  {
    id: 'start-not-saved',
    mistake: 'A consumer that saves by hand does not store where its other partitions began.',
    test: MODEL,
    edits: [{ file: 'src/client/consumer/position-saver.ts', from: 'this.#hasGroupSaved = true;', to: '' }],
  },
  {
    id: 'unsaved-record-taken-for-hidden',
    mistake: 'A saved position is moved past a record that the application has got, and not saved.',
    test: MODEL,
    edits: [{ file: OWNED, from: 'Math.max(this.#shownBelow, offset + 1)', to: '0' }],
  },
  {
    id: 'unanswered-save-forgotten',
    mistake: 'A consumer assumes that a save without an answer has not moved the position.',
    test: 'test/client/groups/unanswered-saves.test.ts',
    edits: [{ file: OWNED, from: 'Math.max(this.saved ?? 0, this.moves.sentMax)', to: 'this.saved ?? 0' }],
  },
  {
    id: 'renewed-while-evicted',
    mistake: 'The leader confirms a session whose eviction is proposed and not applied yet.',
    test: 'test/features/groups/coordinator-leader.test.ts',
    edits: [
      { file: 'src/features/groups/logdrive-protocol/group-leader.ts', from: 'await this.#eviction.applied;', to: ';' },
    ],
  },
  {
    // Rare in a seed: the owner must be cut off at work while another process waits.
    id: 'kept-in-silence',
    mistake: 'A client relies on its jobs, locks and partitions although no node has confirmed them for a session.',
    test: 'test/client/groups/lock.test.ts',
    edits: [{ file: 'src/client/leases/session.ts', from: 'const SAFE_SHARE = 0.9;', to: 'const SAFE_SHARE = 5;' }],
  },
];
