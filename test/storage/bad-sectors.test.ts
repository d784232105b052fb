/** Unreadable sectors outside the entries, and files that are deleted while their log is open. */
// @module-tag slow
import { expect, test } from 'vitest';
import { LOCAL_REPAIR } from '../../storage/log/rewrite.ts';
import { Witness } from '../../storage/log/witness.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { DATA_PATH, readAll } from '../support/storage-fixture.ts';
import { expectEntries, FIRST, LOG_PATH, open, prepare, UNTHROTTLED } from './packing/fixture.ts';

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
