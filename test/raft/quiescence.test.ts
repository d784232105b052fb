/**
 * Quiescent groups: when they become so, what ends it, and that a lost leader is still detected. The tests play the
 * role of the heartbeats between nodes; see test/cluster/node-heartbeats.test.ts for the real ones.
 */
import { describe, expect, test } from 'vitest';
import { Cluster } from './support/cluster.ts';
import { at, Solo } from './support/solo.ts';

const QUIESCE_TICKS = 10;
/** The same as in support/cluster.ts. */
const HEARTBEAT_TICKS = 4;

/** Three quiescent nodes with leader n1. */
function quiescent(traced: string[] = []): Cluster {
  const trace = (node: string, text: string): void => void traced.push(`${node} ${text}`);
  const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'], raft: { quiesceTicks: QUIESCE_TICKS }, trace }).start();
  cluster.elect('n1');
  cluster.tick(QUIESCE_TICKS + 10);
  expect(states(cluster)).toEqual([true, true, true]);
  return cluster;
}

function states(cluster: Cluster): boolean[] {
  return [...cluster.nodes.values()].filter((node) => node.isUp).map((node) => node.raft.isQuiescent);
}

describe('becoming quiescent', () => {
  test('an idle group sends nothing, holds no election and keeps its leader, however many ticks pass', () => {
    const traced: string[] = [];
    const cluster = quiescent(traced);
    const before = traced.length;
    cluster.tick(1_000);
    expect(traced.slice(before)).toEqual([]);
    expect(cluster.leader()?.id).toBe('n1');
    expect([...cluster.nodes.values()].map(({ raft }) => raft.leader)).toEqual(['n1', 'n1', 'n1']);
  });

  test('a group without the option never becomes quiescent', () => {
    const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'] }).start();
    cluster.elect('n1');
    cluster.tick(500);
    expect(states(cluster)).toEqual([false, false, false]);
  });

  test('a leader does not become quiescent while a member lacks durable entries', () => {
    const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'], raft: { quiesceTicks: QUIESCE_TICKS } }).start();
    const leader = cluster.elect('n1');
    cluster.cut(['n1'], ['n3']);
    leader.propose(['a']);
    cluster.tick(15);
    cluster.heal();
    // After the link is restored, the leader stays active until n3 has caught up.
    expect(states(cluster)).toEqual([false, true, true]);
    cluster.tick(40);
    expect(states(cluster)).toEqual([true, true, true]);
    expect(cluster.node('n3').raft.commit).toBe(leader.raft.lastIndex);
  });

  test('a leader becomes quiescent only when all members accepted the offer of the same round', () => {
    const solo = new Solo({ raft: { quiesceTicks: QUIESCE_TICKS } }).lead();
    for (const from of ['n2', 'n3']) {
      solo.serve(from);
      solo.step({ kind: 'append-reply', from, term: 1, accepted: true, index: 1, hint: at(1, 1), lastIndex: 1 });
    }
    for (const from of ['n2', 'n3']) solo.step({ kind: 'heartbeat-reply', term: 1, from, round: 1 });
    solo.flush().tick(QUIESCE_TICKS + 4);
    const offers = solo.sent('heartbeat').filter(({ mayQuiesce }) => mayQuiesce === true);
    const { round } = offers.at(-1)!;
    const reply = { kind: 'heartbeat-reply', term: 1, isQuiescent: true } as const;
    solo.step({ ...reply, from: 'n2', round });
    expect(solo.raft.isQuiescent).toBe(false);
    solo.step({ ...reply, from: 'n3', round: round - 1 });
    expect(solo.raft.isQuiescent).toBe(false);
    solo.step({ ...reply, from: 'n3', round });
    expect(solo.raft.isQuiescent).toBe(true);
  });
});

