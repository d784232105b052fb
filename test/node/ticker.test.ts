/** An idle node sleeps through ticks, and its timeouts do not change. */
// @module-tag slow
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { NodeHeartbeats } from '../../src/cluster/node-heartbeats.ts';
import { Host } from '../../src/node/host.ts';
import { Ticker } from '../../src/node/ticker.ts';
import { SimCluster } from '../broker/support/sim-cluster.ts';
import { SimTime, simEnv } from '../broker/support/sim-env.ts';

const TIMING = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 50 };

function started(idleTicks: number) {
  const time = new SimTime(0);
  const state = { idleTicks, counted: 0, skewMs: 0 };
  const [ranAtMs, stalls, delaysMs]: [number[], number[], number[]] = [[], [], []];
  const clock = { nowMs: () => time.nowMs, monotonicMs: () => time.nowMs + state.skewMs };
  const metrics = { add: () => undefined, set: () => undefined, observe: () => undefined };
  const ticker = new Ticker(
    { tickMs: 10, timing: TIMING },
    { env: { ...simEnv(time, 1, []), clock }, metrics, onTickDelay: (ms) => void delaysMs.push(ms) },
    {
      onTick: () => {
        state.counted += 1;
        ranAtMs.push(time.nowMs);
      },
      onStall: (ticks) => void stalls.push(ticks),
      idleTicks: () => state.idleTicks,
      onIdle: (ticks) => {
        state.counted += ticks;
      },
    },
  );
  ticker.start();
  return { time, state, ticker, ranAtMs, stalls, delaysMs };
}

describe('a sleeping ticker', () => {
  test('counts every tick, and sleeps for at most 100 ms, which is no delay', async () => {
    const { time, state, ranAtMs, stalls, delaysMs } = started(Number.POSITIVE_INFINITY);
    await time.advance(210);
    expect([ranAtMs, state.counted, stalls, delaysMs]).toEqual([[10, 110, 210], 21, [], [0, 0, 0]]);
  });

  test('counts the ticks that have passed when it is asked, and only once', async () => {
    const { time, state, ticker } = started(3);
    await time.advance(35);
    ticker.catchUp();
    ticker.catchUp();
    expect(state.counted).toBe(3);
    await time.advance(15);
    expect(state.counted).toBe(5);
  });

  test('wakes for the next tick', async () => {
    const { time, state, ticker, ranAtMs } = started(3);
    await time.advance(25);
    state.idleTicks = 0;
    ticker.wake();
    await time.advance(35);
    expect([ranAtMs, state.counted]).toEqual([[10, 30, 40, 50, 60], 6]);
  });

  test('reports a pause, also if input wakes it first', async () => {
    const { time, state, ticker, stalls, delaysMs } = started(3);
    await time.advance(15);
    state.skewMs = 1_000;
    ticker.wake();
    await time.advance(35);
    expect([stalls, delaysMs]).toEqual([[100], [0, 1_000]]);
  });

  test('stays awake after a late tick, so that it sees the whole of the next delay', async () => {
    const { time, state, ranAtMs, delaysMs } = started(3);
    await time.advance(15);
    state.skewMs = 30;
    await time.advance(85);
    expect(ranAtMs).toEqual([10, 50, 60, 100]);
    expect(delaysMs).toEqual([0, 30, 0, 0]);
  });

  test('stays stopped', async () => {
    const { time, ticker } = started(3);
    await time.advance(15);
    ticker.stop();
    ticker.wake();
    expect(time.timerCount).toBe(0);
  });
});

describe('an idle node', () => {
  async function idleCluster(ids: readonly string[], latencyMs = 1) {
    const ticks = { count: 0 };
    const cluster = new SimCluster(
      ids,
      { timing: TIMING },
      { latencyMs: () => latencyMs, onTickDelay: () => void ticks.count++ },
    );
    await cluster.startAll();
    await cluster.ready();
    await cluster.createTopic('t', { partitions: 3 });
    await cluster.time.advance(3_000);
    return { cluster, ticks };
  }

  test.each([
    { ids: ['n1'], ticksMax: 12 },
    { ids: ['n1', 'n2', 'n3'], ticksMax: 28 },
  ])('of $ids runs at most $ticksMax of its 100 ticks per second', async ({ ids, ticksMax }) => {
    const { cluster, ticks } = await idleCluster(ids);
    ticks.count = 0;
    await cluster.time.advance(4_000);
    expect(ticks.count / ids.length / 4).toBeLessThanOrEqual(ticksMax);
    expect([...cluster.nodes.values()].flatMap(({ lines }) => lines.filter(({ level }) => level === 'warn'))).toEqual(
      [],
    );
  });

  test.each([3, 13, 23, 33])('finds a peer silent after 20 ticks, if its heartbeats take %i ms', async (latencyMs) => {
    const { cluster } = await idleCluster(['n1', 'n2', 'n3'], latencyMs);
    const { time } = cluster;
    const { received } = NodeHeartbeats.prototype;
    let [lastMs, silentMs] = [0, 0];
    vi.spyOn(NodeHeartbeats.prototype, 'received').mockImplementation(function (this: NodeHeartbeats, peer) {
      if (peer === 'n1') lastMs = time.nowMs;
      received.call(this, peer);
    });
    vi.spyOn(Host.prototype, 'peerSilent').mockImplementation(() => {
      silentMs ||= time.nowMs;
    });
    onTestFinished(() => void vi.restoreAllMocks());
    await time.advance(100);
    cluster.cut.add('n1>n2').add('n1>n3');
    await time.advance(300);
    expect(silentMs - lastMs).toBeGreaterThanOrEqual(190);
    expect(silentMs - lastMs).toBeLessThanOrEqual(200);
  });
});
