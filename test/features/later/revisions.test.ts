/** Due batches that are moved, refused or dead, while leaders fail at each step. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import type { Accepted } from '../../../src/features/later/leader.ts';
import { bucketAt } from '../../../src/features/later/machine/index.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch, LogError, partitionOfKey } from '../../../src/protocol/index.ts';
import { pairwise } from '../../support/pairwise.ts';
import { type Fate, LaterLogs, type Step } from './support/later-logs.ts';

const KEYS = ['ann', 'bob', 'cem', 'dee', 'eve', 'fay'];
const HOUR_MS = 3_600_000;

async function started(): Promise<LaterLogs> {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  return logs;
}

async function settled<T>(logs: LaterLogs, call: Promise<T>): Promise<T> {
  return (await Promise.all([call, logs.time.advance(50)]))[0];
}

/** Values are `key number`. */
function batchOf(values: readonly string[]): Uint8Array {
  const records = values.map((value) => ({ key: Buffer.from(value.split(' ')[0]!), value: Buffer.from(value) }));
  return encodeRecordBatch(records, { nowMs: 1, crc32c });
}

function accept(logs: LaterLogs, values: readonly string[], isByKey: boolean | undefined): Promise<Accepted> {
  return settled(logs, logs.leader.accept(1, { delayMs: 1_000, isByKey }, batchOf(values)));
}

function cancel(logs: LaterLogs, { id, dueMs }: Accepted): Promise<boolean> {
  return settled(logs, logs.leader.cancel(1, id, bucketAt(dueMs)));
}

function expectRouted(logs: LaterLogs, targets: readonly number[], values: readonly string[]): void {
  const partitionOf = (value: string): number => partitionOfKey(Buffer.from(value.split(' ')[0]!), targets.length);
  expect(targets.map((target) => logs.valuesOf(target))).toEqual(
    targets.map((_, partition) => values.filter((value) => partitionOf(value) === partition)),
  );
}

describe('after partitions were added', () => {
  const fates: readonly Fate[] = ['killed before', 'killed after', 'failed before', 'failed after', 'late'];
  const steps: readonly Step[] = ['accept', 'begin-batch', 'append', 'delivered'];
  const cases = steps.flatMap((step) => fates.flatMap((fate) => [1, 2].map((time) => [step, fate, time] as const)));
  test.each(pairwise(cases))(
    'each record reaches its key once and in order when "%s" is %s, at time %i',
    async (step, fate, time) => {
      const logs = await started();
      const lists = [KEYS.map((key) => `${key} 1`), ...KEYS.map((key) => [`${key} 2`]), KEYS.map((key) => `${key} 3`)];
      for (const list of lists) await accept(logs, list, true);
      const targets = logs.grow(4);
      let count = 0;
      logs.fateOf = (current) => (current === step && ++count === time ? fate : 'done');
      await logs.time.advance(3_000);
      logs.elect();
      await logs.time.advance(3_000);
      await logs.arriveLate();
      expectRouted(logs, targets, lists.flat());
    },
  );

  test('an explicit partition stays, and a batch of 0.3.0 follows its key', async () => {
    const logs = await started();
    const values = KEYS.map((key) => `${key} old`);
    await accept(logs, values, undefined);
    const targets = logs.grow(4);
    await logs.time.advance(2_000);
    expectRouted(logs, targets, values);
    const pinned = KEYS.map((key) => `${key} pinned`);
    await accept(logs, pinned, false);
    await logs.time.advance(2_000);
    expect(logs.valuesOf(1).slice(-KEYS.length)).toEqual(pinned);
  });

  test('a list is canceled as a whole, and not once it was moved, whatever the clock of the leader says', async () => {
    const logs = await started();
    const away = KEYS.filter((key) => partitionOfKey(Buffer.from(key), 4) !== 0).map((key) => `${key} 2`);
    const canceled = await accept(
      logs,
      KEYS.map((key) => `${key} 1`),
      true,
    );
    const moved = await accept(logs, away, true);
    const targets = logs.grow(4);
    expect(await cancel(logs, canceled)).toBe(true);
    logs.fateOf = (step) => (step === 'begin-batch' ? 'killed before' : 'done');
    await logs.time.advance(moved.dueMs + 100 - logs.nowMs);
    expect(await cancel(logs, moved)).toBe(false);
    logs.fateOf = () => 'done';
    logs.life.skewMs = -700;
    logs.elect();
    expect(await cancel(logs, moved)).toBe(false);
    await logs.time.advance(3_000);
    expect(await cancel(logs, canceled)).toBe(true);
    expectRouted(logs, targets, away);
  });

  test.each(pairwise(cases))(
    'a record that moved while the clock was ahead is not late when "%s" is %s, at time %i',
    async (step, fate, time) => {
      const logs = await started();
      const away = KEYS.filter((key) => partitionOfKey(Buffer.from(key), 4) !== 0);
      const moved = await accept(logs, away, true);
      const targets = logs.grow(4);
      logs.fateOf = (step) => (step === 'begin-batch' ? 'killed before' : 'done');
      logs.life.skewMs = HOUR_MS;
      await logs.time.advance(2_000);
      let count = 0;
      logs.fateOf = (one) => (one === step && ++count === time ? fate : 'done');
      logs.life.skewMs = 0;
      logs.elect();
      await logs.time.advance(3_000);
      logs.elect();
      await logs.time.advance(3_000);
      await logs.arriveLate();
      expectRouted(logs, targets, away);
      expect(await cancel(logs, moved)).toBe(false);
      logs.life.skewMs = HOUR_MS;
      await logs.time.advance(5_000);
      expectRouted(logs, targets, away);
    },
  );

  test('the wait of a commit follows the records that are moved', async () => {
    const logs = await started();
    const values = KEYS.map((key) => `${key} 1`);
    logs.targets.get(1)!.isFull = true;
    const { delivery } = await settled(logs, logs.leader.commit([{ target: 1, batch: batchOf(values) }], [], 5_000));
    const targets = logs.grow(4);
    logs.targets.get(1)!.isFull = false;
    const checked = delivery.then((result) => {
      expectRouted(logs, targets, values);
      return result;
    });
    expect((await Promise.all([checked, logs.time.advance(6_000)]))[0]).toBe('delivered');
  });
});

