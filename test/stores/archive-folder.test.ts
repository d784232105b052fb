import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { ArchiveFolder } from '../../src/stores/archive-folder.ts';
import { namesOf, put } from './support/objects.ts';

function setUp() {
  const root = mkdtempSync(join(tmpdir(), 'logdrive-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const texts = new Map<string, string>();
  const notes = {
    readNote: async (name: string) => texts.get(name),
    writeNote: async (name: string, text: string) => void texts.set(name, text),
  };
  mkdirSync(join(root, 'share'));
  const open = (share: string): ArchiveFolder => new ArchiveFolder(join(root, share, 'cluster'), notes, async () => {});
  return { root, open };
}

test('a folder that a node has used is never created again, and is not taken for empty while it is away', async () => {
  const { root, open } = setUp();
  const running = open('share');
  await put(running, 'a', 'x');
  renameSync(join(root, 'share'), join(root, 'away'));
  const outage = { kind: 'unavailable', message: expect.stringContaining('Mount it again') };
  for (const store of [running, open('share')]) {
    await expect(put(store, 'b', 'x')).rejects.toMatchObject(outage);
    await expect(store.read('a', 0, 1)).rejects.toMatchObject(outage);
    await expect(namesOf(store.list())).rejects.toMatchObject(outage);
  }
  expect(existsSync(join(root, 'share'))).toBe(false);
  renameSync(join(root, 'away'), join(root, 'share'));
  await expect(running.read('b', 0, 1)).rejects.toMatchObject({ kind: 'missing' });
  await put(running, 'b', 'x');
  expect(await namesOf(running.list())).toEqual(['a', 'b']);
});

test('a listing fails if the folder goes away meanwhile', async () => {
  const { root, open } = setUp();
  const store = open('share');
  for (const name of ['a', 'b']) await put(store, name, 'x');
  const listing = store.list();
  await listing.next();
  renameSync(join(root, 'share'), join(root, 'away'));
  await expect(listing.next()).rejects.toMatchObject({ kind: 'unavailable' });
});

test('the folder of archive.url is never created, and the store is unavailable until it exists', async () => {
  const { root, open } = setUp();
  const store = open('late');
  const outage = { kind: 'unavailable', message: expect.stringContaining('archive.url, does not exist') };
  await expect(put(store, 'a', 'x')).rejects.toMatchObject(outage);
  await expect(store.read('a', 0, 1)).rejects.toMatchObject(outage);
  await expect(namesOf(store.list())).rejects.toMatchObject(outage);
  expect(existsSync(join(root, 'late'))).toBe(false);
  mkdirSync(join(root, 'late'));
  expect(await namesOf(store.list())).toEqual([]);
  await Promise.all([put(store, 'a', 'x'), put(open('late'), 'b', 'x')]);
  expect(await namesOf(store.list())).toEqual(['a', 'b']);
});
