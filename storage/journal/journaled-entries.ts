/**
 * The entries that one log has given to the journal and has not written back yet. They continue its active segment. A
 * truncation does not remove them from this list, since they stay in the journal too.
 */
import { entryBytes } from '../log/format.ts';
import { savedBytesOf } from '../log/plain-size.ts';
import type { ByteCount, LogEntry, LogIndex } from '../types.ts';

/** A log writes its entries back once it has this many bytes of them. */
const WRITE_BACK_BYTES: ByteCount = 256 * 1024;

export class JournaledEntries {
  readonly #entries: LogEntry[] = [];
  #bytes: ByteCount = 0;
  #savedBytes: ByteCount = 0;
  /** Number of leading entries whose block is flushed. */
  #durable = 0;
  /** Number of leading entries whose write-back was requested. */
  #requested = 0;
  readonly #requests: ((isWritten: boolean) => void)[] = [];

  get all(): readonly LogEntry[] {
    return this.#entries;
  }

  get bytes(): ByteCount {
    return this.#bytes;
  }

  /** See plain-size.ts. */
  get savedBytes(): ByteCount {
    return this.#savedBytes;
  }

  get lastDurable(): LogEntry | undefined {
    return this.#durable === 0 ? undefined : this.#entries[this.#durable - 1];
  }

  get isWriteBackDue(): boolean {
    return this.#requested > 0 || this.#bytes >= WRITE_BACK_BYTES;
  }

  durable(): LogEntry[] {
    return this.#entries.slice(0, this.#durable);
  }

  push(entry: LogEntry): void {
    this.#entries.push(entry);
    this.#bytes += entryBytes(entry);
    this.#savedBytes += savedBytesOf(entry);
  }

  /** Notes that the block with `last` is flushed. Returns false if the entry was written back before. */
  confirm(last: LogEntry): boolean {
    const at = this.#entries.indexOf(last, this.#durable);
    if (at >= 0) this.#durable = at + 1;
    return at >= 0;
  }

  /** Resolves with true once the present entries are written back, or with false after failRequests(). */
  requestWriteBack(): Promise<boolean> {
    this.#requested = this.#entries.length;
    return this.#requested === 0 ? Promise.resolve(true) : new Promise((resolve) => this.#requests.push(resolve));
  }

  /** Ends the waits for a write-back, which stays due. */
  failRequests(): void {
    for (const resolve of this.#requests.splice(0)) resolve(false);
  }

  /** Removes the entries up to `index`, which the segment holds now. */
  writtenUpTo(index: LogIndex): void {
    if (this.#entries.length === 0) return;
    const written = this.#entries.splice(0, index - this.#entries[0]!.header.index + 1);
    for (const entry of written) {
      this.#bytes -= entryBytes(entry);
      this.#savedBytes -= savedBytesOf(entry);
    }
    this.#durable = Math.max(0, this.#durable - written.length);
    this.#requested = Math.max(0, this.#requested - written.length);
    if (this.#requested === 0) for (const resolve of this.#requests.splice(0)) resolve(true);
  }
}
