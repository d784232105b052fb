/** Counts the work that /metrics and the overview cause, at one size and at ten times that size. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { TopicUsages } from '../../src/broker/topics/topic-usage.ts';
import { createBroker, utf8 } from '../../src/index.ts';
import { Reads } from '../../src/partition/reads.ts';

afterEach(() => void vi.restoreAllMocks());

async function begin() {
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0' });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const client = broker.client();
  await client.admin.createTopic({ name: 'prices' });
  const get = async (path: string) => {
    const response = await fetch(`http://${new URL(broker.url!).host}${path}`);
    expect(response.status).toBe(200);
    return await response.text();
  };
  const save = (next: number) => client.admin.savePositions('shop', [{ topic: 'prices', partition: 0, next }]);
  return { get, save, prices: client.topic('prices', utf8) };
}

test.each([
  ['/metrics', 2, 21],
  ['/metrics', 20, 21],
  ['/v1/overview', 2, 2],
  ['/v1/overview', 20, 2],
])('in two seconds, %s for %i viewers lists the topics at most %i times', async (path, viewers, listsMax) => {
  const { get } = await begin();
  const list = vi.spyOn(TopicUsages.prototype, 'list');
  const view = async () => {
    for (const endMs = Date.now() + 2_000; Date.now() < endMs; await sleep(50)) await get(path);
  };
  await Promise.all(Array.from({ length: viewers }, view));
  expect(list.mock.calls.length).toBeGreaterThan(1);
  expect(list.mock.calls.length).toBeLessThanOrEqual(listsMax);
});

test('a scrape that hangs does not block later scrapes for good', async () => {
  const { get } = await begin();
  vi.spyOn(TopicUsages.prototype, 'list').mockImplementationOnce(() => sleep(20_000, []));
  const slow = get('/metrics');
  await sleep(11_000);
  expect(await get('/metrics')).toContain('topic="prices"');
  expect(await slow).not.toContain('topic="prices"');
});

test.each([2, 20])("%i scrapes and overviews share the slow read of a lag's age", async (count) => {
  const { get, save, prices } = await begin();
  await prices.append({ key: 'tea', value: '1' });
  await save(0);
  const { read } = Reads.prototype;
  const slowRead = vi.spyOn(Reads.prototype, 'read').mockImplementation(async function (this: Reads, ...request) {
    await sleep(20_000);
    return await read.apply(this, request);
  });
  for (let left = count; left > 0; left--) await Promise.all([get('/metrics'), get('/v1/overview')]);
  await sleep(20_000);
  expect(await get('/metrics')).toContain('logdrive_group_lag_seconds{');
  expect(slowRead).toHaveBeenCalledTimes(1);
});
