/** Copies topics between clusters as a mirror does, but at the moments that a test chooses. */

import type { Client, TopicInfo } from '../../src/client/index.ts';
import { historyOf } from '../../src/protocol/index.ts';
import { CopyWriter } from '../../src/tools/copy/copy-writer.ts';

export const EPOCH = 1;

/** Creates an empty copy of a topic. */
export async function createCopy(source: Client, target: Client, name: string): Promise<TopicInfo> {
  const topic = await source.admin.describeTopic(name);
  const clusterId = (await source.admin.cluster()).clusterId!;
  return await target.admin.createTopic({
    name,
    partitions: topic.partitions.length,
    streams: topic.streams === true,
    mirror: { source: 'source.example', clusterId, topicId: topic.id, epoch: EPOCH },
    timelines: historyOf(topic, clusterId),
  });
}

export async function openWriter(target: Client, name: string, partition = 0): Promise<CopyWriter> {
  const topic = target.topic(name);
  const { offset } = await topic.tail(partition);
  return new CopyWriter(await topic.batchAppender(partition, { mirrorEpoch: EPOCH }), offset);
}

/** Creates the copy of a small topic with the records that it has now. */
export async function copyTopic(source: Client, target: Client, name: string): Promise<void> {
  for (const { partition } of (await createCopy(source, target, name)).partitions) {
    const writer = await openWriter(target, name, partition);
    for (const { bytes } of (await source.topic(name).readBatches({ partition })).batches) await writer.write(bytes);
    await writer.settled();
    writer.close();
  }
}

export async function listOf<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}
