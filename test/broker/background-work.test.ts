// @module-tag slow
/**
 * Each kind of background work runs beside steady appends, on a log of one size and of ten times that size. A disk
 * operation takes one millisecond, so the duration of an append is the number of operations that it has waited for.
 */
import { describe, expect, test } from 'vitest';
import type { BrokerOptions } from '../../src/api/index.ts';
import { crc32cPortable, encodeRecordBatch } from '../../src/protocol/index.ts';
import { holdCalls } from '../storage/support/hold-calls.ts';
import { MemoryObjects } from '../support/memory-store.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { DELETION_MS, MeteredDisk } from './support/metered-disk.ts';
import { SimCluster } from './support/sim-cluster.ts';

const SEGMENT_BYTES = 256 * 1024;
const BYTES_PER_SECOND = 16 * 1024 * 1024;
/** An append may wait for a flush in flight, a seal, a further manifest and its own flush. */
const OPERATIONS_MAX = 16;
const OPTIONS = {
  segmentBytes: SEGMENT_BYTES,
  compactionBytesPerSecond: BYTES_PER_SECOND,
  compactionPeriods: { lookMs: 100, retryMs: 500, reportMs: 200 },
};
const NO_PASSES = { compactionPeriods: { ...OPTIONS.compactionPeriods, lookMs: 1e9 } };

/** One node with the topic `t`. Each segment of a partition has one large record, and a small one of the key `old`. */
async function filled(segments: number, topic: { partitions?: number } & Record<string, unknown> = {}) {
  const store = new MemoryObjects().through();
  const archive = () => ({ open: () => store, requestsMax: 4, cacheBytes: 0, deleteAfterMs: 6_000 });
  const cluster = new SimCluster(['n1'], OPTIONS, { archive });
  const disk = new MeteredDisk(cluster.time);
  cluster.node('n1').disk = disk;
  await cluster.start('n1', NO_PASSES);
  await cluster.ready();
  const run = (name: string, fields: object) => cluster.wait(cluster.broker('n1').run(name as never, fields as never));
  const append = (records: Record<string, string>, name = 't', partition = 0) => {
    const list = Object.entries(records).map(([key, value]) => ({ key: Buffer.from(key), value: Buffer.from(value) }));
    const batch = encodeRecordBatch(list, { nowMs: 1, crc32c: crc32cPortable });
    return cluster.broker('n1').append({ topic: { name }, partition, batch, producer: undefined, redirect: false });
  };
  await run('createTopic', { name: 't', ...topic });
  await run('createTopic', { name: 'other' });
  for (let at = 0; at < segments; at++) {
    const partition = at % (topic.partitions ?? 1);
    await cluster.wait(append({ old: 'x', [at]: 'x'.repeat(SEGMENT_BYTES - 8192) }, 't', partition));
    await run('takeSnapshot', { topic: 't', partition });
  }
  const restart = async (options: Partial<BrokerOptions> = {}) => {
    await cluster.stop('n1');
    await cluster.start('n1', options);
    await cluster.ready();
  };
  const logged = (text: string) => cluster.node('n1').lines.filter(({ message }) => message.startsWith(text)).length;
  return { cluster, disk, segments, run, append, restart, logged };
}

type Node = Awaited<ReturnType<typeof filled>>;

interface Work {
  readonly topic?: Record<string, unknown>;
  readonly appendsTo?: string;
  begin(node: Node): Promise<unknown>;
  isDone(node: Node): boolean;
  /** How many times the work may read and write the whole log. */
  readonly reads: number;
  readonly writes: number;
  readonly bytesPerSecond?: number;
}

/** A scan that verifies a segment reads the start of an entry twice if the entry exceeds its window, as these do. */
const SCAN = 1.5;

const isDeleted = ({ disk, segments }: Node) => disk.counts.deletions >= segments;

