/** Staged batches outlast the replicas that first stored them. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { TransactionRequest } from '../../../src/api/index.ts';
import { PRODUCER, valuesOn } from '../../broker/support/clients.ts';
import { killAll } from '../../broker/support/endings.ts';
import { damageFile, fileBytes } from '../../broker/support/files.ts';
import { Growing } from '../../broker/support/growth.ts';
import { holding } from '../../broker/support/holding.ts';
import { batchOf } from '../../broker/support/sim-cluster.ts';

afterEach(killAll);

const KIB = 1024;
const WRITER = { id: 'shop', producerId: 7, epoch: 0 };
const SMALL_SEGMENTS = { segmentBytes: 64 * KIB, batchBytesMax: 32 * KIB };

/** Opens a transaction whose parcels fill several segments, after an aborted one whose segments are removed. */
async function staged(cluster: Growing, count: number) {
  const transact = (request: TransactionRequest, on = 'n1') =>
    cluster.wait(cluster.broker(on).transact(request, 'any'));
  await transact({ kind: 'init', ...WRITER, producerId: 0, timeoutMs: 600_000, freshId: 7 });
  let sequence = 0;
  const fill = async (name: string, length: number) => {
    const { opened } = await transact({ kind: 'open', ...WRITER });
    for (let n = 0; n < length; n += 1) {
      const batch = batchOf([`${name} ${n}.`.padEnd(30 * KIB)]);
      const producer = { id: PRODUCER, epoch: 0, sequence: sequence++ };
      const request = { topic: { name: 't' }, partition: 0, batch, producer, writer: WRITER, redirect: false };
      await cluster.wait(cluster.broker('n1').append(request));
    }
    return { kind: 'end', ...WRITER, opened: opened! } as const;
  };
  await transact({ ...(await fill('aborted', 6)), isCommit: false });
  const end = await fill('staged', count);
  await cluster.time.advance(3_000);
  return {
    home: () => cluster.wait(cluster.broker('n1').coordinatorOf(WRITER.id, 'transactions')),
    expectCommit: async (on: string) => {
      await transact({ ...end, isCommit: true }, on);
      await cluster.time.advance(200);
      const values = (await valuesOn(cluster, on, 't')).map((value) => value.trimEnd());
      expect(values).toEqual(Array.from({ length: count }, (_, n) => `${n}:staged ${n}.`));
    },
  };
}

test('an open transaction commits after its only node was replaced', async () => {
  const cluster = await Growing.of(1, { replicas: 1 }, () => SMALL_SEGMENTS);
  const { expectCommit } = await staged(cluster, 8);
  await cluster.add('n2', SMALL_SEGMENTS);
  await cluster.run('replaceNode', { node: 'n1', by: 'n2' });
  await cluster.until(() => cluster.stateOf('n1', 'n2') === undefined, 'n1 is removed');
  await cluster.crash('n1');
  await expectCommit('n2');
});

test('an open transaction commits on the nodes by which its cluster has grown', async () => {
  const cluster = await Growing.of(1, { replicas: 1 }, () => SMALL_SEGMENTS);
  const { expectCommit } = await staged(cluster, 8);
  for (const id of ['n2', 'n3']) await cluster.add(id, SMALL_SEGMENTS);
  await cluster.run('moveReplica', { topic: 't', partition: 0, from: 'n1', to: 'n2' });
  await cluster.time.advance(5_000);
  await cluster.done();
  await cluster.crash('n1');
  await cluster.time.advance(2_000);
  await expectCommit('n2');
});

test('a parcel that is damaged on the leader of its home is repaired and published', async () => {
  const cluster = await Growing.of(3, {}, () => SMALL_SEGMENTS);
  // The first parcels no longer fit into the leader's cache.
  const { home, expectCommit } = await staged(cluster, 145);
  const leader = await home();
  const paths = await cluster.wait(holding(cluster.node(leader).disk, 'staged 1.', '/data/logs'));
  expect(paths).toHaveLength(1);
  const position = Buffer.from(await cluster.wait(fileBytes(cluster, leader, paths[0]!))).indexOf('staged 1.');
  await cluster.wait(damageFile(cluster, leader, paths[0]!, position));
  await expectCommit('n1');
  expect(JSON.stringify(cluster.node(leader).lines)).toMatch(/damage/);
});
