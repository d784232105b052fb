/** What Kafka's clients have stored on a node of 0.8.0, through an upgrade and a restart. */

import { describe, expect, test } from 'vitest';
import { connectTo, coordinates, joinAlone } from '../server/kafka/support/connect.ts';
import { batchOf, commit, committed, fetchFrom, produce } from '../server/kafka/support/requests.ts';
import { TopicAdmin } from '../server/kafka/support/topic-admin.ts';
import type { Wire } from '../server/kafka/support/wire.ts';
import { hasReleased } from '../support/released.ts';
import { newFolder, type Side, startNode } from './support/stored-node.ts';

/** The first start raises the feature level, and the second replays that entry. */
const LATER_SIDES = ['today', 'today'] as const;
const BATCH_HEADER_BYTES = 61;

/** @returns a function that runs one version on the test's data directory. */
function newNode(): <T>(side: Side, work: (wire: Wire) => Promise<T>) => Promise<T> {
  const dataDir = newFolder();
  return async (side, work) => {
    await using node = await startNode(side, dataDir, { kafka: { listen: '127.0.0.1:0' } });
    const { admin } = node.client;
    await admin.ensureTopic({ name: 'orders' });
    await admin.ensureTopic({ name: 'prices', compaction: {} });
    using wire = await connectTo(node.broker.kafkaAddress!);
    return await work(wire);
  };
}

describe.runIf(hasReleased)('from 0.8.0 to today', () => {
  test('a member keeps its generation and its position', async () => {
    const run = newNode();
    const member = await run('0.8.0', async (wire) => {
      await produce(wire, 'orders', batchOf(['a', 'b', 'c']));
      const joined = await joinAlone(wire, 'billing', 'orders');
      await commit(wire, joined, 'orders', 1);
      return joined;
    });
    for (const [at, side] of LATER_SIDES.entries()) {
      await run(side, async (wire) => {
        await coordinates(wire, 'billing');
        expect(await wire.ask('Heartbeat', member)).toMatchObject({ errorCode: 0 });
        const { groups } = await wire.ask('DescribeGroups', { groups: ['billing'] });
        expect(groups).toMatchObject([{ members: [{ memberId: member.memberId }] }]);
        expect(await committed(wire, 'billing', 'orders')).toMatchObject({ committedOffset: at + 1 });
        expect(await commit(wire, member, 'orders', at + 2)).toBe(0);
      });
    }
  });

  test("an idempotent producer's retry is stored once, and its sequence continues", async () => {
    const run = newNode();
    const { producerId } = await run('0.8.0', (wire) => wire.ask('InitProducerId', { transactionalId: null }));
    const send = (wire: Wire, sequence: number) =>
      produce(wire, 'orders', batchOf([`${sequence}`], { id: producerId, sequence }));
    await run('0.8.0', (wire) => send(wire, 0));
    for (const [at, side] of LATER_SIDES.entries()) {
      await run(side, async (wire) => {
        for (const sequence of [at, at + 1])
          expect(await send(wire, sequence)).toMatchObject({ errorCode: 0, baseOffset: sequence });
      });
    }
    expect((await run('today', (wire) => fetchFrom(wire, 'orders'))).values).toEqual(['0', '1', '2']);
  });

  test('a topic keeps its settings, and they can be changed', async () => {
    const run = newNode();
    const settings = { 'cleanup.policy': 'compact', 'delete.retention.ms': '9', 'min.compaction.lag.ms': '5' };
    const stored = await run('0.8.0', async (wire) => {
      const topic = new TopicAdmin(wire, 'old');
      expect(await topic.create(settings)).toMatchObject({ errorCode: 0 });
      expect(await topic.alter({ 'retention.ms': '7', 'cleanup.policy': 'delete, compact' })).toBe(0);
      return await topic.own();
    });
    expect(stored).toMatchObject({ 'retention.ms': '7' });
    await run('today', async (wire) => {
      const topic = new TopicAdmin(wire, 'old');
      expect(await topic.own()).toEqual(stored);
      expect(await topic.alter({ 'retention.ms': '8' })).toBe(0);
      expect(await topic.own()).toEqual({ ...stored, 'retention.ms': '8' });
    });
  });

  test.for([
    ['orders', [null, '']],
    ['prices', [null, '7']],
  ] as const)('the topic %s keeps the values %j apart', async ([topic, values]) => {
    const run = newNode();
    const batch = batchOf(values.map((value, at) => ({ key: `${at}`, value })));
    await run('0.8.0', (wire) => produce(wire, topic, batch));
    for (const side of LATER_SIDES) {
      const { records } = await run(side, (wire) => fetchFrom(wire, topic));
      expect(Buffer.from(records.subarray(BATCH_HEADER_BYTES))).toEqual(batch.subarray(BATCH_HEADER_BYTES));
    }
  });
});
