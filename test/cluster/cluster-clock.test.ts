// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { CLOCK_HOLD_MS, ClusterClock } from '../../src/cluster/cluster-clock.ts';
import { append, leaderOf, started, THREE, valuesOn } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';
import { type LogLine, SimTime, simEnv } from '../broker/support/sim-env.ts';

const DAY_MS = 86_400_000;

let time: SimTime;
let lines: LogLine[];
let life: { isOver: boolean; skewMs: number };
let clock: ClusterClock;

beforeEach(() => {
  time = new SimTime();
  lines = [];
  life = { isOver: false, skewMs: 0 };
  const env = simEnv(time, 1, lines, life);
  clock = new ClusterClock(env.clock, env.logger);
});

const told = (...aheadMs: number[]) => {
  for (const [at, ahead] of aheadMs.entries()) clock.learn(`peer ${at}`, time.nowMs + ahead);
};
const warnings = () => lines.filter(({ level }) => level === 'warn').map(({ message }) => message);

describe('the time of a node', () => {
  test.each([
    { what: 'nobody else is known', others: [], skewMs: DAY_MS, aheadMs: DAY_MS },
    { what: 'one of two is wrong', others: [0], skewMs: DAY_MS, aheadMs: DAY_MS },
    { what: 'it is ahead of two', others: [0, 5], skewMs: DAY_MS, aheadMs: 5 },
    { what: 'it is behind two', others: [0, 5], skewMs: -DAY_MS, aheadMs: 0 },
    { what: 'another one is wrong', others: [0, DAY_MS], skewMs: 7, aheadMs: 7 },
    { what: 'two of four agree against two', others: [0, 0, DAY_MS], skewMs: DAY_MS, aheadMs: DAY_MS },
    { what: 'three of five agree', others: [0, 1, 2, DAY_MS], skewMs: DAY_MS, aheadMs: 2 },
    { what: 'all are seconds apart', others: [-4_000, 4_000], skewMs: 9_000, aheadMs: 9_000 },
  ])('when $what', ({ others, skewMs, aheadMs }) => {
    life.skewMs = skewMs;
    told(...others);
    expect(clock.nowMs() - time.nowMs).toBe(aheadMs);
  });

  test('is right in the moment in which its clock jumps, and the jump is reported once, with its end', async () => {
    told(0, 0);
    life.skewMs = 8 * DAY_MS;
    expect(clock.nowMs()).toBe(time.nowMs);
    told(0, 0);
    expect(warnings()).toEqual([expect.stringContaining('differs from those of a majority')]);
    life.skewMs = 0;
    told(0, 0);
    expect(lines.at(-1)!.message).toContain('agrees with the other nodes again');
  });

  test('is not reported to be wrong because time passes between two readings', () => {
    let nowMs = time.nowMs;
    const ticking = { nowMs: () => nowMs++, monotonicMs: () => nowMs };
    const other = new ClusterClock(ticking, simEnv(time, 1, lines, life).logger);
    for (const peer of ['a', 'b']) other.learn(peer, nowMs);
    expect(lines).toEqual([]);
  });

  describe('without a majority', () => {
    // A clock that was set.
    const setMs = 1_000 * DAY_MS;
    const leapMs = setMs + 3_650 * DAY_MS;
    const aheadMs = () => clock.nowMs() - time.nowMs;

    test('ignores a leap by years for an hour', async () => {
      life.skewMs = setMs;
      expect(aheadMs()).toBe(setMs);
      life.skewMs = leapMs;
      expect(aheadMs()).toBe(setMs);
      expect(warnings()).toEqual([expect.stringContaining('leapt ahead by years')]);
      await time.advance(600_000);
      expect(aheadMs()).toBe(setMs);
      life.skewMs = setMs;
      expect(aheadMs()).toBe(setMs);
      life.skewMs = leapMs;
      expect(aheadMs()).toBe(setMs);
      await time.advance(CLOCK_HOLD_MS);
      expect(aheadMs()).toBe(leapMs);
    });

    test('is right at once when a machine was paused for months, or sets its clock after a start', () => {
      life.skewMs = -time.nowMs;
      expect(clock.nowMs()).toBe(0);
      for (const rightMs of [setMs, setMs + 300 * DAY_MS]) {
        life.skewMs = rightMs;
        expect(aheadMs()).toBe(rightMs);
      }
      expect(warnings()).toEqual([]);
    });

    test('continues from the time on which the nodes agreed', async () => {
      life.skewMs = setMs;
      clock.nowMs();
      life.skewMs = leapMs;
      told(leapMs, leapMs);
      expect(aheadMs()).toBe(leapMs);
      await time.advance(2 * 3_600_000);
      clock.learn('peer 0', time.nowMs + leapMs);
      expect(aheadMs()).toBe(leapMs);
    });
  });

  test('ignores nodes that have sent nothing for an hour', async () => {
    told(0, 0);
    await time.advance(2 * 3_600_000);
    life.skewMs = DAY_MS;
    clock.learn('peer 0', time.nowMs);
    expect(clock.nowMs()).toBe(time.nowMs + DAY_MS);
  });
});

describe('the time by which records are removed', () => {
  const aheadMs = () => clock.forRemoval.nowMs() - time.nowMs;

  test('follows a jump ahead an hour later, and a jump back at once', async () => {
    expect(aheadMs()).toBe(0);
    life.skewMs = 8 * DAY_MS;
    expect(aheadMs()).toBe(0);
    await time.advance(CLOCK_HOLD_MS - 1);
    expect(aheadMs()).toBe(0);
    await time.advance(1);
    clock.forRemoval.nowMs();
    expect(aheadMs()).toBe(8 * DAY_MS);
    expect(warnings()).toEqual([expect.stringContaining('jumped ahead')]);
    life.skewMs = 0;
    expect(aheadMs()).toBe(0);
  });

  test('is that of the clock that is behind when two disagree', () => {
    life.skewMs = 8 * DAY_MS;
    told(0);
    expect(aheadMs()).toBe(0);
    life.skewMs = 0;
    told(8 * DAY_MS);
    expect(aheadMs()).toBe(0);
  });
});

describe('a leader whose clock is 8 days ahead', () => {
  afterEach(crashAll);

  test.each([{ nodes: ['n1'] }, { nodes: ['n1', 'n2'] }, { nodes: THREE }])(
    'removes no record that is kept for 7 days, in a cluster of $nodes.length',
    async ({ nodes }) => {
      const cluster = await started(nodes);
      const retention = { maxBytes: undefined, maxAgeMs: 7 * DAY_MS, maxRecords: undefined };
      await cluster.wait(
        cluster.broker('n1').run('createTopic', { name: 't', partitions: 1, replicas: undefined, retention }),
      );
      await cluster.wait(append(cluster, 't', ['a', 'b']));
      await cluster.time.advance(6_000);
      const leader = (await leaderOf(cluster, 't'))!;
      cluster.node(leader).life.skewMs = 8 * DAY_MS;
      await cluster.time.advance(10_000);
      await cluster.wait(append(cluster, 't', ['c']));
      cluster.node(leader).life.skewMs = 0;
      await cluster.time.advance(10_000);
      expect(await valuesOn(cluster, leader, 't')).toEqual(['0:a', '1:b', '2:c']);
    },
  );
});
