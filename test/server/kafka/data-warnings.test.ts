/** The warnings of a node that Kafka's clients can skip, repeat or lose records. */
// @module-tag slow
import { randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { CODECS } from '../../../src/protocol/decompress.ts';
import { begin } from './consumer-protocol/scene.ts';
import { SharedCluster, sleep } from './shared-port/cluster.ts';
import { coordinates, joinAlone, startNode } from './support/connect.ts';
import { batchOf, commit, fetchFrom, produce, produceRequest } from './support/requests.ts';
import { type Texts, TopicAdmin } from './support/topic-admin.ts';

const GZIP = { attributes: CODECS.gzip, transform: gzipSync };

function linesWith(text: string, log: string): readonly object[] {
  const lines = log.split('\n').filter((line) => line.includes(text));
  return lines.map((line) => JSON.parse(line));
}

describe('a group', () => {
  test('causes a warning at its expiry only if it has the offsets of Kafka consumers', async () => {
    const { client, connect, log } = await startNode({ kafka: { groupExpiryMs: 5_000 } });
    const wire = await connect();
    for (const groupId of ['billing', 'changed', 'empty']) {
      const member = await joinAlone(wire, groupId, 'orders');
      if (groupId !== 'empty') await commit(wire, member, 'orders', 0);
      await wire.ask('LeaveGroup', member, 1);
    }
    await client.admin.run('setGroup', { group: 'changed', expiresAfterMs: 10_000 });
    await produce(wire, 'orders', batchOf(['a']));
    for await (const _ of client.topic('orders').subscribe({ group: 'own', from: 'earliest', expiresAfterMs: 2_000 }))
      break;
    await sleep(30_000);
    expect((await client.admin.run('listGroups', {})).groups).toEqual([]);
    expect(linesWith('expired', log())).toMatchObject([
      { consumerGroups: ['billing'] },
      { consumerGroups: ['changed'] },
    ]);
  });

  test.for(['classic', 'consumer'])('of the %s protocol warns once of commits that go back', async (protocol) => {
    const { wire, member, log } = await begin();
    const claim =
      protocol === 'classic' ? await joinAlone(wire, 'billing', 'orders') : (await member('a').settle()).claim;
    for (const offset of [5, 5, 9]) expect(await commit(wire, claim, 'orders', offset)).toBe(0);
    expect(log()).not.toContain('back');
    for (const offset of [7, 6]) expect(await commit(wire, claim, 'orders', offset)).toBe(0);
    expect(linesWith('back', log())).toMatchObject([{ consumerGroup: 'billing', topic: 'orders', from: 9, to: 7 }]);
  });

  test('warns if a deleted topic removes its subscribers', async () => {
    const { client, connect, log } = await startNode();
    const wire = await connect();
    await coordinates(wire, 'idle');
    await commit(wire, { groupId: 'idle', generationId: -1 }, 'orders', 0);
    await commit(wire, await joinAlone(wire, 'billing', 'orders'), 'orders', 0);
    await client.admin.deleteTopic('orders');
    await sleep(2_000);
    expect(linesWith('were removed', log())).toMatchObject([{ consumerGroup: 'billing', members: 1 }]);
  });
});

test.for(['is missing', 'was recreated'])('a consumer with an offset in a topic that %s is logged', async (state) => {
  const { client, connect, log } = await startNode();
  const [wire, restarted] = [await connect(), await connect()];
  await produce(wire, 'orders', batchOf(['old']));
  for (const each of [wire, restarted]) await fetchFrom(each, 'orders');
  await client.admin.deleteTopic('orders');
  if (state === 'was recreated') {
    await client.admin.createTopic({ name: 'orders' });
    await produce(wire, 'orders', batchOf(['skipped', 'new']));
  }
  await fetchFrom(restarted, 'orders', 0);
  expect(log()).not.toContain('was deleted');
  await fetchFrom(wire, 'orders', 1);
  expect(linesWith('was deleted', log())).toMatchObject([{ reason: expect.stringContaining('orders') }]);
});

describe.for(['its connection closes', 'its outcome is unknown'])('a batch is unanswered because %s', (fault) => {
  test.for([
    { producer: 'a plain producer', id: -1, version: 9, advice: ['Make the producer idempotent'] },
    { producer: 'an idempotent producer', id: 1, version: 9, advice: [] },
    { producer: 'an idempotent KafkaJS', id: 1, version: 7, advice: ['await each send'] },
  ])('of $producer', async ({ id, version, advice }) => {
    const cluster = await SharedCluster.start(3);
    const { leader } = (await cluster.client.admin.describeTopic('orders')).partitions[0]!;
    const wire = cluster.connect(leader!);
    const send = (sequence: number): Promise<unknown> =>
      wire.ask('Produce', produceRequest('orders', batchOf(['a'], { id, sequence })), version);
    const warnings = (): readonly object[] => linesWith('no acknowledgment', cluster.lines.join(''));
    await send(0);
    expect(warnings()).toEqual([]);
    const isClosing = fault === 'its connection closes';
    const hanging = cluster.othersOf(leader!).map((other) => cluster.hang(other, isClosing ? 200 : 20_000));
    const sending = send(1).catch(() => undefined);
    await sleep(50);
    if (isClosing) wire.close();
    await Promise.all([sending, ...hanging]);
    await sleep(1_000);
    expect(warnings()).toMatchObject(advice.map((text) => ({ reason: expect.stringMatching(`orders.*${text}`) })));
  });
});

const LIMIT = { 'retention.bytes': '100000' };
const hex = (): string => randomBytes(2_000).toString('hex');

test.for<[string, Texts, () => string, object, number]>([
  ['compaction', { ...LIMIT, 'cleanup.policy': 'compact,delete' }, hex, GZIP, 1],
  ['an extreme ratio', LIMIT, () => 'a'.repeat(8_000), GZIP, 1],
  ['batches that stay compressed', LIMIT, hex, GZIP, 0],
  ['uncompressed batches', { ...LIMIT, 'cleanup.policy': 'compact,delete' }, hex, {}, 0],
  ['a limit without effect', { ...LIMIT, 'cleanup.policy': 'compact' }, hex, GZIP, 0],
  ['no limit', { 'retention.bytes': '-1' }, () => 'a'.repeat(8_000), GZIP, 0],
])('the warnings about retention.bytes with %s', async ([, settings, nextValue, options, count]) => {
  const { connect, log } = await startNode();
  const wire = await connect();
  await new TopicAdmin(wire).create(settings);
  for (let left = 30; left > 0; left--) {
    expect(await produce(wire, 't', batchOf([{ key: 'k', value: nextValue() }], options))).toMatchObject({
      errorCode: 0,
    });
  }
  expect(linesWith('fewer records', log())).toMatchObject(Array(count).fill({ topic: 't' }));
});