test.each([0, 2_000])(
  'commits from a clock that was ahead for %i ms are not late, and reminders wait',
  async (aheadMs) => {
    const logs = await started();
    logs.targets.get(1)!.isFull = true;
    for (const hours of [1, 2, 30]) {
      logs.life.skewMs = hours * HOUR_MS;
      await settled(logs, logs.leader.commit([{ target: 1, batch: batchOf([`ann ${hours}`]) }], []));
      await logs.time.advance(aheadMs);
    }
    await accept(logs, ['reminder'], false);
    logs.life.skewMs = 0;
    await logs.time.advance(3_000);
    logs.targets.get(1)!.isFull = false;
    await logs.time.advance(10_000);
    expect(logs.valuesOf(1)).toEqual(['ann 1', 'ann 2', 'ann 30']);
    logs.life.skewMs = 31 * HOUR_MS;
    await logs.time.advance(3_000);
    expect(logs.valuesOf(1)).toEqual(['ann 1', 'ann 2', 'ann 30', 'reminder']);
  },
);

test('commits from a clock that was slightly ahead keep their order', async () => {
  const logs = await started();
  const values = Array.from({ length: 20 }, (_, at) => `ann ${at}`);
  logs.fateOf = (step) => (step === 'begin-batch' ? 'killed before' : 'done');
  logs.life.skewMs = 3_000;
  for (const value of values) {
    await settled(logs, logs.leader.commit([{ target: 1, batch: batchOf([value]) }], []));
    await logs.time.advance(150);
  }
  logs.fateOf = () => 'done';
  logs.life.skewMs = 0;
  logs.elect();
  await logs.time.advance(1_500);
  expect(logs.valuesOf(1)).toEqual(values);
});

test('commits keep their order while the rounds of a new leader take seconds', async () => {
  const logs = await started();
  const values = Array.from({ length: 100 }, (_, at) => `ann ${at}`);
  logs.readMs = 1_500;
  for (const value of values) {
    await settled(logs, logs.leader.commit([{ target: 1, batch: batchOf([value]) }], []));
    if (value === values[0]) logs.elect();
  }
  await logs.time.advance(20_000);
  expect(logs.valuesOf(1)).toEqual(values);
});

test('a batch that its target refuses permanently is named, and is the only one that resolve drops', async () => {
  const logs = await started();
  logs.targets.get(1)!.bytesMax = 500;
  const atMs = logs.nowMs + 500;
  for (const value of ['a', 'x'.repeat(600), 'b']) void logs.leader.accept(1, { delayMs: 0, atMs }, batchOf([value]));
  await logs.time.advance(2_000);
  expect([logs.leader.needingOperator, logs.leader.stallReason(1)]).toEqual([
    1,
    expect.stringContaining('resolve a --drop'),
  ]);
  expect(await settled(logs, logs.leader.resolve([1], true))).toBe(1);
  logs.elect();
  await logs.time.advance(2_000);
  expect([[...logs.valuesOf(1)].sort(), logs.dropped, logs.leader.stalled]).toEqual([['a', 'b'], 1, 0]);
});

