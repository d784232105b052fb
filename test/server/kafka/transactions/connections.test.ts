/** Which connection may end a transaction, and when the node closes one. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { commitRequest, committed, fetchFrom } from '../support/requests.ts';
import { Transactional } from '../support/transactional.ts';
import { Disconnected } from '../support/wire.ts';
import { begin, CONFIG, PORTS } from './scene.ts';

describe.each(PORTS)('on the %s port', (port) => {
  test('a new process commits without InitProducerId, and a delayed EndTxn ends no later transaction', async () => {
    const { producer, wire, connect, stored } = await begin(port);
    const abandoned = producer.wire;
    await producer.write('orders', ['a']);
    await sleep(100);
    producer.wire = await connect();
    expect([await producer.end(true), await producer.end(true, wire)]).toEqual([0, 0]);
    expect(await producer.end(false)).toBe(CODES.INVALID_TXN_STATE);
    await producer.write('orders', ['b']);
    await expect(producer.end(true, abandoned)).rejects.toThrow(Disconnected);
    // Adding a partition does not make a connection the owner of the transaction.
    await new Transactional(wire, producer.fields).open();
    await expect(producer.end(false, wire)).rejects.toThrow(Disconnected);
    expect(await stored()).toEqual(['a']);
    await producer.write('orders', ['c']);
    expect([await producer.end(true), await stored()]).toEqual([0, ['a', 'b', 'c']]);
  });

  test('without EndTxn, a connection closes 5 s after AddOffsetsToTxn, once its requests are answered', async () => {
    const { producer, connect, stored } = await begin(port);
    await producer.sendOffset({ groupId: 'billing' }, 'input', 1);
    await producer.end(true);
    await sleep(6_000);
    for (const waitMs of [0, 2_000]) {
      await producer.sendOffset({ groupId: 'billing' }, 'input', 2);
      const startMs = Date.now();
      await sleep(4_000);
      const fetched = fetchFrom(producer.wire, 'input', 0, { maxWaitMs: waitMs });
      expect(await producer.send('orders', [`after ${waitMs}`])).toMatchObject({ errorCode: 0 });
      await Promise.all([fetched, producer.wire.closed]);
      expect(Date.now() - startMs).toBeCloseTo(Math.max(5_000, 4_000 + waitMs), -2);
      producer.wire = await connect();
      expect(await producer.end(true)).toBe(0);
    }
    expect(await stored()).toEqual(['after 0', 'after 2000']);
  });
});

test('on the shared port, a transaction and its connection outlast the loss of each other node', async () => {
  const cluster = await SharedCluster.start(3, CONFIG);
  await cluster.client.admin.run('drainNode', { node: 'n1' });
  const producer = await Transactional.start(cluster.connect('n1'));
  await sleep(3_000);
  for (const [at, id] of ['n2', 'n3'].entries()) {
    expect(await producer.write('orders', [id])).toBe(at);
    await cluster.kill(id);
    await sleep(3_000);
    await cluster.startNode(id);
    await sleep(3_000);
  }
  await producer.sendOffset({ groupId: 'billing' }, 'orders', 0);
  expect([await producer.end(true), await cluster.stored()]).toEqual([0, ['n2', 'n3']]);
});

test('an EndTxn that a node finds on a new but closed connection ends nothing', async () => {
  const { producer, connect, stored } = await begin('shared');
  await producer.write('orders', ['half']);
  await sleep(100);
  const late = await connect();
  const ended = producer.end(true, late);
  late.close();
  await expect(ended).rejects.toThrow(Disconnected);
  await sleep(1_000);
  expect([await producer.end(false), await stored()]).toEqual([0, []]);
});

test('offsets that a node finds on a closed connection enter no transaction', async () => {
  const { producer, connect, wire } = await begin('shared');
  await producer.sendOffset({ groupId: 'billing' }, 'input', 1);
  const late = await connect();
  const sent = late.ask('TxnOffsetCommit', {
    ...producer.fields,
    ...commitRequest({ groupId: 'billing' }, 'input', 9),
  });
  late.close();
  await expect(sent).rejects.toThrow(Disconnected);
  await sleep(1_000);
  expect(await producer.end(true)).toBe(0);
  expect(await committed(wire, 'billing', 'input')).toMatchObject({ committedOffset: 1 });
});
