// @module-tag slow
import { expect, test } from 'vitest';
import type { Call } from '../../../src/server/kafka/call.ts';
import { ORDINARY_PORT } from '../../../src/server/kafka/ports.ts';
import { METADATA_HANDLERS } from '../../../src/server/kafka/topics/metadata.ts';
import { FaultyDisk } from '../../broker/support/faulty-disk.ts';
import { SimCluster } from '../../broker/support/sim-cluster.ts';
import type { Message } from './support/wire.ts';

const MiB = 1 << 20;

test('every node reports a follower with a full disk as out of sync, until it has space again', async () => {
  const space = { warnBelowBytes: 8 * MiB, warnBelowPercent: 50, rejectBelowBytes: 2 * MiB, rejectBelowPercent: 20 };
  const [cluster, disk] = [new SimCluster(['n1', 'n2', 'n3'], { space }), new FaultyDisk()];
  cluster.node('n3').disk = disk;
  for (const id of cluster.nodes.keys()) await cluster.start(id, { kafkaAddress: `${id}:9092` });
  await cluster.ready();
  await cluster.createTopic('orders');
  const expectInSync = async (expected: readonly number[]) => {
    await cluster.time.advance(10_000);
    for (const api of cluster.running()) {
      const { topics }: Message = await METADATA_HANDLERS.Metadata(
        { topics: null } as Message,
        { api, port: ORDINARY_PORT } as Call,
      );
      expect(topics[0].partitions[0].isrNodes.toSorted()).toEqual(expected);
    }
  };
  disk.freeBytes = MiB;
  await expectInSync([1, 2]);
  disk.freeBytes = 100 * MiB;
  await expectInSync([1, 2, 3]);
});
