/** Delayed records when processes end, answers are lost and clocks jump, at each step of a delivery. */
import { describe, expect, test } from 'vitest';
import type { Accepted } from '../../../src/features/later/leader.ts';
import {
  encodeLaterCommand,
  isDelivered,
  type LaterCommand,
  LaterMachine,
} from '../../../src/features/later/machine/index.ts';
import { ProducerTable } from '../../../src/partition/state/producer-table.ts';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { type Fate, LaterLogs, type Step, TARGETS } from './support/later-logs.ts';

const FATES: readonly Fate[] = ['killed before', 'killed after', 'failed before', 'failed after', 'late'];
const STEPS: readonly Step[] = ['begin-batch', 'append', 'delivered', 'advance', 'rewind'];
/** Random runs of `npm test`. */
const TRIED = 4;
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** What was accepted. */
interface Sent {
  readonly target: number;
  readonly value: string;
  id?: number;
  dueMs?: number;
  /** 'perhaps': nobody knows. */
  fate: 'comes' | 'never' | 'perhaps';
}

function expectAll(logs: LaterLogs, sent: readonly Sent[], context: string, isInOrder: boolean): void {
  for (const target of TARGETS) {
    const { arrived } = logs.targets.get(target)!;
    const own = new Map(sent.filter((one) => one.target === target).map((one) => [one.value, one]));
    const values = arrived.map(({ value }) => value);
    const doubled = values.filter((value, at) => values.indexOf(value) !== at);
    const lost = [...own.values()].filter(({ fate, value }) => fate === 'comes' && !values.includes(value));
    const undead = values.filter((value) => own.get(value)?.fate === 'never');
    // While they are on their way, a clock may go back.
    const early = arrived.filter(({ value, atMs }) => isInOrder && atMs < (own.get(value)?.dueMs ?? 0));
    const dues = values.flatMap((value) => own.get(value)?.dueMs ?? []);
    const disorder = isInOrder ? dues.filter((dueMs, at) => at > 0 && dueMs < dues[at - 1]!) : [];
    if (doubled.length + lost.length + undead.length + early.length + disorder.length === 0) continue;
    throw new Error(`${context}: ${JSON.stringify({ target, doubled, lost, undead, early, disorder })}`);
  }
}

describe('each record comes once', () => {
  const cases = STEPS.flatMap((step) => FATES.flatMap((fate) => [1, 2].map((time) => [step, fate, time] as const)));
  test.each(cases)('when step "%s" is %s, at time %i', { tags: 'slow' }, async (step, fate, time) => {
    const logs = new LaterLogs();
    await logs.time.advance(100);
    const sent: Sent[] = [];
    const send = async (delays: readonly number[]): Promise<void> => {
      for (const delayMs of delays) {
        const one: Sent = { target: 1, value: `v${sent.length}`, fate: 'perhaps' };
        sent.push(one);
        void logs.accept(1, one.value, delayMs).then((accepted) => {
          if (accepted !== undefined) Object.assign(one, { fate: 'comes', dueMs: accepted.dueMs });
        });
        await logs.time.advance(5);
      }
    };
    await send([50, 2_000, 1_000, 90_000]);
    let count = 0;
    logs.fateOf = (current) => {
      if (current !== step) return 'done';
      count += 1;
      return count === time ? fate : 'done';
    };
    await logs.time.advance(1_500);
    if (step === 'rewind') logs.life.skewMs = -HOUR_MS;
    await logs.time.advance(1_500);
    logs.elect();
    await send([10, 500]);
    await logs.arriveLate();
    await logs.time.advance(8 * MINUTE_MS);
    logs.fateOf = () => 'done';
    logs.elect();
    logs.life.skewMs = 0;
    await logs.time.advance(MINUTE_MS);
    await logs.arriveLate();
    expectAll(logs, sent, `${step} ${fate} ${time}`, step !== 'rewind');
  });

  test('in random runs, with jumping clocks and full topics', { tags: 'slow' }, async () => {
    const first = firstSeed(1, TRIED);
    for (let seed = first; seed < first + amount(TRIED, 200); seed += 1) await random(seed);
  });
});

