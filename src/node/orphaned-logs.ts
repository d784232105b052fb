/**
 * Removes logs that this node never opened, because their topic was deleted or their partition moved away while it was
 * down. Such a node may learn of the creation and the deletion of a topic at once. So the disk is searched after every
 * deletion, and once more when the catalog has become current. Removals that the last process has left unfinished are
 * resumed at the start. A search that fails is repeated, and so are those removals.
 */
import type { Env, TimerHandle } from '../base/env.ts';
import { type Catalog, isPlacedOn } from '../machines/index.ts';
import type { DataDirectory } from '../partition/index.ts';

export interface OrphanedLogsParts {
  readonly nodeId: string;
  readonly directory: Pick<DataDirectory, 'groups' | 'finishRemovals'>;
  readonly env: Pick<Env, 'logger' | 'timers'>;
  catalog(): Pick<Catalog, 'deletedGroups' | 'isDeleted' | 'partitionOf'>;
  /** Begins a removal, which is retried until it succeeds. */
  remove(groupId: number): void;
}

const RETRY_MS = 2_000;

export class OrphanedLogs {
  readonly #parts: OrphanedLogsParts;
  /** The state of the catalog at the last search. */
  #swept = { deletedGroups: 0, isCurrent: false };
  #sweep: Promise<void> = Promise.resolve();
  /** Whether the files of the removals that the last process began are gone. */
  #hasFinishedRemovals = false;
  /** The timer of the next attempt. It is set from a failure until a search succeeds. */
  #retry: TimerHandle | undefined;
  #isClosed = false;

  constructor(parts: OrphanedLogsParts) {
    this.#parts = parts;
    // This does not wait for the catalog, which may need the freed space to become current.
    this.#enqueue(() => this.#finishRemovals());
  }

  /** To be called after each change of the catalog. @param isCurrent See ReplicaCreation. */
  sweep(isCurrent: boolean): void {
    const { deletedGroups } = this.#parts.catalog();
    if (deletedGroups === this.#swept.deletedGroups && isCurrent === this.#swept.isCurrent) return;
    this.#swept = { deletedGroups, isCurrent };
    this.#enqueue(() => this.#search());
  }

  /** Resolves when no search runs. */
  settled(): Promise<void> {
    return this.#sweep;
  }

  close(): void {
    this.#isClosed = true;
    this.#retry?.cancel();
  }

  async #search(): Promise<void> {
    const { nodeId, directory, catalog, remove } = this.#parts;
    for (const groupId of await directory.groups()) {
      const placed = catalog().partitionOf(groupId);
      const hasLeft = placed !== undefined && this.#swept.isCurrent && !isPlacedOn(placed, nodeId);
      if (hasLeft || (placed === undefined && catalog().isDeleted(groupId))) remove(groupId);
    }
    await this.#finishRemovals();
    this.#retry?.cancel();
    this.#retry = undefined;
  }

  async #finishRemovals(): Promise<void> {
    if (!this.#hasFinishedRemovals) await this.#parts.directory.finishRemovals(() => this.#isClosed);
    this.#hasFinishedRemovals = true;
  }

  #enqueue(work: () => Promise<void>): void {
    this.#sweep = this.#sweep
      .then(() => (this.#isClosed ? undefined : work()))
      .catch((error: unknown) => this.#failed(error));
  }

  #failed(error: unknown): void {
    const { logger, timers } = this.#parts.env;
    if (this.#retry === undefined) logger.error({ err: error }, 'looking for logs of deleted topics failed');
    this.#retry?.cancel();
    if (!this.#isClosed) this.#retry = timers.after(RETRY_MS, () => this.#enqueue(() => this.#search()));
  }
}
