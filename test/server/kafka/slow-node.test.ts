/** A node that is short of CPU time slows Kafka's clients down, and still serves its other clients. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { block } from '../../support/virtual/block.ts';
import { startNode } from './support/connect.ts';
import { batchOf, fetchFrom, produce } from './support/requests.ts';

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

test('slow ticks refuse neither Produce nor a Fetch from disk, and other clients get every other second', async () => {
  const { broker, connect } = await startNode({ listen: '127.0.0.1:0', limits: { cacheBytesMax: 1 << 20 } });
  const wire = await connect();
  await produce(wire, 'orders', batchOf(['old']));
  for (let count = 0; count < 8; count++) await produce(wire, 'orders', batchOf(['x'.repeat(500_000)]));
  const url = new URL('/v1/topics/orders/records', broker.url!.replace('ws:', 'http:'));
  const post = async () => (await fetch(url, { method: 'POST', body: 'a' })).ok;
  let load = setTimeout(function work() {
    block(150);
    load = setTimeout(work, 2);
  });
  onTestFinished(() => clearTimeout(load));
  await sleep(8_000);
  expect(await post()).toBe(false);

  const endMs = Date.now() + 30_000;
  const repeat = async <T>(request: () => Promise<T>) => {
    const results: T[] = [];
    for (; Date.now() < endMs; await sleep(100)) results.push(await request());
    return results;
  };
  const reader = await connect();
  const [appends, reads, posts] = await Promise.all([
    repeat(() => produce(wire, 'orders', batchOf(['a']))),
    repeat(() => fetchFrom(reader, 'orders', 0, { maxBytes: 1 })),
    repeat(post),
  ]);
  expect(new Set([...appends, ...reads].map(({ errorCode }) => errorCode))).toEqual(new Set([0]));
  expect(posts.filter((isStored) => isStored).length).toBeGreaterThan(8);
  expect(await broker.metrics()).toMatch(/logdrive_shedding_step\S* 4/);
});
