/** Many lost entries are restored by rewriting their segment, because one flush per entry would take minutes. */
import { expect, test } from 'vitest';
import type { LogEntry } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { entries } from './support/entries.ts';
import { Replica } from './support/replica.ts';

const COUNT = 300;
const ALL = entries(...Array.from({ length: COUNT }, (_, at) => ({ values: [`value ${at + 1}`] })));
const SEGMENT = '/data/logs/0000000001/0000000000000001.segment';

interface Bench {
  readonly replica: Replica;
  readonly disk: ModelDisk;
  /** The entries that peers can supply. */
  readonly elsewhere: Map<number, LogEntry>;
  /** The peak number of requests in flight. */
  askedMost: number;
}

/** All entries are in one sealed segment, which `harm` damages while the node is down. */
async function struck(harm: (disk: ModelDisk) => Promise<void> | void): Promise<Bench> {
  const disk = new ModelDisk();
  const elsewhere = new Map(ALL.map((entry) => [entry.header.index, entry]));
  let asked = 0;
  const fetchEntry = async (index: number) => {
    made.askedMost = Math.max(made.askedMost, ++asked);
    await Promise.resolve();
    asked--;
    const entry = elsewhere.get(index);
    return entry && { entry, isCommitted: true };
  };
  const replica = await Replica.open({ disk, cacheBytesMax: 0, fetchEntry });
  const made: Bench = { replica, disk, elsewhere, askedMost: 0 };
  replica.feed(ALL, { commit: COUNT });
  await replica.settle(10);
  await replica.wait(replica.partition.snapshots.seal());
  await replica.close();
  await harm(disk);
  await replica.open();
  return made;
}

async function readable(replica: Replica): Promise<number> {
  const outcome = await replica.wait(replica.partition.reads.read(0, 1024 * 1024));
  return outcome.kind === 'batches' ? outcome.batches.length : 0;
}

/** @returns the number of flushes. */
async function repairAll({ replica, disk }: Bench): Promise<number> {
  const before = disk.flushes;
  await replica.wait(replica.partition.damage.repairAll());
  return disk.flushes - before;
}

test('a lost segment is restored in a few flushes, with several requests in flight', async () => {
  const made = await struck((disk) => disk.remove(SEGMENT));
  expect(made.replica.partition.status.damage).toMatchObject([{ firstIndex: 1, lastIndex: COUNT }]);
  expect(await repairAll(made)).toBeLessThan(20);
  expect(made.askedMost).toBe(4);
  expect(made.replica.partition.status.damage).toEqual([]);
  expect(await readable(made.replica)).toBe(COUNT);
  await made.replica.close();
  await made.replica.open();
  expect(await readable(made.replica)).toBe(COUNT);
});

test('entries before one that no replica has are repaired without waiting for it', async () => {
  const made = await struck((disk) => disk.remove(SEGMENT));
  made.elsewhere.delete(200);
  await repairAll(made);
  expect(made.replica.partition.status.damage).toMatchObject([{ firstIndex: 200, lastIndex: COUNT }]);
  // Nothing is written while the entry is unavailable.
  expect(await repairAll(made)).toBe(0);
  made.elsewhere.set(200, ALL[199]!);
  await repairAll(made);
  expect(await readable(made.replica)).toBe(COUNT);
});

test('without space for another segment entries are repaired in place', async () => {
  const made = await struck((struckDisk) => struckDisk.damage(SEGMENT, (bytes) => bytes.fill(0, 8_192, 12_288)));
  const { replica, disk } = made;
  const files = disk.files();
  disk.capacityBytes = disk.usedBytes() + 24 * 1024;
  // Damage in a sealed segment is detected on read.
  await replica.wait(replica.partition.reads.read(await readable(replica), 1));
  await repairAll(made);
  expect(await readable(replica)).toBe(COUNT);
  expect(disk.files()).toEqual(files);
});
