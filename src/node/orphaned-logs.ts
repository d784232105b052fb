/**
 * Removes logs that this node never opened, because their topic was deleted or their partition moved away while it was
 * down. Such a node may learn of the creation and the deletion of a topic at once. So the disk is searched after every
 * deletion, and once more when the catalog has become current. Removals that the last process has left unfinished are
 * resumed at the start, and retried by each search.
 */
import type { Logger } from '../base/env.ts';
import { type Catalog, isPlacedOn } from '../machines/index.ts';
import type { DataDirectory } from '../partition/index.ts';

export interface OrphanedLogsParts {
  readonly nodeId: string;
  readonly directory: Pick<DataDirectory, 'groups' | 'finishRemovals'>;
  readonly logger: Logger;
  catalog(): Pick<Catalog, 'deletedGroups' | 'isDeleted' | 'partitionOf'>;
  remove(groupId: number): Promise<void>;
  isStopping(): boolean;
}

const UNSWEPT = { deletedGroups: 0, isCurrent: false };

export class OrphanedLogs {
  readonly #parts: OrphanedLogsParts;
  /** The state of the catalog at the last search. */
  #swept = UNSWEPT;
  #sweep: Promise<void>;

  constructor(parts: OrphanedLogsParts) {
    this.#parts = parts;
    // This does not wait for the catalog, which may need the freed space to become current.
    this.#sweep = parts.directory.finishRemovals(parts.isStopping).catch((error: unknown) => this.#failed(error));
  }

  /** To be called after each change of the catalog. @param isCurrent See ReplicaCreation. */
  sweep(isCurrent: boolean): void {
    const { nodeId, directory, catalog, remove, isStopping } = this.#parts;
    const { deletedGroups } = catalog();
    if (deletedGroups === this.#swept.deletedGroups && isCurrent === this.#swept.isCurrent) return;
    this.#swept = { deletedGroups, isCurrent };
    const isOrphaned = (groupId: number): boolean => {
      const placed = catalog().partitionOf(groupId);
      return placed === undefined ? catalog().isDeleted(groupId) : isCurrent && !isPlacedOn(placed, nodeId);
    };
    this.#sweep = this.#sweep
      .then(async () => {
        if (isStopping()) return;
        for (const groupId of await directory.groups()) if (isOrphaned(groupId)) await remove(groupId);
        await directory.finishRemovals(isStopping);
      })
      .catch((error: unknown) => this.#failed(error));
  }

  #failed(error: unknown): void {
    // Repeats the search at the next change of the catalog.
    this.#swept = UNSWEPT;
    this.#parts.logger.error({ err: error }, 'looking for logs of deleted topics failed');
  }

  /** Resolves when no search runs. */
  settled(): Promise<void> {
    return this.#sweep;
  }
}
