/** A topic that is a copy of one in another cluster: its mirror alone writes, and only at the offsets of the source. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Client, LogError, type MirrorMark, utf8 } from '../../src/client/index.ts';
import { readBatchHeader } from '../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const MARK: MirrorMark = { source: 'eu.example:4437', clusterId: 'eu', topicId: 7, epoch: 3 };
let broker: TestBroker;
let client: Client;

beforeAll(async () => {
  broker = await testBroker({ nodes: 3 });
  client = broker.client();
  await client.admin.createTopic({ name: 'source' });
  const source = client.topic('source', utf8);
  for (const value of ['a', 'b', 'c', 'd']) await source.append({ key: value, value });
});
afterAll(() => broker.stop());

/** Batches of one record each, with their offsets. */
async function batches(): Promise<readonly Uint8Array[]> {
  return (await client.topic('source').readBatches()).batches.map(({ bytes }) => bytes);
}

async function codeOf(work: Promise<unknown>): Promise<string> {
  const error: unknown = await work.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  return LogError.is(error) ? error.code : String(error);
}

test('nobody but the mirror writes to it, and everybody may read it', async () => {
  const { admin } = client;
  await admin.createTopic({ name: 'orders', streams: true });
  await admin.ensureQueue({ topic: 'orders', name: 'mails' });
  const orders = client.topic('orders', utf8);
  await orders.append({ key: 'k', value: 'x' });
  await admin.setMirror('orders', MARK);
  const append = (): Promise<unknown> => orders.append({ key: 'k', value: 'x' });
  await eventually(async () => (await codeOf(append())) === 'FORBIDDEN', { what: 'the mark on all nodes' });
  await expect(append()).rejects.toThrow('Topic "orders" is a mirror of eu.example:4437');
  const writes = [
    append(),
    orders.appendLater({ value: 'x' }, { afterMs: 60_000 }),
    client.outbox('shop', { check: () => 'rollback' }).prepare([{ topic: 'orders', value: 'x' }]),
    admin.trim('orders', 0),
    orders.stream('k').delete(),
  ];
  expect(await Promise.all(writes.map(codeOf))).toEqual(writes.map(() => 'FORBIDDEN'));
  const worker = orders.queue('mails').work(() => undefined);
  expect(await codeOf(worker.closed)).toBe('FORBIDDEN');
  expect((await orders.read()).records[0]?.value).toBe('x');
  expect((await admin.describeTopic('orders')).mirror).toEqual(MARK);
  await admin.setMirror('orders', { ...MARK, isPromoted: true });
  expect(await codeOf(admin.setMirror('orders', { ...MARK, epoch: 4 }))).toBe('FORBIDDEN');
  await eventually(async () => (await codeOf(append())) === 'undefined', { what: 'an append after the promotion' });
});

test('a batch is appended at its own offset or not at all, whoever sends it and how often', async () => {
  const { admin } = client;
  await admin.createTopic({ name: 'copy' });
  await admin.setMirror('copy', MARK);
  const copy = client.topic('copy', utf8);
  const [a, b, c, d] = await batches();
  const append = async (batch: Uint8Array, mirrorEpoch: number): Promise<string | number> => {
    // Each has a producer id of its own, as another process would.
    const appender = await copy.batchAppender(0, { mirrorEpoch });
    try {
      return await appender.append(new Uint8Array(batch), readBatchHeader(batch).recordCount);
    } catch (error) {
      return (error as LogError).code;
    } finally {
      appender.close();
    }
  };
  expect(await append(b!, 3)).toBe('OUT_OF_RANGE');
  expect(await append(a!, 3)).toBe(0);
  expect(await append(a!, 3)).toBe('OUT_OF_RANGE');
  expect(await append(b!, 2)).toBe('PRODUCER_FENCED');
  // Two at the same time.
  expect((await Promise.all([append(b!, 3), append(b!, 3)])).sort()).toEqual([1, 'OUT_OF_RANGE']);
  await admin.setMirror('copy', { ...MARK, epoch: 4 });
  expect(await append(c!, 3)).toBe('PRODUCER_FENCED');
  expect(await codeOf(admin.setMirror('copy', MARK))).toBe('PRODUCER_FENCED');
  expect(await append(c!, 4)).toBe(2);
  await admin.setMirror('copy', { ...MARK, epoch: 4, isPromoted: true });
  expect(await append(d!, 4)).toBe('FORBIDDEN');
  const [source, target] = await Promise.all([client.topic('source', utf8).read(), copy.read()]);
  const shown = ({ records }: typeof source) =>
    records.map(({ offset, key, value, timestamp }) => ({ offset, key, value, timestamp }));
  expect(shown(target)).toEqual(shown(source).slice(0, 3));
});

test('retention does not trim it, since trims follow the source', { tags: 'slow' }, async () => {
  const { admin } = client;
  const retention = { maxAgeMs: 60_000 };
  await admin.createTopic({ name: 'kept', retention });
  const kept = client.topic('kept', utf8);
  await kept.append({ value: 'x' });
  await admin.setMirror('kept', MARK);
  await broker.advance(3_600_000);
  expect((await kept.tail()).earliest).toBe(0);
  await admin.trim('kept', 1, 0, { mirrorEpoch: 3 });
  expect((await kept.tail()).earliest).toBe(1);
});
