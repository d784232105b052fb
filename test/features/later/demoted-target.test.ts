// @module-tag slow
import { expect, test } from 'vitest';
import type { Accepted } from '../../../src/features/later/leader.ts';
import { BUCKET_MS, bucketAt, type Due } from '../../../src/features/later/machine/index.ts';
import { copyOf, recordOf } from '../../../src/features/later/records.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch, LogError } from '../../../src/protocol/index.ts';
import { LaterLogs } from './support/later-logs.ts';

test('a demoted target keeps the buckets of its due records, and releases the earlier ones', async () => {
  const logs = new LaterLogs();
  const accepting = Promise.all([logs.acceptKeyed(['dropped'], BUCKET_MS), logs.acceptKeyed(['kept'], 3 * BUCKET_MS)]);
  await logs.time.advance(100);
  const [dropped, kept] = await accepting;
  const command = { kind: 'set-demotion', topicId: logs.catalog.topicOfGroup(1)!.id };
  const demotion = { reason: 'switch', clusterId: 'us' };
  logs.catalog.apply({ ...command, epoch: 1, demotion }, { index: 100, appendTimeMs: 1 });
  await logs.time.advance(2 * BUCKET_MS);
  const canceled = logs.leader.cancel(1, dropped.id, bucketAt(dropped.dueMs));
  await logs.time.advance(10 * BUCKET_MS);
  expect([await canceled, logs.machine.firstBucket, logs.valuesOf(1)]).toEqual([true, bucketAt(kept.dueMs), []]);
  expect([logs.leader.stalled, logs.leader.overdueMs]).toEqual([0, 0]);
  logs.catalog.apply({ ...command, epoch: 2 }, { index: 101, appendTimeMs: 1 });
  await logs.time.advance(2_000);
  expect(logs.valuesOf(1)).toEqual(['kept']);
});

const HOUR_MS = 60 * BUCKET_MS;

async function after<T>(logs: LaterLogs, call: Promise<T>): Promise<T> {
  await logs.time.advance(500);
  return await call;
}

function setDemoted(logs: LaterLogs, isDemoted: boolean): void {
  const command = { kind: 'set-demotion', topicId: logs.catalog.topicOfGroup(1)!.id, epoch: isDemoted ? 1 : 2 };
  const demotion = { reason: 'switch', clusterId: 'us' };
  logs.catalog.apply({ ...command, ...(isDemoted && { demotion }) }, { index: 100, appendTimeMs: 1 });
}

/** Lets time pass in steps of six hours, each with a record for the other target, and with the minutes of a trim. */
async function passHours(logs: LaterLogs, hours: number): Promise<void> {
  for (let hour = 0; hour < hours; hour += 6) {
    await after(logs, logs.accept(2, 'other', 10));
    for (const stepMs of [6 * HOUR_MS, 10 * BUCKET_MS, BUCKET_MS]) {
      logs.life.skewMs += stepMs;
      await logs.time.advance(stepMs === 10 * BUCKET_MS ? 35_000 : 3_000);
    }
  }
}

const cancel = (logs: LaterLogs, { id, dueMs }: Accepted): Promise<boolean> =>
  after(logs, logs.leader.cancel(1, id, bucketAt(dueMs)));

test.each([false, true])(
  'the log is trimmed past the due records of a demoted target, which keep their ids and order (new leader: %s)',
  async (elects) => {
    const logs = new LaterLogs();
    await logs.time.advance(100);
    const accepted: Accepted[] = [];
    for (const [value, minutes] of Object.entries({ last: 9, first: 2, early: 2, late: 2, second: 2 })) {
      accepted.push(await after(logs, logs.acceptKeyed([value], minutes * BUCKET_MS)));
    }
    await after(logs, logs.accept(2, 'beside', 2 * BUCKET_MS));
    const [last, first, early, late, second] = accepted as [Accepted, Accepted, Accepted, Accepted, Accepted];
    expect(await cancel(logs, early)).toBe(true);
    setDemoted(logs, true);
    await passHours(logs, 42);
    const trimmed = logs.earliest;
    expect(trimmed).toBeGreaterThan(second.id);
    if (elects) logs.elect();
    expect(await cancel(logs, late)).toBe(true);
    await passHours(logs, 42);
    expect(logs.earliest).toBeGreaterThan(trimmed);
    if (elects) logs.elect();
    const { listed } = await after(logs, logs.leader.list([1], { dueMs: 0, id: 0 }, { max: 10, bytesMax: 1e6 }));
    const positionOf = ({ id, dueMs }: Due): Due => ({ id, dueMs });
    expect(listed.map(positionOf)).toEqual([first, second, last].map(positionOf));
    setDemoted(logs, false);
    await logs.time.advance(3_000);
    expect(logs.valuesOf(1)).toEqual(['first', 'second', 'last']);
    expect(logs.valuesOf(2).filter((value) => value !== 'other')).toEqual(['beside']);
    expect([logs.valuesOf(2).length, logs.lines]).toEqual([15, []]);
  },
);

test('more due records than one append can copy all arrive after the trim', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const values = Array.from({ length: 7 }, (_, at) => `${at} ${'x'.repeat(100_000)}`);
  for (const value of values) await after(logs, logs.acceptKeyed([value], 2 * BUCKET_MS));
  setDemoted(logs, true);
  await passHours(logs, 42);
  expect(logs.earliest).toBeGreaterThanOrEqual(values.length);
  setDemoted(logs, false);
  await logs.time.advance(3_000);
  expect(logs.valuesOf(1).map((value) => values.indexOf(value))).toEqual([...values.keys()]);
});