describe('messages saved by heartbeats between nodes', () => {
  /** A leader and its followers, with everything acked and announced, and all messages processed. */
  function settled(): Cluster {
    const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'], raft: { quiesceTicks: 1_000 } }).start();
    cluster.elect('n1');
    cluster.tick(20);
    return cluster;
  }

  /** Number of messages of each kind that are sent while `work` runs. */
  function traffic(cluster: Cluster, work: () => void): Record<string, number> {
    const counts: Record<string, number> = {};
    const push = cluster.wire.push.bind(cluster.wire);
    cluster.wire.push = (...parcels) => {
      for (const { message } of parcels) counts[message.kind] = (counts[message.kind] ?? 0) + 1;
      return push(...parcels);
    };
    work();
    cluster.wire.push = push;
    return counts;
  }

  test('an occasional append costs six messages, and no heartbeat rounds', () => {
    const cluster = settled();
    const counts = traffic(cluster, () => {
      for (let appends = 0; appends < 20; appends += 1) {
        cluster.node('n1').propose(['a']);
        cluster.tick(10);
      }
    });
    // The heartbeats announce the commit and need no reply.
    expect(counts).toEqual({ append: 40, 'append-reply': 40, heartbeat: 40 });
    expect(cluster.node('n3').raft.commit).toBe(cluster.node('n1').raft.lastIndex);
  });

  test('a leader is ticked once per heartbeat interval, and acts when a round is due', () => {
    const cluster = settled();
    const { raft } = cluster.node('n1');
    expect(raft.tickRate).toBe('heartbeats');
    expect([1, 2, 3, 4, 5].map(() => raft.tick(HEARTBEAT_TICKS))).toEqual([false, false, false, false, false]);
    raft.propose([100]);
    expect([1, 2].map(() => raft.tick(HEARTBEAT_TICKS))).toEqual([false, true]);
  });

  test('a leader that is ticked once per heartbeat interval detects a lost majority in time', () => {
    const cluster = settled();
    const leader = cluster.node('n1');
    cluster.cut(['n1'], ['n2', 'n3']);
    const silentFor = (ticks: number): void => {
      for (const peer of ['n2', 'n3']) leader.turn((raft) => raft.peerSilent(peer, ticks));
      leader.turn((raft) => raft.tick(HEARTBEAT_TICKS));
    };
    silentFor(20);
    expect(leader.raft.role).toBe('leader');
    // An election timeout.
    silentFor(40);
    expect(leader.raft.role).toBe('follower');
    expect(leader.raft.tickRate).toBe('ticks');
  });

  test('followers, and leaders without heartbeats between nodes, need every tick', () => {
    const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'] }).start();
    expect(cluster.node('n1').raft.tickRate).toBe('ticks');
    cluster.elect('n1');
    expect(cluster.node('n1').raft.tickRate).toBe('ticks');
    expect(quiescent().node('n1').raft.tickRate).toBe('none');
  });

  test('a follower does not count time while its disk writes entries', () => {
    const cluster = settled();
    cluster.node('n1').propose(['a']);
    while (cluster.wire.length > 0) cluster.deliverAt(0);
    for (let ticks = 0; ticks < 100; ticks += 1) cluster.node('n2').tick();
    expect(cluster.node('n2').raft).toMatchObject({ role: 'follower', leader: 'n1' });
  });

  test('a missing reply causes a round at the second interval, then less and less often', () => {
    const cluster = settled();
    cluster.cut(['n1'], ['n3']);
    cluster.node('n1').propose(['a']);
    cluster.settle();
    const rounds: number[] = [];
    for (let tick = 1; tick <= 250; tick += 1) {
      const { heartbeat = 0 } = traffic(cluster, () => cluster.tick());
      if (heartbeat > 0) rounds.push(tick);
    }
    expect(rounds.map((tick, at) => tick - (rounds[at - 1] ?? tick))).toEqual([0, 16, 32, 64, 64, 64]);
    expect(rounds[0]).toBeLessThanOrEqual(8);
    cluster.heal();
    cluster.tick(64);
    expect(cluster.node('n3').raft.commit).toBe(cluster.node('n1').raft.lastIndex);
  });

  test('a leader without replies of a majority steps down, although their nodes are alive', () => {
    const cluster = settled();
    cluster.cut(['n1'], ['n2', 'n3']);
    cluster.node('n1').propose(['a']);
    // With a thousand other groups, a reply may take that long.
    cluster.tick(390);
    expect(cluster.node('n1').raft.role).toBe('leader');
    cluster.tick(30);
    expect(cluster.node('n1').raft.role).toBe('follower');
  });

  test('a leader with broken links to a majority steps down after an election timeout', () => {
    const cluster = settled();
    const leader = cluster.node('n1');
    cluster.cut(['n1'], ['n2', 'n3']);
    for (const peer of ['n2', 'n3']) leader.turn((raft) => raft.peerDown(peer));
    cluster.tick(39);
    expect(leader.raft.role).toBe('leader');
    cluster.tick(HEARTBEAT_TICKS);
    expect(leader.raft.role).toBe('follower');
  });

  /** As settled(), but n3 has been down for so long that rounds are rare. */
  function withoutN3(): Cluster {
    const cluster = settled();
    cluster.node('n3').crash();
    cluster.node('n1').turn((raft) => raft.peerDown('n3'));
    cluster.node('n1').propose(['a']);
    cluster.tick(250);
    return cluster;
  }

  test('a restored link causes a round at the next heartbeat interval, however rare rounds are', () => {
    const cluster = withoutN3();
    const leader = cluster.node('n1');
    leader.turn((raft) => raft.peerDown('n2'));
    cluster.cut(['n1'], ['n2']);
    cluster.tick(HEARTBEAT_TICKS);
    leader.propose(['b']);
    cluster.heal();
    leader.turn((raft) => raft.peerUp('n2'));
    cluster.tick(HEARTBEAT_TICKS);
    expect(leader.raft.commit).toBe(leader.raft.lastIndex);
  });

  test('an append that the transport refuses is repeated after two heartbeat intervals, however rare rounds are', () => {
    const cluster = withoutN3();
    const leader = cluster.node('n1');
    leader.turn((raft) => {
      raft.propose([100]);
      expect(raft.ready()?.sends).toMatchObject([{ peer: 'n2' }]);
      raft.sendFailed('n2');
    });
    const counts = traffic(cluster, () => cluster.tick(2 * HEARTBEAT_TICKS));
    expect(counts['heartbeat-reply']).toBe(1);
  });

  test("a follower stops its timer again when the leader's node confirms its leader", () => {
    const cluster = settled();
    const follower = cluster.node('n2');
    follower.turn((raft) => raft.peerSilent('n1', 15));
    expect(follower.raft.isQuiescent).toBe(false);
    follower.turn((raft) => raft.leaderConfirmed());
    for (let ticks = 0; ticks < 100; ticks += 1) follower.tick();
    expect(follower.raft).toMatchObject({ role: 'follower', leader: 'n1', isQuiescent: true });
  });

  test('a former leader that campaigns gets the vote of its quiescent follower', () => {
    const cluster = settled();
    const leader = cluster.node('n1');
    cluster.node('n3').crash();
    leader.turn((raft) => raft.stepDown());
    expect(cluster.node('n2').raft).toMatchObject({ leader: 'n1', isQuiescent: true });
    cluster.elect('n1');
    expect(cluster.node('n2').raft).toMatchObject({ leader: 'n1', term: 2 });
  });

  test('with leases, which need rounds, a busy group sends all of them', () => {
    const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'], raft: { quiesceTicks: 1_000, promiseMs: 190 } }).start();
    cluster.elect('n1');
    cluster.tick(20);
    const counts = traffic(cluster, () => cluster.tick(40));
    expect(counts).toEqual({ heartbeat: 20, 'heartbeat-reply': 20 });
    expect(states(cluster)).toEqual([false, false, false]);
  });
});

