/**
 * Key compaction of one partition's log (docs/internals/storage.md, "Rewriting"): only the latest record of each key is
 * kept, and a tombstone is kept for some time. Each replica compacts its own copy, at its own pace. All copies keep the
 * header of every entry and the latest record of every key.
 *
 * One pass: the keys of new sealed segments are recorded in a table of fixed size, oldest first, until it is full. Then
 * all segments up to that point are rewritten, oldest first, without the records that the table has a later one for.
 * The next pass takes the keys that did not fit.
 *
 * Invariant: up to #clean no key has two records. So a tombstone that a pass finds is the only record of its key below
 * the end of that pass: older segments were rewritten, durably, before it. Nothing older can come back once the
 * tombstone is removed.
 *
 * Three kinds of tombstone stay nevertheless:
 *   - at or above `compactedByAll`: another replica may still hold an older record of the key. A third replica that
 *     received that record from there, and the later entries from here, would never learn of the deletion;
 *   - passed by `compactedByAll` less than its retention ago: until then, a reader could get an older record of the key
 *     from some replica, and that reader has the whole retention to reach the tombstone. Milestones record these times.
 *     If a milestone is lost or dropped, a later one takes its place, so the tombstone only stays longer;
 *   - after a batch whose records cannot be read because it is malformed: it may hold the key.
 */
import assert from 'node:assert';
import {
  crc32c,
  entryBytes,
  type Log,
  type LogEntry,
  type LogIndex,
  type Offset,
  type SegmentInfo,
  StorageError,
} from '../../storage/index.ts';
import type { Clock } from '../base/env.ts';
import { deletesKey } from '../protocol/empty-values.ts';
import { type CompactionOptions, hasPlainRecords, type KeyedRecord, LogError, visitKeys } from '../protocol/index.ts';
import { thinBatch } from '../protocol/thin-batch.ts';
import { plainOf } from './compressed-entries.ts';
import type { Reads } from './reads.ts';
import {
  type CleanPoint,
  type CleanPointFile,
  MILESTONES_MAX,
  type Milestone,
  type Tombstone,
} from './state/clean-point.ts';
import type { KeyMap } from './state/key-map.ts';
import type { PartitionState } from './state/partition-state.ts';
import { Removals } from './state/removals.ts';
import type { TailCache } from './state/tail-cache.ts';
import { type CompactionOutcome, type PassRun, type SealedSegment, thinSegments } from './thinning.ts';

export interface CompactionPolicy extends CompactionOptions {
  /** Shortest time that a tombstone stays after every replica has removed the older records of its key. */
  readonly tombstoneRetentionMs: number;
  /** A pass is due when a record has waited this long for one. Absent: the age of records does not matter. */
  readonly lagMsMax?: number;
  /** Entries up to this time may repeat an old append time, because the clock of a copy stands still. */
  readonly stoppedUntilMs?: number | undefined;
}

export interface CompactionRun extends PassRun {
  readonly policy: CompactionPolicy;
  readonly nowMs: number;
}

/** A pass is due when at least this fraction of the sealed bytes is new. */
const DIRTY_SHARE_MIN = 0.5;
/**
 * A pass for tombstones alone is due at these multiples of their retention, so that many tombstones share it. New
 * records will cause a pass anyway, so the tombstones wait longer for it.
 */
const TOMBSTONE_DELAY = { idle: 1.25, withNewRecords: 2 };
/** One milestone is kept for each such fraction of the retention, so the milestones span more than the retention. */
const MILESTONE_SHARE = 1 / 8;
const READ_BYTES = 256 * 1024;

const NOTHING_CLEAN: CleanPoint = { index: 0, nextOffset: 0, lastOffset: -1 };

/** The facts that decide whether a tombstone has expired. */
interface Expiry extends Pick<CompactionRun, 'policy' | 'nowMs'> {
  readonly milestones: readonly Milestone[];
}

/** The state of one pass. Its `index` is the last entry whose records are in the key map. */
interface Pass extends CleanPoint {
  readonly run: CompactionRun;
  /** The value of #clean when the pass began. */
  readonly known: CleanPoint;
  readonly expiry: Expiry;
  readonly removals: Removals;
  opaqueBatches: number;
  /** The last entry that was counted in `opaqueBatches`. Some entries are read twice, and must count once. */
  opaqueIndex: LogIndex;
  firstTombstone: CleanPoint['firstTombstone'];
}

