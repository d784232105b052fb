/** The file operations that backups need, so that the simulator can provide them in memory. */
import { open, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncFolder, whileInUse } from '../../../storage/index.ts';

export interface File {
  /** Returns the size in bytes, or undefined if this is not a regular file. */
  size(): Promise<number | undefined>;
  /** Returns fewer bytes only at the end of the file. */
  read(position: number, bytes: number): Promise<Buffer>;
  write(bytes: Uint8Array, position: number): Promise<void>;
  truncate(size: number): Promise<void>;
  sync(): Promise<void>;
  close(): Promise<void>;
}

export interface Files {
  /** `wx` creates a file that only its owner can read, and fails with the code EEXIST if there is one. */
  open(path: string, flags: 'r' | 'r+' | 'wx'): Promise<File>;
  exists(path: string): Promise<boolean>;
  /** The new name is durable when this resolves. */
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
}

export const NODE_FILES: Files = {
  async open(path, flags) {
    const file = await open(path, flags, 0o600);
    return {
      async size() {
        const stats = await file.stat();
        return stats.isFile() ? stats.size : undefined;
      },
      async read(position, bytes) {
        const into = Buffer.alloc(bytes);
        const { bytesRead } = await file.read(into, 0, bytes, position);
        return into.subarray(0, bytesRead);
      },
      async write(bytes, position) {
        for (let done = 0; done < bytes.length;) {
          done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
        }
      },
      truncate: (size) => file.truncate(size),
      sync: () => file.sync(),
      close: () => file.close(),
    };
  },

  async exists(path) {
    try {
      await stat(path);
      return true;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
      throw error;
    }
  },

  async rename(from, to) {
    await whileInUse(() => rename(from, to));
    await syncFolder(dirname(to));
  },

  remove: (path) => rm(path),
};
