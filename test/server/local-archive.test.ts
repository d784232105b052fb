/** A node warns at its first write if the folder of its archive is on its own disk. */
import { existsSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import { NodeArchive } from '../../src/server/node-archive.ts';
import { put } from '../stores/support/objects.ts';
import { MemoryLogger } from './support/world.ts';

const OTHER_FILE_SYSTEM = '/dev/shm';
const hasOtherFileSystem =
  existsSync(OTHER_FILE_SYSTEM) &&
  ['/', tmpdir()].every((path) => statSync(path).dev !== statSync(OTHER_FILE_SYSTEM).dev);

function folderIn(parent: string): string {
  const folder = mkdtempSync(join(parent, 'logdrive-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** Starts a node's archive twice, and writes an object each time. */
async function warningsFor(url: string): Promise<readonly unknown[]> {
  const config = configOf({ dataDir: folderIn(tmpdir()), archive: { url } });
  const logger = new MemoryLogger();
  const texts = new Map<string, string>();
  const notes = {
    readNote: async (name: string) => texts.get(name),
    writeNote: async (name: string, text: string) => void texts.set(name, text),
  };
  const metrics = { add() {}, observe() {}, set() {} };
  for (const name of ['a', 'b']) {
    const archive = (await NodeArchive.of(config, { logger, metrics, simulated: undefined }))!;
    await put(archive.storeWith(notes).open('cluster'), name, 'x');
    await archive.close();
  }
  return logger.lines;
}

test('a bare mount point gets one warning', async () => {
  const warnings = await warningsFor(folderIn(tmpdir()));
  expect(warnings).toMatchObject([{ level: 'warn', message: expect.stringContaining('nothing is mounted') }]);
});

test.runIf(hasOtherFileSystem)('another file system gets none', async () => {
  expect(await warningsFor(folderIn(OTHER_FILE_SYSTEM))).toEqual([]);
});
