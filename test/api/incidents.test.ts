/** The overview names the cause of late records. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { failingAppends } from '../../src/api/overview/flow-problems.ts';
import { READS_PER_SECOND } from '../../src/features/groups/record-ages.ts';
import { append, leaderOf, started, THREE } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';
import type { SimCluster } from '../broker/support/sim-cluster.ts';

afterEach(crashAll);

async function problemsOn(cluster: SimCluster, on = 'n1'): Promise<readonly string[]> {
  return (await cluster.wait(cluster.broker(on).run('overview', {}))).problems.map(({ text }) => text);
}

function save(cluster: SimCluster, group: string, next: number): Promise<object> {
  return cluster.wait(
    cluster.broker('n1').run('savePositions', { group, positions: [{ topic: 'orders', partition: 0, next }] }),
  );
}

test('a group without members, and one whose members do not advance', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  await cluster.wait(append(cluster, 'orders', ['a', 'b']));
  await save(cluster, 'billing', 1);
  expect(await problemsOn(cluster)).toEqual([]);
  await cluster.time.advance(61_000);
  expect(await problemsOn(cluster)).toEqual([
    expect.stringMatching(/^Group billing has no members and 1 record .* 1m:/),
  ]);

  const member = { group: 'billing', consumer: 'c1' };
  await cluster.wait(cluster.broker('n2').run('syncConsumer', { ...member, topics: ['orders'], process: 'web:7' }));
  await cluster.time.advance(5_000);
  expect(await problemsOn(cluster)).toEqual([expect.stringContaining('its handler may be failing or slow')]);
  for (const on of THREE) {
    const group = await cluster.wait(cluster.broker(on).run('describeGroupDetails', { group: 'billing' }));
    expect(group.consumers).toMatchObject([{ process: 'web:7', heartbeatAgeMs: expect.closeTo(5_000, -3) }]);
    expect(group.partitions[0]!.lagMs).toBeGreaterThanOrEqual(66_000);
  }

  await cluster.wait(cluster.broker('n2').run('removeConsumer', member));
  await save(cluster, 'billing', 2);
  await cluster.time.advance(2_000);
  expect(await problemsOn(cluster)).toEqual([]);
});

test('the reads for ages are limited and cached, and an age that was not read is unknown', async () => {
  const cluster = await started(['n1']);
  await cluster.createTopic('orders');
  const groups = Array.from({ length: READS_PER_SECOND + 10 }, (_, at) => `g${at}`);
  await cluster.wait(append(cluster, 'orders', groups));
  for (const [at, group] of groups.entries()) await save(cluster, group, at);
  const known = async (): Promise<number> => {
    const all = groups.map((group) => cluster.broker('n1').run('describeGroupDetails', { group }));
    return (await cluster.wait(Promise.all(all))).filter(({ partitions }) => partitions[0]!.lagMs !== undefined).length;
  };
  expect(await known()).toBe(READS_PER_SECOND);
  await cluster.time.advance(1_000);
  expect(await known()).toBe(groups.length);
});

test('a topic whose only replica is down, which also keeps a replacement from beginning', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders', { replicas: 1 });
  const holder = (await leaderOf(cluster, 'orders'))!;
  const other = THREE.find((id) => id !== holder)!;
  cluster.kill(holder);
  await cluster.time.advance(5_000);
  expect(await problemsOn(cluster, other)).toContain(
    `Topic orders is unavailable, because the only replica is down: start ${holder}.`,
  );
  const replacement = cluster.broker(other).run('replaceNode', { node: holder, by: 'n4', peerAddress: 'n4:1' });
  await expect(cluster.wait(replacement)).rejects.toThrow('has no leader');
});

test('nodes that protect different topics, of which the receiving one decides', async () => {
  const cluster = await started(THREE, { protectedTopics: ['orders'] });
  await cluster.createTopic('orders');
  expect(await problemsOn(cluster)).toEqual([]);
  await cluster.stop('n3');
  await cluster.start('n3', { protectedTopics: [] });
  await cluster.ready();
  await cluster.time.advance(2_000);
  expect(await problemsOn(cluster)).toEqual([
    'The nodes differ in topics.protected: n1 has orders; n2 has orders; n3 has nothing.',
  ]);
  const deleteOn = (on: string): Promise<object> =>
    cluster.wait(cluster.broker(on).run('deleteTopic', { topic: 'orders' }));
  await expect(deleteOn('n2')).rejects.toMatchObject({ code: 'FORBIDDEN', outcome: 'none' });
  expect(await deleteOn('n3')).toEqual({ topic: 'orders' });
});

test('failed appends, unless they are rare or routine', () => {
  const texts = (code: string, count: number): readonly string[] =>
    failingAppends({ node: 'n1', appends: { total: 200, failed: [{ code, count }] } }).map(({ text }) => text);
  expect(texts('STORAGE_FULL', 50)).toEqual(['Appends on n1 failed in the last minute: 25 % with STORAGE_FULL.']);
  expect(texts('STORAGE_FULL', 9)).toEqual([]);
  expect(texts('VERSION_CONFLICT', 100)).toEqual([]);
});
