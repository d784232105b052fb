/**
 * The lock of a data directory: at most one process writes there, also when several containers share the directory.
 * docs/internals/storage.md explains why this holds. In short:
 *
 * - The holder listens on a socket beside the lock (lock-socket.ts). Each process first listens and then looks for
 *   others, so of two that start together, at least one finds the other.
 * - The lock file contains the holder's stamp. The holder reads it every second, and exits when it contains another
 *   one.
 * - A process that finds traces of a holder, and no proof that it is dead, writes its own stamp. Then it waits for
 *   longer than that second before it writes anything else.
 * - Outside Linux, a stamp is only a pid, which another process may have by now. A living pid counts as the holder
 *   unless isReused() shows otherwise.
 */
import fs from 'node:fs';
import type { DiskLock, FileOwner } from './disk.ts';
import { diskError, isStorageError, StorageError, UnprovenLockError } from './errors.ts';
import { type FoundSocket, findSockets, LockSocket } from './lock-socket.ts';
import { decodeStamp, encodeStamp, isSeenAlive, isYoungerThan, ownStamp, type ProcessStamp } from './process-stamp.ts';
import { IS_WINDOWS, whileInUse } from './windows.ts';

const IS_LINUX = process.platform === 'linux';
/** How often a holder checks that the lock is still its own. */
const CHECK_MS = 1_000;
/** How long a holder that may be alive gets to notice that it lost the lock, and to exit. */
const TAKEOVER_MS = 3 * CHECK_MS;
const ATTEMPTS_MAX = 100;

/**
 * Resolves when no other process writes in the directory any more.
 * @param onLost The lock was deleted or taken, perhaps with the whole directory. Nothing more may be written. Called at
 *   most once.
 * @param owner Gets the stamp and the socket, so that this user can take the lock over after a kill.
 * @throws StorageError LOCKED while a living process has it.
 */
export async function acquireLock(
  path: string,
  onLost: (error: StorageError) => void,
  owner: FileOwner | undefined,
): Promise<DiskLock> {
  const socket = await LockSocket.listen(path, owner);
  const lock = new HeldLock(path, socket, owner);
  try {
    const others = await deadSockets(path, socket);
    const isProven = await removeStaleStamp(path, others);
    await lock.stamp();
    if (!isProven) {
      await new Promise((resolve) => setTimeout(resolve, TAKEOVER_MS));
      const error = await lock.whyLost();
      if (error !== undefined) throw error;
    }
    for (const other of others) await remove(other.path);
    lock.watch(onLost);
    return lock;
  } catch (error) {
    await lock.release();
    throw error;
  }
}

/** The pid of the living process that holds the lock; undefined when there is none. Changes nothing. */
export async function lockHolder(path: string): Promise<number | undefined> {
  const holder = decodeStamp((await read(path)) ?? '');
  if (holder !== undefined && isSeenAlive(holder) && !(await isReused(holder, path))) return holder.pid;
  return (await findSockets(path)).find(({ state }) => state === 'alive')?.stamp.pid;
}

class HeldLock implements DiskLock {
  readonly #path: string;
  readonly #socket: LockSocket | undefined;
  readonly #owner: FileOwner | undefined;
  readonly #text = encodeStamp(ownStamp());
  #isStamped = false;
  #timer: NodeJS.Timeout | undefined;
  /** The check that runs now, or ran last. It may write the stamp. */
  #check: Promise<void> = Promise.resolve();

  constructor(path: string, socket: LockSocket | undefined, owner: FileOwner | undefined) {
    this.#path = path;
    this.#socket = socket;
    this.#owner = owner;
  }

