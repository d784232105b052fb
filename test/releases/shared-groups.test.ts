/** A client that reads several topics as one member, with a client and a node of the previous release. */
import { expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, PREVIOUS, Released } from '../support/released.ts';

const TOPICS = ['orders', 'refunds'];

test.runIf(hasReleased)('both clients share a group', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, released: { n1: PREVIOUS } });
  const { address } = cluster.nodes[0]!;
  await using client = await connect(address);
  await using released = await (await (await Released.build()).client()).connect(address);
  for (const name of TOPICS) await client.admin.createTopic({ name, partitions: 2 });
  const subscribe = (own: Client, topic: string) => own.topic(topic, utf8).subscribe({ group: 'shop' });
  const today = TOPICS.map((topic) => subscribe(client, topic));
  const old = subscribe(released, 'orders');
  const values = new Set<string>();
  const loops = [...today, old].map(async (subscription) => {
    for await (const { value } of subscription) values.add(value);
  });
  await expect(subscribe(client, 'missing').started()).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  const shares = () => [...today, old].map(({ partitions }) => partitions.length).join();
  await eventually(() => shares() === '0,2,2', { what: 'two partitions for each process' });

  for (const name of TOPICS) {
    for (const partition of [0, 1]) await client.topic(name, utf8).append({ partition, value: `${name} ${partition}` });
  }
  await eventually(() => values.size === 4, { what: 'all records' });
  await old.drain();
  await today[1]!.drain();
  await eventually(() => today[0]!.partitions.length === 2, { what: 'the handover' });
  expect((await client.admin.describeGroup('shop')).consumers.map(({ topics }) => topics)).toEqual([['orders']]);
  await client.drain();
  await Promise.all(loops);
});