export class Compactor {
  readonly removals: Removals;
  readonly #log: Log;
  readonly #state: PartitionState;
  readonly #reads: Pick<Reads, 'appliedIndex'>;
  readonly #cache: Pick<TailCache, 'dropUpTo'>;
  /** See Thinning. */
  readonly #segmentBytes: number;
  readonly #file: Pick<CleanPointFile, 'save'>;
  #clean: CleanPoint;
  /** Oldest first. */
  #milestones: readonly Milestone[];
  /** Since when the records after a clean point have waited. */
  #waiting: { readonly after: CleanPoint; readonly sinceMs: number } | undefined;

  constructor(
    log: Log,
    state: PartitionState,
    reads: Pick<Reads, 'appliedIndex'>,
    cache: Pick<TailCache, 'dropUpTo'>,
    segmentBytes: number,
    file: Pick<CleanPointFile, 'loaded' | 'save'>,
    clock: Pick<Clock, 'nowMs'>,
  ) {
    this.removals = new Removals(clock, file.loaded);
    this.#log = log;
    this.#state = state;
    this.#reads = reads;
    this.#cache = cache;
    this.#segmentBytes = segmentBytes;
    this.#file = file;
    this.#clean = file.loaded ?? NOTHING_CLEAN;
    this.#milestones = file.loaded?.milestones ?? [];
  }

  /**
   * To be called when entries came from another replica, which may hold records that were removed here: nothing is
   * known to be clean any more. A pass that is running removes nothing more.
   */
  reset(): void {
    this.#clean = { ...NOTHING_CLEAN };
    this.removals.onReplaced();
  }

  /** The offset up to which every replica has compacted, according to the log. */
  get compactedByAll(): Offset {
    return this.#state.compactedByAll;
  }

  /** The offset below which no key has two records on this replica. */
  get cleanOffset(): Offset {
    return this.#clean.nextOffset;
  }

  /** Whether this replica has compacted past `compactedByAll`. */
  get isAhead(): boolean {
    return this.cleanOffset > this.compactedByAll;
  }

