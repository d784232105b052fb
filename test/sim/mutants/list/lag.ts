/** Mistakes that take a lagging follower for one that is up to date. */
import type { Mutant } from '../mutant.ts';

const LEADER_TAILS = 'src/broker/reads/leader-tails.ts';

export const LAG_MUTANTS: readonly Mutant[] = [
  {
    id: 'ready-with-a-backlog',
    mistake: 'A node is ready before its replicas have caught up.',
    alone: ['long-absence'],
    edits: [
      {
        file: 'src/node/readiness.ts',
        from: "name: 'backlog', isOk: count === 0,",
        to: "name: 'backlog', isOk: true,",
      },
    ],
  },
  {
    id: 'ready-in-an-election',
    mistake: 'A node that is catching up becomes ready while its partition changes its leader.',
    alone: ['long-absence'],
    edits: [
      {
        file: 'src/node/backlog.ts',
        from: 'const { progressAtMs } = partition.catchUp;',
        to: 'const { progressAtMs } = partition.catchUp; if (routes.leader(groupId) === undefined) return false;',
      },
    ],
  },
  {
    id: 'can-stop-ignores-lag',
    mistake: '`can-stop` counts a follower toward the majority although it is behind.',
    alone: ['long-absence'],
    edits: [
      {
        file: 'src/broker/replicas/stop-check.ts',
        from: 'state.term === term && led.upToDate.includes(node)',
        to: 'state.term === term',
      },
    ],
  },
  {
    id: 'latest-from-the-replica',
    mistake: 'A follower resolves `latest` to its own tail.',
    alone: ['slow-follower'],
    edits: [
      {
        file: LEADER_TAILS,
        from: 'const needsEnd = isFromTail(start);',
        to: "const needsEnd = start.kind === 'last';",
      },
    ],
  },
  {
    id: 'tail-from-any-replica',
    mistake: "A subscription with `to: 'tail'` ends at the tail of the replica that it asks.",
    alone: ['slow-follower'],
    edits: [
      {
        file: 'src/client/consumer/partition-reader.ts',
        from: "topic: { id: topicId }, partition, level: 'linearizable' } as const;",
        to: "topic: { id: topicId }, partition, level: 'any' } as const;",
      },
    ],
  },
  {
    id: 'lag-never-reported',
    mistake: 'A follower on a slow link does not learn that it is far behind, and reports its own high watermark.',
    alone: ['slow-follower'],
    edits: [
      {
        file: 'src/partition/partition.ts',
        from: 'if (tail !== undefined) this.#behindOf = { leader, tail };',
        to: 'if (tail !== undefined) return;',
      },
    ],
  },
  {
    id: 'notice-never-comes',
    mistake: 'A leader keeps holding back the commit notices of a follower that has got a reader.',
    alone: ['crowded-nodes'],
    edits: [
      {
        file: 'src/raft/replication.ts',
        from: 'progress.setUnread(reply.isUnread === true);',
        to: 'progress.setUnread(progress.isUnread || reply.isUnread === true);',
      },
    ],
  },
  {
    id: 'first-read-does-not-wait',
    mistake: 'The first read on a follower is served before the commit notice that it has asked for.',
    alone: ['crowded-nodes'],
    edits: [{ file: LEADER_TAILS, from: 'if (lateCommit !== undefined) await lateCommit;', to: '' }],
  },
];
