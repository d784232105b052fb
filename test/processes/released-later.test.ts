/** Delayed records in a cluster with a node of 0.3.0, and across its upgrade. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { partitionOfKey } from '../../src/protocol/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

const KEYS = ['ann', 'bob', 'cem', 'dee', 'eve', 'fay'];
/** One for each partition of `.later`, so that the released node leads some. */
const TOPICS = ['a', 'b', 'c', 'd'];

test.runIf(hasReleased)(
  'records are accepted, canceled and delivered beside a node of 0.3.0, and routed after',
  async () => {
    await using cluster = await TestCluster.create({ isNear: true, released: { n3: '0.3.0' } });
    await using client = await connect(cluster.servers.split(','));
    await using released = await connect(cluster.node('n3').address, { discover: false });
    const recordsOf = async (topic: string): Promise<readonly string[]> => {
      const found: string[] = [];
      for await (const { partition, value } of client.topic(topic, utf8).subscribe({ from: 'earliest', to: 'tail' })) {
        found.push(`${value} in ${partition}`);
      }
      return found.sort();
    };
    const arrived = async (topic: string, count: number): Promise<readonly string[]> => {
      await eventually(async () => (await recordsOf(topic)).length >= count, { what: `the records of ${topic}` });
      return await recordsOf(topic);
    };
    for (const name of TOPICS) await client.admin.ensureTopic({ name });
    for (const name of TOPICS) {
      for (const sender of [client, released]) {
        const topic = sender.topic(name, utf8);
        await topic.appendLater({ key: 'ann', value: 'due' }, { afterMs: 0 });
        const canceled = await topic.appendLater({ key: 'ann', value: 'canceled' }, { afterMs: 3_600_000 });
        expect(await canceled.cancel()).toBe(true);
      }
    }
    for (const name of TOPICS) expect(await arrived(name, 2)).toEqual(['due in 0', 'due in 0']);

    await released.close();
    const n3 = cluster.node('n3');
    await n3.drain();
    n3.start();
    await n3.ready();
    // The client's producers continue with their sequences, and its metadata of topic a is stale.
    await using operator = await connect(cluster.servers.split(','));
    const isRaised = async (): Promise<boolean> => {
      await client.topic('b', utf8).appendLater({ key: 'ann', value: 'raises the level' }, { afterMs: 3_600_000 });
      return (await client.admin.cluster()).featureLevel === 10;
    };
    await eventually(isRaised, { what: 'feature level 10' });
    await operator.admin.setPartitions('a', 4);
    for (const key of KEYS) await client.topic('a', utf8).appendLater({ key, value: key }, { afterMs: 0 });
    const routed = KEYS.map((key) => `${key} in ${partitionOfKey(Buffer.from(key), 4)}`);
    expect(await arrived('a', 8)).toEqual([...routed, 'due in 0', 'due in 0'].sort());
  },
);
