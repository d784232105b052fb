/** Membership changes (paper section 6, thesis 4): one test per property that the core relies on. */
import { describe, expect, test } from 'vitest';
import { isJoint, type Membership, type MembershipTarget } from '../../src/raft/index.ts';
import { Cluster } from './support/cluster.ts';
import type { SimNode } from './support/sim-node.ts';
import { at, Solo } from './support/solo.ts';

/** Three voters with leader n1, and two nodes that are not members yet. */
function three(): { cluster: Cluster; leader: SimNode } {
  const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'], spares: ['n4', 'n5'] }).start();
  const leader = cluster.elect('n1');
  cluster.settle();
  return { cluster, leader };
}

const voters = (...ids: string[]): MembershipTarget => ({ voters: ids, learners: [] });
const members = (incoming: string[], outgoing: string[] = [], learners: string[] = []): Membership => ({
  voters: incoming,
  votersOutgoing: outgoing,
  learners,
});

/** Adds n4 and n5 as learners, and lets them catch up. */
function withLearners(): { cluster: Cluster; leader: SimNode } {
  const { cluster, leader } = three();
  leader.proposeMembership({ voters: ['n1', 'n2', 'n3'], learners: ['n4', 'n5'] });
  cluster.tick(8);
  return { cluster, leader };
}

/** Whether n4, a learner whose acks come this many ticks late, becomes a voter while 50 entries are committed per
 *  tick. */
function promotedUnderLoad(ticksLate: number): boolean {
  const solo = new Solo({
    raft: { learnerLagMax: 128, uncommittedBytesMax: 1_000_000, inflightMessagesMax: 1_000 },
  }).lead();
  const ack = (from: string, index: number): void => {
    solo.serve(from);
    solo.step({ kind: 'append-reply', from, term: 1, accepted: true, index, hint: at(0, 0), lastIndex: index });
  };
  ack('n2', 1);
  solo.do((raft) => raft.proposeMembership({ voters: ['n1', 'n2', 'n3'], learners: ['n4'] }, 100));
  solo.flush();
  ack('n2', 2);
  for (let tick = 0; tick < 100; tick += 1) {
    solo.do((raft) => raft.propose(Array.from({ length: 50 }, () => 100)));
    solo.flush();
    ack('n2', solo.raft.lastIndex);
    ack('n4', Math.max(1, solo.raft.lastIndex - 50 * ticksLate));
    solo.tick();
    // Wait until its lag is at its maximum.
    if (tick < 40) continue;
    if (solo.do((raft) => raft.proposeMembership(voters('n1', 'n2', 'n4'), 100)).kind === 'accepted') return true;
  }
  return false;
}

