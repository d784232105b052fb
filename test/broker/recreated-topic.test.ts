/** A change that was checked against one topic never lands in another topic of the same name. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { CatalogPeers } from '../../src/node/index.ts';
import { failure, started, THREE } from './support/clients.ts';
import { killAll } from './support/endings.ts';

afterEach(killAll);
afterEach(() => vi.restoreAllMocks());

const topic = 'orders';
const mirror = { source: 'eu', clusterId: 'a'.repeat(32), topicId: 1, epoch: 1 };

test.each([
  ['deleteTopic', {}],
  ['setRetention', { maxRecords: 1 }],
  ['configureTopic', { retention: { maxRecords: 1 } }],
  ['setPartitions', { partitions: 2 }],
  ['enableStreams', {}],
  ['createQueue', { queue: 'other', deadLetters: false }],
  ['setQueue', { queue: 'mails', paused: true }],
  ['deleteQueue', { queue: 'mails' }],
])('%s of a copy fails if the topic is recreated while the command travels', async (name, fields) => {
  const cluster = await started(THREE);
  const leader = cluster.broker('n1').cluster().catalogLeader!;
  const api = cluster.broker(leader);
  const create = async (): Promise<number> => {
    const { id } = await cluster.wait(api.run('createTopic', { name: topic }));
    await cluster.wait(api.run('createQueue', { topic, queue: 'mails', deadLetters: false }));
    await cluster.wait(api.run('setMirror', { topic, mirror }));
    return id;
  };
  const describe = () =>
    cluster.wait(Promise.all([api.run('describeTopic', { topic }), api.run('listQueues', { topic })]));
  const ifCopy = `${await create()}`;
  const held: (() => void)[] = [];
  const { call } = CatalogPeers.prototype;
  vi.spyOn(CatalogPeers.prototype, 'call').mockImplementation(async function (this: CatalogPeers, ...request) {
    if (request[1] === 'catalog' && held.length === 0) await new Promise<void>((resolve) => held.push(resolve));
    return await call.apply(this, request);
  });
  const follower = cluster.broker(THREE.find((id) => id !== leader)!);
  const refusal = failure(follower.run(name, { topic, ifCopy, ...fields }));
  await cluster.time.advance(500);
  await cluster.wait(api.run('deleteTopic', { topic }));
  await create();
  // The new queue's first entries are flushed in the background, and change the size of the topic.
  await cluster.time.advance(300);
  const before = await describe();
  held[0]!();
  expect(await cluster.wait(refusal)).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  expect(await describe()).toEqual(before);
});
