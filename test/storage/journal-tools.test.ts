/** The functions behind `logdrive wal`, on the directory of a node that was killed with entries in its journal. */
import { beforeAll, expect, test } from 'vitest';
import {
  acceptEnd,
  DataDirectory,
  DryRunDisk,
  diffLogs,
  inspectDirectory,
  inspectJournal,
  inspectSegment,
  repairDirectory,
  verifyFiles,
} from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { bytesOf, CLUSTER_ID, DATA_PATH, ManualTimers, nextEntries, openLog } from '../support/storage-fixture.ts';

const JOURNAL = `${DATA_PATH}/journal-1`;

/** Entry 1 is only in the segment, 2 is also in the journal, and 3 to 5 are only there. */
let killed: ModelDisk;
/** Position of the block of each journaled entry, by index. */
let blocks: Record<number, number>;

beforeAll(async () => {
  const disk = new ModelDisk();
  const timers = Object.assign(new ManualTimers(), { soon: (fn: () => void) => queueMicrotask(fn) });
  const directory = await DataDirectory.open(disk, DATA_PATH, {
    nodeId: 'n1',
    randomBytes: (count) => bytesOf('disk', count),
    journal: { timers, fileBytes: 8192 },
    onFatal: (error) => expect.unreachable(error.message),
  });
  await directory.setClusterId(CLUSTER_ID);
  const options = { timers, clusterId: CLUSTER_ID, segmentBytes: 32 * 1024, mayJournal: () => true };
  const log = await directory.openLog(1, { ...options, onFlushed: () => undefined });
  await log.saveHardState({ term: 1, votedFor: undefined });
  for (let index = 1; index <= 5; index += 1) {
    log.setCommitHint(index - 1);
    log.append(nextEntries(log, [{ records: 1 }]));
    await new Promise(setImmediate);
    if (index === 2) await log.flush();
  }
  killed = disk.copy();
  const { records } = await inspectJournal(killed, DATA_PATH);
  blocks = Object.fromEntries(records.map(({ entries, position }) => [entries[0]!.header.index, position]));
});

async function dump(disk: ModelDisk): Promise<string[]> {
  const { logs } = await inspectDirectory(disk, DATA_PATH);
  const lines: string[] = [];
  for await (const item of inspectSegment(disk, logs[0]!.segments.at(-1)!)) {
    if ('header' in item) lines.push(`${item.kind} ${item.header.index}`);
    if (item.kind === 'end') lines.push(`end ${item.last.index}`);
  }
  return lines;
}

async function verify(disk: ModelDisk, only?: number): Promise<string[]> {
  const lines: string[] = [];
  for await (const { file, findings } of verifyFiles(disk, DATA_PATH, only))
    lines.push(...findings.map(({ state, position }) => `${file}:${position} ${state}`));
  return lines;
}

function flipped(position: number): ModelDisk {
  const disk = killed.copy();
  disk.damage(JOURNAL, (bytes) => bytes.fill(bytes[position]! ^ 1, position, position + 1));
  return disk;
}

test('a dump continues the active segment with the journal, and shows each entry once', async () => {
  expect(await dump(killed)).toEqual(['entry 1', 'entry 2', 'journaled 3', 'journaled 4', 'journaled 5', 'end 5']);
});

test('a dump ends where a damaged block interrupts the log', async () => {
  expect(await dump(flipped(blocks[4]!))).toEqual(['entry 1', 'entry 2', 'journaled 3', 'end 3']);
});

test('verify tells an intact journal, a torn end and damage apart', async () => {
  expect(await verify(killed)).toEqual([]);
  expect(await verify(flipped(blocks[5]! + 50))).toEqual([`${JOURNAL}:${blocks[5]} torn end`]);
  expect(await verify(flipped(blocks[4]! + 50))).toEqual([`${JOURNAL}:${blocks[4]} damaged`]);
  expect(await verify(flipped(0), 1)).toEqual([`${JOURNAL}:0 damaged`]);
});

test('verify reports a missing file as damage', async () => {
  const disk = killed.copy();
  disk.lose(JOURNAL);
  expect(await verify(disk)).toEqual([`${JOURNAL}:undefined damaged`]);
});

test('a file that the identity does not list is a leftover, which repair removes', async () => {
  const disk = killed.copy();
  await repairDirectory(disk, DATA_PATH);
  await (await disk.open(JOURNAL, 'create')).close();
  expect(await verify(disk)).toEqual([`${JOURNAL}:undefined leftover`]);
  await repairDirectory(disk, DATA_PATH);
  expect(disk.files()).not.toContain(JOURNAL);
});

test('repair moves the entries to their segment, and diff finds the log unchanged', async () => {
  const repaired = killed.copy();
  expect(await repairDirectory(repaired, DATA_PATH)).toEqual([]);
  expect(repaired.files()).not.toContain(JOURNAL);
  expect(await dump(repaired)).toEqual(['entry 1', 'entry 2', 'entry 3', 'entry 4', 'entry 5', 'end 5']);
  const source = async (disk: ModelDisk) => ({ disk, log: (await inspectDirectory(disk, DATA_PATH)).logs[0]! });
  const diff = await diffLogs(await source(killed), await source(repaired));
  expect(diff).toMatchObject({ equal: 5, differences: [], a: { commitHint: 4 }, b: { commitHint: 4 } });
});

test('a dry run of repair lists the replay, and changes nothing', async () => {
  const disk = killed.copy();
  const dryRun = new DryRunDisk(disk);
  await repairDirectory(dryRun, DATA_PATH);
  expect(dryRun.steps).toContainEqual({ kind: 'remove', file: JOURNAL });
  expect(await dump(disk)).toEqual(await dump(killed));
});

test('repair reports a damaged journal, and leaves the log in doubt', async () => {
  const disk = flipped(blocks[4]!);
  expect(await repairDirectory(disk, DATA_PATH)).toMatchObject([{ file: JOURNAL, position: blocks[4], needs: 'peer' }]);
  expect((await openLog(disk)).log).toMatchObject({ lastIndex: 3, isEndInDoubt: true });
});

test('a gap in the journal raises no doubt again after accept-end', async () => {
  const damaged = flipped(blocks[4]!);
  expect((await openLog(damaged)).log.isEndInDoubt).toBe(true);
  const disk = damaged.copy();
  expect(disk.files()).toContain(JOURNAL);
  expect(await acceptEnd(disk, DATA_PATH, 1)).toBe(true);
  expect((await openLog(disk)).log).toMatchObject({ lastIndex: 3, isEndInDoubt: false });
});
