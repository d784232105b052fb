/** Unreadable sectors outside the entries, and files that are deleted while their log is open. */
// @module-tag slow
import { expect, test } from 'vitest';
import { LOCAL_REPAIR } from '../../storage/log/rewrite.ts';
import { SEGMENT_HEADER_BYTES } from '../../storage/log/segment-header.ts';
import { Witness } from '../../storage/log/witness.ts';
import { inspectDirectory } from '../../storage/tools/inspect.ts';
import { verifyFiles, verifyStart } from '../../storage/tools/verify.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { DATA_PATH, readAll } from '../support/storage-fixture.ts';
import {
  appendBatch,
  appendSegment,
  expectEntries,
  FIRST,
  LOG_PATH,
  open,
  prepare,
  UNTHROTTLED,
} from './packing/fixture.ts';

test.each([
  `${DATA_PATH}/identity`,
  `${DATA_PATH}/standing/0000000001`,
  `${LOG_PATH}/manifest`,
  `${LOG_PATH}/hard-state`,
])(
  'a start restores an unreadable copy in %s, and fails without calling it damaged if both are unreadable',
  async (path) => {
    const { disk, entries } = await prepare('plain');
    for (const position of [0, 4_096]) {
      disk.makeUnreadable(path, position);
      const { log, directory } = await open(disk);
      await expectEntries(log, entries);
      await directory.close();
      expect(disk.isReadable(path)).toBe(true);
    }
    for (const position of [0, 4_096]) disk.makeUnreadable(path, position);
    await expect(open(disk)).rejects.toMatchObject({ code: 'IO', file: path });
  },
);

test('a witness on an unreadable sector is replaced', async () => {
  const disk = new ModelDisk();
  const witness = await Witness.load(disk, '/', []);
  witness.note(1, { segmentId: 1, index: 1 });
  await witness.save();
  disk.makeUnreadable('/witness', 0);
  witness.note(1, { segmentId: 1, index: 2 });
  await witness.save();
  expect((await Witness.load(disk.flushedCopy(), '/', [1])).endOf(1)).toEqual({ segmentId: 1, index: 2 });
});

test.each([
  ['plain', 'read'],
  ['plain', 'scrub'],
  ['packed', 'read'],
  ['packed', 'scrub'],
] as const)(
  'a %s segment that is deleted from an open log is damage to a %s, and is repaired',
  async (form, finder) => {
    const { disk, entries } = await prepare(form);
    const { log, directory } = await open(disk);
    disk.lose(FIRST);
    if (finder === 'scrub') await log.scrub(UNTHROTTLED);
    else await expect(readAll(log)).rejects.toMatchObject({ code: 'CORRUPT' });
    expect(log.damage).toMatchObject([{ firstIndex: 1, lastIndex: 12 }]);
    await log.rewrite(1, 1, { ...LOCAL_REPAIR, supply: async (index) => entries[index - 1] });
    await expectEntries(log, entries);
    await directory.close();
  },
);

/** The files in which `wal verify` finds something, and its verdict on the log. */
async function verify(disk: ModelDisk): Promise<{ files: string[]; start: string | undefined }> {
  // The command lists the logs first.
  expect((await inspectDirectory(disk, DATA_PATH)).logs).toHaveLength(1);
  const files: string[] = [];
  for await (const { file, state } of verifyFiles(disk, DATA_PATH)) if (state !== 'sound') files.push(file);
  return { files, start: (await verifyStart(disk, DATA_PATH, 1))?.start };
}

test.each(['plain', 'packed'] as const)('wal verify reports each unreadable file of a %s log', async (form) => {
  const prepared = (await prepare(form)).disk;
  const paths = prepared.files().filter((path) => /identity|0000000001/.test(path));
  expect(paths).toHaveLength(7);
  for (const path of paths) {
    const last = prepared.peek(path).findLastIndex((byte) => byte !== 0);
    const pages = Array.from({ length: Math.floor(last / 4_096) + 1 }, (_, page) => page * 4_096);
    for (const positions of [[0], [last >> 1], [last], pages]) {
      const disk = prepared.flushedCopy();
      for (const position of positions) disk.makeUnreadable(path, position);
      const { files, start } = await verify(disk);
      expect(files, `${path} at ${positions}`).toEqual([path]);
      if (positions === pages) expect(start, path).not.toBe('opens');
    }
  }
});

test('an unreadable footer costs no entry', async () => {
  const disk = new ModelDisk();
  const first = await open(disk);
  await first.log.saveHardState({ term: 1, votedFor: undefined });
  await appendBatch(first.log, 100);
  // The second entry fills its page, so that the footer has a page to itself.
  const overhead = disk.peek(FIRST).findLastIndex((byte) => byte !== 0) + 1 - SEGMENT_HEADER_BYTES - 100;
  await appendSegment(first.log, [4_096 - 100 - 2 * overhead]);
  const entries = await readAll(first.log);
  await first.directory.close();
  disk.makeUnreadable(FIRST, disk.peek(FIRST).length - 1);
  expect(await verify(disk)).toEqual({ files: [FIRST], start: 'opens' });
  await expectEntries((await open(disk)).log, entries);
});

test('an unreadable snapshot is reported, and an older one is used', async () => {
  const disk = new ModelDisk();
  const { log, directory } = await open(disk);
  await log.saveHardState({ term: 1, votedFor: undefined });
  for (const index of [1, 2]) {
    await appendSegment(log, [100]);
    const { nextOffset, lastAppendTimeMs: appendTimeMs, lastChain: chain } = log;
    await log.saveSnapshot({ index, term: 1, nextOffset, appendTimeMs, chain, state: new Uint8Array(6_000) });
  }
  await directory.close();
  const path = `${LOG_PATH}/snapshot-0000000000000002`;
  for (const positions of [[0], [4_096], [0, 4_096]]) {
    const damaged = disk.flushedCopy();
    for (const position of positions) damaged.makeUnreadable(path, position);
    expect(await verify(damaged)).toEqual({ files: [path], start: 'opens' });
    expect((await open(damaged)).log.latestSnapshot?.index).toBe(1);
  }
});
