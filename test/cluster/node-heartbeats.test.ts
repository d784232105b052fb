/** Heartbeats between nodes: silent peers, lists of led groups, and the cost of a thousand idle groups. */
import { describe, expect, test } from 'vitest';
import { NodeHeartbeats, type NodeHeartbeatsParts } from '../../src/cluster/node-heartbeats.ts';
import { Ticker } from '../../src/node/ticker.ts';
import { batchOf, SimCluster } from '../broker/support/sim-cluster.ts';
import { type LogLine, SimTime, simEnv } from '../broker/support/sim-env.ts';

const REPORT = { appliedIndex: 9, changedIndex: 7, term: 2, leader: 'n3' };

const NEVER_IDLE = { idleTicks: () => 0, onIdle: () => undefined };

const hasList = ({ bytes }: Made['sent'][number]): boolean => (bytes[1]! & 1) === 1;

interface Made {
  readonly beats: NodeHeartbeats;
  readonly sent: { readonly to: string; readonly bytes: Uint8Array }[];
  readonly silent: string[];
  readonly lists: [string, ReadonlyMap<number, number>][];
}

function beatsOf(peers: readonly string[], changes: Partial<NodeHeartbeatsParts> = {}): Made {
  const sent: Made['sent'] = [];
  const silent: string[] = [];
  const lists: Made['lists'] = [];
  const beats = new NodeHeartbeats({
    catalog: { report: () => REPORT, onHeartbeat: () => undefined },
    transport: {
      isUp: () => true,
      send: (to, _lane, _group, chunks) => {
        sent.push({ to, bytes: Buffer.concat(chunks) });
        return true;
      },
    },
    heartbeatTicks: 4,
    silentTicks: 10,
    listTicks: 100,
    led: () => [],
    onSilent: (peer, ticks) => silent.push(`${peer} ${ticks}`),
    onReceivedAgain: (peer) => silent.push(`${peer} heard`),
    onList: (peer, led) => lists.push([peer, led]),
    ...changes,
  });
  for (const peer of peers) beats.peerUp(peer);
  sent.length = 0;
  return { beats, sent, silent, lists };
}

function ticks({ beats }: Made, count: number): void {
  for (let i = 0; i < count; i += 1) beats.tick();
}

describe('heartbeats between nodes', () => {
  test('each peer gets one every heartbeat period, whatever this node leads', () => {
    const led = Array.from({ length: 1_000 }, (_, at) => ({ groupId: at, term: 7 }));
    const made = beatsOf(['b', 'c'], { led: () => led });
    ticks(made, 400);
    expect(made.sent).toHaveLength(2 * 100);
    // The lists of four seconds, and a few bytes otherwise.
    expect(made.sent.filter(hasList)).toHaveLength(2 * 4);
  });

  test('a silent peer is reported repeatedly, until it sends a message or its link closes', () => {
    const made = beatsOf(['b', 'c']);
    ticks(made, 3);
    made.beats.receive('c', Uint8Array.of(1, 0));
    ticks(made, 17);
    expect(made.silent).toEqual(['b 10', 'c 10', 'b 20']);
    made.beats.peerDown('b');
    made.beats.receive('c', Uint8Array.of(1, 0));
    ticks(made, 9);
    expect(made.silent.slice(3)).toEqual(['c heard']);
  });

  test('a list has the groups that its sender leads, and is sent at once after a lost leadership', () => {
    const here = beatsOf(['b'], { led: () => [{ groupId: 3, term: 2 ** 40 }] });
    const there = beatsOf(['a']);
    ticks(here, 4);
    there.beats.receive('a', here.sent.at(-1)!.bytes);
    expect(there.lists).toEqual([['a', new Map([[3, 2 ** 40]])]]);
    ticks(here, 4);
    expect(hasList(here.sent.at(-1)!)).toBe(false);
    here.beats.lostLeadership();
    ticks(here, 4);
    expect(hasList(here.sent.at(-1)!)).toBe(true);
  });

  test('a node that joined later receives heartbeats and lists', () => {
    const made = beatsOf(['b']);
    ticks(made, 4);
    made.beats.peerUp('c');
    ticks(made, 400);
    const { length } = made.sent.filter(({ to }) => to === 'c');
    expect(length).toBe(1 + 100);
    expect(made.sent.filter((one) => one.to === 'c' && hasList(one))).toHaveLength(4);
  });

  test('the first message on a link reports the catalog, and a heartbeat of an older node has no report', () => {
    const received: unknown[] = [];
    const here = beatsOf([]);
    const there = beatsOf(['a'], { catalog: { report: () => REPORT, onHeartbeat: (_, one) => received.push(one) } });
    here.beats.peerUp('b');
    there.beats.receive('a', here.sent[0]!.bytes);
    there.beats.receive('a', Uint8Array.of(1, 0));
    expect(received).toEqual([REPORT, undefined]);
  });

  test('any message of a node shows that it is alive', () => {
    const made = beatsOf(['b']);
    for (let rounds = 0; rounds < 5; rounds += 1) {
      ticks(made, 9);
      made.beats.received('b');
    }
    expect(made.silent).toEqual([]);
  });

  test('a peer that was silent is asked for its list until it sends one', () => {
    const silent = beatsOf(['b'], { led: () => [{ groupId: 3, term: 1 }] });
    const other = beatsOf(['a']);
    ticks(silent, 4);
    other.beats.receive('a', silent.sent.at(-1)!.bytes);
    expect(other.lists).toHaveLength(1);
    ticks(other, 12);
    expect(other.silent).toEqual(['a 10']);
    silent.beats.receive('b', other.sent.at(-1)!.bytes);
    ticks(silent, 4);
    other.beats.receive('a', silent.sent.at(-1)!.bytes);
    expect(other.silent).toEqual(['a 10', 'a heard']);
    expect(other.lists).toHaveLength(2);
    ticks(other, 4);
    silent.beats.receive('b', other.sent.at(-1)!.bytes);
    ticks(silent, 4);
    // No further request: a heartbeat without a list.
    expect(hasList(silent.sent.at(-1)!)).toBe(false);
  });

  test('a message that cannot be decoded only shows that its sender is alive', () => {
    const made = beatsOf(['b']);
    for (const bytes of [[], [9, 9, 9], [1, 1, 0, 0, 0, 5, 1], [1, 1, 0, 0, 0, 0, 1]]) {
      ticks(made, 9);
      made.beats.receive('b', Uint8Array.from(bytes));
    }
    expect([made.silent, made.lists]).toEqual([[], []]);
  });
});

