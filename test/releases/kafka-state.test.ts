/** What Kafka's clients have stored on a node of 0.8.0, through an upgrade and a rollback. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import * as today from '../../src/index.ts';
import { connectTo, coordinates, joinAlone } from '../server/kafka/support/connect.ts';
import { batchOf, commit, committed, fetchFrom, produce } from '../server/kafka/support/requests.ts';
import { TopicAdmin } from '../server/kafka/support/topic-admin.ts';
import type { Wire } from '../server/kafka/support/wire.ts';
import { hasReleased, Released } from '../support/released.ts';

type Side = '0.8.0' | 'today';

const LATER_SIDES = ['today', '0.8.0'] as const;
const BATCH_HEADER_BYTES = 61;

/** @returns a function that runs one version on the test's data directory. */
function newNode(): <T>(side: Side, work: (wire: Wire) => Promise<T>) => Promise<T> {
  const dataDir = mkdtempSync(join(tmpdir(), 'logdrive-kafka-state-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  return async (side, work) => {
    const { createBroker } = side === 'today' ? today : await (await Released.build(side)).module('logdrive');
    const kafka = { listen: '127.0.0.1:0' };
    await using broker = await createBroker({ dataDir, listen: false, kafka, log: { level: 'silent' } });
    await broker.ready();
    const { admin } = broker.client();
    await admin.ensureTopic({ name: 'orders' });
    await admin.ensureTopic({ name: 'prices', compaction: {} });
    using wire = await connectTo(broker.kafkaAddress!);
    const result = await work(wire);
    expect((await admin.cluster()).featureLevel).toBe(13);
    return result;
  };
}

describe.runIf(hasReleased)('from 0.8.0 to today and back', () => {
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

  test('requests about settings get the same responses, and store what 0.8.0 reads', async () => {
    const run = newNode();
    const manage = (name: string) => async (wire: Wire) => {
      const topic = new TopicAdmin(wire, name);
      const compacted = { 'cleanup.policy': 'compact', 'delete.retention.ms': '9', 'min.compaction.lag.ms': '5' };
      const steps = [
        async () => (await topic.create({ ...compacted, 'min.foo': 'x' })).errorCode,
        () => topic.alter({ 'retention.ms': '7' }),
        () => topic.alter({ 'segment.ms': '7' }),
        () => topic.alter({ 'delete.retention.ms': '7' }),
        () => topic.alter({ 'retention.ms': '7', 'cleanup.policy': 'delete, compact' }),
        async () => topic.replace(await topic.all()),
        () => topic.replace({ 'retention.bytes': '1000' }),
        () => topic.grow(2),
        () => new TopicAdmin(wire, 'orders').alter({ 'cleanup.policy': 'compact' }),
      ];
      const seen = [];
      for (const step of steps) seen.push({ code: await step(), own: await topic.own(), all: await topic.all() });
      return seen;
    };
    const expected = await run('0.8.0', manage('old'));
    expect(await run('today', manage('new'))).toEqual(expected);
    expect(await run('0.8.0', (wire) => new TopicAdmin(wire, 'new').own())).toEqual(expected.at(-1)!.own);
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