describe('a change of membership', () => {
  test('needs both majorities and finishes by itself', () => {
    const { cluster, leader } = withLearners();
    const proposed = leader.proposeMembership(voters('n1', 'n4', 'n5'));
    expect(proposed).toMatchObject({ membership: members(['n1', 'n4', 'n5'], ['n1', 'n2', 'n3']) });
    cluster.tick(8);
    for (const id of ['n1', 'n4', 'n5']) expect(cluster.node(id).raft.membership).toEqual(members(['n1', 'n4', 'n5']));
  });

  test('is not committed by the new majority alone', () => {
    const { cluster, leader } = withLearners();
    const { commit } = leader.raft;
    cluster.cut(['n1'], ['n2', 'n3']);
    leader.proposeMembership(voters('n1', 'n4', 'n5'));
    cluster.settle();
    expect(leader.raft.commit).toBe(commit);
    cluster.heal();
    cluster.tick(8);
    expect(leader.raft.membership).toEqual(members(['n1', 'n4', 'n5']));
  });

  test('is not committed by the old majority alone', () => {
    const { cluster, leader } = withLearners();
    const { commit } = leader.raft;
    cluster.cut(['n1'], ['n4', 'n5']);
    leader.proposeMembership(voters('n1', 'n4', 'n5'));
    cluster.settle();
    expect(leader.raft.commit).toBe(commit);
  });

  test('a vote in a joint membership needs both majorities', () => {
    const { cluster, leader } = withLearners();
    for (const id of ['n2', 'n3']) cluster.node(id).crash();
    leader.proposeMembership(voters('n1', 'n4', 'n5'));
    cluster.settle();
    leader.crash();
    cluster.tick(200);
    expect(['n4', 'n5'].map((id) => cluster.node(id).raft.term)).toEqual([1, 1]);
  });

  test('one that adds or removes learners needs one entry', () => {
    const { cluster, leader } = three();
    expect(leader.proposeMembership({ voters: ['n1', 'n2', 'n3'], learners: ['n4'] })).toMatchObject({
      membership: members(['n1', 'n2', 'n3'], [], ['n4']),
    });
    cluster.tick(8);
    expect(leader.raft.lastIndex).toBe(2);
    expect(cluster.node('n4').log).toHaveLength(2);
  });

  test('a second one is refused until the first is committed', () => {
    const { cluster, leader } = three();
    leader.proposeMembership({ voters: ['n1', 'n2', 'n3'], learners: ['n4'] });
    expect(leader.proposeMembership(voters('n1', 'n2'))).toEqual({ kind: 'refused', reason: 'change-in-flight' });
    cluster.settle();
    expect(leader.proposeMembership(voters('n1', 'n2')).kind).toBe('accepted');
  });

  test('a second one is refused while the first is joint', () => {
    const { leader } = three();
    expect(leader.proposeMembership(voters('n1', 'n2')).kind).toBe('accepted');
    expect(leader.proposeMembership(voters('n1'))).toEqual({ kind: 'refused', reason: 'change-in-flight' });
  });

  test('none begins before an entry of the term is committed', () => {
    const solo = new Solo().lead();
    expect(solo.do((raft) => raft.proposeMembership(voters('n1', 'n2'), 100))).toEqual({
      kind: 'refused',
      reason: 'not-ready',
    });
    solo.step({ kind: 'append-reply', term: 1, accepted: true, index: 1, hint: at(0, 0), lastIndex: 1 });
    expect(solo.do((raft) => raft.proposeMembership(voters('n1', 'n2'), 100)).kind).toBe('accepted');
  });

  test('none leaves the group without a voter, or contains a node twice', () => {
    const { leader } = three();
    const invalid = { kind: 'refused', reason: 'invalid' };
    expect(leader.proposeMembership({ voters: [], learners: ['n1', 'n2', 'n3'] })).toEqual(invalid);
    expect(leader.proposeMembership({ voters: ['n1', 'n2'], learners: ['n2'] })).toEqual(invalid);
  });

  test('one that changes nothing is refused, whatever the order of the nodes', () => {
    const { leader } = three();
    expect(leader.proposeMembership(voters('n3', 'n1', 'n2'))).toEqual({ kind: 'refused', reason: 'unchanged' });
  });

  test('one proposed by a follower, or during a transfer, is refused', () => {
    const { cluster, leader } = three();
    expect(cluster.node('n2').proposeMembership(voters('n1'))).toEqual({ kind: 'refused', reason: 'not-leader' });
    cluster.cut(['n1'], ['n2']);
    leader.turn((raft) => raft.transferTo('n2'));
    expect(leader.proposeMembership(voters('n1'))).toEqual({ kind: 'refused', reason: 'transferring' });
  });
});

