/** Obsolete files are deleted outside the write queue, and after a crash or a close by the next process. */
import { expect, test } from 'vitest';
import type { Log, LogEvent, LogOptions } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { CLUSTER_ID, describeEntries, nextEntries, openLog, readAll } from '../support/storage-fixture.ts';
import { holdCalls } from './support/hold-calls.ts';

function snapshotOf({ lastIndex: index, lastTerm: term, nextOffset, lastAppendTimeMs, lastChain: chain }: Log) {
  return { index, term, nextOffset, appendTimeMs: lastAppendTimeMs, chain, state: new Uint8Array(10) };
}

async function append(log: Log) {
  log.append(nextEntries(log, [{ records: 1 }]));
  await log.flush();
}

/** Five sealed segments of one entry each. The first three are committed, and have snapshots. */
async function filled(disk: ModelDisk, options: Partial<LogOptions> = {}) {
  const opened = await openLog(disk, options);
  for (let index = 1; index <= 5; index++) {
    await append(opened.log);
    await opened.log.roll();
    if (index <= 3) await opened.log.saveSnapshot(snapshotOf(opened.log));
  }
  return opened;
}

function surplusFiles(disk: ModelDisk, log: Log) {
  const files = disk.files().filter((path) => /\.segment$|\/snapshot-\d+$/.test(path));
  return files.length - log.segments().length - log.snapshotIndexes.length;
}

test.each<[string, (log: Log) => unknown]>([
  ['a trim', (log) => log.trimPrefix(4)],
  ['a rewrite', (log) => log.rewrite(1, 3, { keep: ({ payload }) => payload, throttle: async () => undefined })],
  ['a cut', (log) => log.truncateSuffix(4)],
  ['an installed snapshot', (log) => log.installSnapshot({ ...snapshotOf(log), index: 9 })],
])('after %s, appends and recovery do not wait for a deletion, and no file is forgotten', async (_, change) => {
  const disk = new ModelDisk();
  const { log } = await filled(disk);
  const held = holdCalls(disk, 'remove', '.segment');
  await change(log);
  await append(log);
  expect([held.waiting, log.hasUnlistedFiles]).toEqual([1, true]);
  const entries = describeEntries(await readAll(log));

  for (const survivor of [disk.flushedCopy(), disk.afterCrash(1), disk.afterCrash(2)]) {
    const heldAgain = holdCalls(survivor, 'remove', '.segment');
    const { log: again } = await openLog(survivor);
    expect(describeEntries(await readAll(again))).toEqual(entries);
    await append(again);
    await again.roll();
    heldAgain.release();
    await survivor.until(() => !again.hasUnlistedFiles);
    expect([surplusFiles(survivor, again), again.damage]).toEqual([0, []]);
  }

  held.release();
  expect(await log.deleteUnlistedFiles()).toBe(true);
  expect(surplusFiles(disk.flushedCopy(), log)).toBe(0);
});

test('a trim deletes a damaged snapshot, even if it passes no intact snapshot', async () => {
  const disk = new ModelDisk();
  const before = await filled(disk);
  await before.log.close();
  const oldest = disk.files().find((path) => /\/snapshot-0+1$/.test(path))!;
  disk.damage(oldest, (bytes) => new Uint8Array(bytes.length));

  const survivor = disk.afterKill();
  const { log } = await openLog(survivor);
  expect(log.snapshotIndexes).toEqual([2, 3]);
  expect(await log.trimPrefix(3)).toBe(3);
  await log.deleteUnlistedFiles();
  expect(survivor.files()).not.toContain(oldest);
});

test('a closed log deletes nothing more, because a new log of its group uses the same names', async () => {
  const disk = new ModelDisk();
  const { log } = await filled(disk);
  const held = holdCalls(disk, 'remove', '.segment');
  await log.trimPrefix(4);
  let isClosed = false;
  const closing = log.close().then(() => {
    isClosed = true;
  });
  await new Promise((resolve) => setTimeout(resolve, 100));
  expect(isClosed).toBe(false);
  held.release();
  await closing;
  expect([await log.deleteUnlistedFiles(), held.waiting]).toEqual([false, 1]);
});

test('a file that cannot be deleted is reported once, holds up no other file, and is retried', async () => {
  let isStuck = true;
  const disk = new ModelDisk({
    onCall: ({ kind, path }) => (isStuck && kind === 'remove' && path.endsWith('01.segment') ? 'EIO' : undefined),
  });
  const events: LogEvent[] = [];
  const { log, timers, fatal } = await filled(disk, { observe: (event) => events.push(event) });
  await log.trimPrefix(4);
  expect([await log.deleteUnlistedFiles(), await log.deleteUnlistedFiles()]).toEqual([false, false]);
  expect(surplusFiles(disk, log)).toBe(1);
  expect(events.filter(({ kind }) => kind === 'deletion-failed')).toHaveLength(1);
  isStuck = false;
  timers.fire();
  await disk.until(() => !log.hasUnlistedFiles);
  expect([surplusFiles(disk, log), fatal]).toEqual([0, []]);
});

test.each(['nothing', 'a new log', 'a marker'])(
  'a start does not wait for a removed log, but %s does',
  async (next) => {
    const disk = new ModelDisk();
    const before = await filled(disk);
    await before.log.close();
    const held = holdCalls(disk, 'remove', '.segment');
    void before.directory.removeLog(1);
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect(held.waiting).toBe(1);

    const survivor = disk.afterKill();
    const { directory, timers } = await openLog(survivor, { groupId: 2 });
    const isLeft = () => survivor.files().some((path) => path.includes('.removed/'));
    expect([isLeft(), await directory.groups()]).toEqual([true, [2]]);
    if (next === 'nothing') await Promise.all([directory.finishRemovals(), directory.finishRemovals()]);
    else if (next === 'a marker') await directory.mark(1, { id: '0'.repeat(32), reason: 'it returns' });
    else await directory.openLog(1, { timers, clusterId: CLUSTER_ID, onFlushed: () => undefined });
    expect(isLeft()).toBe(false);
  },
);

test('a shutdown does not wait for a removal that is repeated', async () => {
  const disk = new ModelDisk();
  const { log, directory } = await filled(disk);
  await log.close();
  const isLeft = () => disk.files().some((path) => path.includes('.removed/'));
  await directory.removeLog(1, () => true);
  await directory.removeLog(1, () => true);
  expect(isLeft()).toBe(true);
  await directory.finishRemovals();
  expect(isLeft()).toBe(false);
});
