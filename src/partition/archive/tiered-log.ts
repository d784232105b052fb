/**
 * All readable entries of a replica by offset and time: from its log, and below the log's first offset from the objects
 * that the partition lists. The log has priority, so a record that is still on disk never needs the store.
 *
 * The snapshot at the start of a log is older than the entries that list the objects before it. A replica that has
 * installed it has a gap until it applies these entries. Readers must retry then, and never skip the gap. In a topic
 * without an archive, the same offsets are only waiting for their trim, and count as removed.
 */

import type { ArchivedObject, ObjectOwner } from '../../../storage/archive/index.ts';
import { isStorageError, type Log, type LogEntry, type Offset, type Term } from '../../../storage/index.ts';
import { type Downloads, type Pending, waitForArchive } from './downloads.ts';
import type { ObjectList } from './object-list.ts';
import { ObjectReader } from './object-reader.ts';

export interface TieredLogParts {
  readonly log: Log;
  readonly state: { readonly logStart: Offset; readonly archive: ObjectList };
  readonly owner: ObjectOwner;
  /** Undefined if the node has no store. */
  readonly downloads: Downloads | undefined;
  /** Whether the catalog says that the topic has an archive. */
  isArchived(): boolean;
}

/** The archived offsets that a search by timestamp can skip, and the two ends of the archive. */
export interface ArchiveSearch {
  /** The first offset that the search has to read. */
  readonly end: Offset;
  /** An upper bound of the timestamps that are skipped. */
  readonly boundMs: number;
  /** The first readable offset on this node's disk. */
  readonly localStart: Offset;
  /** The offset after the last archived record. It is absent if no record is archived. */
  readonly archivedEnd?: Offset | undefined;
}

/** Archived records cannot be read now, or their object was altered. */
export class ArchiveError extends Error {
  override readonly name = 'ArchiveError';
  readonly damage: { readonly file: string | undefined; readonly position: number | undefined } | undefined;
  /** The store was asked, and has not supplied the object. */
  readonly isStoreAway: boolean;

  constructor(message: string, { damage, isStoreAway }: Partial<Pick<ArchiveError, 'damage' | 'isStoreAway'>> = {}) {
    super(message);
    this.damage = damage;
    this.isStoreAway = isStoreAway === true;
  }
}

export class TieredLog {
  readonly #parts: TieredLogParts;
  readonly #objects: ObjectReader | undefined;

  constructor(parts: TieredLogParts) {
    this.#parts = parts;
    const { downloads, owner } = parts;
    this.#objects = downloads && new ObjectReader(downloads, owner, (offset) => this.#onlyObjectWith(offset));
  }

  /** Whether an offset is not trimmed, and has left the log for the archive. Its object may not be listed yet. */
  needsArchive(offset: Offset): boolean {
    const { log, state, isArchived } = this.#parts;
    if (offset >= log.firstOffset || offset < state.logStart) return false;
    return state.archive.count > 0 || isArchived();
  }

  /** Whether the archive has an offset, which the log may have too. */
  isListed(offset: Offset): boolean {
    return this.#parts.state.archive.holding(offset) !== undefined;
  }

  /** The term of the entry before the log, if an offset needs the archive. The record there has no higher term. */
  termAfter(offset: Offset): Term | undefined {
    const { log } = this.#parts;
    return this.needsArchive(offset) ? log.termAt(log.firstIndex - 1) : undefined;
  }

  /** Like Log.readFrom(). Objects have only batches. @throws ArchiveError too */
  async readFrom(offset: Offset, bytesMax: number): Promise<LogEntry[]> {
    try {
      if (!this.needsArchive(offset)) return await this.#parts.log.readFrom(offset, bytesMax);
    } catch (error) {
      // The segment may have been removed during the read.
      if (!isStorageError(error, 'TRIMMED') || !this.needsArchive(offset)) throw error;
    }
    return await this.readArchived(offset, bytesMax);
  }

