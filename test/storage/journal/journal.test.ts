/** What uses the journal, when its files come and go, and how it behaves on full and hanging disks. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { ModelDisk } from '../../support/model-disk.ts';
import { bytesOf, readAll } from '../../support/storage-fixture.ts';
import { holdCalls } from '../support/hold-calls.ts';
import { appendTo, filesWith, identityVersion, idle, journalFiles, startNode, startPair } from './fixture.ts';

const SEGMENT_OF_A = '/data/logs/0000000001/0000000000000001.segment';
const SECRET = { seed: 'secret', records: 1, payloadBytes: 100 };
const SECRET_BYTES = bytesOf('secret', 100).subarray(30);

/** A disk on which the segment of log 1 can be made to refuse writes. */
function fillable(from = new ModelDisk()): { disk: ModelDisk; space: { isFull: boolean } } {
  const space = { isFull: false };
  const disk = from.afterKill({
    onCall: ({ kind, path }) =>
      space.isFull && kind === 'writeDurable' && path === SEGMENT_OF_A ? 'ENOSPC' : undefined,
  });
  return { disk, space };
}

describe('appends', () => {
  test('of one tick share a flush, and are readable and counted before their write-back', async () => {
    const disk = new ModelDisk();
    const { a, b } = await startPair(disk);
    const [flushes, bytes] = [disk.flushes, a.log.bytes];
    a.append([{ ...SECRET, appendTimeMs: 500 }]);
    await appendTo([b]);
    expect([disk.flushes - flushes, a.log.flushed.index, b.log.flushed.index]).toEqual([1, 2, 2]);
    expect(filesWith(disk, SECRET_BYTES)).toEqual(['/data/journal-1']);
    expect((await a.log.readFrom(0, 1))[0]!.payload.subarray(30)).toEqual(SECRET_BYTES);
    expect(await a.log.offsetOfTime(500)).toBe(0);
    expect(a.log.segments()).toMatchObject([
      { lastIndex: 2, nextOffset: 1, lastAppendTimeMs: 500, bytes: bytes + 196 },
    ]);
  });

  test('are read in one page with the entries of the segment, within its size', async () => {
    const { a } = await startPair(new ModelDisk());
    a.append([SECRET]);
    await a.log.flush();
    await idle();
    a.append([SECRET, SECRET]);
    await idle();
    expect(a.log.waitingBytes).toBe(2 * 196);
    expect(await a.log.readFrom(0, 3 * 196)).toHaveLength(3);
    expect(await a.log.readFrom(0, 3 * 196 - 1)).toHaveLength(2);
  });

  test('that are large, of the catalog or of an only replica create no journal', async () => {
    const disk = new ModelDisk();
    const node = await startNode(disk);
    await appendTo([await node.create(0)]);
    await appendTo([await node.create(1)], 17_000);
    node.mayJournal = false;
    await appendTo([await node.create(2)]);
    expect([journalFiles(disk), identityVersion(disk)]).toEqual([[], 1]);
  });

  test('of a replica that has become the only one take the journaled entries along', async () => {
    const disk = new ModelDisk();
    const { node, a } = await startPair(disk);
    await appendTo([a]);
    node.mayJournal = false;
    await appendTo([a]);
    disk.lose('/data/journal-1');
    await (await startNode(disk.flushedCopy())).expectKept(node.promises);
  });

  test('wait for an earlier hard state', async () => {
    const disk = new ModelDisk();
    const { a } = await startPair(disk);
    const held = holdCalls(disk, 'writeDurable', 'hard-state');
    void a.vote({ term: 2, votedFor: 'n2' });
    await appendTo([a]);
    expect(a.log.flushed.index).toBe(1);
    held.release();
    await idle();
    expect(a.log.flushed.index).toBe(2);
  });

  test('that were cut do not return, and no commit hint covers them', async () => {
    const disk = new ModelDisk();
    const { a } = await startPair(disk);
    await appendTo([a, a]);
    const held = holdCalls(disk, 'rename', 'manifest.new');
    a.truncate(3);
    a.append([{ term: 2 }]);
    a.log.setCommitHint(3);
    await idle();
    expect((await (await startNode(disk.flushedCopy())).open(1)).log).toMatchObject({ lastTerm: 1, commitHint: 2 });
    held.release();
    await idle();
    expect((await (await startNode(disk.flushedCopy())).open(1)).log).toMatchObject({ lastTerm: 2, commitHint: 3 });
  });
});

test.each(['append', 'checkpoint', 'request'])('the commit of an append is stored by the next %s', async (by) => {
  const disk = new ModelDisk();
  const { node, a } = await startPair(disk);
  await appendTo([a]);
  a.log.setCommitHint(2);
  if (by === 'append') await appendTo([a]);
  else await (by === 'checkpoint' ? node.passTime() : a.log.flushCommitHint());
  expect((await (await startNode(disk.flushedCopy())).open(1)).log.commitHint).toBe(2);
});