  /** How many records wait for a pass, at most. */
  get waiting(): number {
    const end = this.#sealed().at(-1)?.nextOffset ?? 0;
    return Math.max(0, end - Math.max(this.#clean.nextOffset, this.#log.firstOffset));
  }

  /**
   * Whether there is enough work for a pass, or work that has waited long enough.
   * @param isResting The last pass was too recent for another one that only tombstones or `maxLagMs` ask for.
   */
  isDue(policy: CompactionPolicy, nowMs: number, isResting = false): boolean {
    const expiry = this.#expiry(policy, nowMs);
    const sealed = this.#oldEnough(policy, nowMs);
    // Retention may have removed every sealed segment, and with them the tombstone that the last pass kept.
    if (sealed.length === 0) return false;
    let bytes = 0;
    let dirtyBytes = 0;
    for (const segment of sealed) {
      bytes += segment.bytes;
      if (segment.lastIndex > this.#clean.index) dirtyBytes += segment.bytes;
    }
    if (dirtyBytes > 0 && dirtyBytes >= bytes * DIRTY_SHARE_MIN) return true;
    const lagMs = this.#lagMs(sealed, nowMs);
    if (lagMs >= (policy.lagMsMax ?? Number.POSITIVE_INFINITY)) return true;
    if (!isResting && lagMs >= (policy.maxLagMs ?? Number.POSITIVE_INFINITY)) return true;
    const tombstone = this.#clean.firstTombstone;
    if (isResting || tombstone === undefined) return false;
    const delay = TOMBSTONE_DELAY[this.#log.nextOffset > this.#clean.nextOffset ? 'withNewRecords' : 'idle'];
    return hasExpired(tombstone, expiry, delay);
  }

  /** Records the latest progress of all replicas as a milestone, and returns the milestones. */
  #expiry(policy: CompactionPolicy, nowMs: number): Expiry {
    const { compactedByAll: before, compactedAtMs } = this.#state;
    const atMs = Math.max(compactedAtMs, policy.stoppedUntilMs ?? 0);
    if (before > (this.#milestones.at(-1)?.before ?? 0)) {
      const periodOf = (ms: number): number => Math.floor(ms / (policy.tombstoneRetentionMs * MILESTONE_SHARE));
      const earlier = this.#milestones.filter((milestone) => periodOf(milestone.atMs) !== periodOf(atMs));
      this.#milestones = [...earlier, { before, atMs }].slice(-MILESTONES_MAX);
    }
    return { policy, nowMs, milestones: this.#milestones };
  }

  /** The age of the oldest segment with uncompacted records. An idle log has none: it gets only control entries. */
  #lagMs(sealed: readonly SegmentInfo[], nowMs: number): number {
    const after = this.#clean;
    const oldest = sealed.find(({ lastIndex, nextOffset }) => lastIndex > after.index && nextOffset > after.nextOffset);
    if (oldest === undefined) return 0;
    // A clock that was ahead may have left an append time that is years in the future.
    if (this.#waiting?.after !== after) this.#waiting = { after, sinceMs: Math.min(oldest.firstAppendTimeMs, nowMs) };
    return nowMs - this.#waiting.sinceMs;
  }

  /** Runs one pass. Passes must not overlap. */
  async run(run: CompactionRun): Promise<CompactionOutcome> {
    try {
      return await this.#pass(run);
    } catch (error) {
      // Damage is repaired elsewhere, disk space returns, a trim or a close is no failure: a later pass succeeds.
      if (error instanceof StorageError && error.code !== 'FLUSH_FAILED')
        return { kind: 'given-up', why: error.message, needsSpace: error.code === 'FULL' };
      throw error;
    }
  }

  async #pass(run: CompactionRun): Promise<CompactionOutcome> {
    const sealed = this.#oldEnough(run.policy, run.nowMs);
    const last = sealed.at(-1);
    if (last === undefined) return { kind: 'nothing' };
    const known = this.#clean;
    const clean = await this.#fillMap(sealed, run);
    const expiry = this.#expiry(run.policy, run.nowMs);
    const found = { opaqueBatches: 0, opaqueIndex: 0, firstTombstone: undefined };
    const pass: Pass = { run, known, ...clean, expiry, removals: this.removals, ...found };
    const thinned = await thinSegments({
      log: this.#log,
      segments: sealed.filter(({ firstIndex }) => firstIndex <= clean.index),
      segmentBytes: this.#segmentBytes,
      mergedSpanMs: run.mergedSpanMs,
      spareBytes: run.spareBytes,
      keep: (entry) => this.#keep(entry, pass),
      pace: (bytes) => run.pace(bytes),
    });
    if (thinned === undefined) return { kind: 'given-up', why: 'the log changed meanwhile' };
    if (this.#clean !== known) return { kind: 'given-up', why: 'entries were restored from peers during the pass' };
    // Entries in memory still hold removed records. A follower could receive an old record from memory and the
    // following entries from disk, and never learn of a deletion whose tombstone is gone.
    this.#cache.dropUpTo(clean.index);
    const reached = { ...clean, firstTombstone: pass.firstTombstone };
    this.#clean = reached;
    const saved = { ...reached, removal: this.removals.latest, milestones: this.#milestones };
    await this.#file.save(saved, () => this.#clean === reached);
    const isComplete = clean.index >= last.lastIndex;
    return { kind: 'done', ...thinned, opaqueBatches: pass.opaqueBatches, isComplete };
  }

  /**
   * Sealed segments whose entries are all visible to readers: they are committed, and never truncated. A record that a
   * read barrier hides must not supersede a visible one, or readers would see neither.
   */
  #sealed(): readonly SegmentInfo[] {
    const { appliedIndex } = this.#reads;
    return this.#log.segments().filter(({ isSealed, lastIndex }) => isSealed && lastIndex <= appliedIndex);
  }

  /** The sealed segments before the first one that is new and has a record younger than `minLagMs`. */
  #oldEnough({ minLagMs }: CompactionPolicy, nowMs: number): readonly SegmentInfo[] {
    const sealed = this.#sealed();
    if (minLagMs === undefined) return sealed;
    const young = sealed.findIndex(
      ({ lastIndex, lastAppendTimeMs }) => lastIndex > this.#clean.index && lastAppendTimeMs + minLagMs > nowMs,
    );
    return young < 0 ? sealed : sealed.slice(0, young);
  }

  /**
   * Adds the keys of new entries to the map, as far as they fit. A batch is added as a whole: if a key were left out,
   * the map could hold a tombstone whose older records are unknown.
   */
  async #fillMap(sealed: readonly SealedSegment[], { map, pace }: CompactionRun): Promise<CleanPoint> {
    const last = sealed.at(-1)!.lastIndex;
    let clean = this.#clean;
    while (clean.index < last) {
      const entries = await this.#log.read(Math.max(clean.index + 1, this.#log.firstIndex), READ_BYTES);
      let bytes = 0;
      for (const entry of entries) {
        const { index, baseOffset, recordCount } = entry.header;
        // The gap in a copy may span more offsets than the map has room for keys.
        if (index > last || !map.hasSpaceFor(entry.payload.length === 0 ? 0 : recordCount)) return clean;
        bytes += entryBytes(entry);
        this.removals.check(entry);
        const lastOffset = Math.max(clean.lastOffset, noteKeys(entry, map));
        clean = { index, nextOffset: baseOffset + recordCount, lastOffset };
      }
      await pace(bytes);
    }
    return clean;
  }

  /** Returns the bytes of a batch that compaction keeps. */
  #keep(entry: LogEntry, pass: Pass): Uint8Array {
    const { header, payload } = entry;
    if (payload.length === 0 || header.index > pass.index || this.#clean !== pass.known) return payload;
    const plain = plainOf(entry);
    try {
      if (hasPlainRecords(plain)) {
        const kept = thinBatch(plain, (record) => isKept(record, header.appendTimeMs, pass), crc32c);
        return kept === plain ? payload : kept;
      }
    } catch (error) {
      // Brokers do not read records when they append them. A batch that cannot be read here is left to its readers.
      if (!LogError.is(error)) throw error;
    }
    if (header.index > pass.opaqueIndex) {
      pass.opaqueBatches += 1;
      pass.opaqueIndex = header.index;
    }
    return payload;
  }
}

/** Adds the keys of one entry to the map. Returns the offset of its last readable record, or -1. */
function noteKeys(entry: LogEntry, map: KeyMap): Offset {
  const payload = plainOf(entry);
  let last = -1;
  if (entry.header.kind !== 'batch' || payload.length === 0) return last;
  try {
    if (!hasPlainRecords(payload)) return last;
    // Reads the whole batch first: one that is malformed at its end supersedes nothing.
    visitKeys(payload, () => undefined);
    visitKeys(payload, ({ key, offset }) => {
      assert.ok(key === undefined || map.put(key, offset), 'room for the keys of a batch was seen');
      last = offset;
    });
  } catch (error) {
    if (!LogError.is(error)) throw error;
  }
  return last;
}

function isKept(record: KeyedRecord, appendTimeMs: number, pass: Pass): boolean {
  const { key, offset } = record;
  const { policy } = pass.run;
  // A record without a key is never superseded. It was accepted before compaction was turned on.
  if (key === undefined) return true;
  const latest = pass.run.map.latest(key);
  if (latest !== undefined && latest > offset) return false;
  if (!deletesKey(record, policy.keepsEmpty) || offset === pass.lastOffset || pass.opaqueBatches > 0) return true;
  const tombstone = { offset, appendTimeMs };
  if (hasExpired(tombstone, pass.expiry)) {
    // The deleted value has been gone for the whole retention. Half of that is left as a margin for clocks.
    pass.removals.note(offset + 1, pass.run.nowMs - policy.tombstoneRetentionMs / 2);
    return false;
  }
  pass.firstTombstone ??= tombstone;
  return true;
}

/** Whether a tombstone is older than the minimum lag, and a milestone past it is `factor` times its retention old. */
function hasExpired({ offset, appendTimeMs }: Tombstone, { policy, nowMs, milestones }: Expiry, factor = 1): boolean {
  const { tombstoneRetentionMs, minLagMs = 0 } = policy;
  if (appendTimeMs + minLagMs >= nowMs) return false;
  return milestones.some(({ before, atMs }) => offset < before && atMs + factor * tombstoneRetentionMs < nowMs);
}