async function random(seed: number): Promise<void> {
  const random = new Prng(seed);
  const logs = new LaterLogs();
  const sent: Sent[] = [];
  const hasJumps = random.chance(0.5);
  for (let step = 0; step < 60; step += 1) {
    logs.fateOf = () => (random.chance(0.05) ? random.pick(FATES) : 'done');
    const draw = random.next();
    if (draw < 0.6) {
      for (let left = 1 + random.below(4); left > 0; left -= 1) {
        const one: Sent = { target: random.pick(TARGETS), value: `v${sent.length}`, fate: 'perhaps' };
        sent.push(one);
        const delayMs = random.below(random.pick([4, 4, 1_500, 1_500, 3 * MINUTE_MS]));
        void logs.accept(one.target, one.value, delayMs).then((accepted) => {
          if (accepted !== undefined) Object.assign(one, { fate: 'comes', dueMs: accepted.dueMs, id: accepted.id });
        });
      }
    } else if (draw < 0.75) {
      const one = random.pick(sent.filter(({ fate }) => fate === 'comes'));
      if (one !== undefined) {
        one.fate = 'perhaps';
        const settle = (isCancelled: boolean): void => {
          one.fate = isCancelled ? 'never' : 'comes';
        };
        void logs.leader.cancel(one.target, one.id!, Math.floor(one.dueMs! / MINUTE_MS)).then(settle, () => undefined);
      }
    } else if (draw < 0.85) logs.elect();
    else if (draw < 0.9 && hasJumps) {
      logs.life.skewMs = random.pick([0, -HOUR_MS, HOUR_MS, -5_000, 5_000, 3 * MINUTE_MS]);
    } else if (draw < 0.95) {
      const target = logs.targets.get(random.pick(TARGETS))!;
      target.isFull = !target.isFull;
    } else await logs.arriveLate();
    await logs.time.advance(random.chance(0.1) ? random.below(2 * MINUTE_MS) : random.below(400));
  }
  logs.fateOf = () => 'done';
  for (const target of logs.targets.values()) target.isFull = false;
  logs.elect();
  await logs.time.advance(1_000);
  logs.life.skewMs = 2 * HOUR_MS;
  await logs.time.advance(60_000);
  await logs.arriveLate();
  expectAll(logs, sent, `seed ${seed}`, !hasJumps);
}

describe('a batch that the topic may have forgotten', () => {
  test('stops what follows it until an operator decides', async () => {
    const logs = new LaterLogs();
    await logs.time.advance(100);
    for (const value of ['a', 'b', 'c']) void logs.accept(1, value, value === 'a' ? 10 : 500);
    logs.fateOf = (step) => (step === 'append' && logs.valuesOf(1).length === 1 ? 'failed after' : 'done');
    await logs.time.advance(700);
    logs.elect();
    logs.fateOf = () => 'done';
    logs.targets.get(1)!.producers = new ProducerTable();
    await logs.time.advance(20_000);
    expect(logs.leader.stallReason(1)).toContain('it no longer knows what it received');
    expect(logs.leader.stalled).toBe(1);
    const records = await Promise.all([logs.leader.resolve([1], true), logs.time.advance(20_000)]);
    expect(records[0]).toBe(2);
    expect([logs.valuesOf(1), logs.leader.stalled]).toEqual([['a', 'b', 'c'], 0]);
  });
});

test('a record that is still on its way to the log is not passed by one that is due after it', async () => {
  for (let leadMs = 1; leadMs <= 6; leadMs += 1) {
    const logs = new LaterLogs();
    await logs.time.advance(100);
    void logs.accept(1, 'second', 50);
    void logs.accept(2, 'other', 50);
    await logs.time.advance(50 - leadMs);
    void logs.accept(1, 'first', leadMs - 1);
    await logs.time.advance(2_000);
    expect([leadMs, ...logs.valuesOf(1)]).toEqual([leadMs, 'first', 'second']);
  }
});

test('records are accepted again when a clock went back, and was right again before the log had that', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  void logs.accept(1, 'a', 10);
  await logs.time.advance(100);
  logs.fateOf = (step) => (step === 'rewind' ? 'failed before' : 'done');
  logs.life.skewMs = -HOUR_MS;
  await logs.time.advance(1_100);
  logs.life.skewMs = 0;
  await logs.time.advance(1_100);
  void logs.accept(1, 'b', 10);
  await logs.time.advance(1_100);
  expect(logs.valuesOf(1)).toEqual(['a', 'b']);
});

test('a list has what was accepted before it began, also beside an older list that is slow', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const list = () => logs.leader.list([1], { dueMs: 0, id: 0 }, { max: 10, bytesMax: 1_000 });
  void logs.accept(1, 'a', 10 * MINUTE_MS);
  await logs.time.advance(10);
  logs.readMs = 50;
  const older = list();
  void logs.accept(1, 'b', 10 * MINUTE_MS);
  await logs.time.advance(10);
  const newer = list();
  await logs.time.advance(200);
  expect([(await older).listed.length, (await newer).listed.length]).toEqual([1, 2]);
});

test('a batch that was chosen before the clock went back is void, and hides nothing', () => {
  const later = new LaterMachine();
  const apply = (command: LaterCommand): boolean =>
    later.apply(encodeLaterCommand(command), { index: 1, appendTimeMs: 1 });
  const batchId = { target: 1, epoch: 0, sequence: 0 };
  const begin = {
    kind: 'begin-batch',
    ...batchId,
    rewinds: 0,
    offsets: [3],
    records: 1,
    last: { dueMs: 9_000, id: 3 },
  } as const;
  apply({ kind: 'rewind', before: 4, bucket: 0 });
  expect([apply(begin), apply({ kind: 'delivered', ...batchId })]).toEqual([false, false]);
  expect(isDelivered(later.stateOf(1), { dueMs: 5_000, id: 4 })).toBe(false);
  expect(apply({ ...begin, rewinds: 1 })).toBe(true);
});

