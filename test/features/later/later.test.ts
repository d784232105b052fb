/** Delayed records on whole nodes: they come when they are due, once, and in order. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { holding } from '../../broker/support/holding.ts';
import { cancel, later, valuesIn } from './support/later.ts';

afterEach(crashAll);

const HOUR_MS = 3_600_000;

test('records come when they are due, in that order', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const beganMs = cluster.time.nowMs;
  const last = await cluster.wait(later(cluster, ['c1', 'c2'], { delayMs: 9_000 }));
  expect(last).toMatchObject({ topic: 'orders', partition: 0, recordCount: 1, isDuplicate: false });
  expect(last.dueMs).toBeGreaterThanOrEqual(beganMs + 9_000);
  await cluster.wait(later(cluster, ['a'], { delayMs: 3_000 }));
  await cluster.wait(later(cluster, ['b'], { delayMs: 0, atMs: beganMs + 6_000 }));
  await cluster.wait(later(cluster, ['now'], { delayMs: 0 }));
  await cluster.time.advance(beganMs + 2_900 - cluster.time.nowMs);
  expect(await valuesIn(cluster)).toEqual(['now']);
  await cluster.time.advance(500);
  expect(await valuesIn(cluster)).toEqual(['now', 'a']);
  await cluster.time.advance(6_500);
  expect(await valuesIn(cluster)).toEqual(['now', 'a', 'b', 'c1', 'c2']);
});

test('a cancelled record never comes, and one that came cannot be cancelled', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const [first, second] = [
    await cluster.wait(later(cluster, ['a'], { delayMs: 1_000 })),
    await cluster.wait(later(cluster, ['b', 'c'], { delayMs: 2_000 })),
  ];
  await cluster.time.advance(1_500);
  expect(await cluster.wait(cancel(cluster, first))).toBe(false);
  expect(await cluster.wait(cancel(cluster, second))).toBe(true);
  expect(await cluster.wait(cancel(cluster, second))).toBe(true);
  await cluster.time.advance(2_000);
  expect(await cluster.wait(cancel(cluster, second))).toBe(true);
  expect(await valuesIn(cluster)).toEqual(['a']);
});

test('canceled records leave every disk within two days, and the others arrive', async () => {
  const cluster = await started(THREE, { clockHoldMs: 0 });
  await cluster.createTopic('orders');
  const pass = async (hours: number): Promise<void> => {
    for (const { life } of cluster.nodes.values()) life.skewMs += hours * HOUR_MS;
    await cluster.time.advance(6_000);
  };
  const filesWith = async (text: string): Promise<number[]> =>
    Promise.all(THREE.map(async (id) => (await holding(cluster.node(id).disk, text)).length));
  const canceled = await cluster.wait(later(cluster, ['not needed'], { delayMs: 80 * 24 * HOUR_MS }));
  await cluster.wait(later(cluster, ['still needed'], { delayMs: 72 * HOUR_MS }));
  expect(await cluster.wait(cancel(cluster, canceled))).toBe(true);
  expect(await filesWith('not needed')).toEqual([1, 1, 1]);
  for (let hours = 0; hours < 48; hours += 4) await pass(4);
  expect(await filesWith('not needed')).toEqual([0, 0, 0]);
  expect(await cluster.wait(cancel(cluster, canceled))).toBe(true);
  await pass(25);
  expect(await valuesIn(cluster)).toEqual(['still needed']);
});

test('a due record of a demoted topic keeps no other record on disk, and arrives after the reinstatement', async () => {
  const cluster = await started(['n1'], { clockHoldMs: 0 });
  await cluster.createTopic('orders');
  const node = cluster.node('n1');
  const { topicId } = await cluster.wait(later(cluster, ['due'], { delayMs: HOUR_MS }));
  const canceled = await cluster.wait(later(cluster, ['not needed'], { delayMs: 80 * 24 * HOUR_MS }));
  expect(await cluster.wait(cancel(cluster, canceled))).toBe(true);
  const setDemotion = (fields: { epoch: number; reason?: string; clusterId?: string }) =>
    cluster.wait(cluster.broker('n1').run('setDemotion', { topic: 'orders', topicId, ...fields }));
  await setDemotion({ epoch: 1, reason: 'switch', clusterId: 'us' });
  for (let hours = 0; hours < 60; hours += 4) {
    node.life.skewMs += 4 * HOUR_MS;
    await cluster.time.advance(20_000);
  }
  expect([await holding(node.disk, 'not needed'), await valuesIn(cluster)]).toEqual([[], []]);
  await cluster.crash('n1');
  await cluster.start('n1');
  await cluster.ready();
  await setDemotion({ epoch: 2 });
  await cluster.time.advance(5_000);
  expect(await valuesIn(cluster)).toEqual(['due']);
});
