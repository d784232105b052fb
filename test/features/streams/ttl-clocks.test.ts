/** The leader's clock decides when a Durable Stream expires, whichever node gets the request. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { crc32cPortable, encodeRecordBatch, MARKER_HEADER } from '../../../src/protocol/index.ts';
import { UseNotes } from '../../../src/server/durable-streams/pages.ts';
import { DurableStream, type StreamWorld } from '../../../src/server/durable-streams/stream.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

const topic = 'streams';

/** A stream with a TTL of four seconds, through a follower whose clock is off by less than the other nodes tolerate. */
async function seenWithSkew(skewMs: number): Promise<{ readonly cluster: SimCluster; readonly stream: DurableStream }> {
  const cluster = await started(THREE);
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: topic, streams: true, partitions: 1 }));
  const texts = { [MARKER_HEADER]: 'create', 'content-type': 'text/plain', 'stream-ttl': '4' };
  const headers = Object.entries(texts).map(([key, text]) => ({ key, value: Buffer.from(text) }));
  const marker = { key: Buffer.from('a'), value: Buffer.alloc(0), headers };
  const batch = encodeRecordBatch([marker], { nowMs: 1, crc32c: crc32cPortable });
  const where = { topic: { name: topic }, partition: 0, producer: undefined, redirect: false };
  await cluster.wait(cluster.broker('n1').append({ ...where, batch }));
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic }));
  const on = THREE.find((id) => id !== partitions[0]!.leader)!;
  cluster.node(on).life.skewMs = skewMs;
  const env = { clock: { nowMs: () => cluster.time.nowMs + skewMs } };
  return { cluster, stream: new DurableStream({ broker: cluster.broker(on), env, topic } as StreamWorld, 'a') };
}

test('a node whose clock is ahead neither hides nor deletes a live stream', async () => {
  const { cluster, stream } = await seenWithSkew(5_000);
  const { version } = (await cluster.wait(stream.lookUp()))!;
  await expect.soft(cluster.wait(stream.find())).resolves.toMatchObject({ version });
  expect(await cluster.wait(stream.world.broker.endExpired(topic, 'a', version))).toBe(false);
});

test('a node whose clock lags does not serve an expired stream', async () => {
  const { cluster, stream } = await seenWithSkew(-5_000);
  await cluster.time.advance(4_100);
  await expect(cluster.wait(stream.find())).rejects.toMatchObject({ code: 'NOT_FOUND' });
});

test.each([-5_000, 5_000])('a reader renews the TTL through a node whose clock is off by %i ms', async (skewMs) => {
  const { cluster, stream } = await seenWithSkew(skewMs);
  const uses = new UseNotes(stream, (await cluster.wait(stream.lookUp()))!);
  for (let reads = 0; reads < 3; reads += 1) {
    await cluster.time.advance(uses.pauseMs);
    const readMs = Math.floor(cluster.time.nowMs);
    await cluster.wait(uses.add());
    expect((await cluster.wait(stream.lookUp()))?.writtenAtMs).toBeGreaterThanOrEqual(readMs);
  }
});