  /** Writes the stamp. On a full disk the socket is enough, since it needs no space, and the stamp is written later. */
  async stamp(): Promise<void> {
    try {
      const isCreated = await createExclusive(this.#path, this.#text, this.#owner);
      if (!isCreated) throw lockedBy(this.#path, await read(this.#path));
      this.#isStamped = true;
    } catch (error) {
      if (!isStorageError(error, 'FULL') || this.#socket === undefined) throw error;
    }
  }

  watch(onLost: (error: StorageError) => void): void {
    const poll = async (): Promise<void> => {
      const error = await this.whyLost();
      // The lock was released meanwhile.
      if (this.#timer === undefined) return;
      if (error === undefined) this.#timer.refresh();
      else onLost(error);
    };
    this.#timer = setTimeout(() => {
      this.#check = poll();
    }, CHECK_MS);
    this.#timer.unref();
  }

  /** Why the lock was lost; undefined while this process holds it. */
  async whyLost(): Promise<StorageError | undefined> {
    try {
      if (!this.#isStamped) {
        if (!fs.existsSync(this.#socket!.path)) return lockedBy(this.#path, undefined);
        await this.stamp();
        return undefined;
      }
      const text = await read(this.#path);
      return text === this.#text ? undefined : lockedBy(this.#path, text);
    } catch (error) {
      if (!isStorageError(error)) throw error;
      // If the file cannot be read now (say, because too many files are open), the lock is not lost: check again later.
      return error.code === 'LOCKED' ? error : undefined;
    }
  }

  async release(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    await this.#check;
    // Remove the stamp only if it is still this process's own.
    if (this.#isStamped && (await read(this.#path)) === this.#text) await remove(this.#path);
    await this.#socket?.close();
  }
}

/**
 * The sockets of earlier holders. Of several processes that start together, the one whose socket has the first name
 * continues. It waits until the others have found its socket and given up.
 */
async function deadSockets(path: string, own: LockSocket | undefined): Promise<FoundSocket[]> {
  for (let attempt = 1; ; attempt++) {
    const others = await findSockets(path, own);
    const living = others.filter(({ state }) => state === 'alive');
    if (living.length === 0) return others;
    const text = await read(path);
    const holder = living.find(({ stamp }) => encodeStamp(stamp) === text);
    const isFirst = own !== undefined && own.path < living[0]!.path;
    if (holder !== undefined || !isFirst || attempt === ATTEMPTS_MAX) {
      throw lockedBy(path, encodeStamp((holder ?? living[0]!).stamp));
    }
  }
}

/** @returns whether each process that left a trace here is proven dead. */
async function removeStaleStamp(path: string, others: readonly FoundSocket[]): Promise<boolean> {
  const dead = others.filter(isProvenDead);
  const isProven = dead.length === others.length;
  const text = await read(path);
  const holder = decodeStamp(text ?? '');
  if (holder !== undefined && isSeenAlive(holder) && !(await isReused(holder, path))) throw lockedByPid(path, holder);
  await rejectPaused(others);
  if (text === undefined) return isProven;
  await remove(path);
  return isProven && dead.some(({ stamp }) => encodeStamp(stamp) === text);
}

/** Whether the living process with the holder's pid is proven to be another one. On Linux, the stamp tells that. */
async function isReused(holder: ProcessStamp, path: string): Promise<boolean> {
  if (IS_LINUX) return false;
  if (!IS_WINDOWS) return isYoungerThan(holder.pid, path);
  // A pipe exists as long as its process does, even if the process is paused.
  const pipes = (await findSockets(path)).filter(({ stamp }) => encodeStamp(stamp) === encodeStamp(holder));
  return pipes.length > 0 && pipes.every(({ state }) => state === 'dead');
}

/** On macOS, a socket that refuses connections may belong to a paused holder that has no stamp, as on a full disk. */
async function rejectPaused(sockets: readonly FoundSocket[]): Promise<void> {
  if (IS_LINUX || IS_WINDOWS) return;
  for (const { stamp, path } of sockets) {
    if (isSeenAlive(stamp) && !(await isYoungerThan(stamp.pid, path))) throw lockedByPid(path, stamp);
  }
}

/** A refused connection is a proof only on the machine on which the process ran: others refuse it in any case. */
function isProvenDead({ state, stamp }: FoundSocket): boolean {
  const { bootId } = ownStamp();
  return state === 'dead' && stamp.bootId === bootId && (IS_LINUX ? bootId !== '' : !isSeenAlive(stamp));
}

/** No socket answers, but the pid in this file is alive. */
function lockedByPid(file: string, holder: ProcessStamp): StorageError {
  return IS_LINUX ? lockedBy(file, encodeStamp(holder)) : new UnprovenLockError(file, holder.pid);
}

/** @param text The present content of the lock file; undefined when it is gone. */
function lockedBy(path: string, text: string | undefined): StorageError {
  if (text === undefined) {
    // A takeover removes the old stamp before it writes the new one.
    const causes = 'perhaps with the whole data directory or by a second node';
    return new StorageError('LOCKED', `the lock of a running process was deleted, ${causes}`, { file: path });
  }
  const holder = decodeStamp(text);
  const where = holder === undefined || isSeenAlive(holder) ? '' : ' of another container or machine';
  return new StorageError('LOCKED', `process ${holder?.pid ?? 'unknown'}${where} is alive and holds the lock`, {
    file: path,
    pid: holder?.pid,
  });
}

/** Returns false when the file exists. */
async function createExclusive(path: string, text: string, owner: FileOwner | undefined): Promise<boolean> {
  let file: fs.promises.FileHandle;
  try {
    file = await whileInUse(() => fs.promises.open(path, 'wx', 0o600));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw diskError(error, 'create', path);
  }
  try {
    if (owner !== undefined) await file.chown(owner.uid, owner.gid);
    await file.writeFile(text);
    return true;
  } catch (error) {
    // An empty file would look like that of an unknown process.
    await remove(path);
    throw diskError(error, 'write', path);
  } finally {
    await file.close();
  }
}

async function read(path: string): Promise<string | undefined> {
  try {
    return await whileInUse(() => fs.promises.readFile(path, 'utf8'));
  } catch (error) {
    if (isGone(error)) return undefined;
    throw diskError(error, 'read', path);
  }
}

/** Does nothing when the file is gone. */
async function remove(path: string): Promise<void> {
  try {
    await whileInUse(() => fs.promises.unlink(path));
  } catch (error) {
    if (!isGone(error)) throw diskError(error, 'unlink', path);
  }
}

/** ESTALE: deleted on the server of a network file system. */
function isGone(error: unknown): boolean {
  return ['ENOENT', 'ENOTDIR', 'ESTALE'].includes((error as NodeJS.ErrnoException).code ?? '');
}
