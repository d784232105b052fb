/**
 * The UNIX socket of the process that holds a lock. It is beside the lock file, and the kernel closes it when the
 * process ends, however it ends. Any container that shares the directory can connect to it, whatever its pid and
 * network namespaces. So, unlike a pid, it proves whether the holder is alive or dead.
 *
 * The name identifies the listening process: held.<lock>.<boot id>.<pid>.<start time>.<number>.
 *
 * On Windows, an empty file has that name, and the process listens on a named pipe of the same name. On macOS, a
 * refused connection proves less, because a paused process whose backlog is full refuses connections too.
 */

import { randomInt } from 'node:crypto';
import fs from 'node:fs';
import net from 'node:net';
import { basename, dirname } from 'node:path';
import { type FileOwner, joinPath } from './disk.ts';
import { diskError } from './errors.ts';
import { ownStamp, type ProcessStamp } from './process-stamp.ts';
import { IS_WINDOWS, whileInUse } from './windows.ts';

const IS_LINUX = process.platform === 'linux';
/** Socket addresses have at most 104 bytes on macOS and 108 on Linux, with the final zero. Longer ones are truncated
 *  silently. */
const ADDRESS_BYTES_MAX = 103;
/** Another container may have a process with the same pid and start time. */
const NAMES_TRIED_MAX = 100;

/** A socket beside a lock. */
export interface FoundSocket {
  readonly path: string;
  readonly stamp: ProcessStamp;
  /** 'unknown': the connection failed for a reason that says nothing about the process. */
  readonly state: 'alive' | 'dead' | 'unknown';
}

/** The pipes of all directories share one namespace, and Windows soon reuses a pid. */
let count = IS_WINDOWS ? randomInt(2 ** 40) : 0;

export class LockSocket {
  readonly path: string;
  readonly #server: net.Server;
  readonly #directory: fs.promises.FileHandle;

  private constructor(path: string, server: net.Server, directory: fs.promises.FileHandle) {
    this.path = path;
    this.#server = server;
    this.#directory = directory;
  }

  /** Listens beside the lock at `lockPath`; undefined where sockets are not supported, as on some network file
   *  systems. */
  static async listen(lockPath: string, owner?: FileOwner): Promise<LockSocket | undefined> {
    const directory = await openDirectory(dirname(lockPath));
    for (let tried = 0; tried < NAMES_TRIED_MAX; tried++) {
      const path = joinPath(dirname(lockPath), nameOf(lockPath, ownStamp(), ++count));
      const temporary = `${path}.new`;
      const server = await listenAt(addressOf(directory, IS_WINDOWS ? path : temporary));
      if (server === 'taken') continue;
      if (server === undefined) break;
      const socket = new LockSocket(path, server, directory);
      try {
        // The socket gets its final name only once it is listening. Until then it refuses connections, like that of a
        // dead process.
        if (IS_WINDOWS) await fs.promises.writeFile(path, '', { flag: 'wx' });
        else await publish(temporary, path, owner);
        return socket;
      } catch (error) {
        await closeServer(server);
        if ((error as NodeJS.ErrnoException).code !== 'EEXIST') break;
      }
    }
    await directory.close();
    return undefined;
  }

  async close(): Promise<void> {
    await whileInUse(() => fs.promises.rm(this.path, { force: true }));
    await closeServer(this.#server);
    // The directory is closed after the server, which removes its first name through this handle.
    await this.#directory.close();
  }
}

/** The sockets beside the lock at `lockPath`, in name order, with the state of each. */
export async function findSockets(lockPath: string, own?: LockSocket): Promise<FoundSocket[]> {
  const directory = await openDirectory(dirname(lockPath));
  try {
    const names = await fs.promises.readdir(dirname(lockPath));
    const found: FoundSocket[] = [];
    for (const name of names.sort()) {
      const path = joinPath(dirname(lockPath), name);
      const stamp = path === own?.path ? undefined : stampIn(name, lockPath);
      if (stamp === undefined) continue;
      const state = await tryToConnect(addressOf(directory, path));
      if (state !== 'gone') found.push({ path, stamp, state });
      // A pipe ends with its process, and only the file stays.
      else if (IS_WINDOWS && fs.existsSync(path)) found.push({ path, stamp, state: 'dead' });
    }
    return found;
  } finally {
    await directory.close();
  }
}

async function publish(temporary: string, path: string, owner: FileOwner | undefined): Promise<void> {
  await fs.promises.chmod(temporary, 0o600);
  if (owner !== undefined) await fs.promises.lchown(temporary, owner.uid, owner.gid);
  await fs.promises.link(temporary, path);
  await fs.promises.unlink(temporary);
}

function nameOf(lockPath: string, { bootId, pid, startTime }: ProcessStamp, number: number): string {
  return `held.${basename(lockPath)}.${bootId}.${pid}.${startTime}.${number}`;
}

function stampIn(name: string, lockPath: string): ProcessStamp | undefined {
  const prefix = `held.${basename(lockPath)}.`;
  const match = /^([0-9a-f-]*)\.(\d+)\.(\d*)\.\d+$/.exec(name.startsWith(prefix) ? name.slice(prefix.length) : '');
  return match === null ? undefined : { bootId: match[1]!, pid: Number(match[2]), startTime: match[3]! };
}

async function openDirectory(path: string): Promise<fs.promises.FileHandle> {
  try {
    return await fs.promises.open(path, fs.constants.O_RDONLY | fs.constants.O_DIRECTORY);
  } catch (error) {
    throw diskError(error, 'open', path);
  }
}

/**
 * The socket address of `path`. It goes through an open handle, so it is short however long the directory's path is.
 */
function addressOf(directory: fs.promises.FileHandle, path: string): string {
  if (IS_WINDOWS) return `\\\\.\\pipe\\logdrive.${basename(path)}`;
  return IS_LINUX ? `/proc/self/fd/${directory.fd}/${basename(path)}` : path;
}

/** 'taken': the file exists. Undefined: the system or file system does not support sockets. */
function listenAt(address: string): Promise<net.Server | 'taken' | undefined> {
  if (Buffer.byteLength(address) > ADDRESS_BYTES_MAX) return Promise.resolve(undefined);
  return new Promise((resolve) => {
    const server = net.createServer((connection) => connection.destroy());
    server.once('error', (error: NodeJS.ErrnoException) => {
      resolve(error.code === 'EADDRINUSE' ? 'taken' : undefined);
    });
    // The socket is exclusive: otherwise the primary of node:cluster would listen for its worker, and outlive it.
    server.listen({ path: address, exclusive: true }, () => resolve(server.unref()));
  });
}

function closeServer(server: net.Server): Promise<void> {
  return new Promise((resolve) => server.close(() => resolve()));
}

function tryToConnect(address: string): Promise<FoundSocket['state'] | 'gone'> {
  return new Promise((resolve) => {
    const connection = net.connect(address);
    connection.once('connect', () => {
      connection.destroy();
      resolve('alive');
    });
    connection.once('error', ({ code }: NodeJS.ErrnoException) => {
      if (code === 'ECONNREFUSED') resolve('dead');
      else if (code === 'ENOENT') resolve('gone');
      // The socket was closed right after the connection, so the next attempt is refused.
      else if (code === 'ECONNRESET') resolve(tryToConnect(address));
      // A stalled process has not accepted earlier connections. Windows reports that after 30 seconds.
      else resolve(code === 'EAGAIN' || code === 'ETIMEDOUT' ? 'alive' : 'unknown');
    });
  });
}
