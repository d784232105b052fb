/** Records that are refused for lack of memory for their stream block only their own keys. */
// @module-tag slow
import { expect, test } from 'vitest';
import { bucketAt } from '../../../src/features/later/machine/index.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { decodeRecords, encodeRecordBatch, LogError } from '../../../src/protocol/index.ts';
import { type Fate, LaterLogs, type Step } from './support/later-logs.ts';

/** Target 1 refuses the keys that contain "new", except those in `created`. */
async function full(created: readonly string[] = []): Promise<LaterLogs> {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  logs.targets.get(1)!.refusalOf = ({ batch }) => {
    const keys = decodeRecords(batch).map(({ key }) => Buffer.from(key!).toString());
    const refused = keys.flatMap((key, at) => (key.includes('new') && !created.includes(key) ? [at] : []));
    const details = { records: refused.join() };
    return refused.length === 0 ? undefined : new LogError('STREAMS_FULL', undefined, { details });
  };
  return logs;
}

async function settled<T>(logs: LaterLogs, call: Promise<T>): Promise<T> {
  return (await Promise.all([call, logs.time.advance(100)]))[0];
}

const fates: readonly Fate[] = ['done', 'killed before', 'killed after', 'failed before', 'failed after', 'late'];
const steps: readonly Step[] = ['accept', 'begin-batch', 'append', 'delivered', 'other'];
const cases = steps.flatMap((step) => fates.flatMap((fate) => [1, 2].map((nth) => [step, fate, nth] as const)));

test.each(cases)('other keys pass, each once and in order, when "%s" is %s at time %i', async (step, fate, nth) => {
  const logs = await full();
  const lists = [['ann 1'], ['new 1'], ['bob 1'], ['new 2', 'ann 2'], ['ann 3', 'cem 1'], ['cem 2'], ['bob 2']];
  const atMs = logs.nowMs + 2_000;
  for (const list of lists) await settled(logs, logs.acceptKeyed(list, atMs - logs.nowMs));
  await settled(logs, logs.acceptKeyed(['bob 3'], 62_000));
  let count = 0;
  logs.fateOf = (current) => (current === step && ++count === nth ? fate : 'done');
  await logs.time.advance(4_000);
  logs.fateOf = () => 'done';
  logs.elect();
  await logs.time.advance(62_000);
  const passed = ['ann 1', 'bob 1', 'bob 2', 'bob 3'];
  expect([logs.valuesOf(1), logs.leader.stalled]).toEqual([passed, 1]);
  expect(logs.leader.overdueMs).toBeGreaterThan(60_000);
  logs.targets.get(1)!.refusalOf = undefined;
  await logs.arriveLate();
  await logs.time.advance(7_000);
  expect(logs.valuesOf(1)).toEqual([...passed, 'new 1', 'new 2', 'ann 2', 'ann 3', 'cem 1', 'cem 2']);
  expect([logs.leader.stalled, logs.leader.overdueMs]).toEqual([0, 0]);
});

test.each(['done', 'killed after'] as const)(
  'a batch that has overtaken is not canceled by a leader whose clock is behind, when its append is %s',
  async (fate) => {
    const logs = await full();
    await settled(logs, logs.acceptKeyed(['new 1'], 10));
    const { id, dueMs } = await settled(logs, logs.acceptKeyed(['ann 1'], 1_000));
    logs.fateOf = (step) => (step === 'append' ? fate : 'done');
    await logs.time.advance(1_000);
    logs.life.skewMs = -800;
    logs.elect();
    expect([await settled(logs, logs.leader.cancel(1, id, bucketAt(dueMs))), logs.valuesOf(1)]).toEqual([
      false,
      ['ann 1'],
    ]);
  },
);

test.each(['done', 'killed after'] as const)(
  'nothing overtakes if the clock goes back between choosing a batch and beginning it, when that step is %s',
  async (fate) => {
    const logs = await full();
    await settled(logs, logs.acceptKeyed(['new 1'], 10));
    const { id, dueMs } = await settled(logs, logs.acceptKeyed(['ann 1'], 3_000));
    logs.fateOf = (step) => {
      if (step !== 'begin-batch' || logs.nowMs < dueMs) return 'done';
      logs.life.skewMs = -30_000;
      return fate;
    };
    await logs.time.advance(4_000);
    logs.fateOf = () => 'done';
    if (fate !== 'done') logs.elect();
    await logs.time.advance(2_000);
    const isCanceled = await settled(logs, logs.leader.cancel(1, id, bucketAt(dueMs)));
    await logs.time.advance(40_000);
    expect([isCanceled, logs.valuesOf(1)]).toEqual([true, []]);
  },
);

