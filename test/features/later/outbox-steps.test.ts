/** Transactions of an outbox when processes end and answers are lost, at each step. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch, LogError, type Verdict } from '../../../src/protocol/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { type Fate, LaterLogs, TARGETS } from './support/later-logs.ts';

const FATES: readonly Fate[] = ['killed before', 'killed after', 'failed before', 'failed after'];
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

const partsOf = (value: string) =>
  TARGETS.map((target) => ({
    target,
    batch: encodeRecordBatch([{ value: Buffer.from(value) }], { nowMs: 1, crc32c }),
  }));

/** Undefined: nobody knows the outcome. */
async function outcomeOf<T>(call: Promise<T>): Promise<T | 'refused' | undefined> {
  try {
    return await call;
  } catch (error) {
    if (!LogError.is(error)) throw error;
    return error.code === 'DECIDED' || error.code === 'NOT_FOUND' ? 'refused' : undefined;
  }
}

class Transactions {
  readonly logs = new LaterLogs();
  /** By id: the verdict that was acknowledged. */
  readonly verdicts = new Map<string, Verdict>();
  readonly prepared = new Set<string>();

  prepare(id: string, ref = id): void {
    const transaction = { outbox: 'o', id, ref, records: 2, checkAfterMs: 1_000 };
    void outcomeOf(this.logs.outbox.prepare(transaction, partsOf(id))).then((info) => {
      if (typeof info === 'object') this.prepared.add(id);
    });
  }

  decide(id: string, verdict: Verdict): void {
    void outcomeOf(this.logs.outbox.decide({ outbox: 'o', id }, verdict).then(() => true)).then((isDone) => {
      if (isDone !== true) return;
      expect(this.verdicts.get(id) ?? verdict, `two verdicts for ${id}`).toBe(verdict);
      this.verdicts.set(id, verdict);
    });
  }

  /** What is prepared and open is decided, as its checks say. */
  async end(verdictOf: (ref: string) => Verdict): Promise<void> {
    const { logs } = this;
    logs.fateOf = () => 'done';
    logs.elect();
    for (let rounds = 0; rounds < 8; rounds += 1) {
      await logs.time.advance(3_000);
      for (const { id, ref } of await settled(logs, logs.outbox.takeChecks('o'))) this.decide(id, verdictOf(ref));
      await logs.time.advance(1_000);
    }
    expect(await settled(logs, logs.outbox.list(''))).toEqual([]);
  }

  /** Both topics have the records of each committed transaction once, and no others. */
  expectWhole(context: string): void {
    const [first, second] = TARGETS.map((target) => [...this.logs.valuesOf(target)].sort());
    expect(second, context).toEqual(first);
    expect(new Set(first).size, `${context}: ${first}`).toBe(first!.length);
    for (const [id, verdict] of this.verdicts) {
      expect([id, first!.includes(id)], context).toEqual([id, verdict === 'commit']);
    }
    for (const id of this.prepared) expect(this.verdicts.has(id) || first!.includes(id) || id, context).toBeTruthy();
  }
}

async function settled<T>({ time }: LaterLogs, call: Promise<T>): Promise<T> {
  let isSettled = false;
  const end = (): void => {
    isSettled = true;
  };
  call.then(end, end);
  for (let steps = 0; !isSettled && steps < 1_000; steps += 1) await time.advance(5);
  return await call;
}

describe('the records of a transaction come all or none, each once', () => {
  const steps = ['accept', 'begin-batch', 'append', 'delivered'] as const;
  const cases = steps.flatMap((step) => FATES.flatMap((fate) => [1, 2, 3].map((time) => [step, fate, time] as const)));
  test.each(cases)('when step "%s" is %s, at time %i', async (step, fate, time) => {
    const all = new Transactions();
    const { logs } = all;
    await logs.time.advance(100);
    let count = 0;
    logs.fateOf = (current) => {
      if (current !== step) return 'done';
      count += 1;
      return count === time ? fate : 'done';
    };
    for (const [id, verdict] of [
      ['a', 'commit'],
      ['b', 'rollback'],
      ['c', undefined],
    ] as const) {
      all.prepare(id);
      await logs.time.advance(50);
      if (verdict !== undefined) all.decide(id, verdict);
      await logs.time.advance(50);
    }
    logs.elect();
    await logs.time.advance(50);
    // The sender repeats what had no answer.
    all.decide('a', 'commit');
    all.decide('b', 'rollback');
    await all.end((ref) => (ref === 'b' ? 'rollback' : 'commit'));
    all.expectWhole(`${step} ${fate} ${time}`);
    expect(logs.valuesOf(1).includes('b')).toBe(false);
    for (const id of ['a', 'c']) if (all.prepared.has(id)) expect(logs.valuesOf(1)).toContain(id);
  });

  test('in random runs', async () => {
    const first = firstSeed();
    for (let seed = first; seed < first + amount(10, 300); seed += 1) await random(seed);
  });
});

