/**
 * Reads the file `admin.json` that a running node keeps in its data directory: its address, and a token with all
 * permissions. Errors say why there is none.
 */
import { readFile, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { UsageError } from '../../src/base/usage-error.ts';
import { LogError } from '../../src/protocol/index.ts';
import type { AdminFileContent } from '../../src/server/index.ts';
import { NodeDisk } from '../../storage/index.ts';

/** @throws UsageError for a wrong directory or account, LogError CONNECTION if no node runs there. */
export async function readAdminFile(dataDir: string): Promise<AdminFileContent> {
  const directory = resolve(dataDir);
  const text = await textOf(directory);
  // The file stays when its node stops. Another process may use the address now.
  const pid = await new NodeDisk().lockHolder(join(directory, 'lock'));
  if (pid === undefined) {
    const what = `No node is running on ${directory}: start it, or name another one with --server.`;
    throw new LogError('CONNECTION', what, { outcome: 'none' });
  }
  if (text === undefined) {
    throw new UsageError(
      `process ${pid} is running on ${directory}, and has written no admin.json: it is still starting, or has no port for clients`,
    );
  }
  return JSON.parse(text) as AdminFileContent;
}

/** Returns undefined if the directory belongs to a node but has no admin.json. */
async function textOf(directory: string): Promise<string | undefined> {
  try {
    return await readFile(join(directory, 'admin.json'), 'utf8');
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'EACCES') throw new UsageError((await accountProblem(directory)) ?? message);
    if (code !== 'ENOENT' && code !== 'ENOTDIR') throw new UsageError(message);
    if (await exists(join(directory, 'identity'))) return undefined;
    throw new UsageError(`${directory} is not the data directory of a node`);
  }
}

/** Explains which account to use. Returns undefined if this account owns the directory. */
async function accountProblem(directory: string): Promise<string | undefined> {
  const uid = await ownerOf(directory);
  if (uid === process.geteuid?.()) return undefined;
  const accounts = (await readFile('/etc/passwd', 'utf8').catch(() => '')).split('\n').map((line) => line.split(':'));
  const name = accounts.find(([, , id]) => id === String(uid))?.[0] ?? `'#${uid}'`;
  return `${directory} belongs to another account: run the command as that one, with "sudo -u ${name}" before it`;
}

/** Returns the owner of the path or, if this account cannot stat it, of the parent directory that denies access. */
function ownerOf(path: string): Promise<number> {
  return stat(path).then(
    ({ uid }) => uid,
    () => ownerOf(dirname(path)),
  );
}

async function exists(path: string): Promise<boolean> {
  return stat(path).then(
    () => true,
    () => false,
  );
}