test('a batch that has overtaken is not canceled when the clock goes back after its bucket was deleted', async () => {
  const logs = await full();
  await settled(logs, logs.acceptKeyed(['new 1'], 10));
  const { id, dueMs } = await settled(logs, logs.acceptKeyed(['ann 1'], 1_000));
  await logs.time.advance(2_000);
  logs.targets.get(1)!.refusalOf = undefined;
  await logs.time.advance(8 * 60_000);
  logs.life.skewMs = -3_600_000;
  await logs.time.advance(2_000);
  const isCanceled = await settled(logs, logs.leader.cancel(1, id, bucketAt(dueMs)));
  expect([isCanceled, logs.valuesOf(1)]).toEqual([false, ['ann 1', 'new 1']]);
});

test('the refused records are listed, and dropping them frees the keys of their lists', async () => {
  const logs = await full();
  for (const list of [['new 1', 'ann 1'], ['ann 2'], ['bob 1']]) await settled(logs, logs.acceptKeyed(list, 10));
  const { listed } = await settled(logs, logs.leader.list([1], { dueMs: 0, id: 0 }, { max: 10, bytesMax: 10_000 }));
  expect([listed.length, logs.leader.stallReason(1)]).toEqual([2, expect.stringContaining('resolve a --drop')]);
  expect(await settled(logs, logs.leader.resolve([1], true))).toBe(1);
  await logs.time.advance(2_000);
  expect([logs.valuesOf(1), logs.dropped, logs.leader.stalled]).toEqual([['bob 1', 'ann 1', 'ann 2'], 1, 0]);
});

test('a refused batch is delivered once its stream exists, although others are still refused', async () => {
  const created: string[] = [];
  const logs = await full(created);
  for (const list of [['new-a 1'], ['new-b 1', 'ann 1'], ['ann 2']]) await settled(logs, logs.acceptKeyed(list, 10));
  await logs.time.advance(7_000);
  created.push('new-b');
  await settled(logs, logs.acceptKeyed(['new-b 2'], 10));
  await logs.time.advance(7_000);
  expect([logs.valuesOf(1), logs.leader.stalled]).toEqual([['new-b 1', 'ann 1', 'ann 2', 'new-b 2'], 1]);
});

test('a refused batch of a later bucket is delivered once its stream exists', async () => {
  const created: string[] = [];
  const logs = await full(created);
  await settled(logs, logs.acceptKeyed(['new-a 1'], 10));
  for (const list of [['new-b 1', 'ann 1'], ['ann 2'], ['new-c 1']])
    await settled(logs, logs.acceptKeyed(list, 61_000));
  await logs.time.advance(130_000);
  expect(logs.valuesOf(1)).toEqual([]);
  created.push('new-b');
  await settled(logs, logs.acceptKeyed(['new-b 2'], 10));
  await logs.time.advance(70_000);
  expect([logs.valuesOf(1), logs.leader.stalled]).toEqual([['new-b 1', 'ann 1', 'ann 2', 'new-b 2'], 1]);
});

test('other records overtake a refused move', async () => {
  const logs = await full();
  logs.targets.get(1)!.isFull = true;
  // The key d will belong to the added partition.
  for (const value of ['d 1', 'b 1', 'd 2']) {
    const record = { key: Buffer.from(value[0]!), value: Buffer.from(value) };
    await settled(
      logs,
      logs.leader.commit([{ target: 1, batch: encodeRecordBatch([record], { nowMs: 1, crc32c }) }], []),
    );
  }
  const targets = logs.grow(2);
  const arrived = () => targets.map((target) => logs.valuesOf(target));
  logs.refusesMoves = true;
  await logs.time.advance(3_000);
  logs.targets.get(1)!.isFull = false;
  await logs.time.advance(12_000);
  expect(arrived()).toEqual([['b 1'], []]);
  logs.refusesMoves = false;
  await logs.time.advance(7_000);
  expect([arrived(), logs.leader.stalled]).toEqual([[['b 1'], ['d 1', 'd 2']], 0]);
});

test('an operator drops the committed records that cannot be moved', async () => {
  const logs = await full();
  logs.targets.get(1)!.isFull = true;
  const records = ['b 1', 'd 1'].map((value) => ({ key: Buffer.from(value[0]!), value: Buffer.from(value) }));
  const parts = [{ target: 1, batch: encodeRecordBatch(records, { nowMs: 1, crc32c }) }];
  const { delivery } = await settled(logs, logs.leader.commit(parts, [], 10_000));
  const targets = logs.grow(2);
  logs.refusesMoves = true;
  logs.targets.get(1)!.isFull = false;
  await logs.time.advance(3_000);
  expect(await settled(logs, logs.leader.resolve([1], true))).toBe(1);
  logs.refusesMoves = false;
  await logs.time.advance(7_000);
  const arrived = targets.map((target) => logs.valuesOf(target));
  expect([await delivery, arrived, logs.dropped, logs.leader.stalled]).toEqual(['dropped', [['b 1'], []], 1, 0]);
});
