/** Who is ticked when. */
import { describe, expect, test } from 'vitest';
import { type Ticked, TickRates } from '../../src/node/tick-rates.ts';

const HEARTBEAT_TICKS = 4;

/** Counts its calls, and the ticks it was told of. */
class Counter implements Ticked {
  calls = 0;
  ticks = 0;

  tick(ticks = 1): void {
    this.calls += 1;
    this.ticks += ticks;
  }
}

function passing(paces: Pick<TickRates<Ticked>, 'tick'>, ticks: number): void {
  for (let tick = 0; tick < ticks; tick += 1) paces.tick();
}

describe('paces', () => {
  test('time passes equally with ticks and with heartbeats, and not at all for quiescent groups', () => {
    const paces = new TickRates<Counter>(HEARTBEAT_TICKS);
    const [each, beats, resting] = [new Counter(), new Counter(), new Counter()];
    paces.set(each, 'ticks');
    paces.set(beats, 'heartbeats');
    paces.set(resting, 'none');
    passing(paces, 40);
    expect(each).toMatchObject({ calls: 40, ticks: 40 });
    expect(beats).toMatchObject({ calls: 10, ticks: 40 });
    expect(resting.calls).toBe(0);
    expect(paces.awake).toBe(2);
  });

  test.each([
    { leaders: 25, calls: 40 },
    { leaders: 50, calls: 20 },
    { leaders: 1_000, calls: 10 },
  ])('each of $leaders leaders is ticked $calls times in 40 heartbeats, and loses no time', ({ leaders, calls }) => {
    const paces = new TickRates<Counter>(HEARTBEAT_TICKS);
    const counters = Array.from({ length: leaders }, () => new Counter());
    for (const counter of counters) paces.set(counter, 'heartbeats');
    expect(paces.isCrowded).toBe(leaders > 25);
    passing(paces, HEARTBEAT_TICKS);
    expect(counters.filter((counter) => counter.calls > 0)).toHaveLength((leaders * calls) / 40);
    passing(paces, 39 * HEARTBEAT_TICKS);
    expect(new Set(counters.map((counter) => counter.calls))).toEqual(new Set([calls]));
    expect(Math.min(...counters.map(({ ticks }) => ticks))).toBeGreaterThanOrEqual(37 * HEARTBEAT_TICKS);
    expect(Math.max(...counters.map(({ ticks }) => ticks))).toBe(40 * HEARTBEAT_TICKS);
  });

  test('all leaders of a crowded node are ticked at the next heartbeat on request, and then take turns again', () => {
    const paces = new TickRates<Counter>(HEARTBEAT_TICKS);
    const counters = Array.from({ length: 100 }, () => new Counter());
    for (const counter of counters) paces.set(counter, 'heartbeats');
    paces.skipTurns();
    passing(paces, HEARTBEAT_TICKS);
    expect(new Set(counters.map(({ calls }) => calls))).toEqual(new Set([1]));
    passing(paces, 4 * HEARTBEAT_TICKS);
    expect(new Set(counters.map(({ calls }) => calls))).toEqual(new Set([2]));
  });

  test('no leader waits for over four heartbeats, while others come and go', () => {
    const paces = new TickRates<Ticked>(HEARTBEAT_TICKS, 2);
    let longest = 0;
    const leaders = Array.from({ length: 9 }, () => ({ tick: (ticks = 1) => (longest = Math.max(longest, ticks)) }));
    paces.set(leaders[0]!, 'heartbeats');
    for (let step = 0; step < 300; step += 1) {
      const count = 1 + ((step * step) % 7);
      for (const leader of leaders.slice(1, count)) paces.set(leader, 'heartbeats');
      passing(paces, 1 + (step % 23));
      for (const leader of leaders.slice(1)) paces.set(leader, 'none');
    }
    expect(longest).toBe(4 * HEARTBEAT_TICKS);
  });

  test('the last tick rate counts', () => {
    const paces = new TickRates<Counter>(HEARTBEAT_TICKS);
    const counter = new Counter();
    for (const pace of ['ticks', 'heartbeats', 'ticks', 'none', 'heartbeats'] as const) paces.set(counter, pace);
    passing(paces, 8);
    expect(counter).toMatchObject({ calls: 2, ticks: 8 });
    paces.set(counter, 'none');
    passing(paces, 8);
    expect(counter.calls).toBe(2);
    expect(paces.awake).toBe(0);
  });

  test('all heartbeats come in the same tick, whose phase is 0', () => {
    const paces = new TickRates<Ticked>(HEARTBEAT_TICKS);
    const phases: number[] = [];
    paces.tick();
    for (let at = 0; at < 3; at += 1) {
      paces.set({ tick: () => void phases.push(paces.phase) }, 'heartbeats');
      paces.tick();
    }
    passing(paces, 4);
    expect(phases).toEqual([0, 0, 0, 0, 0, 0]);
  });
});