describe('learners', () => {
  test('become voters only when they lack at most a few committed entries', () => {
    const { cluster, leader } = withLearners();
    cluster.cut(['n1'], ['n4']);
    for (let i = 0; i < 6; i += 1) leader.propose([`${i}`]);
    cluster.settle();
    const refusal = { kind: 'refused', reason: 'learner-behind', node: 'n4' };
    expect(leader.proposeMembership(voters('n1', 'n2', 'n4'))).toEqual(refusal);
    cluster.heal();
    cluster.tick(8);
    expect(leader.proposeMembership(voters('n1', 'n2', 'n4')).kind).toBe('accepted');
  });

  test('become voters under a steady load that keeps more entries in flight than that', () => {
    // 5,000 entries a second with ticks of 10 ms, and acks of the learner that come 60 ms later than those of a voter.
    expect(promotedUnderLoad(6)).toBe(true);
  });

  test.each([
    { entryBytes: 100, outcome: 'accepted' },
    { entryBytes: 900, outcome: 'refused' },
  ])('that lack three entries of $entryBytes bytes are $outcome as voters', ({ entryBytes, outcome }) => {
    const solo = new Solo().lead();
    const ack = (from: string, index: number): void => {
      solo.step({ kind: 'append-reply', from, term: 1, accepted: true, index, hint: at(0, 0), lastIndex: index });
    };
    solo.serve('n2');
    ack('n2', 1);
    solo.do((raft) => raft.proposeMembership({ voters: ['n1', 'n2', 'n3'], learners: ['n4'] }, 100));
    solo.serve('n4');
    ack('n4', 2);
    solo.do((raft) => raft.propose([entryBytes, entryBytes, entryBytes]));
    solo.flush();
    solo.serve('n2');
    ack('n2', 5);
    solo.do((raft) => raft.sent('n4', 5, 3 * entryBytes));
    expect(solo.raft.commit).toBe(5);
    expect(solo.do((raft) => raft.proposeMembership(voters('n1', 'n2', 'n4'), 100)).kind).toBe(outcome);
  });

  test('do not become voters while they lag by more than an election timeout', () => {
    expect(promotedUnderLoad(25)).toBe(false);
  });

  test('are not compared with the commit index that a new leader had before its first commit', () => {
    const membership = { voters: ['n1', 'n2', 'n3'], votersOutgoing: [], learners: ['n4'] };
    const solo = new Solo({ raft: { membership, learnerLagMax: 128, uncommittedBytesMax: 1_000_000 } }).lead();
    const ack = (from: string, index: number): void => {
      solo.serve(from);
      solo.step({ kind: 'append-reply', from, term: 1, accepted: true, index, hint: at(0, 0), lastIndex: index });
    };
    solo.do((raft) => raft.propose(Array.from({ length: 500 }, () => 100)));
    solo.flush();
    ack('n4', 1);
    for (let tick = 0; tick < solo.raft.inspect().options.electionTicksMin; tick += 1) solo.tick();
    ack('n2', solo.raft.lastIndex);
    expect(solo.raft.commit).toBe(501);
    const refusal = { kind: 'refused', reason: 'learner-behind', node: 'n4' };
    expect(solo.do((raft) => raft.proposeMembership(voters('n1', 'n2', 'n4'), 100))).toEqual(refusal);
  });

  test('a node that is sent no entries does not become a voter', () => {
    const { leader } = three();
    const refusal = { kind: 'refused', reason: 'learner-behind', node: 'n4' };
    expect(leader.proposeMembership(voters('n1', 'n2', 'n3', 'n4'))).toEqual(refusal);
  });

  test('do not count', () => {
    const { cluster, leader } = withLearners();
    cluster.cut(['n1', 'n4', 'n5'], ['n2', 'n3']);
    const { commit } = leader.raft;
    leader.propose(['a']);
    cluster.settle();
    expect(leader.raft.commit).toBe(commit);
    expect(cluster.node('n4').raft.flushed.index).toBe(commit + 1);
  });
});

