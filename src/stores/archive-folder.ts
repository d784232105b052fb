/**
 * A folder as the archive of a node. A share that is not mounted looks like a folder that was never created, and a
 * single node would move its records to whatever lies below the mount point. So a node creates the folder only once:
 * it notes the path in its data directory before its first write, and from then on a missing folder is an outage.
 */
import { stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Logger } from '../base/env.ts';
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
  readonly #logger: Logger;
  #creation: Promise<void> | undefined;

  /** @param folder The absolute path of the cluster's folder below `archive.url`. */
  constructor(folder: string, notes: Notes, logger: Logger) {
    super(folder);
    this.#notes = notes;
    this.#logger = logger;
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
    if (!(await this.#wasUsed()) || (await exists(this.location))) return;
    const remedy = 'Mount it again. Only if its objects are lost for good, create an empty folder';
    throw new StoreError('unavailable', `${this.location} is missing, although this node has used it. ${remedy}`);
  }

  async #createOnce(): Promise<void> {
    if (await this.#wasUsed()) return;
    const folder = dirname(this.location);
    const isNew = !(await exists(folder));
    await super.makeFolder();
    if (isNew) this.#logger.warn({ folder }, 'created the folder of archive.url; check that its share is mounted');
    await this.#notes.writeNote(NOTE, this.location);
  }

  async #wasUsed(): Promise<boolean> {
    return (await this.#notes.readNote(NOTE)) === this.location;
  }
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(unlessMissing)) !== undefined;
}
