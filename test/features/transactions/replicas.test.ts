/** Staged batches outlast the replicas that first stored them. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { crc32cPortable } from '../../../src/protocol/index.ts';
import { failure, THREE, valuesOn } from '../../broker/support/clients.ts';
import { killAll } from '../../broker/support/endings.ts';
import { damageFile, fileBytes } from '../../broker/support/files.ts';
import { Growing } from '../../broker/support/growth.ts';
import { holding } from '../../broker/support/holding.ts';
import { COARSE_TICKS } from '../support/node-options.ts';
import { stallCommits } from './support/stalls.ts';

afterEach(killAll);

const KIB = 1024;
const OPTIONS = { ...COARSE_TICKS, segmentBytes: 64 * KIB, batchBytesMax: 32 * KIB };

/** Stalls a commit between refused ones, which fill several segments before and after its parcel. */
async function staged(cluster: Growing) {
  const api = cluster.broker('n1');
  const homeOf = (group: string) => crc32cPortable(Buffer.from(`${group} 0`)) % 8;
  const neighbor = Array.from({ length: 100 }, (_, n) => `g${n}`).find((name) => homeOf(name) === homeOf('g'))!;
  await cluster.createTopic('other', { replicas: 1 });
  const send = (group: string, grant: number, topic: string, value: string) => {
    const batch = { group, consumer: 'c', topic: 't', partition: 0, grant, from: 0, next: 1 };
    const records = [{ topic, value: value.padEnd(30 * KIB) }];
    return cluster.wait(failure(api.run('commitBatch', { ...batch, records })));
  };
  const fill = async () => {
    for (let n = 0; n < 6; n += 1)
      expect(await send(neighbor, 1, 'other', 'refused')).toMatchObject({ code: 'CONSUMER_FENCED' });
  };
  await fill();
  const sync = api.run('syncConsumer', { group: 'g', consumer: 'c', topics: ['t'], waitMs: 5_000 });
  const { grant } = (await cluster.wait(sync)).partitions[0]!;
  const stall = stallCommits('g');
  expect(await send('g', grant, 't', 'staged 1.')).toMatchObject({ code: 'TIMEOUT' });
  await fill();
  await cluster.time.advance(3_000);
  return {
    expectCommit: async (on: string) => {
      stall.end();
      await cluster.time.advance(5_000);
      expect((await valuesOn(cluster, on, 't')).map((value) => value.trimEnd())).toEqual(['0:staged 1.']);
    },
  };
}

test('a stalled commit finishes after its only node was replaced', async () => {
  const cluster = await Growing.of(1, { replicas: 1 }, () => OPTIONS);
  const { expectCommit } = await staged(cluster);
  await cluster.add('n2', OPTIONS);
  await cluster.run('replaceNode', { node: 'n1', by: 'n2' });
  await cluster.until(() => cluster.stateOf('n1', 'n2') === undefined, 'n1 is removed');
  await cluster.crash('n1');
  await expectCommit('n2');
});

test('a stalled commit finishes on the nodes by which its cluster has grown', async () => {
  const cluster = await Growing.of(1, { replicas: 1 }, () => OPTIONS);
  const { expectCommit } = await staged(cluster);
  for (const id of ['n2', 'n3']) await cluster.add(id, OPTIONS);
  await cluster.run('moveReplica', { topic: 't', partition: 0, from: 'n1', to: 'n2' });
  await cluster.time.advance(5_000);
  await cluster.done();
  await cluster.crash('n1');
  await cluster.time.advance(2_000);
  await expectCommit('n2');
});

test('a parcel that is damaged on the leader of its home is repaired and published', async () => {
  const cluster = await Growing.of(3, {}, () => OPTIONS);
  const { expectCommit } = await staged(cluster);
  // The next leader does not have the parcel in its cache.
  for (const id of THREE) await cluster.stop(id);
  for (const id of THREE) await cluster.start(id, OPTIONS);
  await cluster.time.advance(15_000);
  const leader = THREE.find((id) => cluster.node(id).metrics.get('logdrive_transactions_stalled') === 1)!;
  const paths = await cluster.wait(holding(cluster.node(leader).disk, 'staged 1.', '/data/logs'));
  expect(paths).toHaveLength(1);
  const position = Buffer.from(await cluster.wait(fileBytes(cluster, leader, paths[0]!))).indexOf('staged 1.');
  await cluster.wait(damageFile(cluster, leader, paths[0]!, position));
  await expectCommit('n1');
  expect(JSON.stringify(cluster.node(leader).lines)).toMatch(/damage/);
});
