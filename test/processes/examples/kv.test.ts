/** docs/examples/kv.mjs: all calls look as if one followed the other on a single map, while nodes are killed. */
import { execFile } from 'node:child_process';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LogError } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

interface ReplicatedMap {
  get(key: string): Promise<number | undefined>;
  set(key: string, value: number): Promise<void>;
  compareAndSet(key: string, expected: number | undefined, value: number): Promise<boolean>;
}

type Value = number | undefined;

interface Call {
  readonly began: number;
  /** Infinity: it may have happened, or may still happen. */
  readonly ended: number;
  /** The state after the call; 'no': a map with this value would have answered otherwise. */
  readonly apply: (value: Value) => Value | 'no';
}

const EXAMPLE = resolve('docs/examples/kv.mjs');
const KEYS = ['a', 'b', 'c'];
const KILLS = 3;
/** Two kills or restarts. */
const CALLS_BETWEEN = 60;

/** Whether the calls of one key have an order, each between its beginning and its end, that explains all answers. */
function isLinearizable(calls: readonly Call[]): boolean {
  const sorted = [...calls].sort((a, b) => a.began - b.began);
  const visited = new Set<string>();
  /** All calls before `first` are done, and those in `later`. */
  const search = (first: number, later: ReadonlySet<number>, value: Value): boolean => {
    const state = `${first}/${[...later].sort((a, b) => a - b).join()}/${value}`;
    if (visited.has(state)) return false;
    visited.add(state);
    const next: number[] = [];
    let deadline = Number.POSITIVE_INFINITY;
    for (let at = first; at < sorted.length && sorted[at]!.began < deadline; at++) {
      if (later.has(at)) continue;
      next.push(at);
      deadline = Math.min(deadline, sorted[at]!.ended);
    }
    if (deadline === Number.POSITIVE_INFINITY) return true;
    return next.some((at) => {
      const after = sorted[at]!.apply(value);
      if (after === 'no') return false;
      const done = new Set(later).add(at);
      let end = first;
      while (done.delete(end)) end += 1;
      return search(end, done, after);
    });
  };
  return search(0, new Set(), undefined);
}

let broker: TestBroker;
beforeAll(async () => {
  broker = await testBroker({ nodes: 3 });
});
afterAll(() => broker.stop());

test('the check finds a value that was read too late, and a comparison that two have won', () => {
  const set = (began: number, ended: number, to: number): Call => ({ began, ended, apply: () => to });
  const get = (began: number, ended: number, is: Value): Call => ({
    began,
    ended,
    apply: (value) => (value === is ? value : 'no'),
  });
  const swap = (began: number, ended: number, from: Value, to: number): Call => ({
    began,
    ended,
    apply: (value) => (value === from ? to : 'no'),
  });
  expect(isLinearizable([set(1, 4, 1), get(2, 3, undefined), get(5, 6, 1)])).toBe(true);
  expect(isLinearizable([set(1, 2, 1), get(3, 4, undefined)])).toBe(false);
  expect(isLinearizable([set(1, Number.POSITIVE_INFINITY, 1), get(3, 4, undefined), get(5, 6, 1)])).toBe(true);
  expect(isLinearizable([set(1, Number.POSITIVE_INFINITY, 1), get(3, 4, 1), get(5, 6, undefined)])).toBe(false);
  expect(isLinearizable([swap(1, 4, undefined, 1), swap(2, 3, undefined, 2)])).toBe(false);
});

test('is linearizable while leaders are killed', async () => {
  const { replicatedMap } = await import(EXAMPLE);
  const histories = new Map<string, Call[]>(KEYS.map((key) => [key, []]));
  let time = 0;
  let lastValue = 0;
  let isOver = false;

  /** @param apply The effect, given the answer; without one, the call may have had its effect or not. */
  async function record<T>(key: string, call: () => Promise<T>, apply: (value: Value, answer?: T) => Value | 'no') {
    const began = time++;
    const add = (ended: number, answer?: T) =>
      histories.get(key)!.push({ began, ended, apply: (value) => apply(value, answer) });
    try {
      const answer = await call();
      add(time++, answer);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (error.outcome === 'unknown') add(Number.POSITIVE_INFINITY);
    }
  }

  async function work(map: ReplicatedMap, worker: number): Promise<void> {
    for (let turn = worker; !isOver; turn++) {
      const key = KEYS[turn % KEYS.length]!;
      const value = ++lastValue;
      let seen: Value;
      await record(
        key,
        async () => {
          seen = await map.get(key);
          return { seen };
        },
        (present, answer) => (answer === undefined || present === answer.seen ? present : 'no'),
      );
      if (turn % 4 === 0)
        await record(
          key,
          () => map.set(key, value),
          () => value,
        );
      else {
        await record(
          key,
          () => map.compareAndSet(key, seen, value),
          (present, isSet = present === seen) => {
            if (isSet !== (present === seen)) return 'no';
            return isSet ? value : present;
          },
        );
      }
      await sleep(5);
    }
  }

  const more = (): Promise<unknown> => {
    const enough = time + CALLS_BETWEEN * 2;
    return eventually(() => time >= enough, { what: 'more calls' });
  };
  const maps: ReplicatedMap[] = await Promise.all([1, 2, 3, 4].map(() => replicatedMap(broker.client(), 'map')));
  const workers = Promise.all(maps.map(work));
  try {
    for (let kill = 0; kill < KILLS; kill++) {
      await more();
      await broker.kill('leader', 'map');
      await more();
      await broker.restart();
    }
  } finally {
    isOver = true;
    await workers;
  }
  for (const [key, calls] of histories) {
    expect(calls.length, `calls of ${key}`).toBeGreaterThan(20);
    expect(isLinearizable(calls), `key ${key}`).toBe(true);
  }
});

test('processes that run at the same time count each run once', async () => {
  await using other = await testBroker({ listen: true });
  const env = { ...process.env, LOGDRIVE_SERVER: other.url };
  const runs = [1, 2].map(() => promisify(execFile)(process.execPath, [EXAMPLE], { env }));
  const lines = (await Promise.all(runs)).map(({ stdout }) => stdout);
  expect(lines.sort()).toEqual(['run 1\n', 'run 2\n']);
});