describe('a membership is in force', () => {
  test('from the moment its entry is appended, on the leader', () => {
    const { leader } = three();
    leader.proposeMembership({ voters: ['n1', 'n2', 'n3'], learners: ['n4'] });
    expect(leader.raft.membership.learners).toEqual(['n4']);
  });

  test('from the moment its entry is appended, on a follower', () => {
    const solo = new Solo();
    const joint = members(['n1', 'n4'], ['n1', 'n2', 'n3']);
    const entries = [{ term: 1, index: 1, bytes: 9, membership: joint }];
    solo.step({ kind: 'append', term: 1, previous: at(0, 0), commit: 0, entries });
    expect(solo.raft.membership).toEqual(joint);
  });

  test('no longer once its entry is cut, and the previous one is again', () => {
    const solo = new Solo();
    const before = solo.raft.membership;
    const entries = [{ term: 1, index: 1, bytes: 9, membership: members(['n1', 'n4'], ['n1', 'n2', 'n3']) }];
    solo.step({ kind: 'append', term: 1, previous: at(0, 0), commit: 0, entries });
    const other = [{ term: 2, index: 1, bytes: 9 }];
    solo.step({ kind: 'append', from: 'n3', term: 2, previous: at(0, 0), commit: 0, entries: other });
    expect(solo.raft.membership).toEqual(before);
  });

  test('a snapshot puts its own in force, although the replaced log has a later one', () => {
    const solo = new Solo();
    const entries = [{ term: 1, index: 1, bytes: 9, membership: members(['n1', 'n4'], ['n1', 'n2', 'n3']) }];
    solo.step({ kind: 'append', term: 1, previous: at(0, 0), commit: 0, entries });
    const membership = members(['n2', 'n3'], [], ['n1']);
    solo.step({ kind: 'snapshot', term: 2, snapshot: at(4, 2), membership, commit: 4 });
    solo.do((raft) => raft.installed(at(4, 2)));
    expect(solo.raft.membership).toEqual(membership);
  });

  test('a learner that installs a snapshot stays a learner', () => {
    const { cluster, leader } = three();
    leader.propose(['a', 'b', 'c']);
    leader.proposeMembership({ voters: ['n1', 'n2', 'n3'], learners: ['n4'] });
    leader.propose(['d']);
    cluster.node('n4').crash();
    cluster.settle();
    leader.trim(leader.raft.commit);
    cluster.node('n4').start();
    cluster.tick(60);
    expect(cluster.node('n4').base.index).toBe(leader.base.index);
    expect(cluster.node('n4').raft.membership).toEqual(members(['n1', 'n2', 'n3'], [], ['n4']));
    expect(cluster.node('n4').raft.role).toBe('follower');
  });

  test('a snapshot contains the one committed at its index, not the one in force at the leader', () => {
    const { cluster, leader } = three();
    cluster.node('n3').crash();
    leader.propose(['a', 'b']);
    cluster.settle();
    leader.trim(2);
    leader.proposeMembership({ voters: ['n1', 'n2', 'n3'], learners: ['n4'] });
    const message = leader.raft.snapshotFor('n3', leader.base, members(['n1', 'n2', 'n3']));
    expect(message).toBeUndefined();
    cluster.node('n3').start();
    for (let i = 0; i < 20 && leader.raft.progressOf('n3')?.state !== 'snapshot'; i += 1) {
      leader.tick();
      while (cluster.wire.length > 0 && leader.raft.progressOf('n3')?.state !== 'snapshot') cluster.deliverAt(0);
    }
    expect(leader.raft.snapshotFor('n3', leader.base, members(['n1', 'n2', 'n3']))).toMatchObject({
      membership: members(['n1', 'n2', 'n3']),
    });
  });
});