describe('the files', () => {
  test('keep no truncated entry after a purge up to a lower index', async () => {
    const disk = new ModelDisk();
    const { a } = await startPair(disk);
    await appendTo([a], 17_000);
    a.append([SECRET]);
    await idle();
    a.truncate(2);
    a.append([{ term: 2, payloadBytes: 17_000 }]);
    a.log.setCommitHint(2);
    await idle();
    expect(filesWith(disk, SECRET_BYTES)).toEqual(['/data/journal-1']);
    await a.log.purgeJournal(2);
    expect(filesWith(disk, SECRET_BYTES)).toEqual([]);
  });

  test('disappear from an idle node, which then has no timer', async () => {
    const disk = new ModelDisk();
    const { node, a } = await startPair(disk);
    await appendTo([a]);
    await node.passTime();
    expect([journalFiles(disk), identityVersion(disk)]).toEqual([['/data/journal-2'], 2]);
    await node.passTime();
    expect([journalFiles(disk), identityVersion(disk), node.timers.pending]).toEqual([[], 1, 0]);
  });

  test('are replayed and removed if the journal is turned off after a crash', async () => {
    const first = new ModelDisk();
    const { node, a, b } = await startPair(first);
    await appendTo([a, b]);
    const disk = first.flushedCopy();
    const next = await startNode(disk, { isEnabled: false });
    await next.expectKept(node.promises);
    await idle();
    await appendTo([await next.create(3)]);
    expect([journalFiles(disk), identityVersion(disk)]).toEqual([[], 1]);
  });

  test.each(['erased', 'removed'])('keep no bytes of a log that is %s', async (how) => {
    const disk = new ModelDisk();
    const { node, a } = await startPair(disk);
    a.append([SECRET]);
    a.log.setCommitHint(2);
    await a.log.roll();
    expect(filesWith(disk, SECRET_BYTES)).toHaveLength(2);
    if (how === 'erased') {
      await a.log.rewrite(1, 2, { keep: () => new Uint8Array(0), throttle: async () => undefined });
      await a.log.purgeJournal();
    } else {
      await a.log.close();
      await node.directory.removeLog(1);
    }
    expect(filesWith(disk.flushedCopy(), SECRET_BYTES)).toEqual([]);
  });

  test('fail a removal if they end the process, and the next start removes the bytes of that log', async () => {
    let isBroken = false;
    const disk = new ModelDisk({ onCall: ({ path }) => (isBroken && path === '/data/identity' ? 'EIO' : undefined) });
    const { node, a } = await startPair(disk);
    a.append([SECRET]);
    await idle();
    await a.log.close();
    isBroken = true;
    await expect(node.directory.removeLog(1)).rejects.toMatchObject({ code: 'FLUSH_FAILED' });
    expect(node.fatal).toHaveLength(1);

    const restarted = disk.flushedCopy();
    expect(filesWith(restarted, SECRET_BYTES)).toEqual(['/data/journal-1']);
    await (await startNode(restarted)).passTime();
    expect(filesWith(restarted.flushedCopy(), SECRET_BYTES)).toEqual([]);
  });

  test('give a recreated log no entry of the lost one', async () => {
    const disk = new ModelDisk();
    const { node } = await startPair(disk);
    const lost = await node.create(3);
    await appendTo([lost]);
    await lost.log.close();
    await node.directory.mark(3, { id: '0'.repeat(32), reason: 'lost' });
    await node.directory.setAside(3);
    await node.open(3);
    expect((await (await startNode(disk.flushedCopy())).open(3)).log.lastIndex).toBe(0);
  });
});

describe('on a full disk', () => {
  test('a log that cannot write back keeps the file, also when it is reopened, and the others continue', async () => {
    const { disk, space } = fillable();
    const { node, a, b } = await startPair(disk);
    await node.passTime();
    for (let n = 0; n < 2; n++) await appendTo([b]);
    await appendTo([a]);
    space.isFull = true;
    await expect(b.log.purgeJournal()).rejects.toMatchObject({ code: 'FULL' });
    await node.passTime();
    await appendTo([b]);
    expect([a.log.isFull, b.log.flushed.index, node.count('checkpoint-failed')]).toEqual([true, 4, 1]);
    await a.log.close();
    expect(await readAll((await node.open(1)).log)).toHaveLength(2);
    await node.directory.close();
    expect(identityVersion(disk)).toBe(2);
    await (await startNode(disk.flushedCopy())).expectKept(node.promises);
  });

  test('a log opens with its journaled entries, and a trim makes room for them', async () => {
    const first = new ModelDisk();
    const { node, a } = await startPair(first);
    const sealed = await a.snapshot();
    await appendTo([a, a], 9_000);
    const disk = first.flushedCopy();
    disk.capacityBytes = disk.usedBytes();
    const next = await startNode(disk);
    const [log] = await next.expectKept(node.promises);
    await idle();
    expect(log!.isFull).toBe(true);
    await log!.trimPrefix(sealed + 1);
    await idle();
    await next.passTime();
    expect([log!.isFull, journalFiles(disk)]).toEqual([false, []]);
  });

  test('no journal is created', async () => {
    const disk = new ModelDisk({ capacityBytes: 1024 * 1024 });
    const { a } = await startPair(disk);
    await appendTo([a]);
    expect([a.log.flushed.index, journalFiles(disk)]).toEqual([2, []]);
  });
});

describe('on a hanging disk', () => {
  test('a block counts as the oldest flush, and its entries are not reported', async () => {
    const disk = new ModelDisk();
    const { node, a } = await startPair(disk);
    const held = holdCalls(disk, 'writeDurable', 'journal-1');
    for (let n = 0; n < 2; n++) await appendTo([a]);
    expect([a.log.flushed.index, held.waiting, node.directory.oldestFlush]).toEqual([1, 1, expect.any(Number)]);
    held.release();
    await idle();
    expect([a.log.flushed.index, node.directory.oldestFlush]).toEqual([3, undefined]);
  });

  test('a write-back stops no other log, and the journal stays bounded', async () => {
    const disk = new ModelDisk();
    const { node, a, b } = await startPair(disk, { fileBytes: 4096 });
    await appendTo([a]);
    holdCalls(disk, 'writeDurable', SEGMENT_OF_A);
    for (let n = 0; n < 30; n++) await appendTo([b], 1_000);
    expect([b.log.flushed.index, b.log.waitingBytes, journalFiles(disk).length]).toEqual([31, 0, 2]);
    await (await startNode(disk.flushedCopy())).expectKept(node.promises);
  });
});
