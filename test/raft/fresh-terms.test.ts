/** The first election after a start takes its term from a clock, which may be arbitrarily wrong. */
import { expect, test } from 'vitest';
import { Cluster } from './support/cluster.ts';
import { Prng } from './support/prng.ts';

const IDS = ['n1', 'n2', 'n3'];

function withClock(freshTerm: () => number, seed = 1): Cluster {
  return new Cluster({ ids: IDS, raft: { freshTerm }, seed }).start();
}

test('only a candidate that has known no leader skips terms', () => {
  let clock = 1_000;
  const cluster = withClock(() => clock);
  expect(cluster.elect('n1').raft.term).toBe(1_000);
  clock = 2_000;
  cluster.node('n1').crash();
  cluster.tick(100);
  expect(cluster.leader()!.raft.term).toBe(1_001);
  for (const node of cluster.up) node.crash();
  expect(cluster.start().elect('n2').raft.term).toBe(2_000);
});

test('a deposed leader takes the next term', () => {
  let clock = 1_000;
  const cluster = withClock(() => clock);
  cluster.elect('n1');
  clock = 2_000;
  for (const id of ['n2', 'n3']) cluster.node(id).crash();
  cluster.tick(100);
  cluster.node('n2').start();
  expect(cluster.elect('n1').raft.term).toBe(1_001);
});

test('a clock that is behind is ignored', () => {
  let clock = 1_000;
  const cluster = withClock(() => clock);
  cluster.elect('n1');
  clock = -5;
  for (const node of cluster.up) node.crash();
  expect(cluster.start().elect('n1').raft.term).toBe(1_001);
});

test('a node that restarts with a clock far ahead does not depose the leader', () => {
  let clock = 1_000;
  const cluster = withClock(() => clock);
  const leader = cluster.elect('n1');
  clock = 1_000_000;
  cluster.node('n2').crash();
  cluster.cutOneWay('n1', 'n2');
  cluster.node('n2').start();
  cluster.tick(200);
  expect([leader.raft.role, ...cluster.up.map(({ raft }) => raft.term)]).toEqual(['leader', 1_000, 1_000, 1_000]);
});

// The cluster's oracle checks the safety properties. A term of 0 stands for a node of an earlier release.
test('random clocks, crashes and lost messages break no rule, and leave a group that elects a leader', () => {
  for (let seed = 1; seed <= 30; seed += 1) {
    const random = new Prng(seed);
    let ahead = 0;
    const clock = (): number => {
      ahead += random.below(1_000);
      return random.pick([0, random.below(ahead + 1), ahead]);
    };
    const cluster = withClock(clock, seed);
    for (let step = 0; step < 2_000; step += 1) {
      const node = cluster.node(random.pick(IDS));
      if (!node.isUp) node.start();
      else if (random.chance(0.01)) node.crash();
      else if (random.chance(0.4)) node.flush();
      else node.tick();
      if (node.isUp && node.pendingReads > 0) node.serveRead();
      if (random.chance(0.05)) cluster.leader()?.propose([`entry ${step}`]);
      if (random.chance(0.05)) cluster.wire.shift();
      cluster.deliverAt(random.below(cluster.wire.length + 1));
    }
    for (const node of cluster.nodes.values()) if (!node.isUp) node.start();
    cluster.tick(120);
    expect(cluster.leader(), `seed ${seed}`).toBeDefined();
  }
});