async function random(seed: number): Promise<void> {
  const random = new Prng(seed);
  const all = new Transactions();
  const { logs } = all;
  const database = new Map<string, Verdict>();
  for (let step = 0; step < 60; step += 1) {
    logs.fateOf = () => (random.chance(0.05) ? random.pick(FATES) : 'done');
    const draw = random.next();
    if (draw < 0.4) {
      const id = `t${database.size}`;
      database.set(id, random.chance(0.7) ? 'commit' : 'rollback');
      all.prepare(id);
    } else if (draw < 0.8 && database.size > 0) {
      const id = random.pick([...database.keys()]);
      if (random.chance(0.2)) all.prepare(id);
      else all.decide(id, database.get(id)!);
    } else if (draw < 0.9) logs.elect();
    else if (draw < 0.95) {
      for (const { id, ref } of await settled(logs, logs.outbox.takeChecks('o'))) all.decide(id, database.get(ref)!);
    }
    await logs.time.advance(random.chance(0.1) ? random.below(2 * MINUTE_MS) : random.below(400));
  }
  await all.end((ref) => database.get(ref)!);
  all.expectWhole(`seed ${seed}`);
  const expected = [...all.prepared].filter((id) => database.get(id) === 'commit');
  expect(logs.valuesOf(1), `seed ${seed}`).toEqual(expect.arrayContaining(expected));
}

test('the first of two verdicts counts', async () => {
  const all = new Transactions();
  const { logs } = all;
  await logs.time.advance(100);
  all.prepare('a');
  const decide = (verdict: Verdict) => logs.outbox.decide({ outbox: 'o', id: 'a' }, verdict).catch((error) => error);
  const answers = [decide('rollback'), decide('commit'), decide('rollback')];
  await logs.time.advance(1_000);
  expect(await Promise.all(answers)).toEqual([undefined, expect.objectContaining({ code: 'DECIDED' }), undefined]);
  expect(logs.valuesOf(1)).toEqual([]);
  all.prepare('a');
  await logs.time.advance(1_000);
  expect(await settled(logs, logs.outbox.list('o'))).toEqual([]);
});

test('an attempt that died before its transaction is not committed with the second one of its ref', async () => {
  const all = new Transactions();
  const { logs } = all;
  await logs.time.advance(100);
  for (const id of ['first', 'second']) all.prepare(id, 'order 7');
  await logs.time.advance(100);
  all.decide('second', 'commit');
  await logs.time.advance(100);
  logs.elect();
  await all.end(() => 'commit');
  expect(logs.valuesOf(1)).toEqual(['second']);
});

test.each([0, 50])('the check of a dead attempt, and its sender %d ms later, commit one of two', async (afterMs) => {
  const all = new Transactions();
  const { logs } = all;
  await logs.time.advance(100);
  for (const id of ['first', 'second']) all.prepare(id, 'order 7');
  await logs.time.advance(100);
  all.decide('first', 'commit');
  await logs.time.advance(afterMs);
  all.decide('second', 'commit');
  await logs.time.advance(100);
  expect([...all.verdicts.keys()]).toEqual(['first', 'second']);
  await all.end(() => 'commit');
  expect(logs.valuesOf(1)).toEqual(['first']);
});

test('an attempt that was committed with another one of its ref can still be committed by its slow sender', async () => {
  const all = new Transactions();
  const { logs } = all;
  await logs.time.advance(100);
  for (const id of ['dead', 'slow']) all.prepare(id, 'order 7');
  await logs.time.advance(100);
  all.decide('dead', 'commit');
  await all.end(() => 'commit');
  await settled(logs, logs.outbox.decide({ outbox: 'o', id: 'slow' }, 'commit'));
  expect(logs.valuesOf(1)).toEqual(['dead']);
});

