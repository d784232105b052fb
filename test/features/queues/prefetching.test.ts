/** Which jobs a leader sends to a worker without a free handler, and what it advises that worker. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import type { TakenRange } from '../../../src/protocol/index.ts';
import { append } from '../../broker/support/clients.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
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

/** The whole response to a request without a free handler, which lists no job. */
function prefetch(cluster: SimCluster, on: string) {
  const request = { topic: { name: 'mails' }, partition: 0, queue: 'send', worker: A, held: [], settle: [] };
  const demand = { recordsMax: 4, ahead: 4, bytesMax: 1_000, waitMs: 0, isLeaving: false, mayResend: true };
  return cluster.wait(cluster.broker(on).take({ ...request, ...demand }));
}

test.each(['n1', 'n2'])('a response from %s counts its prefetched jobs, without the resent ones', async (on) => {
  const cluster = await withQueue(10);
  await cluster.wait(take(cluster, A, { max: 1 }));
  const { taken, prefetched } = await prefetch(cluster, on);
  expect([taken.map(({ last }) => last), prefetched]).toEqual([[0, 3], 3]);
});

test('a resent job waits for the next request if it does not fit into a response with a new job', async () => {
  const cluster = await withQueue(0, {}, {}, ['n1']);
  for (const letter of 'ab') await cluster.wait(append(cluster, 'mails', [letter.repeat(2_200_000)]));
  const lettersOf = async (held: readonly TakenRange[]) => {
    const { taken, values } = await cluster.wait(take(cluster, A, { held }));
    return { taken, letters: values.map((value) => value[0]) };
  };
  expect((await lettersOf([])).letters).toEqual(['a']);
  const second = await lettersOf([]);
  expect([second.letters, (await lettersOf(second.taken)).letters]).toEqual([['b'], ['a']]);
});