describe('a new leader', () => {
  test('finishes a joint change that it finds in its log, once it is committed', () => {
    const { cluster, leader } = withLearners();
    leader.proposeMembership(voters('n1', 'n4', 'n5'));
    // The joint entry reaches all nodes, and the leader that proposed it stops before the second entry.
    while (leader.pendingReads > 0) leader.serveRead();
    while (cluster.wire.some(({ message }) => message.from === 'n1')) {
      cluster.deliverAt(cluster.wire.findIndex(({ message }) => message.from === 'n1'));
    }
    cluster.wire.length = 0;
    leader.crash();
    for (const node of cluster.up) node.flush();
    cluster.wire.length = 0;
    cluster.tick(200);
    const next = cluster.leader();
    expect(next?.id).not.toBe('n1');
    expect(next?.raft.membership).toEqual(members(['n1', 'n4', 'n5']));
  });

  test('does not append the second entry before the first is committed', () => {
    const solo = new Solo().lead();
    const reply = { kind: 'append-reply', term: 1, accepted: true, hint: at(0, 0) } as const;
    solo.step({ ...reply, index: 1, lastIndex: 1 });
    solo.do((raft) => raft.propose([100]));
    solo.do((raft) => raft.proposeMembership(voters('n1', 'n2'), 100));
    solo.flush().step({ ...reply, index: 2, lastIndex: 3 });
    expect(solo.raft).toMatchObject({ commit: 2, lastIndex: 3 });
    solo.step({ ...reply, index: 3, lastIndex: 3 });
    expect(solo.raft).toMatchObject({ commit: 3, lastIndex: 4, membership: members(['n1', 'n2']) });
  });

  test('appends the second entry only when the log accepts entries again', () => {
    const solo = new Solo().lead();
    const reply = { kind: 'append-reply', term: 1, accepted: true, hint: at(0, 0) } as const;
    solo.step({ ...reply, index: 1, lastIndex: 1 }).step({ ...reply, from: 'n3', index: 1, lastIndex: 1 });
    solo.do((raft) => raft.proposeMembership(voters('n2', 'n3'), 100));
    solo.do((raft) => raft.setMayAppend(false));
    // The disk of n1 has none of it; the two others have all.
    solo.step({ ...reply, index: 2, lastIndex: 2 }).step({ ...reply, from: 'n3', index: 2, lastIndex: 2 });
    expect(solo.raft).toMatchObject({ role: 'leader', commit: 2, lastIndex: 2 });
    solo.do((raft) => raft.setMayAppend(true));
    expect(solo.raft).toMatchObject({ commit: 2, lastIndex: 3, membership: members(['n2', 'n3']) });
  });

  test('is refused while the log accepts no entries', () => {
    const solo = new Solo().lead();
    solo.step({ kind: 'append-reply', term: 1, accepted: true, hint: at(0, 0), index: 1, lastIndex: 1 });
    solo.do((raft) => raft.setMayAppend(false));
    const propose = (): unknown => solo.do((raft) => raft.proposeMembership(voters('n1', 'n2'), 100));
    expect(propose()).toEqual({ kind: 'refused', reason: 'full' });
    expect(solo.raft.lastIndex).toBe(1);
    solo.do((raft) => raft.setMayAppend(true));
    expect(propose()).toMatchObject({ kind: 'accepted', index: 2 });
  });
});

describe('a leader that is removed', () => {
  test('leads until its removal is committed, and no longer', () => {
    const { cluster, leader } = three();
    leader.proposeMembership(voters('n2', 'n3'));
    leader.propose(['a']);
    expect(leader.raft.role).toBe('leader');
    cluster.tick(8);
    expect(leader.raft.role).toBe('follower');
    expect(leader.log.find(({ payload }) => payload === 'a')).toBeDefined();
  });

  test('does not count itself for entries after its removal', () => {
    // n2 alone is no majority of n2 and n3, with or without the outgoing leader.
    const solo = new Solo({ terms: [1] }).lead();
    const { term } = solo.raft;
    const reply = { kind: 'append-reply', term, accepted: true, hint: at(0, 0) } as const;
    solo.step({ ...reply, index: 2, lastIndex: 2 }).step({ ...reply, from: 'n3', index: 2, lastIndex: 2 });
    solo.do((raft) => raft.proposeMembership(voters('n2', 'n3'), 9));
    solo
      .flush()
      .step({ ...reply, index: 3, lastIndex: 3 })
      .step({ ...reply, from: 'n3', index: 3, lastIndex: 3 })
      .flush();
    expect(solo.raft).toMatchObject({ commit: 3, lastIndex: 4 });
    solo.step({ ...reply, index: 4, lastIndex: 4 });
    expect(solo.raft.commit).toBe(3);
  });

  test('is elected once more if it has the only copy of its removal, and commits that (thesis 4.2.2)', () => {
    const cluster = new Cluster({ ids: ['n1', 'n2'] }).start();
    const leader = cluster.elect('n1');
    cluster.settle();
    leader.proposeMembership(voters('n2'));
    const isRemoved = (): boolean => leader.raft.membership.voters.length === 1 && !isJoint(leader.raft.membership);
    for (let step = 0; step < 1_000 && !isRemoved(); step += 1) {
      for (const node of cluster.up) {
        if (node.pendingReads > 0) node.serveRead();
        else if (node.disk.pendingHardStates + node.disk.pendingWrites > 0) node.flush();
      }
      if (!isRemoved()) cluster.deliverAt(0);
    }
    cluster.cut(['n1'], ['n2']);
    cluster.settle();
    leader.crash();
    leader.start();
    // n2 needs the vote of n1, which has a longer log.
    expect(cluster.node('n2').raft.membership).toEqual(members(['n2'], ['n1', 'n2']));
    cluster.heal();
    cluster.tick(200);
    expect(cluster.node('n2').raft).toMatchObject({ role: 'leader', membership: members(['n2']) });
    expect(leader.raft.role).toBe('follower');
  });

  test('requests that another voter campaigns, which saves a timeout', () => {
    const { cluster, leader } = three();
    leader.proposeMembership(voters('n2', 'n3'));
    cluster.settle();
    expect(leader.raft.role).toBe('follower');
    expect(['n2', 'n3'].map((id) => cluster.node(id).raft.role)).toContain('leader');
  });
});

