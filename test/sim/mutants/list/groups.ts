/** Mistakes in consumer groups and locks: in their coordinator, in the leader's side of it, and in the client. */
import type { Mutant } from '../mutant.ts';

const COORDINATOR = 'src/features/groups/machine/coordinator.ts';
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
