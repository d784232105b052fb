/**
 * A folder as the archive of a node. A share that is not mounted looks like a folder that was never created, and a
 * single node would move its records to whatever lies below the mount point. So a node never creates the folder of
 * `archive.url`, and it creates the cluster's folder in it only once: it notes that path in its data directory before
 * its first write. Any other missing folder is an outage.
 */
import { mkdir, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncFolder } from '../../storage/index.ts';
import { StoreError } from '../base/store.ts';
import { FolderStore, unlessMissing } from './folder-store.ts';

const NOTE = 'archive-folder';

/** Small durable files in the node's data directory. */
export interface Notes {
  readNote(name: string): Promise<string | undefined>;
  writeNote(name: string, text: string): Promise<void>;
}

export class ArchiveFolder extends FolderStore {
  readonly #notes: Notes;
  readonly #onFirstUse: () => Promise<void>;
  #creation: Promise<void> | undefined;

  /**
   * @param folder The absolute path of the cluster's folder below `archive.url`.
   * @param onFirstUse Is called when that folder exists, and this node has never written to it.
   */
  constructor(folder: string, notes: Notes, onFirstUse: () => Promise<void>) {
    super(folder);
    this.#notes = notes;
    this.#onFirstUse = onFirstUse;
  }

  protected override async makeFolder(): Promise<void> {
    this.#creation ??= this.#createOnce().catch((error: unknown) => {
      this.#creation = undefined;
      throw error;
    });
    await this.#creation;
    await this.onMissing();
  }

  protected override async onMissing(): Promise<void> {
    if (await exists(this.location)) return;
    if (await this.#wasUsed()) {
      const remedy = 'Mount it again. Only if its objects are permanently lost, create an empty folder';
      throw new StoreError('unavailable', `${this.location} is missing, although this node has used it. ${remedy}`);
    }
    const share = dirname(this.location);
    if (await exists(share)) return;
    throw new StoreError('unavailable', `${share}, the folder of archive.url, does not exist. Mount it, or create it`);
  }

  async #createOnce(): Promise<void> {
    if (await this.#wasUsed()) return;
    await this.onMissing();
    await mkdir(this.location, { mode: 0o700 }).catch((error: NodeJS.ErrnoException) => {
      // All nodes of the cluster share this folder.
      if (error.code !== 'EEXIST') throw error;
    });
    await syncFolder(dirname(this.location));
    await this.#onFirstUse();
    await this.#notes.writeNote(NOTE, this.location);
  }

  async #wasUsed(): Promise<boolean> {
    return (await this.#notes.readNote(NOTE)) === this.location;
  }
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(unlessMissing)) !== undefined;
}
