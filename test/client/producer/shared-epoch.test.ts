/** Two new producers with one id and epoch have both found the epoch unused. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { Connection } from '../../../src/client/connection/connection.ts';
import { LogError, type NewRecord, type ProducerOptions, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { outcomeOf } from '../support/setup.ts';

async function setUp(isCompacted = false) {
  const broker = await testBroker({ nodes: 3 });
  onTestFinished(async () => {
    await broker.stop();
    vi.restoreAllMocks();
  });
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders', ...(isCompacted && { compaction: {} }) });
  const topic = client.topic('orders', utf8);
  vi.spyOn(Topics.prototype, 'checkReplay').mockResolvedValue({});
  return {
    broker,
    client,
    send: (records: readonly NewRecord<string, string>[], options: ProducerOptions = {}) => {
      const producer = topic.producer({ id: 'import', epoch: 1, ...options });
      return Promise.all(records.map((record) => producer.send(record)));
    },
    stored: async () => (await topic.read()).records.map(({ value }) => value),
  };
}

const recordsOf = (values: string) => [...values].map((value) => ({ value }));

/** The producer learns nothing about its next append, which succeeds. */
function loseNextAck(before: () => Promise<unknown> = async () => {}): void {
  const { append } = Connection.prototype;
  const spy = vi.spyOn(Connection.prototype, 'append');
  spy.mockImplementation(function (this: Connection, message, batch, { onNack }) {
    spy.mockRestore();
    const onAck = () => void before().then(() => onNack(new LogError('TIMEOUT', 'Lost.', { outcome: 'unknown' })));
    append.call(this, message, batch, { onAck, onNack });
  });
}

test.each([
  ['a', 'x', 10],
  ['ab', 'x', 10],
  ['a', 'xy', 10],
  ['ab', 'xy', 1],
  ['abcdefg', 'x', 1],
])('after %s, the other records %s are refused (batches of %i)', async (first, second, maxBatchRecords) => {
  const { send, stored } = await setUp();
  await send(recordsOf(first), { maxBatchRecords });
  expect(await outcomeOf(send(recordsOf(second)))).toBe('PRODUCER_FENCED unknown');
  expect(await stored()).toEqual([...first]);
});

test.each([
  [false, undefined],
  [false, 'gzip'],
  [true, undefined],
  [true, 'gzip'],
] as const)('a retry succeeds; compacted: %s, compression: %s', async (isCompacted, compression) => {
  const { send, stored } = await setUp(isCompacted);
  const records = [
    { key: 'a', value: 'text '.repeat(5_000) },
    { key: 'b', value: '', isNull: true },
    { key: 'c', value: '', isNull: false },
  ];
  loseNextAck();
  const acks = await send(records, compression && { compression });
  expect(acks).toMatchObject([0, 1, 2].map((offset) => ({ offset, duplicate: true })));
  expect(await stored()).toHaveLength(3);
});

test('a retry succeeds although later batches were acknowledged first', async () => {
  const { broker, send, stored } = await setUp();
  loseNextAck(() => broker.advance(1_000));
  const acks = await send(recordsOf('abcdefghijkl'), { maxBatchRecords: 1 });
  expect(acks[0]).toMatchObject({ offset: 0, duplicate: true });
  expect(await stored()).toEqual([...'abcdefghijkl']);
});

test('a duplicate whose original was removed has an unknown outcome', async () => {
  const { client, send } = await setUp();
  loseNextAck(() => client.admin.run('trim', { topic: 'orders', partition: 0, before: 1 }));
  expect(await outcomeOf(send(recordsOf('a')))).toBe('SEQUENCE_GAP unknown');
});