  /** Like readFrom(), but reads the archive even if the log has the offset. */
  async readArchived(offset: Offset, bytesMax: number): Promise<LogEntry[]> {
    const entries = await this.#lookUp(offset, (objects, object) => objects.read(object, offset, bytesMax));
    return entries ?? (await this.#parts.log.readFrom(offset, bytesMax));
  }

  /** Starts the downloads that a read needs. @returns undefined if the read would not wait for them. */
  load(offset: Offset, bytesMax: number): Pending | undefined {
    const object = this.#onlyObjectWith(offset);
    return object && this.#objects?.load(object, offset, bytesMax);
  }

  /** Like Log.offsetOfTime(). A result up to `earliest` stands for that offset. @throws ArchiveError too */
  async offsetOfTime(timeMs: number, earliest: Offset): Promise<Offset> {
    const { log, state } = this.#parts;
    const local = await log.offsetOfTime(timeMs);
    const start = Math.max(earliest, state.logStart);
    if (local > log.firstOffset || !this.needsArchive(start)) return local;
    // If no object is late enough, a gap between the list and the log may be.
    const low = Math.max(start, state.archive.firstSince(timeMs)?.firstOffset ?? state.archive.end(state.logStart));
    if (low >= local) return local;
    const index = await this.#lookUp(low, (objects, object) => objects.index(object));
    const block = index?.blocks.find(({ lastAppendTimeMs }) => lastAppendTimeMs >= timeMs);
    const last = Math.max(low, (block?.nextOffset ?? 0) - 1);
    const decoded = await this.#lookUp(last, (objects, object) => objects.block(object, last));
    const found = decoded?.entries.find(({ header }) => header.appendTimeMs >= timeMs);
    // Otherwise a trim has removed the object during the search.
    return found?.header.baseOffset ?? (await this.offsetOfTime(timeMs, earliest));
  }

  /**
   * Skips the archived offsets from `offset` on that have no timestamp from `timeMs` on. It reads only the index of the
   * object in which it stops. @throws ArchiveError
   */
  async search(offset: Offset, timeMs: number): Promise<ArchiveSearch> {
    const { log, state } = this.#parts;
    let [end, boundMs] = [offset, 0];
    for (const { firstOffset, nextOffset, timestampMsMax } of state.archive.from(offset)) {
      if (firstOffset > end || end >= log.firstOffset || timestampMsMax >= timeMs) break;
      [end, boundMs] = [nextOffset, Math.max(boundMs, timestampMsMax)];
    }
    const index = this.#onlyObjectWith(end) && (await this.#lookUp(end, (objects, object) => objects.index(object)));
    for (const block of index?.blocks ?? []) {
      if (block.nextOffset <= end) continue;
      if (block.timestampMsMax >= timeMs) break;
      [end, boundMs] = [block.nextOffset, Math.max(boundMs, block.timestampMsMax)];
    }
    const archivedEnd = state.archive.end(state.logStart);
    const localStart = Math.max(log.firstOffset, state.logStart);
    return { end, boundMs, localStart, archivedEnd: archivedEnd > state.logStart ? archivedEnd : undefined };
  }

  #onlyObjectWith(offset: Offset): ArchivedObject | undefined {
    const { log, state } = this.#parts;
    return offset < log.firstOffset ? state.archive.holding(offset) : undefined;
  }

  /**
   * Waits until `look` has its result for the object with an offset. That object may be replaced meanwhile.
   * @returns undefined if the offset was trimmed. @throws ArchiveError
   */
  async #lookUp<T>(
    offset: Offset,
    look: (objects: ObjectReader, object: ArchivedObject) => T | Pending,
  ): Promise<T | undefined> {
    const { state, downloads } = this.#parts;
    const objects = this.#objects;
    if (downloads === undefined || objects === undefined) throw new ArchiveError('this node has no archive.url');
    const found = await waitForArchive(downloads.env, () => {
      const object = state.archive.holding(offset);
      if (object === undefined && offset >= state.logStart) throw new ArchiveError('this replica is catching up');
      return object && look(objects, object);
    }).catch((error: unknown) => {
      if (!isStorageError(error, 'CORRUPT')) throw error;
      // Readers learn the name of the object, but not where the store is.
      const file = error.file?.replace(downloads.store.location, '');
      throw new ArchiveError(error.message, { damage: { file, position: error.position } });
    });
    if ('problem' in found) throw new ArchiveError(found.problem, { isStoreAway: true });
    return found.value;
  }
}
