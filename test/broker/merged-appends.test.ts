/** Appends that a node may merge have the same results as those that it may not. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { AppendRequest } from '../../src/api/index.ts';
import { crc32cPortable as crc32c, encodeRecordBatch, type LogError } from '../../src/protocol/index.ts';
import { leaderOf, PRODUCER, started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { batchOf, type SimCluster } from './support/sim-cluster.ts';
import { seededRandom } from './support/sim-env.ts';

afterEach(crashAll);

async function withTopic(): Promise<{ cluster: SimCluster; leader: string; follower: string }> {
  const cluster = await started(THREE, { batchBytesMax: 10_000 });
  await cluster.createTopic('t');
  await cluster.time.advance(100);
  const leader = (await leaderOf(cluster, 't'))!;
  return { cluster, leader, follower: THREE.find((id) => id !== leader)! };
}

/** Resolves with the offset, or with the code and outcome of the error. */
function send(cluster: SimCluster, on: string, values: string[], more: Partial<AppendRequest> = {}): Promise<unknown> {
  const usual = { topic: { name: 't' }, partition: 0, producer: undefined, redirect: false, isMergeable: true };
  return cluster
    .broker(on)
    .append({ ...usual, batch: batchOf(values), ...more })
    .then(
      ({ baseOffset }) => baseOffset,
      ({ code, outcome }: LogError) => `${code} ${outcome}`,
    );
}

async function batchesOn(cluster: SimCluster, on: string): Promise<readonly Uint8Array[]> {
  const from = { topic: { name: 't' }, partition: 0, start: { kind: 'earliest' } } as const;
  return (await cluster.wait(cluster.broker(on).read({ ...from, bytesMax: 1e6, waitMs: 0, level: 'any' }))).batches;
}

test.each(['leader', 'follower'] as const)('merging on the %s changes no response and no record', async (role) => {
  const run = async (isMergeable: boolean) => {
    const { cluster, ...nodes } = await withTopic();
    const random = seededRandom(7);
    let sequence = 0;
    const unusual: readonly (() => Partial<AppendRequest>)[] = [
      () => ({ topic: { name: 'missing' } }),
      () => ({ partition: 1 }),
      () => ({ redirect: true }),
      () => ({ batch: batchOf(['damaged']).fill(1, -3) }),
      () => ({ batch: batchOf(['x'.repeat(5_000)]) }),
      () => ({ batch: batchOf(['x'.repeat(10_000)]) }),
      () => ({ batch: batchOf(['own']), producer: { id: PRODUCER, epoch: 0, sequence: sequence++ } }),
      () => ({ producer: { id: PRODUCER, epoch: 0, sequence: 999 } }),
    ];
    const sent: Promise<unknown>[] = [];
    for (let id = 0; id < 300; id++) {
      const values = Array.from({ length: 1 + (id % 3) }, (_, at) => `${id}.${at}`.padEnd(random() * 600));
      const more = id % 12 === 0 ? unusual[(id / 12) % unusual.length]!() : {};
      sent.push(send(cluster, nodes[role], values, { isMergeable, ...more }));
      if (random() < 0.03) await cluster.time.advance(1);
    }
    const results = await cluster.wait(Promise.all(sent));
    const sizes = (await batchesOn(cluster, nodes.leader)).map(({ length }) => length);
    return { results, values: await valuesOn(cluster, nodes.leader, 't'), sizes };
  };
  const [merged, single] = [await run(true), await run(false)];
  expect(merged.results).toEqual(single.results);
  expect(merged.values).toEqual(single.values);
  expect(merged.sizes.length).toBeLessThan(single.sizes.length / 3);
  expect(Math.max(...merged.sizes)).toBeLessThanOrEqual(10_000);
});

test.each([0, 1, 2, 5])(
  'when the leader dies after %i ms, each outcome is true and no record is doubled',
  async (killMs) => {
    const { cluster, leader, follower } = await withTopic();
    const sent: Promise<unknown>[] = [];
    for (let ms = 0; ms < 10; ms++) {
      for (let count = 0; count < 10; count++) sent.push(send(cluster, follower, [`${sent.length}`]));
      if (ms === killMs) cluster.kill(leader);
      await cluster.time.advance(1);
    }
    const results = await cluster.wait(Promise.all(sent));
    expect(await cluster.wait(send(cluster, follower, ['last']))).toBeTypeOf('number');
    await cluster.time.advance(100);
    const values = await valuesOn(cluster, follower, 't');
    for (const [id, result] of results.entries()) {
      const stored = values.filter((value) => value.endsWith(`:${id}`));
      if (typeof result === 'number') expect(stored).toEqual([`${result}:${id}`]);
      else expect(stored.length).toBeLessThanOrEqual(String(result).endsWith('unknown') ? 1 : 0);
    }
  },
);

test('a merged batch above the lower limit of the leader is taken apart', async () => {
  const { cluster, follower } = await withTopic();
  await cluster.stop(follower);
  await cluster.start(follower, { batchBytesMax: 100_000 });
  await cluster.ready();
  await cluster.time.advance(2_000);
  expect(await leaderOf(cluster, 't')).not.toBe(follower);
  const offsets = [0, 1, 2, 3, 4, 5];
  const sent = offsets.map(() => send(cluster, follower, ['x'.repeat(3_000)]));
  expect(await cluster.wait(Promise.all(sent))).toEqual(offsets);
});

test('the cache does not keep the slab of a lone batch', async () => {
  const { cluster, leader } = await withTopic();
  const batch = encodeRecordBatch([{ value: new Uint8Array(100) }], { nowMs: 1, crc32c, isTransient: true });
  expect(await cluster.wait(send(cluster, leader, ['replaced'], { batch }))).toBe(0);
  expect((await batchesOn(cluster, leader))[0]!.buffer).not.toBe(batch.buffer);
});
