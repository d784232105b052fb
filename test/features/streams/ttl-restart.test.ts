/** A Durable Stream survives the time in which nothing could renew its TTL. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { copyTopic } from '../../support/copies.ts';

const MINUTE = 60_000;
const topic = 'streams';

async function send({ url }: TestBroker, method: 'PUT' | 'HEAD'): Promise<number> {
  const headers = { 'content-type': 'text/plain', 'stream-ttl': '300' };
  const { origin } = new URL(url!.replace(/^ws/, 'http'));
  return (await fetch(`${origin}/v1/stream/answer`, { method, headers })).status;
}

/** HEAD does not renew a TTL. */
async function expectOneMoreTtl(broker: TestBroker): Promise<void> {
  await broker.advance(3 * MINUTE);
  expect(await send(broker, 'HEAD')).toBe(200);
  await broker.advance(4 * MINUTE);
  expect(await send(broker, 'HEAD')).toBe(404);
  expect(await broker.client().topic(topic).stream('answer').info()).toMatchObject({ isDeleted: true });
}

test('a demotion suspends the TTL, and a reinstatement restarts it', async () => {
  await using eu = await testBroker({ listen: true });
  expect(await send(eu, 'PUT')).toBe(201);
  const { admin } = eu.client();
  const { id: topicId } = await admin.describeTopic(topic);
  await admin.run('setDemotion', { topic, topicId, epoch: 1, reason: 'switch', clusterId: 'us' });
  await eu.advance(6 * MINUTE);
  expect.soft(await send(eu, 'HEAD')).toBe(200);
  await admin.run('setDemotion', { topic, topicId, epoch: 2 });
  await expectOneMoreTtl(eu);
});

test('a promotion restarts the TTL', async () => {
  await using eu = await testBroker({ listen: true });
  await using us = await testBroker({ listen: true });
  expect(await send(eu, 'PUT')).toBe(201);
  await copyTopic(eu.client(), us.client(), topic);
  await us.advance(6 * MINUTE);
  await us.client().admin.promoteTopic(topic);
  await expectOneMoreTtl(us);
});