test('after a long pause everything comes in order, from more minutes than memory holds', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const expected = new Map(TARGETS.map((target) => [target, [] as string[]]));
  for (let minute = 1; minute <= 40; minute += 1) {
    for (const target of TARGETS) {
      for (const value of [`${minute}a`, `${minute}b`]) {
        void logs.accept(target, value, minute * MINUTE_MS);
        expected.get(target)!.push(value);
        await logs.time.advance(2);
      }
    }
  }
  await logs.time.advance(100);
  logs.life.skewMs = HOUR_MS;
  logs.elect();
  await logs.time.advance(20_000);
  for (const target of TARGETS) expect(logs.valuesOf(target)).toEqual(expected.get(target));
});

test('the log is trimmed up to the first record that waits, also one that was accepted by a clock far ahead', {
  tags: 'slow',
}, async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  void logs.accept(1, 'a', 10);
  await logs.time.advance(100);
  logs.life.skewMs = 300 * 24 * HOUR_MS;
  logs.elect();
  await logs.time.advance(100);
  const far = logs.accept(1, 'far', 24 * HOUR_MS);
  await logs.time.advance(100);
  const { id } = (await far)!;
  logs.life.skewMs = 0;
  logs.elect();
  for (let hour = 0; hour < 3; hour += 1) {
    void logs.accept(1, `h${hour}`, 10);
    logs.life.skewMs += HOUR_MS;
    await logs.time.advance(10_000);
  }
  expect([logs.earliest, logs.valuesOf(1)]).toEqual([id, ['a', 'h0', 'h1', 'h2']]);
  logs.life.skewMs = 302 * 24 * HOUR_MS;
  await logs.time.advance(60_000);
  expect(logs.valuesOf(1).at(-1)).toBe('far');
});

test('what waits for days does not keep the log, and can be cancelled', { tags: 'slow' }, async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const waiting = [4, 4, 4, 5].map((days, at) => logs.accept(1, `far ${at}`, days * 24 * HOUR_MS));
  await logs.time.advance(100);
  const [first, second, third] = await Promise.all(waiting);
  const cancel = ({ id, dueMs }: Accepted) => logs.leader.cancel(1, id, Math.floor(dueMs / MINUTE_MS));
  void cancel(first!);
  for (let hour = 0; hour < 3 * 24; hour += 6) {
    // One each time, so that there is always something to trim.
    void logs.accept(2, `${hour}`, 10);
    logs.life.skewMs += 6 * HOUR_MS;
    await logs.time.advance(5_000);
    logs.life.skewMs += 10 * MINUTE_MS;
    await logs.time.advance(5_000);
    if (hour === 36) logs.elect();
  }
  expect(logs.earliest).toBeGreaterThan(third!.id);
  const cancelled = [first, second].map((one) => cancel(one!));
  await logs.time.advance(1_000);
  expect(await Promise.all(cancelled)).toEqual([true, true]);
  logs.elect();
  logs.life.skewMs = 6 * 24 * HOUR_MS;
  await logs.time.advance(60_000);
  expect(logs.valuesOf(1)).toEqual(['far 2', 'far 3']);
});

test('what is due soon stays in the log until it is sent, also if it is older than a day', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  void logs.accept(1, 'far', 5 * 24 * HOUR_MS);
  void logs.accept(1, 'near', 26 * HOUR_MS);
  void logs.accept(2, 'a', 10);
  // Nothing is copied in the first hour of a leader.
  logs.life.skewMs = MINUTE_MS;
  await logs.time.advance(1_000);
  logs.life.skewMs = 26 * HOUR_MS - 90_000;
  void logs.accept(2, 'b', 10);
  await logs.time.advance(70_000);
  logs.elect();
  await logs.time.advance(60_000);
  expect(logs.valuesOf(1)).toEqual(['near']);
});

test('what waits for a deleted topic is dropped and counted', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  for (const delayMs of [500, 2_000, 70_000]) void logs.accept(1, 'x', delayMs);
  void logs.accept(2, 'y', 3_000);
  await logs.time.advance(1_000);
  logs.catalog.apply({ kind: 'delete-topic', name: 'a' }, { index: 9, appendTimeMs: 0 });
  await logs.time.advance(10 * MINUTE_MS);
  expect([logs.valuesOf(1), logs.valuesOf(2), logs.dropped]).toEqual([['x'], ['y'], 2]);
  expect([...logs.machine.targets]).toEqual([2]);
});
