/** A copy of a topic that was switched to streams, made while a partition of the source is damaged or has no leader. */
// @module-tag slow
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../../src/client/index.ts';
import { MARKER_HEADER } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { TestCluster } from '../../processes/support/test-cluster.ts';
import { copy, listOf, Mirror, Region, until } from './support.ts';

/** A region whose clients know one address, and which leaves its nodes running. */
function regionAt(url: string): Region {
  return new Region({ url, stop: () => Promise.resolve() } as TestBroker);
}

/** Flips a bit in each of the texts, in the segment that has the first. @returns a function that undoes this. */
async function damage(dataDir: string, ...texts: readonly string[]): Promise<() => Promise<void>> {
  for (const name of await readdir(dataDir, { recursive: true })) {
    if (!name.endsWith('.segment')) continue;
    const file = join(dataDir, name);
    const intact = await readFile(file);
    if (!texts.every((text) => intact.includes(text))) continue;
    const bytes = Buffer.from(intact);
    for (const text of texts) bytes[bytes.indexOf(text) + 4]! ^= 0x04;
    await writeFile(file, bytes);
    return () => writeFile(file, intact);
  }
  throw new Error('No segment has the texts.');
}

test.each([
  { target: 'has no topic', damaged: 'damaged value', streamsFrom: 1 },
  { target: 'has an empty topic', damaged: 'first value', streamsFrom: 0 },
])(
  'keeps a stream although a damaged replica reports too early a start of the streams: the target $target',
  async ({ target, damaged, streamsFrom }) => {
    await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
    const node = cluster.nodes[0]!;
    {
      await using client = await connect(node.address);
      await client.admin.createTopic({ name: 'chats' });
      const topic = client.topic('chats', utf8);
      for (const value of ['first value', 'damaged value']) await topic.append({ key: 'bob', value });
      await topic.append({ key: 'bob', value: '', headers: { [MARKER_HEADER]: 'delete' } });
      await client.admin.enableStreams('chats');
      await topic.stream('ann').append('last');
    }
    await node.drain();
    const repair = await damage(node.dataDir, damaged, '"kind":"streams"');
    node.start();
    await using eu = regionAt(node.address);
    await using us = await Region.start();
    if (target === 'has an empty topic') await us.admin.createTopic({ name: 'chats', streams: true });
    await until('the damage', async () => {
      const { partitions } = await eu.admin.describeTopic('chats');
      return expect(partitions).toMatchObject([{ state: 'damaged', streamsFrom, tail: 4 }]) ?? true;
    });
    {
      await using mirror = new Mirror(eu, us);
      const isCopy = async () => (await us.admin.describeTopic('chats')).mirror !== undefined;
      await until('an attempt', () => mirror.log.includes('has not confirmed') || isCopy());
    }
    await node.kill();
    await repair();
    node.start();
    await copy(eu, us, ['chats'], { discarded: ['chats/0:0-0'] });
    await us.promote();
    const streams = await until('the streams', () => listOf(us.admin.listStreams('chats')));
    expect(streams.map(({ stream }) => stream)).toEqual(['ann', 'bob']);
  },
);

test('fails back without a flag once a damaged target knows where its streams begin', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
  const node = cluster.nodes[0]!;
  await using us = await Region.start();
  {
    await using eu = regionAt(node.address);
    await eu.admin.createTopic({ name: 'chats' });
    await eu.client.topic('chats', utf8).append({ key: 'bob', value: 'damaged value' });
    await eu.admin.enableStreams('chats');
    await eu.client.topic('chats', utf8).stream('ann').append('last');
    await copy(eu, us, ['chats']);
  }
  await node.drain();
  await us.promote();
  const repair = await damage(node.dataDir, 'damaged value', '"kind":"streams"');
  node.start();
  await using eu = regionAt(node.address);
  await until('the damage', async () => (await eu.admin.describeTopic('chats')).partitions[0]!.state === 'damaged');
  {
    await using mirror = new Mirror(us, eu);
    await mirror.logged('The target has not confirmed');
  }
  expect((await eu.admin.describeTopic('chats')).mirror).toBeUndefined();
  await node.kill();
  await repair();
  node.start();
  await copy(us, eu, ['chats']);
  expect(await eu.values('chats')).toEqual(['damaged value', 'last']);
});

test('copies the other partitions of a topic whose empty partition has no leader', async () => {
  await using broker = await testBroker({ nodes: 3, listen: true });
  const client = broker.client();
  const { partitions } = await client.admin.createTopic({ name: 'chats', partitions: 2, replicas: 2 });
  await client.admin.enableStreams('chats');
  const { partition } = await client.topic('chats', utf8).append({ key: 'bob', value: 'rescued' });
  const [full, empty] = [partitions[partition]!, partitions[1 - partition]!];
  const survivor = empty.replicas.find((id) => full.replicas.includes(id))!;
  await using eu = regionAt(broker.url!.split(',')[Number(survivor.slice(1)) - 1]!);
  await using us = await Region.start();
  // A list of topics shows the replicas of the node that answers.
  await until('the switch on the survivor', async () => {
    const chats = (await listOf(eu.admin.listTopics())).find(({ name }) => name === 'chats');
    return chats?.partitions[empty.partition]?.isStreamsFromFinal;
  });
  await broker.kill(empty.replicas.find((id) => id !== survivor)!);
  await using _mirror = new Mirror(eu, us);
  await until('the record', async () => (await us.client.topic('chats').tail(partition)).offset === 1);
});
