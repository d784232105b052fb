/** The versions that Kafka 4 has dropped, so the comparison with Kafka cannot cover them. */
// @module-tag slow
import { expect, test } from 'vitest';
import { coordinates, startNode } from './support/connect.ts';
import { committed } from './support/requests.ts';
import { int } from './support/wire.ts';

const text = (value: string) => [int(value.length, 2), Buffer.from(value)];

test('OffsetCommit 1 has a timestamp for each partition, and no retention time', async () => {
  const wire = await (await startNode()).connect();
  await coordinates(wire, 'g');
  const header = [int(8, 2), int(1, 2), int(9), ...text('sarama')];
  const partition = [int(1), ...text('orders'), int(1), int(0)];
  const position = [int(0), int(7), int(-1), int(-1), ...text('note')];
  const request = Buffer.concat([...header, ...text('g'), int(-1), ...text(''), ...partition, ...position]);
  expect(await wire.exchange(request)).toEqual(Buffer.concat([int(9), ...partition, int(0, 2)]));
  expect(await committed(wire, 'g', 'orders')).toMatchObject({ committedOffset: 7, metadata: 'note' });
});

test('version 0 creates, describes and deletes a topic', async () => {
  const wire = await (await startNode()).connect();
  const configs = [{ name: 'retention.ms', value: '5' }];
  const topics = [{ name: 't', numPartitions: 1, replicationFactor: 1, configs }];
  expect((await wire.ask('CreateTopics', { topics }, 0)).topics).toMatchObject([{ errorCode: 0 }]);
  const resources = [{ resourceType: 2, resourceName: 't', configurationKeys: ['retention.ms', 'retention.bytes'] }];
  expect((await wire.ask('DescribeConfigs', { resources }, 0)).results[0].configs).toMatchObject([
    { value: '5', isDefault: false },
    { value: '-1', isDefault: true },
  ]);
  const { results } = await wire.ask('DescribeLogDirs', { topics: [{ topic: 't', partitions: [0] }] }, 0);
  expect(results[0].topics).toMatchObject([{ name: 't' }]);
  expect((await wire.ask('DeleteTopics', { topicNames: ['t'] }, 0)).responses).toMatchObject([{ errorCode: 0 }]);
});
