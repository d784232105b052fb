/** Counts the entries that wait in memory for the disk, over all logs of a data directory. */
import type { ByteCount } from '../types.ts';

export class WriteBacklog {
  #bytes: ByteCount = 0;
  #clearedBytes: ByteCount = 0;

  /** The size of the waiting entries. Those in the journal do not count, because it has a limit of its own. */
  get bytes(): ByteCount {
    return this.#bytes;
  }

  /** The size of all entries that have left the backlog so far. */
  get clearedBytes(): ByteCount {
    return this.#clearedBytes;
  }

  /** The part of one log has grown or shrunk. */
  changeBy(bytes: ByteCount): void {
    this.#bytes += bytes;
    if (bytes < 0) this.#clearedBytes -= bytes;
  }
}
