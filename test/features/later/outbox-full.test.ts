/** Verdicts that append nothing free space, so they must work on a node that has none left. */

import { afterEach, expect, test } from 'vitest';
import { failure, started } from '../../broker/support/clients.ts';
import { crashAll, endLater } from '../../broker/support/endings.ts';
import { FaultyDisk } from '../../broker/support/faulty-disk.ts';
import { SimCluster } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

test('without memory for more streams, a rollback and the commit of a repeat succeed', { tags: 'slow' }, async () => {
  const cluster = await started(['n1'], { streamSpan: 64 });
  let broker = cluster.broker('n1');
  await cluster.wait(broker.run('createTopic', { name: 'orders' }));
  const prepare = (id: string, ref: string) =>
    cluster.wait(broker.run('prepare', { outbox: 'o', id, ref, records: [{ topic: 'orders', value: ref }] }));
  const decide = (id: string, verdict: string) => cluster.wait(broker.run('decide', { outbox: 'o', id, verdict }));
  await prepare('first', 'order 7');
  await decide('first', 'commit');
  await prepare('repeat', 'order 7');
  await prepare('failed', 'order 8');
  await cluster.stop('n1');
  await cluster.start('n1', { streamsBytesMax: 1 });
  broker = cluster.broker('n1');
  await cluster.time.advance(3_000);
  expect(await failure(prepare('refused', 'order 9'))).toMatchObject({ code: 'STREAMS_FULL' });

  await decide('failed', 'rollback');
  await decide('repeat', 'commit');
  expect(await cluster.wait(broker.run('listPrepared', {}))).toEqual({ prepared: [] });
  expect(await failure(decide('failed', 'commit'))).toMatchObject({ code: 'DECIDED' });
});

test('without disk space, a rollback succeeds', async () => {
  const space = {
    warnBelowBytes: 8_000_000,
    warnBelowPercent: 50,
    rejectBelowBytes: 2_000_000,
    rejectBelowPercent: 20,
  };
  const cluster = new SimCluster(['n1'], { space });
  endLater(cluster);
  const disk = new FaultyDisk();
  cluster.node('n1').disk = disk;
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('orders');
  const broker = cluster.broker('n1');
  const prepare = (id: string) =>
    cluster.wait(broker.run('prepare', { outbox: 'o', id, records: [{ topic: 'orders', value: id }] }));
  await prepare('failed');
  disk.freeBytes = 1_000_000;
  await cluster.time.advance(2_500);
  expect(await failure(prepare('refused'))).toMatchObject({ code: 'STORAGE_FULL' });
  await cluster.wait(broker.run('decide', { outbox: 'o', id: 'failed', verdict: 'rollback' }));
  expect(await cluster.wait(broker.run('listPrepared', {}))).toEqual({ prepared: [] });
});