describe('a process that stalls', () => {
  test('an overdue tick waits for the sockets, then reports the length of the stall', async () => {
    const time = new SimTime();
    const lines: LogLine[] = [];
    const counted: string[] = [];
    const metrics = { add: (name: string) => counted.push(name), set: () => undefined, observe: () => undefined };
    const env = simEnv(time, 1, lines);
    let skewMs = 0;
    const clock = { nowMs: () => time.nowMs, monotonicMs: () => time.nowMs + skewMs };
    const order: string[] = [];
    const options = { tickMs: 10, timing: { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4 } };
    const pulse = new Ticker(
      options,
      { env: { ...env, clock }, metrics },
      { ...NEVER_IDLE, onTick: () => order.push('tick'), onStall: (missed) => order.push(`stall ${missed}`) },
    );
    pulse.start();
    await time.advance(20);
    expect(order).toEqual(['tick', 'tick']);
    skewMs = 5_000;
    time.add(10, undefined, () => order.push('input'));
    await time.advance(10);
    expect(order.slice(2)).toEqual(['input', 'stall 500', 'tick']);
    await time.advance(10);
    expect(order.at(-1)).toBe('tick');
    expect(counted).toEqual(['logdrive_stalls_total']);
    expect(lines.map(({ message }) => message)).toEqual([expect.stringContaining('was paused')]);
    pulse.stop();
  });

  test('keeps ticking however slow the event loop is, since messages, elections and cleanup depend on it', async () => {
    const time = new SimTime();
    const env = simEnv(time, 1, []);
    let skewMs = 0;
    const clock = { nowMs: () => time.nowMs, monotonicMs: () => time.nowMs + skewMs };
    const options = { tickMs: 10, timing: { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4 } };
    const metrics = { add: () => undefined, set: () => undefined, observe: () => undefined };
    let ticks = 0;
    const pulse = new Ticker(
      options,
      { env: { ...env, clock }, metrics },
      {
        ...NEVER_IDLE,
        onTick: () => {
          ticks += 1;
        },
        onStall: () => undefined,
      },
    );
    pulse.start();
    for (let turn = 0; turn < 20; turn += 1) {
      skewMs += 120;
      await time.advance(10);
    }
    expect(ticks).toBe(20);
    pulse.stop();
  });

  test('is logged once in ten seconds, however often it stalls', async () => {
    const time = new SimTime();
    const lines: LogLine[] = [];
    const env = simEnv(time, 1, lines);
    let skewMs = 0;
    const clock = { nowMs: () => time.nowMs, monotonicMs: () => time.nowMs + skewMs };
    const options = { tickMs: 10, timing: { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4 } };
    const metrics = { add: () => undefined, set: () => undefined, observe: () => undefined };
    const events = { ...NEVER_IDLE, onTick: () => undefined, onStall: () => undefined };
    const pulse = new Ticker(options, { env: { ...env, clock }, metrics }, events);
    pulse.start();
    for (const stalledMs of [300, 500, 200, 10_000]) {
      skewMs += stalledMs;
      await time.advance(10);
    }
    expect(lines.map(({ fields }) => fields)).toEqual([
      { stalledMs: 300, times: 1 },
      { stalledMs: 10_000, times: 3 },
    ]);
    pulse.stop();
  });
});