describe('while the request of an earlier leader is still on its way', () => {
  const streamsFull = (): LogError => new LogError('STREAMS_FULL', undefined, { details: { records: '0' } });

  /** The leader's append of a committed batch is delayed in the network. */
  async function withLateAppend(values: readonly string[]): Promise<LaterLogs> {
    const logs = await started();
    logs.fateOf = (step) => (step === 'append' ? 'late' : 'done');
    await settled(logs, logs.leader.commit([{ target: 1, batch: batchOf(values) }], []));
    logs.fateOf = () => 'done';
    return logs;
  }

  test('records that were refused for lack of memory arrive once', async () => {
    const logs = await withLateAppend(['ann', 'bob']);
    logs.targets.get(1)!.refusalOf = streamsFull;
    logs.elect();
    await logs.time.advance(2_000);
    logs.targets.get(1)!.refusalOf = undefined;
    await logs.arriveLate();
    await logs.time.advance(12_000);
    expect(logs.valuesOf(1)).toEqual(['ann', 'bob']);
  });

  test('an operator can drop those that are refused, and the others arrive', async () => {
    const logs = await withLateAppend(['ann', 'bob']);
    logs.targets.get(1)!.refusalOf = ({ batch }) => (Buffer.from(batch).includes('ann') ? streamsFull() : undefined);
    logs.elect();
    await logs.time.advance(2_000);
    expect(await settled(logs, logs.leader.resolve([1], false))).toBe(1);
    expect(await settled(logs, logs.leader.resolve([1], true))).toBe(1);
    // Memory becomes free, and the delayed append arrives before the next one is sent.
    logs.targets.get(1)!.refusalOf = undefined;
    await logs.arriveLate();
    await logs.time.advance(2_000);
    expect([logs.valuesOf(1), logs.dropped, logs.leader.stalled]).toEqual([['bob'], 1, 0]);
  });
});

test('a cancellation that is too late hides no record that is still on its way to the log', async () => {
  for (let leadMs = 1; leadMs <= 12; leadMs += 1) {
    for (let shift = 0; shift < 5; shift += 1) {
      const logs = await started();
      const gone = (await settled(logs, logs.accept(1, 'gone', 0)))!;
      for (let left = shift; left > 0; left -= 1) void logs.accept(2, 'other', HOUR_MS);
      void logs.accept(1, 'second', 50);
      await logs.time.advance(50 - leadMs);
      for (let ms = 0; ms < leadMs; ms += 1) {
        void logs.accept(1, `first ${ms}`, 0);
        void logs.leader.cancel(1, gone.id, bucketAt(gone.dueMs));
        await logs.time.advance(1);
      }
      await logs.time.advance(1_500);
      expect([leadMs, shift, logs.valuesOf(1).length]).toEqual([leadMs, shift, leadMs + 2]);
    }
  }
});

test('canceled records and those of a deleted topic leave the log, also under a leader that accepts nothing', async () => {
  const logs = await started();
  const large = 'x'.repeat(100_000);
  const canceled = (await settled(logs, logs.accept(1, large, 80 * 24 * HOUR_MS)))!;
  await settled(logs, logs.accept(2, large, 80 * 24 * HOUR_MS));
  await settled(logs, logs.accept(1, 'kept', 80 * 24 * HOUR_MS));
  expect(await cancel(logs, canceled)).toBe(true);
  logs.catalog.apply({ kind: 'delete-topic', name: 'b' }, { index: 9, appendTimeMs: 0 });
  logs.elect();
  for (let hours = 0; hours < 48; hours += 6) {
    logs.life.skewMs += 6 * HOUR_MS;
    await logs.time.advance(3_000);
  }
  expect(logs.storedBytes).toBeLessThan(1_000);
  expect([await cancel(logs, canceled), logs.dropped]).toEqual([true, 1]);
  logs.life.skewMs = 81 * 24 * HOUR_MS;
  await logs.time.advance(10_000);
  expect(logs.valuesOf(1)).toEqual(['kept']);
});

test('a list looks only at the buckets that hold records', async () => {
  const logs = await started();
  const list = () => settled(logs, logs.leader.list([1], { dueMs: 0, id: 0 }, { max: 10, bytesMax: 1_000 }));
  await settled(logs, logs.accept(1, 'a', 80 * 24 * HOUR_MS));
  logs.elect();
  expect((await list()).listed).toHaveLength(1);
  await settled(logs, logs.accept(1, 'b', HOUR_MS));
  logs.lookups = 0;
  expect((await list()).listed).toHaveLength(2);
  expect(logs.lookups).toBeLessThan(20);
});