test('a record that was canceled during its relocation stays canceled after the trim', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  await after(logs, logs.acceptKeyed(['kept'], 2 * BUCKET_MS));
  const canceled = await after(logs, logs.acceptKeyed(['canceled'], 2 * BUCKET_MS));
  expect(await cancel(logs, canceled)).toBe(true);
  setDemoted(logs, true);
  await passHours(logs, 18);
  const batch = encodeRecordBatch([{ value: Buffer.from('canceled') }], { nowMs: 1, crc32c });
  const record = recordOf({ target: 1, dueMs: canceled.dueMs, batch, isCommitted: false });
  logs.store(copyOf({ ...record, offset: canceled.id }));
  await passHours(logs, 12);
  expect(logs.earliest).toBeGreaterThan(canceled.id + 1);
  logs.elect();
  setDemoted(logs, false);
  await logs.time.advance(3_000);
  expect(logs.valuesOf(1)).toEqual(['kept']);
});

test('a batch of which some records have moved cannot be canceled after the trim', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const keys = [...'abcdefgh'];
  const accepted = await after(logs, logs.acceptKeyed(keys, 5_000, true));
  const [, added] = logs.grow(2);
  const own = logs.targets.get(1)!;
  own.refusalOf = () => new LogError('STORAGE_FULL');
  await logs.time.advance(10_000);
  expect(logs.valuesOf(added!)).not.toEqual([]);
  setDemoted(logs, true);
  await passHours(logs, 42);
  expect(logs.earliest).toBeGreaterThan(accepted.id + 3);
  expect(await cancel(logs, accepted)).toBe(false);
  own.refusalOf = undefined;
  setDemoted(logs, false);
  await logs.time.advance(10_000);
  expect([...logs.valuesOf(1), ...logs.valuesOf(added!)].sort()).toEqual(keys);
});

test('a target that is not demoted still keeps the log for its due records', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  logs.targets.get(1)!.isFull = true;
  await after(logs, logs.acceptKeyed(['stalled'], 10));
  const { id } = await after(logs, logs.acceptKeyed(['behind'], 10));
  await passHours(logs, 36);
  expect(logs.earliest).toBeLessThan(id);
  logs.targets.get(1)!.isFull = false;
  await logs.time.advance(BUCKET_MS);
  expect(logs.valuesOf(1)).toEqual(['stalled', 'behind']);
});

test('a discarded record stays discarded when the leader has cached its bucket since before the trim', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  await after(logs, logs.acceptKeyed(['kept'], BUCKET_MS));
  const { id, dueMs } = await after(logs, logs.acceptKeyed(['discarded'], 2 * BUCKET_MS));
  setDemoted(logs, true);
  await logs.time.advance(4 * BUCKET_MS);
  await after(
    logs,
    logs.leader.discard(1, [bucketAt(dueMs)], (entry) => entry.id === id),
  );
  await passHours(logs, 42);
  expect(logs.earliest).toBeGreaterThan(id + 1);
  setDemoted(logs, false);
  await logs.time.advance(3_000);
  expect([logs.valuesOf(1), logs.lines]).toEqual([['kept'], []]);
});

test('a record stays canceled when outboxes stop the trim between its cancellation and its copy', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  await after(logs, logs.acceptKeyed(['kept'], 2 * BUCKET_MS));
  const canceled = await after(logs, logs.acceptKeyed(['canceled'], 2 * BUCKET_MS));
  expect(await cancel(logs, canceled)).toBe(true);
  const batch = encodeRecordBatch([{ value: Buffer.from('canceled') }], { nowMs: 1, crc32c });
  const record = recordOf({ target: 1, dueMs: canceled.dueMs, batch, isCommitted: false });
  logs.store(copyOf({ ...record, offset: canceled.id }));
  const copyOffset = canceled.id + 2;
  Object.defineProperty(logs.outbox, 'keptFrom', { value: copyOffset });
  setDemoted(logs, true);
  await passHours(logs, 42);
  expect(logs.earliest).toBe(copyOffset);
  logs.elect();
  setDemoted(logs, false);
  await logs.time.advance(3_000);
  expect(logs.valuesOf(1)).toEqual(['kept']);
});

test('a record stays canceled when outboxes begin to need the log between the copy and the trim', async () => {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const kept = `kept ${'x'.repeat(100_000)}`;
  await after(logs, logs.acceptKeyed([kept], 2 * BUCKET_MS));
  const canceled = await after(logs, logs.acceptKeyed(['canceled'], 2 * BUCKET_MS));
  expect(await cancel(logs, canceled)).toBe(true);
  const batch = encodeRecordBatch([{ value: Buffer.from('canceled') }], { nowMs: 1, crc32c });
  const record = recordOf({ target: 1, dueMs: canceled.dueMs, batch, isCommitted: false });
  logs.store(copyOf({ ...record, offset: canceled.id }));
  const copyOffset = canceled.id + 2;
  let isCopied = false;
  const keptFrom = (): number => {
    isCopied ||= logs.storedBytes > 2 * kept.length;
    return isCopied ? copyOffset : Number.POSITIVE_INFINITY;
  };
  Object.defineProperty(logs.outbox, 'keptFrom', { get: keptFrom });
  setDemoted(logs, true);
  await passHours(logs, 48);
  expect(logs.earliest).toBe(copyOffset);
  logs.elect();
  setDemoted(logs, false);
  await logs.time.advance(3_000);
  expect(logs.valuesOf(1).map((value) => value.split(' ')[0])).toEqual(['kept']);
});
