/** A repeated commit reports what became of its records, also under another leader or after a slow delivery. */
// @module-tag slow
import { expect, test } from 'vitest';
import { crc32c } from '../../../src/partition/index.ts';
import { type Delivery, decodeRecords, encodeRecordBatch, LogError } from '../../../src/protocol/index.ts';
import { LaterLogs, TARGETS } from './support/later-logs.ts';

const TRANSACTION = { outbox: 'o', id: 't' };
const [FIRST, SECOND] = TARGETS;

async function after<T>(logs: LaterLogs, ms: number, call: Promise<T>): Promise<T> {
  await logs.time.advance(ms);
  return await call;
}

/** Commits two records for each target. @param arrange Runs before the commit. */
async function committed(arrange?: (logs: LaterLogs) => void): Promise<LaterLogs> {
  const logs = new LaterLogs();
  await logs.time.advance(100);
  const records = ['a', 'b'].map((text) => ({ key: Buffer.from(text), value: Buffer.from(text) }));
  const parts = TARGETS.map((target) => ({ target, batch: encodeRecordBatch(records, { nowMs: 1, crc32c }) }));
  await after(logs, 200, logs.outbox.prepare({ ...TRANSACTION, ref: 't', records: 4, checkAfterMs: 1_000 }, parts));
  arrange?.(logs);
  await after(logs, 500, logs.outbox.decide(TRANSACTION, 'commit'));
  return logs;
}

const deliveryIn = (logs: LaterLogs): Promise<Delivery> => after(logs, 1_200, logs.outbox.delivery(TRANSACTION, 1_000));

const setFull = (logs: LaterLogs, isFull: boolean): void => {
  logs.targets.get(SECOND)!.isFull = isFull;
};

test('a new leader reports records that its predecessor has delivered', async () => {
  const logs = await committed();
  logs.elect();
  expect(await deliveryIn(logs)).toBe('delivered');
});

test('a new leader waits for records that have not arrived, and never reports them early', async () => {
  const logs = await committed((own) => setFull(own, true));
  logs.elect();
  expect(await deliveryIn(logs)).toBe('pending');
  expect([logs.valuesOf(FIRST), logs.valuesOf(SECOND)]).toEqual([['a', 'b'], []]);
  const waiting = logs.outbox.delivery(TRANSACTION, 20_000).then((result) => [result, logs.valuesOf(SECOND)]);
  setFull(logs, false);
  expect(await after(logs, 20_000, waiting)).toEqual(['delivered', ['a', 'b']]);
});

test('a delivery that took over ten seconds is reported', async () => {
  const logs = await committed((own) => setFull(own, true));
  await logs.time.advance(15_000);
  setFull(logs, false);
  await logs.time.advance(15_000);
  expect(await deliveryIn(logs)).toBe('delivered');
});

test.each([[['b']], [['a', 'b']]])('a new leader reports that the records %j were dropped', async (closed) => {
  const logs = await committed((own) => {
    own.targets.get(FIRST)!.refusalOf = ({ batch }) => {
      const refused = decodeRecords(batch).flatMap(({ key }, at) =>
        closed.includes(`${Buffer.from(key!)}`) ? at : [],
      );
      return refused.length === 0
        ? undefined
        : new LogError('CLOSED_STREAM', undefined, { details: { records: refused.join(',') } });
    };
  });
  await logs.time.advance(2_000);
  expect(logs.dropped).toBe(closed.length);
  logs.elect();
  expect(await deliveryIn(logs)).toBe('dropped');
});

test('once the bucket of the records is deleted, a new leader claims nothing', async () => {
  const logs = await committed();
  await logs.time.advance(8 * 60_000);
  logs.elect();
  expect(await deliveryIn(logs)).toBe('pending');
});
