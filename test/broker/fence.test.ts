/** Fencing a producer's epoch settles whether its batch is in a partition, also against requests that arrive later. */
import { afterEach, expect, test } from 'vitest';
import type { AppendResult } from '../../src/api/index.ts';
import { PRODUCER, started, THREE } from './support/clients.ts';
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

test('a batch that has arrived is reported with its offset, and the epoch goes on', async () => {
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

test('a fence proves nothing once a later epoch has appended, or after a gap', async () => {
  const cluster = await withTopic();
  await expect(send(cluster, 'n1', 0, 4, true)).rejects.toMatchObject({ code: 'SEQUENCE_GAP' });
  await send(cluster, 'n1', 1, 0);
  await expect(send(cluster, 'n1', 0, 0, true)).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
});
