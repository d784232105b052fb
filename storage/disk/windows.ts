/** The file calls that Windows treats differently. On other systems, each function makes the plain call. */
import fs from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';

export const IS_WINDOWS: boolean = process.platform === 'win32';

/** ENOTEMPTY is among them because a removed file keeps its name until its last handle is closed. */
const IN_USE: readonly unknown[] = ['EPERM', 'EACCES', 'EBUSY', 'ENOTEMPTY'];
/** The answers of a file system that cannot flush folders. */
const NOT_SUPPORTED: readonly unknown[] = ['EISDIR', 'EINVAL', 'ENOTSUP'];
/** The pauses between the attempts of a refused call. They add up to five seconds. */
const PAUSES_MS: readonly number[] = [5, 10, 20, 40, 80, 160, 320, 640, 725, 1_000, 1_000, 1_000];

/** The system's code of an error, or of the cause of a StorageError. */
function codeOf(error: unknown): unknown {
  return (((error as Error).cause ?? error) as NodeJS.ErrnoException).code;
}

/** Whether Windows has refused a call by name because the file may be open. Such a call has changed nothing. */
export function isRefused(error: unknown): boolean {
  return IS_WINDOWS && IN_USE.includes(codeOf(error));
}

/**
 * Repeats a refused call for five seconds, because virus scanners and indexers open each new file for a moment.
 * Never use it for a write or a flush.
 */
export function whileInUse<T>(run: () => Promise<T>): Promise<T> {
  return IS_WINDOWS ? repeat(run) : run();
}

async function repeat<T>(run: () => Promise<T>): Promise<T> {
  for (const pauseMs of PAUSES_MS) {
    try {
      return await run();
    } catch (error) {
      if (!isRefused(error)) throw error;
      await pause(pauseMs);
    }
  }
  return run();
}

/**
 * Flushes the names in a folder. Windows flushes only handles for writing. It refuses such a handle for a folder like
 * C:\, and some of its file systems cannot flush folders. The flush is skipped in these two cases.
 */
export async function syncFolder(path: string): Promise<void> {
  const isUnsupported = (error: unknown): boolean => IS_WINDOWS && NOT_SUPPORTED.includes(codeOf(error));
  const folder = await fs.promises.open(path, IS_WINDOWS ? 'r+' : 'r').catch((error: unknown) => {
    if (!isRefused(error) && !isUnsupported(error)) throw error;
  });
  try {
    await folder?.sync();
  } catch (error) {
    if (!isUnsupported(error)) throw error;
  } finally {
    await folder?.close();
  }
}