const WORK: Record<string, Work> = {
  // The snapshot at the new start is the latest one, so nothing is replayed.
  retention: {
    begin: ({ run }) => run('setRetention', { topic: 't', maxRecords: 1 }),
    isDone: isDeleted,
    reads: 0,
    writes: 0,
  },
  'a trim that rebuilds its snapshot': {
    begin: ({ run, segments }) => run('trim', { topic: 't', partition: 0, before: segments }),
    isDone: ({ disk, segments }) => disk.counts.deletions >= segments / 2,
    reads: 0.5,
    writes: 0,
  },
  'deleting a topic': {
    topic: { partitions: 4 },
    appendsTo: 'other',
    begin: ({ run }) => run('deleteTopic', { topic: 't' }),
    isDone: isDeleted,
    reads: 0,
    writes: 0,
  },
  compaction: {
    topic: { compaction: {} },
    begin: ({ restart }) => restart(),
    isDone: ({ logged }) => logged('compacted') > 0,
    reads: 3 + SCAN,
    writes: 1,
    bytesPerSecond: BYTES_PER_SECOND,
  },
  erasing: {
    topic: { streams: true },
    begin: ({ restart, run }) =>
      restart({ eraseMs: 1_000 }).then(() => run('deleteStream', { topic: 't', stream: 'old' })),
    isDone: ({ logged }) => logged('compacted') > 0,
    reads: 2 + SCAN,
    writes: 1,
    bytesPerSecond: BYTES_PER_SECOND,
  },
  packing: {
    begin: ({ restart }) => restart({ packAfterMs: 0 }),
    isDone: ({ logged, segments }) => logged('packed a segment') >= segments,
    reads: 1,
    writes: 0,
    bytesPerSecond: BYTES_PER_SECOND / 8,
  },
  // The upload reads a segment. Rebuilding the snapshot at its end replays it, and reads its last entry again.
  archiving: {
    begin: ({ run }) => run('configureTopic', { topic: 't', archive: { localMs: 1 } }),
    isDone: isDeleted,
    reads: 2 + SCAN,
    writes: 0,
  },
  scrubbing: {
    begin: ({ restart }) => restart({ scrub: { periodMs: 200, bytesPerSecond: BYTES_PER_SECOND } }),
    isDone: ({ logged }) => logged('scrubbed all') > 0,
    reads: SCAN,
    writes: 0,
    bytesPerSecond: BYTES_PER_SECOND,
  },
};

/** Appends until the work is done. */
async function beside(node: Node, isDone: Work['isDone'], topic = 't') {
  const { cluster, disk, append } = node;
  const beganMs = cluster.time.nowMs;
  let operations = 0;
  disk.reset();
  do {
    const sentMs = cluster.time.nowMs;
    const waited = await cluster.wait(append({ steady: 'x' }, topic).then(() => cluster.time.nowMs - sentMs));
    operations = Math.max(operations, waited);
    await cluster.time.advance(7);
    expect(cluster.time.nowMs - beganMs).toBeLessThan(60_000);
  } while (!isDone(node));
  return { operations, seconds: (cluster.time.nowMs - beganMs) / 1_000, ...disk.counts };
}

