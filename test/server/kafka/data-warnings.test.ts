/** The warnings of a node that Kafka's clients can skip records. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { joinAlone, startNode } from './support/connect.ts';
import { batchOf, commit, fetchFrom, produce } from './support/requests.ts';

function linesWith(text: string, log: string): readonly object[] {
  const lines = log.split('\n').filter((line) => line.includes(text));
  return lines.map((line) => JSON.parse(line));
}

test('a group causes a warning at its expiry only if it has the offsets of Kafka consumers', async () => {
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
  expect(linesWith('expired', log())).toMatchObject([{ consumerGroups: ['billing'] }, { consumerGroups: ['changed'] }]);
});

test('a consumer that keeps its offset in a recreated topic is logged', async () => {
  const { client, connect, log } = await startNode();
  const [wire, restarted] = [await connect(), await connect()];
  await produce(wire, 'orders', batchOf(['old']));
  for (const each of [wire, restarted]) await fetchFrom(each, 'orders');
  await client.admin.deleteTopic('orders');
  await client.admin.createTopic({ name: 'orders' });
  await produce(wire, 'orders', batchOf(['skipped', 'new']));
  await fetchFrom(restarted, 'orders', 0);
  expect(log()).not.toContain('was deleted');
  await fetchFrom(wire, 'orders', 1);
  expect(linesWith('was deleted', log())).toMatchObject([{ reason: expect.stringContaining('orders') }]);
});