describe('end of quiescence', () => {
  test('a proposal ends it on the leader and is committed at once', () => {
    const cluster = quiescent();
    const leader = cluster.node('n1');
    leader.propose(['a']);
    cluster.settle();
    expect(states(cluster)).toEqual([false, true, true]);
    expect(leader.raft.commit).toBe(leader.raft.lastIndex);
    cluster.tick(QUIESCE_TICKS + 10);
    expect(states(cluster)).toEqual([true, true, true]);
  });

  test('a round on demand is answered, and ends it on the leader', () => {
    const traced: string[] = [];
    const cluster = quiescent(traced);
    const leader = cluster.node('n1');
    const round = leader.turn((raft) => raft.startRound());
    cluster.settle();
    expect(leader.raft.isQuiescent).toBe(false);
    expect(traced.filter((text) => text.includes(`heartbeat-reply term=1 round=${round}`))).toHaveLength(2);
    expect(cluster.node('n2').turn((raft) => raft.startRound())).toBeUndefined();
  });

  test('followers whose link to the leader closes elect another', () => {
    const cluster = quiescent();
    cluster.node('n1').crash();
    for (const id of ['n2', 'n3']) cluster.node(id).turn((raft) => raft.peerDown('n1'));
    cluster.tick(12);
    expect(cluster.leader()?.raft.term).toBe(2);
  });

  test('followers of a silent node count its silence and elect another leader in time', () => {
    const cluster = quiescent();
    cluster.cut(['n1'], ['n2', 'n3']);
    for (const id of ['n2', 'n3']) cluster.node(id).turn((raft) => raft.peerSilent('n1', 10));
    cluster.tick(40);
    expect(['n2', 'n3']).toContain(cluster.leader()?.id);
  });

  test('a leader with silent followers steps down by its quorum check', () => {
    const cluster = quiescent();
    const leader = cluster.node('n1');
    cluster.cut(['n1'], ['n2', 'n3']);
    for (const peer of ['n2', 'n3']) leader.turn((raft) => raft.peerSilent(peer, 39));
    leader.tick();
    expect(leader.raft.role).toBe('leader');
    for (const peer of ['n2', 'n3']) leader.turn((raft) => raft.peerSilent(peer, 40));
    leader.tick();
    expect(leader.raft.role).toBe('follower');
  });

  test('silence of a node that does not lead changes nothing on a follower', () => {
    const cluster = quiescent();
    cluster.node('n2').turn((raft) => raft.peerSilent('n3', 10));
    expect(cluster.node('n2').raft.isQuiescent).toBe(true);
  });

  test('a follower that starts its timer without reason gets a message of the leader, without a new term', () => {
    const cluster = quiescent();
    cluster.node('n2').turn((raft) => raft.unquiesce());
    cluster.tick(60);
    expect(cluster.leader()).toMatchObject({ id: 'n1' });
    expect(cluster.leader()?.raft.term).toBe(1);
    expect(states(cluster)).toEqual([true, true, true]);
  });

  test('a quiescent follower keeps its leader, and a quiescent leader responds to a candidate', () => {
    const cluster = quiescent();
    // n3 receives no messages of n1 and its node, but all others receive those of n3.
    cluster.cutOneWay('n1', 'n3');
    cluster.node('n3').turn((raft) => raft.peerSilent('n1', 10));
    cluster.tick(200);
    expect(cluster.leader()?.id).toBe('n1');
    expect(cluster.node('n2').raft).toMatchObject({ leader: 'n1', term: 1 });
    expect(cluster.node('n1').raft.isQuiescent).toBe(false);
  });

  test('the loss of the right to vote ends it', () => {
    const cluster = quiescent();
    const leader = cluster.node('n1');
    leader.turn((raft) => raft.setMayVote(false));
    expect(leader.raft).toMatchObject({ role: 'follower', isQuiescent: false });
  });

  test('a repeated call with the same right to vote does not end it', () => {
    const cluster = quiescent();
    for (const node of cluster.nodes.values()) node.turn((raft) => raft.setMayVote(true));
    expect(states(cluster)).toEqual([true, true, true]);
  });
});

