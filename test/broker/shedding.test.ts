/** Which work an overloaded node sheds, in which order, and when it recovers. */
import { expect, test } from 'vitest';
import type { Env } from '../../src/base/env.ts';
import type { Metrics } from '../../src/base/metrics.ts';
import { Shedding, type ShedWork } from '../../src/broker/nodes/shedding.ts';

const ORDER: readonly ShedWork[] = [
  'reads from disk',
  'new subscriptions',
  'appends of clients with low priority',
  'appends',
];

function node() {
  const state = { nowMs: 0, inflight: 0, memory: 0, dominantTopicId: undefined as number | undefined };
  const lines: { message: string; fields: object }[] = [];
  const log = (fields: object, message: string): void => void lines.push({ message, fields });
  const env = { clock: { monotonicMs: () => state.nowMs }, logger: { warn: log, info: log } } as unknown as Env;
  const metrics = { set: () => undefined } as unknown as Metrics;
  const inflightUse = () => ({ fraction: state.inflight, dominantTopicId: state.dominantTopicId });
  const shedding = new Shedding({ env, metrics, inflightUse, memoryShare: () => state.memory });
  const refused = (topicId?: number): string[] =>
    ORDER.filter((work) => {
      try {
        shedding.expect(work, topicId);
        return false;
      } catch (error) {
        expect(error).toMatchObject({ code: 'OVERLOADED', outcome: 'none', details: { retryAfterMs: 1_000 } });
        return true;
      }
    });
  /** Simulates one second of event-loop ticks of that length. */
  const second = (turnMs: number): void => {
    for (const endMs = state.nowMs + 1_000; state.nowMs < endMs;) {
      state.nowMs += turnMs;
      shedding.tick();
    }
  };
  return { state, lines, shedding, refused, second };
}

test('sheds one more kind of work each second, and restores them in reverse order', () => {
  const { refused, second, lines, shedding } = node();
  second(10);
  expect(refused()).toEqual([]);
  for (let steps = 1; steps <= 4; steps += 1) {
    second(125);
    expect(refused()).toEqual(ORDER.slice(0, steps));
  }
  second(125);
  expect(shedding.check()).toMatchObject({ isOk: false, isCounted: false, detail: expect.stringContaining('appends') });
  for (let steps = 3; steps >= 0; steps -= 1) {
    second(10);
    expect(refused()).toEqual(ORDER.slice(0, steps));
  }
  expect(lines).toHaveLength(8);
  expect(lines[0]).toMatchObject({
    fields: { refused: 'reads from disk', causes: [expect.stringContaining('125 ms')] },
  });
});

test('the other topics do not inherit the steps of a stuck topic', () => {
  const { state, refused, second } = node();
  Object.assign(state, { inflight: 1, dominantTopicId: 7 });
  for (const _ of ORDER) second(10);
  expect([refused(7), refused(8)]).toEqual([ORDER, []]);
  second(125);
  expect(refused(8)).toEqual(['reads from disk']);
});

test('a single process pause sheds nothing', () => {
  const { refused, second } = node();
  second(10);
  second(5_000);
  expect(refused()).toEqual([]);
});

test.each([
  { tickMs: 10, expected: [] },
  { tickMs: 125, expected: ['reads from disk'] },
])('a pause in the middle of a step is ignored, after ticks of $tickMs ms', ({ tickMs, expected }) => {
  const { state, shedding, refused } = node();
  for (const ms of [tickMs, tickMs, tickMs, 3_000]) {
    state.nowMs += ms;
    shedding.tick();
  }
  expect(refused()).toEqual(expected);
});

test.each(['inflight', 'memory'] as const)('too much %s is a cause as well', (share) => {
  const { state, refused, second } = node();
  state[share] = 0.81;
  second(10);
  expect(refused()).toEqual(['reads from disk']);
});

test("exempts Kafka's clients, and all others in every other second, unless memory is short", () => {
  const { state, refused, second, shedding } = node();
  const appendForKafka = () => shedding.expect('appends', 1, 'kafka');
  for (let steps = 0; steps < 4; steps++) second(125);
  for (const expected of [[], ORDER, [], ORDER]) {
    appendForKafka();
    second(125);
    expect(refused()).toEqual(expected);
  }
  second(125);
  expect(refused()).toEqual(ORDER);
  state.memory = 0.9;
  for (const expected of [ORDER.slice(0, 1), ORDER, ORDER.slice(0, 3), ORDER]) {
    appendForKafka();
    second(125);
    expect(refused()).toEqual(expected);
  }
  expect(appendForKafka).toThrow('overloaded');
});