describe('a cluster of idle groups', () => {
  const timing = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 50 };
  const IDS = ['n1', 'n2', 'n3'];

  async function restingCluster(partitions: number): Promise<SimCluster> {
    const cluster = new SimCluster(IDS, { timing });
    await cluster.startAll();
    await cluster.ready();
    await cluster.createTopic('t', { partitions });
    await cluster.time.advance(5_000);
    return cluster;
  }

  /** Messages all nodes send within `ms`. */
  async function traffic(cluster: SimCluster, ms: number): Promise<number> {
    const before = cluster.network.carried;
    await cluster.time.advance(ms);
    return cluster.network.carried - before;
  }

  /** Who leads each partition, as every running node sees it; undefined when they differ. */
  async function leaders(cluster: SimCluster): Promise<(string | undefined)[]> {
    const seen = await Promise.all(
      cluster.running().map(async (broker) => (await broker.run('listTopics', {})).topics),
    );
    const first = seen[0]![0]!.partitions;
    return first.map(({ leader }, at) =>
      seen.every((topics) => topics[0]!.partitions[at]!.leader === leader) ? leader : undefined,
    );
  }

  async function untilLedWithout(cluster: SimCluster, gone: string, ms: number): Promise<number> {
    for (let waited = 0; waited <= ms; waited += 10) {
      const led = await leaders(cluster);
      if (led.every((leader) => leader !== undefined && leader !== gone)) return waited;
      await cluster.time.advance(10);
    }
    throw new Error(`not all led without ${gone} after ${ms} ms`);
  }

  test('costs the same few messages however many there are', { tags: 'slow' }, async () => {
    const few = await traffic(await restingCluster(1), 5_000);
    const many = await traffic(await restingCluster(40), 5_000);
    // A heartbeat every 40 ms to each of two peers from each of three nodes, and a status every few seconds.
    expect(few).toBeLessThan(125 * 6 + 50);
    expect(many).toBeLessThan(few + 50);
  });

  test('gets new leaders when the process of one ends', async () => {
    const cluster = await restingCluster(6);
    expect(await leaders(cluster)).toContain('n1');
    cluster.kill('n1');
    expect(await untilLedWithout(cluster, 'n1', 2_000)).toBeLessThanOrEqual(600);
  });

  test('elects new leaders when a node sends nothing while its links stay up, and the old ones step down', async () => {
    const cluster = await restingCluster(6);
    for (const other of ['n2', 'n3']) cluster.cut.add(`n1>${other}`).add(`${other}>n1`);
    await cluster.time.advance(1_000);
    const [first, ...others] = await Promise.all(
      cluster.running().map(async (broker) => (await broker.run('listTopics', {})).topics),
    );
    for (const topics of others) {
      for (const { leader } of topics[0]!.partitions) expect(['n2', 'n3']).toContain(leader);
    }
    for (const { leader } of first![0]!.partitions) expect(leader).not.toBe('n1');
  });

  test('keeps its leaders when a node sends nothing for less than an election timeout', async () => {
    const cluster = await restingCluster(6);
    const before = await leaders(cluster);
    for (const other of ['n2', 'n3']) cluster.network.stalledUntilMs.set(`n1>${other}`, cluster.time.nowMs + 120);
    await cluster.time.advance(3_000);
    expect(await leaders(cluster)).toEqual(before);
    expect(await traffic(cluster, 1_000)).toBeLessThan(25 * 6 + 50);
  });

  test('accepts appends after it was quiescent', { tags: 'slow' }, async () => {
    const cluster = await restingCluster(3);
    const request = { topic: { name: 't' }, producer: undefined, redirect: false, timeoutMs: 5_000 };
    for (const partition of [0, 1, 2]) {
      const batch = batchOf([`v${partition}`]);
      const append = cluster.broker('n1').append({ ...request, partition, batch });
      expect(await cluster.wait(append, 50)).toMatchObject({ baseOffset: 0 });
    }
  });
});
