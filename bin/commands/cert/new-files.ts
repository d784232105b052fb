/**
 * Creates several files together. None of them may exist, so no certificate or key is ever replaced. If one cannot be
 * created, the others are removed again.
 */
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { UsageError } from '../../../src/base/usage-error.ts';

const KEY_MODE = 0o600;

/**
 * @param files The contents by path. Files that end with .key are private keys, which only their owner can read.
 * @throws UsageError
 */
export async function createFiles(files: Readonly<Record<string, string>>): Promise<void> {
  const created: string[] = [];
  try {
    for (const [path, text] of Object.entries(files)) {
      const folder = await mkdir(dirname(path), { recursive: true });
      if (folder !== undefined) created.push(folder);
      await writeFile(path, text, { flag: 'wx', mode: path.endsWith('.key') ? KEY_MODE : 0o644 });
      created.push(path);
    }
  } catch (error) {
    for (const path of created.reverse()) await rm(path, { recursive: true, force: true });
    const { code, path } = error as NodeJS.ErrnoException;
    if (code === 'EEXIST') throw new UsageError(`${path} exists already. Nothing was changed`, { cause: error });
    throw error;
  }
}
