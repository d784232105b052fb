/** The trouble of one log, or a full disk, does not spread through the journal. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { type Call, ModelDisk } from '../../support/model-disk.ts';
import { DATA_PATH } from '../../support/storage-fixture.ts';
import { appendTo, identityVersion, idle, journalFiles, startNode, startPair } from './fixture.ts';

describe('after a crash, a log whose directory cannot be read', () => {
  async function crashed(): Promise<ModelDisk> {
    const disk = new ModelDisk();
    const { a, b } = await startPair(disk);
    await appendTo([a, b]);
    const onCall = ({ path }: Call) => (path.startsWith(`${DATA_PATH}/logs/0000000001/`) ? 'EIO' : undefined);
    return disk.afterKill({ onCall });
  }

  test('does not keep the others from opening with a torn journal', async () => {
    const disk = await crashed();
    disk.damage(`${DATA_PATH}/journal-1`, (bytes) => bytes.fill(1, 2048, 2049));
    const { log } = await (await startNode(disk)).open(2);
    expect([log.lastIndex, log.isEndInDoubt]).toEqual([2, true]);
  });

  test('neither ends the process nor delays the erasing of others', async () => {
    const disk = await crashed();
    const node = await startNode(disk);
    const { log } = await node.open(2);
    await node.passTime();
    expect(node.fatal).toEqual([]);
    await log.purgeJournal();
    expect((await (await startNode(disk.flushedCopy())).open(1)).log.isEndInDoubt).toBe(true);
  });
});

describe('after a crash', () => {
  async function crashed(shape: string): Promise<{ disk: ModelDisk; lastIndex: number }> {
    const disk = new ModelDisk();
    const { node, a, b } = await startPair(disk);
    const snapshotIndex = shape === 'new' ? 0 : await a.snapshot();
    if (shape === 'trimmed') {
      await a.trim(snapshotIndex + 1);
      node.mayJournal = false;
      await appendTo([a]);
      node.mayJournal = true;
    }
    await appendTo([a, b]);
    await appendTo([a, b]);
    await node.directory.saveWitness();
    return { disk, lastIndex: shape === 'trimmed' ? 4 : 3 };
  }

  async function endAfterPowerCut(disk: ModelDisk): Promise<[number, boolean]> {
    const { log } = await (await startNode(disk.flushedCopy())).open(1);
    return [log.lastIndex, log.isEndInDoubt];
  }

  /** Fails the first call, then the second, and so on, each time in a new copy of the disk. */
  async function failEachCall(before: ModelDisk, start: (disk: ModelDisk) => Promise<void>, lastIndex: number) {
    const failed: string[] = [];
    for (let failing = 0; failing === failed.length; failing++) {
      let calls = 0;
      function onCall({ kind, path }: Call) {
        if (calls++ !== failing) return undefined;
        failed.push(`call ${failing}: ${kind} ${path}`);
        return 'EIO';
      }
      const disk = before.flushedCopy().afterKill({ onCall });
      // CORRUPT would make the node discard its replica.
      await start(disk).catch(({ code }) => expect.soft(['IO', 'FLUSH_FAILED'], failed.at(-1)).toContain(code));
      expect.soft(await endAfterPowerCut(disk), failed.at(-1)).toEqual([lastIndex, false]);
    }
    expect(failed.length).toBeGreaterThan(20);
  }

  describe.each(['new', 'rolled', 'trimmed'])('one I/O error at any call loses no entry of a %s log', (shape) => {
    test('that stays closed', async () => {
      const { disk, lastIndex } = await crashed(shape);
      await failEachCall(disk, async (copy) => (await startNode(copy)).passTime(), lastIndex);
    });

    test('that is opened', async () => {
      const { disk, lastIndex } = await crashed(shape);
      async function open(copy: ModelDisk) {
        const node = await startNode(copy);
        await (await node.open(1)).log.verifySnapshots();
        await node.passTime();
      }
      await failEachCall(disk, open, lastIndex);
    });
  });

  test('a journal that cannot be closed is kept', async () => {
    const { disk: before, lastIndex } = await crashed('new');
    const onCall = ({ kind, path }: Call) => (kind === 'close' && path.endsWith('journal-1') ? 'EIO' : undefined);
    const disk = before.afterKill({ onCall });
    await expect(startNode(disk)).rejects.toThrow(/EIO/);
    expect(await endAfterPowerCut(disk)).toEqual([lastIndex, false]);
  });
});

test.each([20, 9_000])('a graceful shutdown on a full disk removes the journal (%i bytes)', async (bytes) => {
  const disk = new ModelDisk();
  const { node, a } = await startPair(disk);
  await appendTo([a], bytes);
  disk.capacityBytes = disk.usedBytes();
  await node.directory.close();
  expect([identityVersion(disk), journalFiles(disk)]).toEqual([1, []]);
});

test('a vote that waits for space does not block the removal of another log', async () => {
  let isFull = false;
  const disk = new ModelDisk({
    onCall: ({ kind, path }) =>
      isFull && kind === 'writeDurable' && path.endsWith('hard-state') ? 'ENOSPC' : undefined,
  });
  const { node, a, b } = await startPair(disk);
  await appendTo([a, b]);
  isFull = true;
  void a.vote({ term: 2, votedFor: 'n2' });
  a.append([{ term: 2 }]);
  await idle();
  await b.log.close();
  expect(await Promise.race([node.directory.removeLog(2).then(() => 'removed'), idle()])).toBe('removed');
  expect(journalFiles(disk)).toEqual([`${DATA_PATH}/journal-2`]);
  // The entry of the new term still waits for the vote.
  expect((await (await startNode(disk.flushedCopy())).open(1)).log.lastIndex).toBe(2);
  isFull = false;
  await node.passTime();
  expect(a.log.flushed).toEqual({ term: 2, index: 3 });
});
