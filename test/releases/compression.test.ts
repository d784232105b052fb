/** Compressing producers during a rolling upgrade from 0.8.0, whose nodes cannot expand a stored batch. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { listedSegments, TOPIC_LOG } from '../../src/tools/crash-lab/files.ts';
import { inspectSegment, NodeDisk } from '../../storage/index.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { makeLeader } from '../processes/support/under-leader.ts';
import { connectTo } from '../server/kafka/support/connect.ts';
import { produce } from '../server/kafka/support/requests.ts';
import { compressedBatch, VALUES } from '../support/compressed-batches.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased, Released } from '../support/released.ts';

test.runIf(hasReleased)('batches stay compressed only after the upgrade of the whole cluster', async () => {
  await using cluster = await TestCluster.create({ isNear: true, released: { n3: '0.8.0' } });
  const [n1, n2, n3] = [cluster.node('n1'), cluster.node('n2'), cluster.node('n3')];
  const kafkaAddress = `127.0.0.1:${(await freePorts(1))[0]}`;
  await n1.drain();
  n1.start({ flags: ['--kafka-listen', kafkaAddress] });
  await n1.ready();
  await using operator = await connect(n1.address);
  await operator.admin.ensureTopic({ name: 'orders' });
  const released = await (await Released.build('0.8.0')).client();
  const expected: string[] = [];

  const writeAndRead = async (id: number): Promise<void> => {
    const isProduced = async () => {
      await makeLeader(operator, 'orders', 0, 'n1');
      using wire = await connectTo(kafkaAddress);
      return (await produce(wire, 'orders', compressedBatch('zstd', { id }))).errorCode === 0;
    };
    await eventually(isProduced, { what: "the Kafka producer's batch" });
    expected.push(...VALUES);
    for (const { address } of [n2, n3]) {
      await using forwarded = await connect(address, { discover: false });
      const [topic, value] = [forwarded.topic('orders', utf8), VALUES.join()];
      await topic.producer({ compression: 'gzip' }).send({ value });
      for await (const record of topic.subscribe({ from: { offset: expected.length } })) {
        expect(record.value).toBe(value);
        break;
      }
      expected.push(value);
    }
    await using reader = await released.connect(n3.address, { discover: false });
    const values: string[] = [];
    for await (const record of reader.topic('orders', released.utf8).subscribe()) {
      if (values.push(record.value) === expected.length) break;
    }
    expect(values).toEqual(expected);
  };

  await writeAndRead(1);
  await n3.drain();
  n3.start();
  await n3.ready();
  await eventually(() => operator.admin.upgradeCluster().then(() => true), { what: 'the upgrade' });
  await writeAndRead(2);

  await n3.drain();
  const isCompressed: boolean[] = [];
  for (const segment of await listedSegments(n3.dataDir, TOPIC_LOG)) {
    for await (const item of inspectSegment(new NodeDisk(), segment)) {
      if ('header' in item && item.header.kind === 'batch') isCompressed.push(item.header.compacted !== undefined);
    }
  }
  expect(isCompressed).toEqual([false, false, false, true, true, true]);
});
