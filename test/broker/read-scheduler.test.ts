/** The share of an event-loop tick that reads may use, and the order of clients. Each read takes 5 ms. */
// @module-tag slow
import { beforeEach, describe, expect, test } from 'vitest';
import type { Env } from '../../src/base/env.ts';
import { ReadScheduler } from '../../src/broker/reads/read-scheduler.ts';
import { SimTime, simEnv } from './support/sim-env.ts';

const WORK_MS = 5;

describe('reads in one event-loop tick', () => {
  let time: SimTime;
  let env: Env;
  let scheduler: ReadScheduler;
  let served: string[];
  /** The longest period in which only reads ran. */
  let longestMs: number;

  beforeEach(() => {
    time = new SimTime();
    env = simEnv(time, 1, []);
    scheduler = new ReadScheduler(env);
    served = [];
    longestMs = 0;
    let beatMs = time.nowMs;
    env.timers.every(1, () => {
      longestMs = Math.max(longestMs, time.nowMs - beatMs);
      beatMs = time.nowMs;
    });
  });

  const work = (client: string): void => {
    time.nowMs += WORK_MS;
    served.push(client);
  };

  test('leave time for other work, and are all served eventually', async () => {
    for (let i = 0; i < 300; i++) void scheduler.run(undefined, () => work('any'));
    await time.advance(10_000);
    expect(served).toHaveLength(300);
    expect(longestMs).toBeGreaterThanOrEqual(WORK_MS);
    expect(longestMs).toBeLessThan(20);
  });

  test('are served round robin by client, however many one client has', async () => {
    for (let i = 0; i < 100; i++) void scheduler.run('greedy', () => work('greedy'));
    void scheduler.run('modest', () => work('modest'));
    await time.advance(10_000);
    expect(served).toHaveLength(101);
    expect(served.indexOf('modest')).toBeLessThan(5);
  });

  test('yield to incoming connections, which are accepted one per tick', async () => {
    const [CONNECTIONS, ACCEPT_MS] = [500, 0.2];
    let accepted = 0;
    let acceptedAtMs = 0;
    const accept = (): void => {
      time.nowMs += ACCEPT_MS;
      scheduler.onAccepted();
      void scheduler.run(undefined, () => work('any'));
      accepted += 1;
      acceptedAtMs = time.nowMs;
      if (accepted < CONNECTIONS) env.timers.after(0, accept);
    };
    const beganMs = time.nowMs;
    accept();
    await time.advance(10_000);
    expect(served).toHaveLength(CONNECTIONS);
    expect(acceptedAtMs - beganMs).toBeLessThan(2 * CONNECTIONS * ACCEPT_MS);
  });

  test('yield to an append that needs several ticks', async () => {
    for (let i = 0; i < 300; i++) void scheduler.run(undefined, () => work('any'));
    let turnsLeft = 10;
    let answeredMs: number | undefined;
    const goOn = (): void => {
      turnsLeft -= 1;
      if (turnsLeft > 0) return void env.timers.after(1, goOn);
      scheduler.onAnswered();
      answeredMs = time.nowMs;
    };
    await time.advance(100);
    const beganMs = time.nowMs;
    scheduler.onAppend();
    goOn();
    await time.advance(10_000);
    expect(answeredMs! - beganMs).toBeLessThan(10 + 3 * WORK_MS);
    expect(served).toHaveLength(300);
  });

  test('continue while an append hangs', async () => {
    scheduler.onAppend();
    for (let i = 0; i < 300; i++) void scheduler.run(undefined, () => work('any'));
    await time.advance(300 * WORK_MS * 6);
    expect(served).toHaveLength(300);
  });

  test('do not pause for an append if none is queued', async () => {
    scheduler.onAppend();
    for (let i = 1; i <= 3; i++) {
      void scheduler.run(undefined, () => work('any'));
      await time.advance(1);
      expect(served).toHaveLength(i);
    }
  });

  test('do not pause longer for an append on a busy machine', async () => {
    scheduler.onAppend();
    void scheduler.run(undefined, () => {
      time.nowMs += 200;
    });
    void scheduler.run(undefined, () => work('any'));
    await time.advance(30);
    expect(served).toHaveLength(1);
  });

  test('of readers that keep up do not wait for appends, and are limited in each tick', async () => {
    const ticks: (() => void)[] = [];
    const timers = { after: () => ({ cancel: () => undefined }), soon: (fn: () => void) => ticks.push(fn) };
    const live = new ReadScheduler({ clock: env.clock, timers: timers as unknown as Env['timers'] });
    live.onAppend();
    const begun: number[] = [];
    for (let n = 0; n < 600; n++) void live.runLive(() => begun.push(n));
    const counts = [begun.length];
    while (ticks.length > 0) {
      ticks.shift()!();
      await time.advance(1);
      counts.push(begun.length);
    }
    expect(counts).toEqual([256, 512, 600, 600]);
    expect(begun).toEqual(begun.toSorted((a, b) => a - b));
  });

  test('continue after one of them fails', async () => {
    const fail = (): never => {
      time.nowMs += 3 * WORK_MS;
      throw new Error('no such offset');
    };
    const failures = [1, 2, 3].map(() => scheduler.run(undefined, fail).catch((error: Error) => error.message));
    await time.advance(1_000);
    expect(await Promise.all(failures)).toEqual(Array(3).fill('no such offset'));
  });
});