test.each([HOUR_MS, -HOUR_MS, 365 * 24 * HOUR_MS, -365 * 24 * HOUR_MS])(
  'no transaction that runs is checked when the clock leaps by %d ms',
  async (leapMs) => {
    const all = new Transactions();
    const { logs } = all;
    logs.life.skewMs = 400 * 24 * HOUR_MS;
    await logs.time.advance(100);
    all.prepare('a');
    await logs.time.advance(500);
    logs.life.skewMs += leapMs;
    expect(await settled(logs, logs.outbox.takeChecks('o'))).toEqual([]);
    if (leapMs < 0) logs.elect();
    expect(await settled(logs, logs.outbox.takeChecks('o'))).toEqual([]);
    await logs.time.advance(2_000);
    expect(await settled(logs, logs.outbox.takeChecks('o'))).toMatchObject([{ id: 'a', checks: 1 }]);
  },
);

test('an attempt that begins after the commit of another one, and dies, is not committed by its check', async () => {
  const all = new Transactions();
  const { logs } = all;
  await logs.time.advance(100);
  for (const id of ['first', 'second']) {
    all.prepare(id, 'order 7');
    await logs.time.advance(100);
    if (id === 'first') all.decide(id, 'commit');
    await logs.time.advance(100);
  }
  logs.elect();
  await all.end(() => 'commit');
  expect(logs.valuesOf(1)).toEqual(['first']);
});

test('the time of a transaction begins when its sender gets the answer', async () => {
  const all = new Transactions();
  const { logs } = all;
  await logs.time.advance(100);
  all.prepare('a');
  await logs.time.advance(900);
  all.prepare('a');
  await logs.time.advance(900);
  expect(await settled(logs, logs.outbox.takeChecks('o'))).toEqual([]);
});

test('of several attempts with one ref that all died, one is committed', async () => {
  const all = new Transactions();
  const { logs } = all;
  await logs.time.advance(100);
  for (const id of ['b', 'a', 'c']) {
    all.prepare(id, 'order 7');
    await logs.time.advance(100);
  }
  await logs.time.advance(2_000);
  const [first, ...others] = await settled(logs, logs.outbox.takeChecks('o'));
  logs.elect();
  const again = await settled(logs, logs.outbox.takeChecks('o'));
  expect([first?.id, others, again.map(({ id }) => id)]).toEqual(['b', [], ['b']]);
  await all.end(() => 'commit');
  expect(logs.valuesOf(1)).toEqual(['b']);
});

test('the log keeps the first transaction that it gets', async () => {
  const all = new Transactions();
  const { logs } = all;
  void logs.accept(1, 'later', 10);
  await logs.time.advance(100);
  all.prepare('a');
  await logs.time.advance(100);
  logs.life.skewMs = 3 * HOUR_MS;
  await logs.time.advance(10_000);
  all.decide('a', 'commit');
  await logs.time.advance(1_000);
  expect(logs.valuesOf(1)).toEqual(['later', 'a']);
});

test('a transaction that nobody decides stays, and the log is trimmed behind it', async () => {
  const all = new Transactions();
  const { logs } = all;
  await logs.time.advance(100);
  all.prepare('old');
  await logs.time.advance(100);
  for (let day = 0; day < 4; day += 1) {
    for (let at = 0; at < 40; at += 1) {
      const id = `d${day}-${at}`;
      all.prepare(id);
      await logs.time.advance(10);
      all.decide(id, 'commit');
      await logs.time.advance(10);
    }
    for (let hour = 0; hour < 24; hour += 8) {
      logs.life.skewMs += 8 * HOUR_MS;
      logs.outbox.tick();
      void logs.accept(1, `${day} ${hour}`, 10);
      await logs.time.advance(2_000);
    }
    if (day === 2) logs.elect();
  }
  expect(logs.earliest).toBeGreaterThan(200);
  await all.end(() => 'commit');
  expect(logs.valuesOf(2).filter((value) => value === 'old')).toEqual(['old']);
});
