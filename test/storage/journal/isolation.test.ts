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

test('one I/O error at any call of a replay into closed logs loses no journaled entry', async () => {
  const before = new ModelDisk();
  const { a, b } = await startPair(before);
  await appendTo([a, b]);
  const failed: string[] = [];
  for (let failing = 0; failing === failed.length; failing++) {
    let calls = 0;
    function onCall({ kind, path }: Call) {
      if (!/journal-1|logs\/0000000001/.test(path) || calls++ !== failing) return undefined;
      failed.push(`call ${failing}: ${kind} ${path}`);
      return 'EIO';
    }
    const disk = before.flushedCopy().afterKill({ onCall });
    await (await startNode(disk)).passTime();
    const { log } = await (await startNode(disk.flushedCopy())).open(1);
    expect.soft([log.lastIndex, log.isEndInDoubt], failed.at(-1)).toEqual([2, false]);
  }
  expect(failed.length).toBeGreaterThan(20);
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
