/** Reads at the level `any` need no leader. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { crc32c } from '../../src/partition/index.ts';
import { encodeRecordBatch } from '../../src/protocol/index.ts';
import { started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';

afterEach(crashAll);

test('a replica serves its records without a leader, also if it is compacted and has restarted', async () => {
  const cluster = await started(THREE);
  const api = cluster.broker('n1');
  await cluster.wait(api.run('createTopic', { name: 'prices', compaction: {} }));
  await cluster.createTopic('orders');
  for (const name of ['prices', 'orders']) {
    const batch = encodeRecordBatch([{ key: Buffer.from('a'), value: Buffer.from('1') }], { nowMs: 1, crc32c });
    await cluster.wait(api.append({ topic: { name }, partition: 0, batch, producer: undefined, redirect: false }));
  }
  const readAll = async (): Promise<void> => {
    for (const topic of ['prices', 'orders']) expect(await valuesOn(cluster, 'n3', topic)).toEqual(['0:1']);
  };
  await cluster.time.advance(5_000);
  await cluster.stop('n3');
  await cluster.start('n3');
  await cluster.ready();
  await readAll();
  await cluster.time.advance(5_000);
  for (const id of ['n1', 'n2']) cluster.kill(id);
  await cluster.time.advance(10_000);
  await readAll();

  await cluster.stop('n3');
  await cluster.start('n3');
  await cluster.time.advance(5_000);
  await readAll();
});
