/**
 * Removes logs of deleted groups that this node does not host. A node that was away when a topic was deleted may start
 * with a catalog that does not know the topic yet, and then learn of its creation and deletion at once. It never opens
 * the log, which stays on the disk. So such logs are searched for after every deletion, not only at the start.
 */
import type { Logger } from '../base/env.ts';
import type { Catalog } from '../machines/index.ts';
import type { DataDirectory } from '../partition/index.ts';

export interface OrphanedLogsParts {
  readonly directory: Pick<DataDirectory, 'groups'>;
  readonly logger: Logger;
  catalog(): Pick<Catalog, 'deletedGroups' | 'isDeleted'>;
  remove(groupId: number): Promise<void>;
  isStopping(): boolean;
}

export class OrphanedLogs {
  readonly #parts: OrphanedLogsParts;
  /** Catalog.deletedGroups at the last search. */
  #sweptGroups = 0;
  #sweep: Promise<void> = Promise.resolve();

  constructor(parts: OrphanedLogsParts) {
    this.#parts = parts;
  }

  /** To be called after each change of the catalog. */
  look(): void {
    const { directory, logger, catalog, remove, isStopping } = this.#parts;
    const { deletedGroups } = catalog();
    if (deletedGroups === this.#sweptGroups) return;
    this.#sweptGroups = deletedGroups;
    this.#sweep = this.#sweep
      .then(async () => {
        if (isStopping()) return;
        const strays = (await directory.groups()).filter((groupId) => catalog().isDeleted(groupId));
        for (const groupId of strays) await remove(groupId);
      })
      .catch((error: unknown) => {
        // Repeats the search at the next change of the catalog.
        this.#sweptGroups = 0;
        logger.error({ err: error }, 'looking for logs of deleted topics failed');
      });
  }

  /** Resolves when no search runs. */
  settled(): Promise<void> {
    return this.#sweep;
  }
}
