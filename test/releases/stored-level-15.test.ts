/** What needs feature level 15, as 0.10.0 has stored it, through an upgrade and a restart. */

import { describe, expect, test } from 'vitest';
import * as today from '../../src/index.ts';
import { CODES } from '../../src/server/kafka/wire/errors.ts';
import { connectTo, coordinates } from '../server/kafka/support/connect.ts';
import { Member } from '../server/kafka/support/member.ts';
import { committed } from '../server/kafka/support/requests.ts';
import { Transactional } from '../server/kafka/support/transactional.ts';
import type { Wire } from '../server/kafka/support/wire.ts';
import { listOf } from '../support/copies.ts';
import { hasReleased } from '../support/released.ts';
import { newFolder, type Side, type StoredNode, startNode } from './support/stored-node.ts';

interface Node extends StoredNode {
  readonly wire: Wire;
}

/** The first start raises the feature level, and the second replays that entry. */
const LATER_SIDES = ['today', 'today'] as const;
const KEYS = [...'abcdefghijkl'];

/** @returns a function that runs one version on the test's data directory. */
function newNode(): <T>(side: Side, work: (node: Node) => Promise<T>) => Promise<T> {
  const dataDir = newFolder();
  return async (side, work) => {
    await using node = await startNode(side, dataDir, { kafka: { listen: '127.0.0.1:0', transactions: true } });
    using wire = await connectTo(node.broker.kafkaAddress!);
    return await work({ ...node, wire });
  };
}

function recordsOf(client: today.Client) {
  return listOf(client.topic('orders', today.utf8).subscribe({ from: 'earliest', to: 'tail' }));
}

async function valuesOf(client: today.Client): Promise<string[]> {
  return (await recordsOf(client)).map(({ value }) => value);
}

async function writeKeys(client: today.Client, value: string): Promise<void> {
  for (const key of KEYS) await client.topic('orders', today.utf8).append({ key, value });
}

async function valuesByKey(client: today.Client): Promise<string[][]> {
  const records = await recordsOf(client);
  return KEYS.map((key) => records.flatMap((record) => (record.key === key ? record.value : [])));
}

describe.runIf(hasReleased)('from 0.10.0 to today', () => {
  test("a member of Kafka's consumer protocol keeps its epoch, its partitions and its position", async () => {
    const run = newNode();
    const member = await run('0.10.0', async ({ client, wire }) => {
      await client.admin.createTopic({ name: 'orders', partitions: 2 });
      await coordinates(wire, 'billing');
      const joined = await new Member(wire, 'a').settle();
      expect(await joined.commit(0, 1)).toBe(0);
      return joined;
    });
    const { epoch } = member;
    for (const [at, side] of LATER_SIDES.entries()) {
      await run(side, async ({ wire }) => {
        member.wire = wire;
        await coordinates(wire, 'billing');
        expect([await member.confirm(), member.epoch, member.partitions], side).toEqual([0, epoch, [0, 1]]);
        expect(await committed(wire, 'billing', 'orders')).toMatchObject({ committedOffset: at + 1 });
        expect(await member.commit(0, at + 2)).toBe(0);
      });
    }
  });

  test("Kafka's transactions keep their verdicts and their producer, and one that was open never arrives", async () => {
    const run = newNode();
    const values: string[] = [];
    /** Commits a record with an offset, and leaves the next transaction open. */
    const commitAndBegin = async (wire: Wire, producer: Transactional, value: string): Promise<void> => {
      await coordinates(wire, 'billing');
      await producer.write('orders', [value]);
      expect(await producer.sendOffset({ groupId: 'billing' }, 'orders', values.push(value))).toBe(0);
      expect(await producer.end(true)).toBe(0);
      await producer.write('orders', ['open']);
    };
    let producer = await run('0.10.0', async ({ client, wire }) => {
      await client.admin.createTopic({ name: 'orders' });
      const first = await Transactional.start(wire);
      await commitAndBegin(wire, first, 'first');
      return first;
    });
    for (const side of LATER_SIDES) {
      await run(side, async ({ client, wire }) => {
        await coordinates(wire, 'billing');
        expect(await committed(wire, 'billing', 'orders')).toMatchObject({ committedOffset: values.length });
        const replaced = producer;
        producer = await Transactional.start(wire);
        expect(producer.fields.producerId).toBe(replaced.fields.producerId);
        expect(await replaced.end(true, wire)).toBe(CODES.INVALID_PRODUCER_EPOCH);
        await commitAndBegin(wire, producer, `commit ${values.length}`);
        expect(await valuesOf(client)).toEqual(values);
      });
    }
  });

  test('a topic that has gained partitions keeps its records, and replays wait only after later growths', async () => {
    const run = newNode();
    const values = ['1', '2'];
    await run('0.10.0', async ({ client }) => {
      await client.admin.createTopic({ name: 'orders' });
      await writeKeys(client, '1');
      await client.admin.setPartitions('orders', 2);
      await writeKeys(client, '2');
    });
    for (const side of LATER_SIDES) {
      await run(side, async ({ client }) => {
        values.push(`${values.length + 1}`);
        await writeKeys(client, values.at(-1)!);
        expect((await valuesByKey(client)).map((ofKey) => ofKey.sort())).toEqual(KEYS.map(() => values));
        expect(await client.admin.describeTopic('orders')).not.toHaveProperty('growths');
      });
    }
    await run('today', async ({ client }) => {
      await client.admin.setPartitions('orders', 4);
      await writeKeys(client, 'last');
      expect((await valuesByKey(client)).map((ofKey) => ofKey.at(-1))).toEqual(KEYS.map(() => 'last'));
    });
  });
});
