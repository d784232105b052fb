/** Disks that take longer than an election timeout to store a vote. */
import { describe, expect, test } from 'vitest';
import type { Raft } from '../../src/raft/index.ts';
import { Cluster } from './support/cluster.ts';
import { at, Solo } from './support/solo.ts';

/** Ticks until a vote of n1 or n2 is durable: one and a half of the longest election timeouts. */
const VOTE_TICKS = 60;

/** Ticks until there is a leader. */
function ticksToLeader(cluster: Cluster, ticksMax: number): number | undefined {
  const writingSince = new Map<string, number>();
  for (let now = 1; now <= ticksMax; now += 1) {
    for (const node of cluster.up) {
      node.tick();
      const since = writingSince.get(node.id) ?? now;
      const isDone = node.disk.pendingHardStates === 0 || now - since >= (node.id === 'n3' ? 0 : VOTE_TICKS);
      if (isDone) {
        writingSince.delete(node.id);
        node.flushHardStates();
      } else writingSince.set(node.id, since);
    }
    while (cluster.wire.length > 0) cluster.deliverAt(0);
    if (cluster.leader() !== undefined) return now;
  }
  return undefined;
}

test.each([
  ['rejoins', (raft: Raft) => raft.beginRejoining()],
  ['is damaged', (raft: Raft) => raft.setMayVote(false)],
  ['is sound', () => undefined],
])('two late votes elect a leader while the third node %s', (_how, begin) => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'], seed }).start();
    cluster.node('n3').turn(begin);
    expect(ticksToLeader(cluster, 5_000), `seed ${seed}`).toBeLessThan(1_000);
  }
});

/** A candidate of term 1 whose own vote took `ticks` to store, and which n2 has refused. */
function refusedCandidate(ticks: number, ids = ['n1', 'n2', 'n3']): Solo {
  const solo = new Solo({ ids });
  solo.do((raft) => raft.campaign());
  for (const from of ids) solo.step({ kind: 'pre-vote-reply', from, term: 1, granted: true });
  return solo.tick(ticks).saved().step({ kind: 'vote-reply', term: 1, granted: false });
}

function answersPreVote(solo: Solo, from = 'n2'): boolean {
  solo.take();
  solo.step({ kind: 'pre-vote', from, term: solo.raft.term + 1, last: at(0, 0) });
  return solo.sent('pre-vote-reply').length > 0;
}

const LATE_VOTE = { kind: 'vote-reply', from: 'n3', term: 1, granted: true } as const;

describe('a candidate with a slow disk', () => {
  test('neither starts nor supports another election for twice the time of its own vote', () => {
    const solo = refusedCandidate(500).tick(999);
    expect([solo.raft.role, answersPreVote(solo)]).toEqual(['candidate', false]);
    expect([solo.tick(40).raft.role, answersPreVote(solo)]).toEqual(['pre-candidate', true]);
  });

  test('repeats its request meanwhile, which may have been lost', () => {
    const solo = refusedCandidate(500).tick(900);
    solo.take();
    expect(solo.tick(40).sent('vote')[0]).toMatchObject({ to: 'n3', term: 1 });
  });

  test('waits for a limited time after its disk hung', () => {
    expect(refusedCandidate(5_000).tick(2_040).raft.role).toBe('pre-candidate');
  });

  test('waits for the votes of a rival after it has lost', () => {
    const solo = refusedCandidate(500, ['n1', 'n2', 'n3', 'n4', 'n5']);
    for (const from of ['n3', 'n4']) solo.step({ ...LATE_VOTE, from, granted: false });
    expect(solo.tick(999).raft.role).toBe('follower');
    expect(solo.tick().raft.role).toBe('pre-candidate');
  });

  test('stops waiting when all voters have replied', () => {
    expect(answersPreVote(refusedCandidate(500).step({ ...LATE_VOTE, granted: false }))).toBe(true);
  });

  test('does not delay the failover from the winner', () => {
    const solo = refusedCandidate(500).step({ kind: 'heartbeat', term: 1, commit: 0, round: 1 });
    expect(solo.tick(40).raft.role).toBe('pre-candidate');
  });
});

describe('a candidate with a fast disk', () => {
  test('starts a pre-vote at the first timeout after a refusal, and still wins by a late vote', () => {
    const solo = refusedCandidate(1).tick(40);
    expect(solo.raft.role).toBe('pre-candidate');
    expect(solo.tick(3_000).step(LATE_VOTE).raft).toMatchObject({ role: 'leader', term: 1 });
  });

  test('keeps its votes when it yields to another pre-candidate', () => {
    const solo = refusedCandidate(1, ['n0', 'n1', 'n2', 'n3', 'n4']).step(LATE_VOTE).tick(40);
    expect(answersPreVote(solo, 'n0')).toBe(true);
    expect(solo.step({ ...LATE_VOTE, from: 'n4' }).raft.role).toBe('leader');
  });

  test('does not count a pre-vote as a vote', () => {
    const solo = refusedCandidate(1, ['n1', 'n2', 'n3', 'n4', 'n5']).tick(40);
    solo.step({ kind: 'pre-vote-reply', term: 2, granted: true });
    expect(solo.step(LATE_VOTE).raft.role).toBe('candidate');
  });

  test('does not win by a late vote after its log was damaged', () => {
    const solo = refusedCandidate(1).tick(40);
    for (const mayVote of [false, true]) solo.do((raft) => raft.setMayVote(mayVote));
    expect(solo.tick(40).step(LATE_VOTE).raft.role).toBe('pre-candidate');
  });
});

test('a damaged voter answers no pre-vote while its abstention waits for the disk', () => {
  const solo = new Solo();
  solo.do((raft) => raft.setMayVote(false));
  solo.step({ kind: 'vote', term: 1, last: at(0, 0), isTransfer: false });
  expect(answersPreVote(solo, 'n3')).toBe(false);
  expect(answersPreVote(solo.saved(), 'n3')).toBe(true);
});