describe('a process that stalled', () => {
  test('a leader that stalled for an election timeout steps down', () => {
    const leader = new Solo().lead();
    leader.raft.stalled(40);
    expect(leader.raft).toMatchObject({ role: 'follower', leader: undefined });
  });

  test('with heartbeats between nodes it sends a round, and steps down only after ten timeouts', () => {
    const cluster = quiescent();
    const leader = cluster.node('n1');
    leader.turn((raft) => raft.stalled(300));
    cluster.tick(HEARTBEAT_TICKS);
    expect(['n2', 'n3'].map((peer) => leader.raft.progressOf(peer)?.isActive)).toEqual([true, true]);
    leader.turn((raft) => raft.stalled(400));
    expect(leader.raft.role).toBe('follower');
  });

  test('a shorter pause counts as silence of the others', () => {
    const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'] }).start();
    cluster.elect('n1');
    const leader = cluster.node('n1');
    cluster.cut(['n1'], ['n2', 'n3']);
    leader.turn((raft) => raft.stalled(30));
    expect(leader.raft).toMatchObject({ role: 'leader', isQuiescent: false });
    for (let ticks = 0; ticks < 10; ticks += 1) leader.tick();
    expect(leader.raft.role).toBe('follower');
  });

  test('a follower does not count the time in which it could not read messages', () => {
    const cluster = new Cluster({ ids: ['n1', 'n2', 'n3'] }).start();
    cluster.elect('n1');
    const follower = cluster.node('n2');
    follower.turn((raft) => raft.stalled(1_000));
    follower.tick();
    expect(follower.raft).toMatchObject({ role: 'follower', leader: 'n1' });
  });

  test('the leader of a group of one continues', () => {
    const cluster = new Cluster({ ids: ['n1'] }).start();
    const alone = cluster.elect('n1');
    alone.turn((raft) => raft.stalled(1_000));
    expect(alone.raft.role).toBe('leader');
  });
});

test('all groups of a node send their rounds in the same tick', () => {
  let phase = 3;
  const solo = new Solo({ raft: { heartbeatPhase: () => phase } }).lead();
  phase = 0;
  solo.take();
  solo.tick();
  expect(solo.sent('heartbeat').length).toBeGreaterThan(0);
});
