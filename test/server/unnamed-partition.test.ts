/** A request that names no partition is refused if its topic has several, on every interface. */
import { expect, onTestFinished, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { logdrive } from '../support/command.ts';
import { addressOf, SharedCluster, sleep } from './kafka/shared-port/cluster.ts';

function refusal(how: string): object {
  return { code: 'INVALID', message: expect.stringContaining(`partitions, so the request must name one with ${how}`) };
}

async function get(topic: string, query = ''): Promise<unknown> {
  return await (await fetch(`http://${addressOf('n1')}/v1/topics/${topic}/records?${query}`)).json();
}

/** A client that does not learn of the changes that the cluster's own client makes. */
async function otherClient(node = 'n1'): Promise<Client> {
  const client = await connect(addressOf(node), { discover: false });
  onTestFinished(() => client.close());
  return client;
}

test('reads, tails, trims and commands must name one of several partitions', async () => {
  const { client } = await SharedCluster.start(3);
  const orders = client.topic('orders', utf8);
  await orders.append({ partition: 0, value: 'a' });
  await expect(orders.read()).rejects.toMatchObject(refusal('read({ partition })'));
  await expect(orders.readBatches()).rejects.toMatchObject(refusal('read({ partition })'));
  await expect(orders.tail()).rejects.toMatchObject(refusal('tail(partition)'));
  await expect(client.admin.trim('orders', 1)).rejects.toMatchObject(refusal('the parameter "partition"'));
  expect(await get('orders')).toMatchObject({ status: 400, code: 'INVALID', topic: 'orders', partitions: 3 });
  for (const command of ['cluster transfer orders n2', 'topic move orders --from n1 --to n2']) {
    const { stderr } = await logdrive([...command.split(' '), '--server', addressOf('n1')]);
    expect(String(stderr)).toContain('must name one with --partition');
  }
  expect(await orders.read({ partition: 0 })).toMatchObject({ records: [{ value: 'a' }] });
});

test('a redrive by offset must name one of several partitions of the dead letters', async () => {
  const { client } = await SharedCluster.start(1);
  await client.admin.createTopic({ name: 'failed', partitions: 2, retention: { maxAgeMs: 604_800_000 } });
  const queue = await client.queue<string>('mails', { deadLetters: 'failed' });
  await queue.enqueue({ value: 'a' });
  const worker = queue.work((job) => job.reject('no such address'));
  await sleep(5_000);
  await worker.drain();
  const pages = await Promise.all([0, 1].map((partition) => client.topic('failed').read({ partition })));
  const { partition, offset } = pages.flatMap(({ records }) => records)[0]!;
  await expect(queue.redrive({ offset })).rejects.toMatchObject(refusal('the parameter "partition"'));
  await expect(queue.redrive({ partition: 1 - partition, offset })).rejects.toThrow('holds no dead letter');
  expect(await queue.redrive({ partition, offset })).toBe(1);
});

test('a token names its partition, and so does the cursor of a later partition', async () => {
  const { client } = await SharedCluster.start(3);
  const orders = client.topic('orders', utf8);
  for (const partition of [0, 2]) {
    const { token } = await orders.append({ partition, value: `in ${partition}` });
    const records = [{ value: `in ${partition}` }];
    expect(await orders.read({ token })).toMatchObject({ partition, records });
    expect(await orders.tail(undefined, { token })).toMatchObject({ partition, offset: 1 });
    expect(await get('orders', `token=${token}`)).toMatchObject({ records });
  }
  const { cursor } = await orders.read({ partition: 2 });
  await orders.append({ partition: 2, value: 'next' });
  expect(await orders.read({ from: cursor })).toMatchObject({ partition: 2, records: [{ value: 'next' }] });
  expect(await get('orders', `from=${cursor}`)).toMatchObject({ records: [{ value: 'next' }] });

  const { cursor: ofTwo } = await orders.read({ partition: 1, from: cursor });
  await expect(orders.read({ from: ofTwo })).rejects.toMatchObject(refusal('read({ partition })'));
  expect(await get('orders', `from=${ofTwo}`)).toMatchObject({ code: 'INVALID' });
});

test('the token of another topic is stale, even if this topic lacks its partition', async () => {
  const { client } = await SharedCluster.start(3);
  await client.admin.createTopic({ name: 'events' });
  const { token } = await client.topic('orders', utf8).append({ partition: 2, value: 'a' });
  await expect(client.topic('events').read({ token })).rejects.toMatchObject({ code: 'STALE_TOKEN' });
  expect(await get('events', `token=${token}`)).toMatchObject({ code: 'STALE_TOKEN' });
});

test('a reader of the only partition is refused as soon as the topic has grown', async () => {
  const { client } = await SharedCluster.start(1);
  await client.admin.createTopic({ name: 'events' });
  await client.topic('events', utf8).append({ value: 'a' });
  const reader = (await otherClient()).topic('events');
  const watcher = (await otherClient()).topic('events');
  const { cursor } = await reader.read();
  await watcher.tail();
  await client.admin.setPartitions('events', 4);
  await expect(reader.read({ from: cursor })).rejects.toMatchObject(refusal('read({ partition })'));
  await expect(watcher.tail()).rejects.toMatchObject(refusal('tail(partition)'));
  expect(await get('events', `from=${cursor}`)).toMatchObject({ code: 'INVALID', partitions: 4 });
  expect(await reader.read({ partition: 0, from: cursor })).toMatchObject({ nextOffset: 1 });
});

test('a topic that was created again with one partition needs no name for it', async () => {
  const { client } = await SharedCluster.start(3);
  const orders = (await otherClient()).topic('orders');
  await orders.tail(0);
  await client.admin.deleteTopic('orders');
  await client.admin.createTopic({ name: 'orders' });
  expect(await orders.read()).toMatchObject({ partition: 0, records: [] });
});

test('a node without a replica reports the tail at the level any while there is no leader', async () => {
  const cluster = await SharedCluster.start(5);
  const { partitions } = await cluster.client.admin.createTopic({ name: 'events', replicas: 3 });
  const { replicas } = partitions[0]!;
  const events = (await otherClient(cluster.ids.find((id) => !replicas.includes(id)))).topic('events', utf8);
  await events.append({ value: 'a' });
  await sleep(1_000);
  for (const id of replicas.slice(1)) await cluster.kill(id);
  await sleep(5_000);
  expect(await events.tail(0, { level: 'any' })).toMatchObject({ offset: 1, node: replicas[0] });
});
