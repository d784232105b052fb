/**
 * The snapshots of one log, each at a point where the log may begin. The latest is kept in memory. The others stay on
 * disk until they are dropped or the log's start has passed them: a follower that needs entries before the first stored
 * one gets the state just below that entry, never a later one. Changes run one after the other.
 */
import { joinPath } from '../disk/disk.ts';
import { isMissing, StorageError } from '../disk/errors.ts';
import type { LogIndex, Snapshot } from '../types.ts';
import type { LogContext } from './log-context.ts';
import {
  isSnapshotBelow,
  loadSnapshot,
  removeSnapshots,
  snapshotIndexOf,
  snapshotName,
  storeSnapshot,
} from './snapshot.ts';
import type { UnlistedFiles } from './unlisted-files.ts';

export class SnapshotFiles {
  readonly #context: LogContext;
  readonly #unlisted: UnlistedFiles;
  #latest: Snapshot | undefined;
  /** Indexes of all stored and verified snapshots, ascending. */
  #indexes: LogIndex[];
  #changing: Promise<void> = Promise.resolve();

  constructor(
    context: LogContext,
    unlisted: UnlistedFiles,
    latest: Snapshot | undefined,
    indexes: readonly LogIndex[],
  ) {
    this.#context = context;
    this.#unlisted = unlisted;
    this.#latest = latest;
    this.#indexes = [...indexes];
  }

  get latest(): Snapshot | undefined {
    return this.#latest;
  }

  /** Indexes of all snapshots, ascending. Not to be modified. */
  get indexes(): readonly LogIndex[] {
    return this.#indexes;
  }

  /** The snapshot at `index`, verified as it is read; undefined when there is none. */
  async at(index: LogIndex): Promise<Snapshot | undefined> {
    return this.#latest?.index === index ? this.#latest : this.#load(index);
  }

  /** Reads every snapshot from disk, also the latest. @throws StorageError when one is damaged. */
  async verify(): Promise<void> {
    for (const index of this.#indexes) await this.#load(index);
  }

  async #load(index: LogIndex): Promise<Snapshot | undefined> {
    if (!this.#indexes.includes(index)) return undefined;
    const { disk, directory, own } = this.#context;
    try {
      const snapshot = await loadSnapshot(disk, directory, own, index);
      if (snapshot !== undefined) return snapshot;
    } catch (error) {
      // The snapshot was removed before it was opened.
      if (!this.#indexes.includes(index)) return undefined;
      if (!isMissing(error)) throw error;
    }
    throw new StorageError('CORRUPT', 'a snapshot is missing or fails its checksum', {
      file: joinPath(directory, snapshotName(index)),
    });
  }

  /** The snapshot with the highest index at or below `index`; undefined when there is none. */
  async upTo(index: LogIndex): Promise<Snapshot | undefined> {
    for (;;) {
      const found = this.#indexes.findLast((other) => other <= index);
      const snapshot = found === undefined ? undefined : await this.at(found);
      // If it was removed meanwhile, it is not listed any more.
      if (found === undefined || snapshot !== undefined) return snapshot;
    }
  }

  /** Stores and verifies `snapshot`. An existing one stays as it is. */
  save(snapshot: Snapshot): Promise<void> {
    return this.#change(async () => {
      if (this.#indexes.includes(snapshot.index)) return;
      await this.store(snapshot);
      this.#indexes = [...this.#indexes, snapshot.index].sort((a, b) => a - b);
      if (snapshot.index === this.#indexes.at(-1)) this.#latest = snapshot;
    });
  }

  /** Stores and verifies a file without listing it. An install lists it, after the manifest was replaced. */
  async store(snapshot: Snapshot): Promise<void> {
    const { disk, directory, own, scheduler } = this.#context;
    await scheduler.run('files', () => storeSnapshot(disk, directory, snapshot, own));
  }

  /** Removes all other snapshots after an install, since they belong to the old log. */
  keepOnly(snapshot: Snapshot): Promise<void> {
    return this.#change(async () => {
      this.#latest = snapshot;
      this.#indexes = [snapshot.index];
      const { disk, directory } = this.#context;
      // The new log may use the names above its base, so those files cannot wait.
      const above = (await this.#unlistBelow(snapshot.index)).filter((name) => name !== snapshotName(snapshot.index));
      await removeSnapshots(disk, directory, above);
    });
  }

  /** Removes the snapshots below the log's start after a trim, including files that are not in `indexes`. */
  keepFrom(index: LogIndex): Promise<void> {
    return this.#change(async () => {
      this.#indexes = this.#indexes.filter((other) => other >= index);
      await this.#unlistBelow(index);
    });
  }

  /** Removes snapshots that are no longer needed, except the latest. */
  drop(isUseless: (index: LogIndex) => boolean): Promise<void> {
    return this.#change(async () => {
      const gone = new Set(this.#indexes.filter((index) => index !== this.#latest?.index && isUseless(index)));
      this.#indexes = this.#indexes.filter((index) => !gone.has(index));
      await removeSnapshots(this.#context.disk, this.#context.directory, [...gone].map(snapshotName));
    });
  }

  #change(change: () => Promise<void>): Promise<void> {
    const changing = this.#changing.then(change);
    // The next change waits until this one has ended, even if it failed. Only this caller gets the error.
    this.#changing = changing.catch(() => undefined);
    return changing;
  }

  /** Hands the files below the base over for deletion, including damaged ones. Returns the names of the others. */
  async #unlistBelow(baseIndex: LogIndex): Promise<string[]> {
    const { disk, directory } = this.#context;
    const names = (await disk.list(directory))
      .map(({ name }) => name)
      .filter((name) => snapshotIndexOf(name) !== undefined);
    const below = names.filter((name) => isSnapshotBelow(name, baseIndex));
    this.#unlisted.add(below.map((name) => joinPath(directory, name)));
    return names.filter((name) => !isSnapshotBelow(name, baseIndex));
  }
}
