/**
 * Divides the process's limit on open files between client connections and the node itself. Connections get what the
 * logs do not use, less a reserve. So clients cannot take the files that new segments, reads and peers need.
 */
import { readFileSync } from 'node:fs';
import type { Clock } from '../base/env.ts';

/** The reserve covers 128 cached read handles, new files, peers, connections that are being refused, and Node.js. */
const RESERVED_FILES = 256;
/** How long a reading of the limit is used. An operator can change the limit of a running process. */
const READING_MS = 1_000;

export interface OpenFilesParts {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  /** The limit of the process; undefined if it cannot be read now. */
  readLimit(): number | undefined;
  /** The number of files that storage has open. */
  storageFiles(): number;
}

export class OpenFiles {
  readonly #parts: OpenFilesParts;
  #limit = Number.POSITIVE_INFINITY;
  #readAtMs = Number.NEGATIVE_INFINITY;

  constructor(parts: OpenFilesParts) {
    this.#parts = parts;
  }

  /** The last limit that could be read; infinite if there is none. */
  get limit(): number {
    const nowMs = this.#parts.clock.monotonicMs();
    if (nowMs - this.#readAtMs >= READING_MS) {
      this.#readAtMs = nowMs;
      this.#limit = this.#parts.readLimit() ?? this.#limit;
    }
    return this.#limit;
  }

  /** How many client connections may be open. The reserve takes at most half of the files that storage leaves. */
  get connectionsMax(): number {
    const left = this.limit - this.#parts.storageFiles();
    return Math.max(left - RESERVED_FILES, Math.floor(left / 2), 1);
  }
}

/** The soft limit, which Node.js raises to the hard limit at its start. Undefined if it is unknown or unlimited. */
export function readOpenFilesLimit(): number | undefined {
  try {
    return openFilesOf(readFileSync('/proc/self/limits', 'utf8'));
  } catch {
    // Only Linux has this file, and reading it needs a free file descriptor.
    return undefined;
  }
}

/** Reads the soft limit from the text of /proc/self/limits. */
export function openFilesOf(limits: string): number | undefined {
  const soft = /^Max open files\s+(\S+)/m.exec(limits)?.[1];
  return soft === undefined || soft === 'unlimited' ? undefined : Number(soft);
}