describe.each([4, 40])('with %i segments', (segments) => {
  /** Allows a quarter of the log for headers, footers and manifests, and two segments for the steady appends. */
  const bytesMax = (times: number) => ((times + 0.25) * segments + 2) * SEGMENT_BYTES;

  test.each(Object.entries(WORK))('no append waits for %s, and its cost is bounded', async (_, work) => {
    const node = await filled(segments, work.topic);
    await work.begin(node);
    const { operations, seconds, read, written, concurrentDeletions } = await beside(node, work.isDone, work.appendsTo);
    expect(operations).toBeLessThanOrEqual(OPERATIONS_MAX);
    expect(concurrentDeletions).toBeLessThanOrEqual(1);
    expect(read).toBeLessThan(bytesMax(work.reads));
    expect(written).toBeLessThan(bytesMax(work.writes));
    expect(read / seconds).toBeLessThan(work.bytesPerSecond ?? Number.POSITIVE_INFINITY);
  });

  test('a snapshot and its manifest cost 256 bytes per segment, and no append waits for the old snapshot', async () => {
    const node = await filled(segments);
    await node.cluster.wait(node.append({ steady: 'x' }));
    let isTaken = false;
    const taking = node.cluster.broker('n1').run('takeSnapshot', { topic: 't', partition: 0 });
    void taking.then(() => {
      isTaken = true;
    });
    const { operations, read, written } = await beside(node, () => isTaken);
    expect(operations).toBeLessThanOrEqual(OPERATIONS_MAX);
    expect(read).toBeLessThan(16 * 1024);
    expect(written).toBeLessThan(24 * 1024 + 256 * segments);
  });

  test('neither a shutdown nor the next start waits for the files of a trim', async () => {
    const node = await filled(segments);
    await node.run('trim', { topic: 't', partition: 0, before: 2 * segments });
    await node.cluster.time.advance(DELETION_MS / 2);
    await node.restart();
    await node.cluster.wait(node.append({ steady: 'x' }));
    expect(node.disk.counts.deletions).toBeLessThanOrEqual(2);
    await node.cluster.until(() => isDeleted(node), 'the files are deleted');
  });

  test('steady deletions read no more than as many updates', async () => {
    const bytesRead = async (value: string) => {
      const { cluster, disk, append, restart } = await filled(segments, {
        compaction: { tombstoneRetentionMs: 60_000 },
      });
      await restart({ tickMs: 100, compactionLagMsMax: 30_000, compactionBytesPerSecond: 64 * BYTES_PER_SECOND });
      for (let second = 0; second < 240; second++) {
        if (second === 120) disk.reset();
        await cluster.wait(append({ [`key ${second}`]: value }));
        await cluster.time.advance(1_000);
      }
      return disk.counts.read;
    };
    const updates = await bytesRead('y');
    expect(updates).toBeGreaterThan(segments * SEGMENT_BYTES);
    expect(await bytesRead('')).toBeLessThan(1.1 * updates);
  });
});

test.each(['setRetention', 'deleteTopic'])(
  'after %s of many partitions, no shutdown waits for their files',
  async (name) => {
    const node = await filled(80, { partitions: 40 });
    const { cluster, disk } = node;
    await node.run(name, { topic: 't', ...(name === 'setRetention' && { maxRecords: 1 }) });
    await cluster.until(() => disk.counts.deletions > 0, 'the deletion begins');
    for (const _ of ['the first process', 'the process that resumes']) {
      const beganMs = cluster.time.nowMs;
      await cluster.stop('n1');
      expect(cluster.time.nowMs - beganMs).toBeLessThan(10 * DELETION_MS);
      await cluster.start('n1');
      await cluster.ready();
    }
    const segments = name === 'deleteTopic' ? 120 : 40;
    await cluster.until(() => disk.counts.deletions >= segments, 'the files are deleted', 60_000);
    expect(cluster.node('n1').lines.filter(({ level }) => level === 'error')).toEqual([]);
  },
);

test('nodes that are killed while they delete a topic free their full disks without a leader', async () => {
  const cluster = new SimCluster(['n1', 'n2', 'n3'], OPTIONS);
  const writesLeft = new Map<string, number>();
  const write = (id: string) => {
    const left = writesLeft.get(id) ?? Number.POSITIVE_INFINITY;
    writesLeft.set(id, left - 1);
    return left > 0 ? undefined : 'ENOSPC';
  };
  const nodes = [...cluster.nodes.keys()].map((id) => ({
    id,
    disk: new ModelDisk({
      onCall: ({ kind, path }) => (kind.startsWith('write') && path.endsWith('.segment') ? write(id) : undefined),
    }),
  }));
  for (const { id, disk } of nodes) cluster.node(id).disk = disk;
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t');
  await cluster.time.advance(1_000);
  const held = nodes.map(({ disk }) => holdCalls(disk, 'remove', '.segment'));
  // The catalog can store the deletion, but not that it is committed.
  for (const { id } of nodes) writesLeft.set(id, 1);
  void cluster.broker('n1').run('deleteTopic', { topic: 't' });
  await cluster.until(() => held.every(({ waiting }) => waiting > 0), 'the deletions begin');
  for (const { id, disk } of nodes) {
    cluster.kill(id);
    // A full file system that copies on write refuses every write.
    const isFull = () => survivor.files().some((path) => /\.removed\/.*\.segment$/.test(path));
    const survivor: ModelDisk = disk.afterKill({
      onCall: ({ kind }) => (kind.startsWith('write') && isFull() ? 'ENOSPC' : undefined),
    });
    expect(isFull()).toBe(true);
    cluster.node(id).disk = survivor;
  }
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('next');
});
