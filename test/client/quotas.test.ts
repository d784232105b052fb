/** A client above its quota waits as long as the node says, and nothing fails or changes its order. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/client/records/codec.ts';
import type { LogError, Message } from '../../src/protocol/index.ts';
import type { FakeCluster } from './support/fake-cluster.ts';
import { fill, outcomeOf, scene } from './support/setup.ts';

/** Adds throttle_ms to the first messages that `matches` selects. */
function throttle(cluster: FakeCluster, throttleMs: number, matches: (message: Message) => boolean, times = 1): void {
  let left = times;
  cluster.outgoing = (_, __, message, payload) => {
    if ((message.kind !== 'ack' && message.kind !== 'response') || left === 0 || !matches(message)) return undefined;
    left--;
    return { message: { ...message, throttleMs }, payload };
  };
}

const isRead = (message: Message): boolean => message.kind === 'response' && message.body.kind === 'read';

test('a producer waits before its next batch, and all records arrive in order', async () => {
  const { world, cluster, client, partition } = await scene();
  const producer = client.topic('orders', utf8).producer({ maxBatchRecords: 1 });
  throttle(cluster, 3_000, ({ kind }) => kind === 'ack');
  await world.run(producer.send({ value: 'a' }));
  const startMs = world.nowMs;
  const rest = Promise.all(['b', 'c', 'd'].map((value) => producer.send({ value })));
  await world.advance(2_900);
  expect(partition.values()).toEqual(['a']);
  await world.run(rest);
  expect(world.nowMs - startMs).toBeLessThan(3_100);
  expect(partition.values()).toEqual(['a', 'b', 'c', 'd']);
});

test('append() waits too, while reads continue', async () => {
  const { world, cluster, client } = await scene();
  const topic = client.topic('orders', utf8);
  throttle(cluster, 3_000, ({ kind }) => kind === 'ack');
  await world.run(topic.append({ value: 'a' }));
  const startMs = world.nowMs;
  const appended = topic.append({ value: 'b' });
  expect((await world.run(topic.read())).records).toHaveLength(1);
  expect(world.nowMs).toBe(startMs);
  await world.run(appended);
  expect(world.nowMs - startMs).toBeGreaterThanOrEqual(3_000);
});

test('the next read waits, while other requests continue', async () => {
  const { world, cluster, client, partition } = await scene();
  fill(partition, [['a']]);
  const topic = client.topic('orders', utf8);
  throttle(cluster, 2_000, isRead);
  await world.run(topic.read());
  const startMs = world.nowMs;
  const reading = topic.read();
  await world.run(topic.tail());
  await world.run(client.admin.cluster());
  expect(world.nowMs).toBe(startMs);
  expect((await world.run(reading)).records).toHaveLength(1);
  expect(world.nowMs - startMs).toBeGreaterThanOrEqual(2_000);
});

test('a wait beyond the time limit of a call fails as OVERLOADED, without an effect', async () => {
  const { world, cluster, client, partition } = await scene({ requestTimeoutMs: 1_000 });
  fill(partition, [['a']]);
  const topic = client.topic('orders', utf8);
  throttle(cluster, 60_000, isRead);
  await world.run(topic.read());
  expect(await world.run(outcomeOf(topic.read()))).toBe('OVERLOADED none');
});

test.each(['append', 'send'] as const)('%s() says so too when its time is over', async (name) => {
  const { world, cluster, client, partition } = await scene({ requestTimeoutMs: 1_000 });
  const topic = client.topic('orders', utf8);
  const call = name === 'append' ? topic : { append: topic.producer().send.bind(topic.producer()) };
  throttle(cluster, 60_000, ({ kind }) => kind === 'ack');
  await world.run(topic.append({ value: 'a' }));
  const error = await world.run(call.append({ value: 'b' }).catch((caught: unknown) => caught));
  expect(error).toMatchObject({ code: 'OVERLOADED', outcome: 'none', message: expect.stringContaining('quota') });
  expect((error as LogError).details.retryAfterMs).toBeGreaterThan(50_000);
  expect(partition.values()).toEqual(['a']);
});

test('a client that closes while it waits leaves no timer behind', async () => {
  const { world, cluster, client } = await scene();
  throttle(cluster, 60_000, ({ kind }) => kind === 'ack');
  await world.run(client.topic('orders', utf8).append({ value: 'a' }));
  const second = outcomeOf(client.topic('orders', utf8).append({ value: 'b' }));
  await world.settle();
  await client.close();
  expect(await world.run(second)).toBe('CLOSED none');
  expect(world.timerCount).toBe(0);
});
