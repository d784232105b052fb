/** `kafka.afterAbort`: which producers continue in their epoch after an abort, and what still ends that epoch. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { startNode } from '../support/connect.ts';
import { Transactional } from '../support/transactional.ts';
import { begin, CONFIG, PORTS } from './scene.ts';

const CONTINUE = { kafka: { transactions: true, afterAbort: 'continue' } } as const;
const GROUP = { groupId: 'billing' };
const warningsIn = (log: string): string[] =>
  log.split('\n').filter((line) => /without a new epoch|afterAbort/.test(line));

describe.each(PORTS)('on the %s port', (port) => {
  test('a producer commits after its aborts, and no delayed batch enters a later transaction', async () => {
    const { producer, stored } = await begin(port, CONTINUE);
    for (const round of [0, 1]) {
      await producer.write('orders', ['aborted']);
      expect([await producer.sendOffset(GROUP, 'input', 9), await producer.end(false)]).toEqual([0, 0]);
      await producer.write('orders', [`kept ${round}`]);
      const copy = await producer.send('orders', ['aborted'], { sequence: 2 * round });
      const unadded = await producer.send('input', ['aborted'], { sequence: 0 });
      expect([copy.errorCode, unadded.errorCode]).toEqual([
        CODES.OUT_OF_ORDER_SEQUENCE_NUMBER,
        CODES.INVALID_TXN_STATE,
      ]);
      expect([await producer.sendOffset(GROUP, 'input', round), await producer.end(true)]).toEqual([0, 0]);
    }
    expect(await stored()).toEqual(['kept 0', 'kept 1']);
  });

  test('a batch with a used number is a repeat only if it has the same records', async () => {
    const { producer, stored } = await begin(port, CONTINUE);
    expect([await producer.open(), await producer.end(false)]).toEqual([0, 0]);
    await producer.write('orders', [{ value: 'first', timestampMs: 1_000 }]);
    const retry = await producer.send('orders', [{ value: 'first', timestampMs: 2_000 }], { sequence: 0 });
    const other = await producer.send('orders', ['other'], { sequence: 0 });
    expect([retry.errorCode, other.errorCode]).toEqual([0, CODES.OUT_OF_ORDER_SEQUENCE_NUMBER]);
    expect([await producer.end(true), await stored()]).toEqual([0, ['first']]);
  });

  test('a delayed abort cannot cut a transaction in two', async () => {
    const { producer, connect, stored } = await begin(port, CONTINUE);
    const abandoned = producer.wire;
    await producer.write('orders', ['aborted']);
    producer.wire = await connect();
    expect(await producer.end(false)).toBe(0);
    await producer.write('orders', ['first half']);
    expect(await producer.end(false, abandoned)).toBe(0);
    expect([await producer.open(), await producer.end(true)]).toEqual([
      CODES.UNKNOWN_PRODUCER_ID,
      CODES.INVALID_TXN_STATE,
    ]);
    expect(await stored()).toEqual([]);
  });
});

test('an abort that overtakes the first addition of its epoch ends that epoch', async () => {
  const { producer } = await begin('ordinary', CONTINUE);
  expect([await producer.end(false), await producer.open()]).toEqual([0, CODES.UNKNOWN_PRODUCER_ID]);
});

test('a producer continues on the connection of an earlier transaction', async () => {
  const { producer, connect, stored } = await begin('ordinary', CONTINUE);
  const earlier = producer.wire;
  await producer.write('orders', ['first']);
  expect(await producer.end(true)).toBe(0);
  producer.wire = await connect();
  await producer.write('orders', ['aborted']);
  expect(await producer.end(false)).toBe(0);
  producer.wire = earlier;
  await producer.write('orders', ['second']);
  expect([await producer.end(true), await stored()]).toEqual([0, ['first', 'second']]);
});

test.each(['orders', 'input'])('an abort ends an epoch that has used the deleted topic %s', async (topic) => {
  const { client, producer } = await begin('ordinary', CONTINUE);
  await producer.write('orders', ['kept']);
  expect([await producer.sendOffset(GROUP, 'input', 1), await producer.end(true)]).toEqual([0, 0]);
  await client.admin.deleteTopic(topic);
  await client.admin.createTopic({ name: topic });
  expect([await producer.open(), await producer.end(false)]).toEqual([0, 0]);
  expect(await producer.open()).toBe(CODES.UNKNOWN_PRODUCER_ID);
});

test('a topic that is recreated after an abort takes no batch of that epoch', async () => {
  const { client, producer, stored } = await begin('ordinary', CONTINUE);
  await producer.write('orders', ['aborted']);
  expect(await producer.end(false)).toBe(0);
  await client.admin.deleteTopic('orders');
  await client.admin.createTopic({ name: 'orders' });
  expect(await producer.open()).toBe(0);
  expect(await producer.send('orders', ['aborted'], { sequence: 0 })).toMatchObject({
    errorCode: CODES.INVALID_TXN_STATE,
  });
  expect([await producer.end(true), await stored()]).toEqual([0, []]);
});

test.each([
  ['librdkafka', '2.14.1', CODES.UNKNOWN_PRODUCER_ID, CODES.UNKNOWN_PRODUCER_ID],
  ['confluent-kafka-javascript', '1.9.0-librdkafka-2.14.0', CODES.UNKNOWN_PRODUCER_ID, CODES.UNKNOWN_PRODUCER_ID],
  ['confluent-kafka-javascript', '1.9.0', CODES.UNKNOWN_PRODUCER_ID, CODES.UNKNOWN_PRODUCER_ID],
  ['confluent-kafka-go', '2.1.1', CODES.UNKNOWN_PRODUCER_ID, CODES.UNKNOWN_PRODUCER_ID],
  ['confluent-kafka-go', '1.9.2', 0, 0],
  ['confluent-kafka-dotnet', '1.9.2', 0, 0],
  ['librdkafka', '1.9.2', 0, 0],
  ['confluent-kafka-python', '1.9.2-rdkafka-1.9.2', 0, 0],
  ['apache-kafka-java', '3.9.0', 0, 0],
  ['', '', 0, 0],
])('the abort of "%s" %s gets the error %i, and its next transaction %i', async (name, version, ...codes) => {
  const producer = await Transactional.start(await (await startNode(CONTINUE)).connect());
  await producer.wire.ask('ApiVersions', { clientSoftwareName: name, clientSoftwareVersion: version }, 3);
  await producer.write('orders', ['aborted']);
  expect([await producer.end(false), await producer.open()]).toEqual(codes);
});

test('an abort of KIP-890 ends its epoch', async () => {
  const { producer } = await begin('ordinary', CONTINUE);
  await producer.write('orders', ['aborted']);
  const next = await producer.next(false);
  expect([await producer.open(), await next.open()]).toEqual([CODES.UNKNOWN_PRODUCER_ID, 0]);
});

test('without the setting, the warning names the client and both remedies', async () => {
  const { connect, log } = await startNode(CONFIG);
  const producer = await Transactional.start(await connect());
  await producer.wire.ask('ApiVersions', { clientSoftwareName: 'aiokafka', clientSoftwareVersion: '0.15' }, 3);
  expect([await producer.open(), await producer.end(false), await producer.open()]).toEqual([
    0,
    0,
    CODES.UNKNOWN_PRODUCER_ID,
  ]);
  expect(warningsIn(log())).toEqual([expect.stringMatching(/aiokafka 0.15.*new producer.*kafka.afterAbort=continue/)]);
});

test('a kept epoch outlasts the loss of its coordinator', async () => {
  const cluster = await SharedCluster.start(3, CONTINUE);
  await cluster.client.admin.run('drainNode', { node: 'n1' });
  const producer = await Transactional.start(cluster.connect('n1'));
  await sleep(3_000);
  for (const id of ['n2', 'n3']) {
    await producer.write('orders', ['aborted']);
    expect(await producer.end(false)).toBe(0);
    await cluster.kill(id);
    await sleep(3_000);
    await producer.write('orders', [id]);
    expect(await producer.end(true)).toBe(0);
    await cluster.startNode(id);
    await sleep(3_000);
  }
  expect(await cluster.stored()).toEqual(['n2', 'n3']);
});
