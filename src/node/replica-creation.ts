/**
 * Decides when this node may create a log that is not on its disk (docs/internals/raft.md, R18).
 *
 * When a group is deleted or moved away, the log of the replica is removed, and with it everything that the replica has
 * promised. A node that starts applies its catalog again from an earlier point, where the group may still be placed on
 * it. A new log would then vote and acknowledge as if nothing had been promised, to peers that do not know of the move
 * yet. So at first only the logs on the disk are opened, until the catalog has applied everything that its leader had
 * committed after this node's start.
 */

import type { Env } from '../base/env.ts';
import { sleep } from '../base/sleep.ts';
import { CATALOG_GROUP } from '../machines/index.ts';
import type { DataDirectory } from '../partition/index.ts';
import { LogError } from '../protocol/index.ts';
import type { Host } from './host.ts';
import type { ReadLevels } from './read-levels.ts';
import { waitApplied } from './waits.ts';

export interface ReplicaCreationParts {
  readonly env: Env;
  readonly directory: Pick<DataDirectory, 'groups'>;
  readonly host: Pick<Host, 'get'>;
  readonly levels: Pick<ReadLevels, 'requestReadIndex'>;
  isStopping(): boolean;
}

/** Longest wait for a leader, or for the catalog to catch up with it. */
const WAIT_MS = 1_000;
const RETRY_MS = 50;

export class ReplicaCreation {
  readonly #parts: ReplicaCreationParts;
  /** Groups that had any file on the disk at the start. */
  #found: ReadonlySet<number> = new Set();
  #isCurrent = false;

  constructor(parts: ReplicaCreationParts) {
    this.#parts = parts;
  }

  /** Reads which logs are on the disk. To be called before any log is opened. */
  async look(): Promise<ReadonlySet<number>> {
    this.#found = new Set(await this.#parts.directory.groups());
    return this.#found;
  }

  /** The catalog is at least as new as anything that this node has ever followed. */
  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  get detail(): string {
    return this.#isCurrent ? 'the catalog is up to date' : 'new replicas wait until the catalog is up to date';
  }

  mayOpen(groupId: number): boolean {
    return this.#isCurrent || this.#found.has(groupId);
  }

  /** Resolves when the catalog is up to date, or the node stops. The catalog must be open. */
  async untilCurrent(): Promise<void> {
    const { env, host, levels, isStopping } = this.#parts;
    let index: number | undefined;
    while (!this.#isCurrent && !isStopping()) {
      try {
        index ??= (await levels.requestReadIndex(CATALOG_GROUP, WAIT_MS)).index;
        const partition = host.get(CATALOG_GROUP);
        if (partition !== undefined) await waitApplied(env.timers, partition, index, WAIT_MS);
        const appliedIndex = partition?.reads.appliedIndex ?? 0;
        if (appliedIndex < index) throw new LogError('NOT_YET', `The catalog is at ${appliedIndex}, below ${index}.`);
        this.#isCurrent = true;
      } catch (error) {
        if (LogError.is(error)) env.logger.debug({ err: error }, 'the catalog is not up to date yet');
        else env.logger.error({ err: error }, 'updating the catalog failed; retrying');
        await sleep(env.timers, RETRY_MS);
      }
    }
  }
}
