/**
 * The progress of key compaction, in the file `compacted` of a log's directory. The file is optional: without an intact
 * one, the next pass reads the whole log.
 *
 *   envelope body   u53 index   u53 next offset   u53 last offset + 1   u53 term   u53 newest segment id
 *                   u8 has a tombstone   [u53 its offset   u53 its append time]
 *                   u53 offset and u53 time of the latest removal (removals.ts)
 *                   up to the end, for each milestone: u53 offset   u53 time
 *
 * A file of a release before 0.10.0 has neither the removal nor the milestones.
 *
 * The file must never claim more than is true, or a pass would remove a tombstone and keep an older record of its key:
 *   - It is replaced atomically, after the rewrites of its pass are durable. A crash before that leaves the older one.
 *   - Only a peer can bring back a removed record. The file is removed durably before an entry is repaired, and nothing
 *     is saved until the repair has ended and the compactor knows of it.
 *   - An older release repairs without removing the file. An entry that grows needs a new segment, and segment ids only
 *     rise, so the file is void if a newer segment holds any of its entries. That also voids it after an interrupted
 *     pass.
 *   - It is void if the log has no entry with its index and term, as after an installed snapshot.
 */
import {
  CLEAN_POINT_NAME,
  decodeEnvelope,
  type EnvelopeKind,
  encodeEnvelope,
  joinPath,
  type Log,
  type LogIndex,
  type Offset,
  readWhole,
  replaceFile,
} from '../../../storage/index.ts';
import { ByteReader, ByteWriter } from '../../base/byte-fields.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import type { Removal } from './removals.ts';

/** A position up to which no key has two records. */
export interface CleanPoint {
  readonly index: LogIndex;
  readonly nextOffset: Offset;
  /** The last record up to there, which stays so that a record follows every hole. -1: none. */
  readonly lastOffset: Offset;
  /** The first tombstone that stays now and may be removed when it is older. */
  readonly firstTombstone?: Tombstone | undefined;
}

export interface Tombstone {
  readonly offset: Offset;
  readonly appendTimeMs: number;
}

/** By the time `atMs`, every replica had compacted its log below the offset `before`. */
export interface Milestone {
  readonly before: Offset;
  readonly atMs: number;
}

export interface SavedPoint extends CleanPoint {
  /** Undefined if a release before 0.10.0 wrote the file. */
  readonly removal: Removal | undefined;
  readonly milestones: readonly Milestone[];
}

/** The number of milestones that fit into the largest body that earlier releases read. */
export const MILESTONES_MAX = 11;

const KIND: EnvelopeKind = { magic: 'LDCLEAN ', version: 1, bodyBytesMax: 256 };

export class CleanPointFile {
  readonly #log: Log;
  readonly #path: string;
  readonly #queue = new SerialQueue();
  #loaded: SavedPoint | undefined;
  #writing: Promise<void> | undefined;
  /** A removal by an earlier process needs no flag, because opening a log flushes its directory. */
  #isRemovalUnflushed = false;
  #isClosed = false;

  constructor(log: Log) {
    this.#log = log;
    this.#path = joinPath(log.home.directory, CLEAN_POINT_NAME);
  }

  /** The point that load() has found, unless an entry was repaired since. */
  get loaded(): SavedPoint | undefined {
    return this.#loaded;
  }

  /** Must end before the other methods are called. */
  async load(): Promise<void> {
    const { disk } = this.#log.home;
    // Only sealed segments are compacted.
    if (this.#log.segments().length === 1 || (await disk.stat(this.#path)) === undefined) return;
    const body = decodeEnvelope(KIND, await readWhole(disk, this.#path), this.#path);
    this.#loaded = body && this.#decode(body);
  }

  /** @param isCurrent Called just before the write. False: a repair has voided the point. */
  save(point: SavedPoint, isCurrent: () => boolean): Promise<void> {
    const { disk, directory } = this.#log.home;
    return this.#queue.run(async () => {
      const term = this.#log.termAt(point.index);
      if (this.#isClosed || term === undefined || !isCurrent()) return;
      const bytes = encodeEnvelope(KIND, this.#encode(point, term));
      this.#writing = replaceFile(disk, directory, CLEAN_POINT_NAME, [bytes]);
      await this.#writing;
    });
  }

  /** Removes the file, and then runs a repair. */
  removeFor(repair: () => Promise<void>): Promise<void> {
    const { disk, directory } = this.#log.home;
    return this.#queue.run(async () => {
      this.#loaded = undefined;
      if ((await disk.stat(this.#path)) !== undefined) {
        this.#isRemovalUnflushed = true;
        await disk.remove(this.#path);
      }
      if (this.#isRemovalUnflushed) await disk.syncDirectory(directory);
      this.#isRemovalUnflushed = false;
      await repair();
    });
  }

  /** Resolves when nothing is written anymore. The caller of save() gets its failure. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.allSettled([this.#writing]);
  }

  #encode(
    { index, nextOffset, lastOffset, firstTombstone, removal, milestones }: SavedPoint,
    term: number,
  ): Uint8Array {
    const writer = new ByteWriter();
    for (const field of [index, nextOffset, lastOffset + 1, term, this.#log.newestSegmentId(index)]) writer.u53(field);
    writer.u8(firstTombstone === undefined ? 0 : 1);
    if (firstTombstone !== undefined) {
      writer.u53(firstTombstone.offset);
      writer.u53(firstTombstone.appendTimeMs);
    }
    const pairs = removal === undefined ? [] : [removal, ...milestones];
    for (const field of pairs.flatMap(({ before, atMs }) => [before, atMs])) writer.u53(field);
    return writer.finish();
  }

  /** Returns undefined if the point is void. */
  #decode(body: Uint8Array): SavedPoint | undefined {
    const reader = new ByteReader(body);
    const point = { index: reader.u53(), nextOffset: reader.u53(), lastOffset: reader.u53() - 1 };
    const [term, segmentId] = [reader.u53(), reader.u53()];
    if (this.#log.termAt(point.index) !== term || this.#log.newestSegmentId(point.index) > segmentId) return undefined;
    const firstTombstone = reader.u8() === 0 ? undefined : { offset: reader.u53(), appendTimeMs: reader.u53() };
    const pairs: Milestone[] = [];
    while (!reader.isAtEnd) pairs.push({ before: reader.u53(), atMs: reader.u53() });
    return { ...point, firstTombstone, removal: pairs[0], milestones: pairs.slice(1) };
  }
}
