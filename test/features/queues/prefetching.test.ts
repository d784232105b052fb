/** Which jobs a leader sends to a worker without a free handler, and what it advises that worker. */
import { describe, expect, test } from 'vitest';
import { A, B, take, withQueue } from './workers.ts';

describe.each([{}, { share: 'key' as const }])('with the settings %j', (settings) => {
  test('retries get half of the prefetching, and the loss of one is not counted', async () => {
    const cluster = await withQueue(10, { maxDeliveries: 5, ...settings });
    const { taken } = await cluster.wait(take(cluster, A, { max: 4 }));
    const settle = taken.map((jobs) => ({ ...jobs, how: 'retry' as const, delayMs: 0 }));
    await cluster.wait(take(cluster, A, { max: 0, settle }));
    const { values } = await cluster.wait(take(cluster, A, { max: 4, ahead: 4 }));
    expect(values.toSorted()).toEqual(['m0', 'm1', 'm4', 'm5']);
    await cluster.time.advance(3_000);
    const again = await cluster.wait(take(cluster, B, { max: 10 }));
    expect(again.taken.find(({ first }) => first === 0)?.deliveries).toBe(2);
  });

  test('a job that has lost a lease waits for a free handler, and the worker is told until it has gone', async () => {
    const cluster = await withQueue(10, { maxDeliveries: 5, ...settings });
    await cluster.wait(take(cluster, A, { max: 1 }));
    await cluster.time.advance(3_000);
    const ahead = await cluster.wait(take(cluster, B, { max: 2, ahead: 2 }));
    expect(ahead).toMatchObject({ values: ['m1', 'm2'], needsHandler: true });
    const held = ahead.taken;
    expect(await cluster.wait(take(cluster, B, { max: 0, held }))).toMatchObject({ needsHandler: true });
    const free = await cluster.wait(take(cluster, B, { max: 2, held }));
    expect([free.values.includes('m0'), free.needsHandler]).toEqual([true, undefined]);
  });
});
