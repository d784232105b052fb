/** Subscriptions that wait at the tail, and get records at once, read only as much as the send queue allows. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { LogError } from '../../src/protocol/index.ts';
import { Subscription, type SubscriptionHost } from '../../src/server/websocket/subscription.ts';
import { append, started, THREE } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';

afterEach(crashAll);

const COUNT = 20;
const QUEUED_MAX = 3;

test.each(['with', 'without'])('on a node %s a replica', async (kind) => {
  const cluster = await started(THREE);
  await cluster.createTopic('t', { replicas: 1 });
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }));
  const node = THREE.find((id) => partitions[0]!.replicas.includes(id) === (kind === 'with'))!;
  const count = { position: 0, data: 0, reading: 0, taken: 0 };
  const host: SubscriptionHost = {
    broker: cluster.broker(node),
    readBytesMax: Number.POSITIVE_INFINITY,
    sentMark: () => () => true,
    isClosed: () => false,
    abort: () => undefined,
    send: (_, { kind }) => {
      if (kind === 'position') count.position += 1;
    },
    sendFrame: () => {
      count.data += 1;
    },
    canSend: () => count.reading + count.data - count.taken < QUEUED_MAX,
    canShare: () => count.data - count.taken < QUEUED_MAX,
    onReadBegun: (bytes) => {
      count.reading += Math.sign(bytes);
    },
    onReadEnded: (_, bytes) => {
      count.reading -= Math.sign(bytes);
    },
    onRead: () => undefined,
    onEnded: () => undefined,
    toLogError: (error) => error as LogError,
  };
  const subscriptions = Array.from({ length: COUNT }, (_, at) => new Subscription(host, at + 1, 1_000_000, false));
  const request = { topic: { name: 't' }, partition: 0, start: { kind: 'earliest' }, level: 'any' } as const;
  const runs = subscriptions.map((subscription) => subscription.run(request));
  await cluster.until(() => count.position === COUNT, 'all wait at the tail');
  await cluster.time.advance(100);
  await cluster.wait(append(cluster, 't', ['a']));
  while (count.taken < COUNT) {
    await cluster.time.advance(100);
    expect(count.data).toBe(Math.min(COUNT, count.taken + QUEUED_MAX));
    count.taken = count.data;
    for (const subscription of subscriptions) subscription.wake();
  }
  for (const subscription of subscriptions) subscription.end('silent');
  await cluster.wait(Promise.all(runs));
});
