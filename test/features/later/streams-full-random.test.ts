// @module-tag slow
/** Delivery past refused records and moves under random faults, cancellations and clock jumps. */
import { expect, test } from 'vitest';
import { bucketAt } from '../../../src/features/later/machine/index.ts';
import { decodeRecords, LogError } from '../../../src/protocol/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import { type Fate, LaterLogs } from './support/later-logs.ts';

interface Call {
  readonly values: readonly string[];
  readonly id: number;
  readonly dueMs: number;
  /** `maybe`: a cancellation has no answer. */
  canceled: 'no' | 'maybe' | 'yes';
}

const SEEDS = 24;
/** From this seed on, a partition is added. It gets the keys d and f. */
const FIRST_SEED_WITH_MOVES = 20;
const KEYS = ['ann', 'bob', 'cem', 'dee', 'eve', 'fay'];
const FAULTS: readonly Fate[] = ['killed before', 'killed after', 'failed before', 'failed after', 'late'];

function keyOf(value: string): string {
  return value.split(' ')[0]!;
}

function ignoreLogError(error: unknown): void {
  if (!LogError.is(error)) throw error;
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))('each record arrives once with seed %i', async (seed) => {
  const random = new Prng(seed);
  const hasJumps = seed % 2 === 1;
  const hasMoves = seed >= FIRST_SEED_WITH_MOVES;
  const allKeys = hasMoves ? [...KEYS.slice(2), 'd', 'f'] : KEYS;
  let targets: readonly number[] = [1];
  const logs = new LaterLogs();
  await logs.time.advance(100);
  let refusedKeys: readonly string[] = [];
  logs.targets.get(1)!.refusalOf = ({ batch }) => {
    const keys = decodeRecords(batch).map(({ key }) => Buffer.from(key!).toString());
    const records = keys.flatMap((key, at) => (refusedKeys.includes(key) ? [at] : [])).join();
    return records === '' ? undefined : new LogError('STREAMS_FULL', undefined, { details: { records } });
  };
  let isLeaderLost = false;
  logs.fateOf = (step) => {
    if (hasJumps && random.chance(0.02)) logs.life.skewMs += random.pick([-20_000, -3_000, -800, 5_000]);
    if (!random.chance(step === 'append' ? 0.2 : 0.03)) return 'done';
    const fate = random.pick(FAULTS);
    // Only a leader that is deposed does not learn the outcome of a write to its own log.
    isLeaderLost ||= step !== 'append' || !fate.startsWith('failed');
    return fate;
  };

  const calls: Call[] = [];
  for (let round = 0; round < 150; round += 1) {
    if (round % 20 === 0) refusedKeys = [random.pick(allKeys), ...refusedKeys.slice(0, 1)];
    if (hasMoves && round === 40) targets = logs.grow(2);
    if (hasMoves && round % 10 === 0) logs.refusesMoves = random.chance(0.6);
    const values = Array.from({ length: 1 + random.below(5) / 4 }, (_, at) => `${random.pick(allKeys)} ${round}.${at}`);
    logs
      .acceptKeyed(values, random.below(hasMoves && seed % 3 === 0 ? 70_000 : 3_000), hasMoves || undefined)
      .then(({ id, dueMs }) => calls.push({ values, id, dueMs, canceled: 'no' }), ignoreLogError);
    const call = calls.at(-1 - random.below(20));
    if (call?.canceled === 'no' && random.chance(0.3)) {
      call.canceled = 'maybe';
      logs.leader.cancel(1, call.id, bucketAt(call.dueMs)).then((isCanceled) => {
        call.canceled = isCanceled ? 'yes' : 'no';
      }, ignoreLogError);
    }
    for (let ticks = random.below(8); ticks >= 0; ticks -= 1) {
      await logs.time.advance(100);
      if (isLeaderLost) logs.elect();
      isLeaderLost = false;
    }
    if (random.chance(0.1)) await logs.arriveLate();
  }
  logs.fateOf = () => 'done';
  refusedKeys = [];
  logs.refusesMoves = false;
  logs.life.skewMs = Math.max(0, ...calls.map(({ dueMs }) => dueMs - logs.time.nowMs));
  logs.elect();
  await logs.time.advance(15_000);
  await logs.arriveLate();

  const arrived = targets.flatMap((target) => logs.valuesOf(target));
  for (const target of targets) expect(logs.valuesOf(target)).not.toEqual([]);
  expect(arrived).toEqual([...new Set(arrived)]);
  const valuesOf = (canceled: Call['canceled']): readonly string[] =>
    calls
      .filter((call) => call.canceled === canceled)
      .sort((a, b) => a.dueMs - b.dueMs || a.id - b.id)
      .flatMap(({ values }) => values);
  expect(valuesOf('yes').filter((value) => arrived.includes(value))).toEqual([]);
  const owed = valuesOf('no');
  expect(owed.filter((value) => !arrived.includes(value))).toEqual([]);
  // After the clock has gone back, a new record can be due before one that was delivered.
  for (const key of hasJumps ? [] : allKeys) {
    const isOwed = (value: string): boolean => keyOf(value) === key && owed.includes(value);
    expect(arrived.filter(isOwed)).toEqual(owed.filter(isOwed));
  }
});
