/** Fencing a producer's epoch settles whether its batch is in a partition, also against requests that arrive later. */
import { afterEach, expect, test } from 'vitest';
import type { AppendResult } from '../../src/api/index.ts';
import { append, leaderOf, PRODUCER, started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { batchOf, type SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

async function withTopic(): Promise<SimCluster> {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  await send(cluster, 'n1', 0, 0);
  return cluster;
}

/** Sends a batch of two records. */
function send(
  cluster: SimCluster,
  on: string,
  epoch: number,
  sequence: number,
  isFence = false,
): Promise<AppendResult> {
  const producer = { id: PRODUCER, epoch, sequence };
  const request = { topic: { name: 'orders' }, partition: 0, redirect: false, batch: batchOf(['a', 'b']) };
  return cluster.wait(cluster.broker(on).append({ ...request, producer, isFence }));
}

test('a batch that has arrived is reported with its offset, and the epoch continues', async () => {
  const cluster = await withTopic();
  await send(cluster, 'n1', 0, 2);
  expect(await send(cluster, 'n2', 0, 2, true)).toMatchObject({ isDuplicate: true, baseOffset: 2 });
  expect(await send(cluster, 'n3', 0, 4)).toMatchObject({ isDuplicate: false, baseOffset: 4 });
});

test('a fenced batch is refused, also after a restart, and the fence takes no offset', async () => {
  const cluster = await withTopic();
  for (const node of THREE) expect(await send(cluster, node, 0, 2, true)).toMatchObject({ isDuplicate: false });
  for (const node of THREE) await cluster.crash(node);
  for (const node of THREE) await cluster.start(node);
  await cluster.time.advance(5_000);
  await expect(send(cluster, 'n1', 0, 2)).rejects.toMatchObject({ code: 'PRODUCER_FENCED', details: { epoch: 1 } });
  expect(await send(cluster, 'n2', 1, 0)).toMatchObject({ isDuplicate: false, baseOffset: 2 });
  expect(await send(cluster, 'n2', 1, 0)).toMatchObject({ isDuplicate: true, baseOffset: 2 });
});

test('a fence reaches a follower in a snapshot', { tags: 'slow' }, async () => {
  const cluster = await started(THREE, { segmentBytes: 65_536 });
  await cluster.createTopic('orders');
  const leader = (await leaderOf(cluster, 'orders'))!;
  const away = THREE.find((id) => id !== leader)!;
  const where = { topic: 'orders', partition: 0 };
  await send(cluster, leader, 0, 0);
  await cluster.crash(away);
  await send(cluster, leader, 0, 2, true);
  for (let left = 30; left > 0; left -= 1) {
    await cluster.wait(append(cluster, 'orders', ['x'.repeat(6_000)], { on: leader }));
  }
  await cluster.wait(cluster.broker(leader).run('takeSnapshot', where));
  await cluster.wait(cluster.broker(leader).run('trim', { ...where, before: 30 }));
  await cluster.time.advance(500);
  await cluster.start(away);
  await cluster.time.advance(3_000);
  await cluster.wait(cluster.broker(leader).run('transferLeader', { ...where, to: away }));
  await expect(send(cluster, away, 0, 2)).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
  expect(await send(cluster, away, 0, 2, true)).toMatchObject({ isDuplicate: false });
  expect(await send(cluster, away, 1, 0)).toMatchObject({ isDuplicate: false, baseOffset: 32 });
  expect(await send(cluster, away, 1, 0)).toMatchObject({ isDuplicate: true, baseOffset: 32 });
});

test('a fence proves nothing once a later epoch has appended, or after a gap', async () => {
  const cluster = await withTopic();
  await expect(send(cluster, 'n1', 0, 4, true)).rejects.toMatchObject({ code: 'SEQUENCE_GAP' });
  await send(cluster, 'n1', 1, 0);
  await expect(send(cluster, 'n1', 0, 0, true)).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
});
