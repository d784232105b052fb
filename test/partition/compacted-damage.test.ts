/** Repairing an entry from a peer can restore records that compaction had removed locally. */
import { expect, test } from 'vitest';
import { type CompactionOutcome, KeyMap } from '../../src/partition/index.ts';
import { encodeControl } from '../../src/partition/state/control.ts';
import { crc32cPortable, decodeRecords, encodeRecordBatch, patchBatch } from '../../src/protocol/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { type EntryFields, entriesAfter, follow } from './support/entries.ts';
import { Replica } from './support/replica.ts';

const HOUR_MS = 3_600_000;

function put(offset: number, key: string, value: string): EntryFields {
  const record = { key: Buffer.from(key), value: Buffer.from(value) };
  const payload = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
  patchBatch(payload, offset, 1);
  return { payload, values: [''] };
}

function compact({ partition }: Replica, nowMs: number): Promise<CompactionOutcome> {
  const policy = { tombstoneRetentionMs: HOUR_MS };
  return partition.compactor.run({ policy, map: new KeyMap(24 * 1024), nowMs, pace: async () => undefined });
}

async function readAll(replica: Replica): Promise<string[]> {
  const outcome = await replica.wait(replica.partition.reads.read(0, 100_000));
  if (outcome.kind !== 'batches') throw new Error(outcome.kind);
  return outcome.batches.flatMap((batch) =>
    decodeRecords(batch).map(({ key, value }) => `${Buffer.from(key ?? [])}=${Buffer.from(value)}`),
  );
}

test('a key that was deleted stays deleted when its old record comes back from a peer', async () => {
  const disk = new ModelDisk();
  const all = entriesAfter({}, put(0, 'a', 'old'), put(1, 'b', 'one'), put(2, 'a', ''), put(3, 'c', 'one'));
  const fetchEntry = async (index: number) => ({ entry: all[index - 1]!, isCommitted: true });
  const replica = await Replica.open({ disk, cacheBytesMax: 0, fetchEntry });
  replica.feed(all.slice(0, 2), { commit: 2 });
  await replica.settle(10);
  await replica.wait(replica.partition.snapshots.seal());
  replica.feed(all.slice(2), { previous: all[1]!, commit: 4 });
  await replica.settle(10);
  await replica.wait(replica.partition.snapshots.seal());
  expect(await replica.wait(compact(replica, 1))).toMatchObject({ kind: 'done' });
  expect(await readAll(replica)).toEqual(['b=one', 'a=', 'c=one']);

  // The rest of the first entry is corrupted. The peer that supplies it has not compacted it yet.
  const file = disk.files().find((path) => Buffer.from(disk.peek(path)).includes('one') && path.endsWith('.segment'))!;
  disk.damage(file, (bytes) => bytes.with(4_096 + 100, bytes[4_096 + 100]! ^ 4));
  await readAll(replica);
  await replica.wait(replica.partition.damage.repairAll());
  expect(replica.partition.status.damage).toEqual([]);

  // The peers have compacted everything since. The leader queries this replica's progress and publishes it in the log.
  const before = Math.min(replica.partition.compactor.cleanOffset, 4);
  const payload = encodeControl({ kind: 'compacted', before });
  replica.feed(entriesAfter(follow(all[3]), { kind: 'control', payload }), { previous: all[3]!, commit: 5 });
  await replica.settle(10);
  for (const hours of [2, 3]) await replica.wait(compact(replica, hours * HOUR_MS));
  expect(await readAll(replica)).not.toContain('a=old');
});

test('the progress of compaction survives a restart, but not the repair of an entry', async () => {
  const disk = new ModelDisk();
  const all = entriesAfter({}, put(0, 'a', 'first'), put(1, 'b', 'second'));
  const fetchEntry = async (index: number) => ({ entry: all[index - 1]!, isCommitted: true });
  const replica = await Replica.open({ disk, cacheBytesMax: 0, fetchEntry });
  const cleanAfterRestart = async (): Promise<number> => {
    await replica.close();
    await replica.wait(replica.open());
    return replica.partition.compactor.cleanOffset;
  };
  replica.feed(all, { commit: 2 });
  await replica.settle(10);
  await replica.wait(replica.partition.snapshots.seal());
  await replica.wait(compact(replica, 1));
  expect(await cleanAfterRestart()).toBe(2);

  // This entry is repaired in place, so the segment keeps its id.
  const file = disk.files().find((path) => path.endsWith('1.segment'))!;
  const at = Buffer.from(disk.peek(file)).indexOf('first');
  disk.damage(file, (bytes) => bytes.with(at, bytes[at]! ^ 4));
  expect(await readAll(replica)).toEqual(['a=first', 'b=second']);
  expect(await cleanAfterRestart()).toBe(0);
  await replica.close();
});
