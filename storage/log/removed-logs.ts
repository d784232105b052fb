/**
 * Deletes the directories of removed logs. That can take long, so neither a shutdown nor a start waits for it.
 *
 * Invariant: a group gets no new standing while it has such a directory, because the next open would find the directory
 * and remove that standing. The caller therefore awaits finish() first.
 */
import { type Disk, joinPath, parentPath } from '../disk/disk.ts';
import { isStorageError, RemovalError } from '../disk/errors.ts';
import { Semaphore } from '../disk/semaphore.ts';
import type { GroupId } from '../types.ts';

export class RemovedLogs {
  readonly #disk: Disk;
  readonly #deletions: Semaphore;
  /** The directories that still have files, each with a lock for their deletion. */
  readonly #unfinished = new Map<GroupId, { readonly path: string; readonly lock: Semaphore }>();

  /** @param deletions See LogContext. */
  constructor(disk: Disk, deletions: Semaphore) {
    this.#disk = disk;
    this.#deletions = deletions;
  }

  add(groupId: GroupId, path: string): void {
    this.#unfinished.set(groupId, { path, lock: new Semaphore(1) });
  }

  /** Deletes the directory of this group, if it has one. */
  async finish(groupId: GroupId, isStopping?: () => boolean): Promise<void> {
    const removed = this.#unfinished.get(groupId);
    await removed?.lock.run(async () => {
      if (this.#unfinished.get(groupId) !== removed) return;
      if (await removeTree(this.#disk, removed.path, this.#deletions, isStopping)) this.#unfinished.delete(groupId);
    });
  }

  /** A directory that cannot be deleted does not hold up the others. @throws the first failure. */
  async finishAll(isStopping?: () => boolean): Promise<void> {
    const errors: unknown[] = [];
    for (const groupId of this.#unfinished.keys()) {
      await this.finish(groupId, isStopping).catch((error: unknown) => errors.push(error));
    }
    if (errors.length > 0) throw errors[0];
  }
}

/**
 * Removes a directory of files, if it exists. It need not be durable: leftovers are removed at the next open.
 * @returns false if `isStopping` has ended the work.
 */
export async function removeTree(
  disk: Disk,
  path: string,
  deletions: Semaphore = new Semaphore(1),
  isStopping: () => boolean = () => false,
): Promise<boolean> {
  if ((await disk.stat(path)) === undefined) return true;
  for (const { name } of await disk.list(path)) {
    await deletions.run(async () => {
      if (!isStopping()) await disk.remove(joinPath(path, name)).catch(throwAsRemoval);
    });
    if (isStopping()) return false;
  }
  await disk.removeDirectory(path).catch(throwAsRemoval);
  await disk.syncDirectory(parentPath(path));
  return true;
}

function throwAsRemoval(error: unknown): never {
  throw isStorageError(error) ? new RemovalError(error) : error;
}
