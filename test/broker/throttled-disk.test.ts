/** A volume whose flushes are short, but which takes fewer bytes than the producers send. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { File, OpenMode } from '../../storage/index.ts';
import { WrappedDisk, WrappedFile } from '../support/wrapped-disk.ts';
import { endLater, killAll } from './support/endings.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';

const IDS = ['n1', 'n2', 'n3'];
const KIB = 1024;
const LIMIT_BYTES = 256 * KIB;
const BYTES_PER_MS = 100;
afterEach(killAll);

async function throttledCluster(partitions: number, bytesPerMs = BYTES_PER_MS) {
  // Segments are so small that no flush takes long.
  const cluster = new SimCluster(IDS, { backlogBytesMax: LIMIT_BYTES, segmentBytes: 8 * KIB });
  endLater(cluster);
  const throttled = new Set<string>();
  for (const id of IDS) {
    let freeAtMs = 0;
    class ThrottledFile extends WrappedFile {
      override async writeDurable(position: number, chunks: readonly Uint8Array[]): Promise<void> {
        const { nowMs } = cluster.time;
        if (throttled.has(id)) {
          freeAtMs = Math.max(freeAtMs, nowMs) + chunks.reduce((sum, { length }) => sum + length, 0) / bytesPerMs;
          await new Promise<void>((resolve) => cluster.time.add(freeAtMs - nowMs, undefined, resolve));
        }
        await super.writeDurable(position, chunks);
      }
    }
    class ThrottledDisk extends WrappedDisk {
      override async open(path: string, mode: OpenMode): Promise<File> {
        return new ThrottledFile(await super.open(path, mode));
      }
    }
    cluster.node(id).disk = new ThrottledDisk(cluster.node(id).disk);
  }
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { partitions, replicas: 3 });
  await cluster.time.advance(200);
  return { cluster, throttled };
}

/** Appends four times as fast as a throttled volume writes. Returns the largest backlog of a node, and all errors. */
async function load(cluster: SimCluster, partitions: number, node: string, forMs: number) {
  let backlogMax = 0;
  const errors = new Set<string>();
  for (let at = 0; at < forMs / 10; at++) {
    const request = { topic: { name: 't' }, partition: at % partitions, producer: undefined, redirect: false };
    const appending = cluster.broker(node).append({ ...request, batch: batchOf(['x'.repeat(4_000)]) });
    appending.catch((error: Error) => errors.add(error.message));
    await cluster.time.advance(10);
    backlogMax = Math.max(backlogMax, cluster.node(node).directory!.backlog.bytes);
  }
  return { backlogMax, errors: [...errors] };
}

async function leaderOf(cluster: SimCluster): Promise<string> {
  return (await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }))).partitions[0]!.leader!;
}

test('a throttled leader refuses appends at the limit of its backlog, and hands over', async () => {
  const { cluster, throttled } = await throttledCluster(1);
  const leader = await leaderOf(cluster);
  throttled.add(leader);
  const { backlogMax, errors } = await load(cluster, 1, leader, 4_000);
  expect(backlogMax).toBeGreaterThan(LIMIT_BYTES / 2);
  expect(backlogMax).toBeLessThan(LIMIT_BYTES + KIB);
  expect(errors).toEqual([expect.stringContaining('wait for the disk of the leader')]);
  expect(await leaderOf(cluster)).not.toBe(leader);
  expect((await load(cluster, 1, leader, 500)).errors).toEqual([]);
});

test('a follower whose disk hangs sends its readers away after five seconds', async () => {
  const { cluster, throttled } = await throttledCluster(1, 0.01);
  const leader = await leaderOf(cluster);
  const follower = IDS.find((id) => id !== leader)!;
  const tail = { topic: { name: 't' }, partition: 0, start: { kind: 'latest' }, level: 'any' } as const;
  const readers = await cluster.wait(Promise.all([follower, leader].map((id) => cluster.broker(id).subscribe(tail))));
  throttled.add(follower);
  await load(cluster, 1, leader, 10);
  await cluster.time.advance(3_000);
  expect(readers.map(({ isStranded }) => isStranded)).toEqual([false, false]);
  await cluster.time.advance(3_000);
  expect(readers.map(({ isStranded }) => isStranded)).toEqual([true, false]);
});

test('a throttled follower of many partitions stays within the limit, and catches up afterwards', async () => {
  const partitions = 6;
  const { cluster, throttled } = await throttledCluster(partitions);
  throttled.add('n3');
  const { backlogMax } = await load(cluster, partitions, 'n3', 4_000);
  expect(backlogMax).toBeGreaterThan(LIMIT_BYTES);
  expect(backlogMax).toBeLessThan(1.25 * LIMIT_BYTES);
  throttled.clear();
  await cluster.time.advance(3_000);
  expect(cluster.node('n3').directory!.backlog.bytes).toBe(0);
  for (let partition = 0; partition < partitions; partition++) {
    const { tail } = await cluster.wait(cluster.broker('n1').tail({ name: 't' }, partition));
    const own = await cluster.wait(cluster.broker('n3').tail({ name: 't' }, partition, { level: 'any' }));
    expect(own).toMatchObject({ node: 'n3', tail });
  }
});