describe('a node that was removed', () => {
  test('does not campaign when it knows', () => {
    const { cluster, leader } = three();
    leader.proposeMembership(voters('n2', 'n3'));
    cluster.settle();
    expect(leader.raft.membership).toEqual(members(['n2', 'n3']));
    for (let i = 0; i < 100; i += 1) leader.tick();
    expect(leader.raft.role).toBe('follower');
    expect(cluster.wire.filter(({ message }) => message.from === 'n1')).toEqual([]);
  });

  test('raises no term when it does not know', () => {
    const { cluster, leader } = three();
    cluster.cut(['n3'], ['n1', 'n2']);
    leader.proposeMembership(voters('n1', 'n2'));
    cluster.settle();
    cluster.heal();
    // The leader is gone, so stickiness does not apply, and its term is far above theirs.
    leader.crash();
    cluster.tick(45);
    const { term } = cluster.node('n2').raft;
    const { last } = cluster.node('n3').raft.inspect().log;
    cluster.node('n2').deliver({
      message: { kind: 'vote', from: 'n3', to: 'n2', term: term + 9, last, isTransfer: true },
      bodies: [],
    });
    expect(cluster.node('n2').raft.term).toBe(term);
  });
});

describe('a node that is behind', () => {
  test('accepts a leader that its membership does not contain', () => {
    const solo = new Solo();
    const membership = members(['n1', 'n8', 'n9']);
    const entries = [{ term: 5, index: 1, bytes: 9, membership }];
    solo.step({ kind: 'append', from: 'n9', term: 5, previous: at(0, 0), commit: 1, entries });
    expect(solo.raft).toMatchObject({ term: 5, leader: 'n9', membership });
  });

  test('votes for a candidate that its membership does not contain, if that one has a longer log', () => {
    const solo = new Solo({ terms: [1] });
    solo.step({ kind: 'vote', from: 'n9', term: 3, last: at(4, 2), isTransfer: false });
    expect(solo.waiting('vote-reply')).toMatchObject([{ to: 'n9', granted: true }]);
  });

  test('votes although it is a learner in its own membership, if the candidate has a longer log', () => {
    const solo = new Solo({ terms: [1], raft: { membership: members(['n2', 'n3'], [], ['n1']) } });
    solo.step({ kind: 'vote', term: 3, last: at(1, 1), isTransfer: false }).saved();
    expect(solo.waiting('vote-reply')).toMatchObject([{ granted: false }]);
    solo.take();
    solo.step({ kind: 'vote', term: 4, last: at(2, 2), isTransfer: false });
    expect(solo.waiting('vote-reply')).toMatchObject([{ granted: true }]);
  });
});

describe('a leader of a changing group', () => {
  test('drops removed members and ignores their messages', () => {
    const { cluster, leader } = three();
    leader.proposeMembership(voters('n1', 'n2'));
    cluster.settle();
    expect(leader.raft.progressOf('n3')).toBeUndefined();
    expect(leader.raft.progressOf('n2')).toBeDefined();
  });

  test('does not transfer leadership to an outgoing voter', () => {
    const { leader } = three();
    leader.proposeMembership(voters('n1', 'n2'));
    expect(leader.turn((raft) => raft.transferTo('n3'))).toBe(false);
    expect(leader.turn((raft) => raft.transferTo('n2'))).toBe(true);
  });
});
