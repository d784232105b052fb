/** A node has run out of inodes or file descriptors for a new topic. */
import { afterEach, expect, test } from 'vitest';
import { append, failure } from './support/clients.ts';
import { endLater, killAll } from './support/endings.ts';
import { FaultyDisk } from './support/faulty-disk.ts';
import { SimCluster } from './support/sim-cluster.ts';

afterEach(killAll);

test('only the new topic waits for them, reports why, and opens without an operator', async () => {
  const cluster = new SimCluster(['n1']);
  endLater(cluster);
  const disk = new FaultyDisk();
  cluster.node('n1').disk = disk;
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('old');
  await cluster.wait(append(cluster, 'old', ['a']));
  disk.isOutOfRoom = (_, path) => path.includes('/logs/0000000002');
  const refused = await cluster.wait(failure(cluster.createTopic('new')));
  expect(refused).toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' });
  const why = /The files of partition 0 of topic "new" cannot be created or opened on this node: .*ENOSPC/;
  expect(refused.message).toMatch(why);
  // This spans several disk checks.
  await cluster.time.advance(5_000);
  await cluster.wait(append(cluster, 'old', ['b']));
  const appended = await cluster.wait(failure(append(cluster, 'new', ['c'])));
  expect(appended).toMatchObject({ code: 'STORAGE_FULL', outcome: 'none' });
  expect(appended.message).toMatch(why);
  const checks = cluster.broker('n1').readiness();
  expect(checks.filter(({ isOk, isCounted }) => !isOk && isCounted !== false)).toEqual([]);

  disk.isOutOfRoom = () => false;
  await cluster.time.advance(1_000);
  await cluster.wait(append(cluster, 'new', ['c']));
});
