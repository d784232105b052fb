/**
 * The records before the log, as the stream index reads them from the archive.
 *
 * Invariant: an index never skips offsets between the log start and the log that the archive may have. It would write
 * files without those records, and serve too few of them for good. The catalog and the snapshot of a new replica may
 * both be older than the topic's archive. So on a node with a store, such offsets count as trimmed only once the
 * replica has applied what its leader had committed.
 */
import { type Log, type LogEntry, type Offset, StorageError } from '../../../storage/index.ts';
import type { Clock } from '../../base/env.ts';
import { ArchiveError, type History } from '../archive/history.ts';
import type { PartitionState } from '../state/partition-state.ts';

export interface OlderRecordsParts {
  readonly log: Pick<Log, 'firstOffset'>;
  readonly state: Pick<PartitionState, 'logStart' | 'archive'>;
  readonly history: Pick<History, 'needsArchive' | 'readArchived'>;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly hasStore: boolean;
}

export class OlderRecords {
  readonly #parts: OlderRecordsParts;
  readonly #closed = new AbortController();
  /** Undefined while the log is being opened, which never waits for the store. */
  #isCurrent: (() => boolean) | undefined;
  #progress = { offset: 0, atMs: 0 };

  constructor(parts: OlderRecordsParts) {
    this.#parts = parts;
    this.restart();
  }

  /** Allows reads. @param isCurrent Whether the replica has applied what its leader had committed. */
  open(isCurrent: () => boolean): void {
    this.#isCurrent = isCurrent;
  }

  /** The highest offset that was read since restart(), and when. */
  get progress(): { readonly offset: Offset; readonly atMs: number } {
    return this.#progress;
  }

  restart(): void {
    this.#progress = { offset: 0, atMs: this.#parts.clock.monotonicMs() };
  }

  /** The first stored offset. Like the oldest segment, the oldest object may begin below the log start. */
  get firstOffset(): Offset {
    const { log, state } = this.#parts;
    return Math.min(log.firstOffset, state.archive.first?.firstOffset ?? log.firstOffset);
  }

  /** Whether the archive has, or may have, readable offsets in [from, to) that the log lacks. */
  areIn(from: Offset = 0, to: Offset = Number.POSITIVE_INFINITY): boolean {
    const { log, state, history, hasStore } = this.#parts;
    const first = Math.max(from, state.logStart);
    if (first >= Math.min(to, log.firstOffset)) return false;
    return history.needsArchive(first) || (hasStore && this.#isCurrent?.() !== true);
  }

  /**
   * Whether the replica has yet to apply the entries that list these records, or trim them. After a restart, it may
   * also have to repeat a trim that has removed index files. These would count as lost, and so would all later files.
   */
  get areUnknown(): boolean {
    const { state } = this.#parts;
    return this.areIn(this.#isCurrent?.() === true ? state.archive.end(state.logStart) : 0);
  }

  /** Reads stored batches from an offset on. @throws ArchiveError; StorageError TRIMMED or CLOSED */
  async read(from: Offset, bytesMax: number): Promise<LogEntry[]> {
    const { state, history, clock } = this.#parts;
    const { signal } = this.#closed;
    if (signal.aborted) throw new StorageError('CLOSED', 'the log was closed');
    if (this.#isCurrent === undefined) throw new ArchiveError('the log is being opened');
    const offset = Math.max(from, state.archive.first?.firstOffset ?? state.logStart);
    const entries = await history.readArchived(offset, bytesMax, signal);
    if (offset >= this.#progress.offset) this.#progress = { offset: offset + 1, atMs: clock.monotonicMs() };
    return entries;
  }

  close(): void {
    this.#closed.abort();
  }
}
