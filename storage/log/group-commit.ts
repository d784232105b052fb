/**
 * The write queue of one log. Entries are accepted (in memory), submitted (given to the disk) and flushed (durable), in
 * this order: flushed <= submitted <= accepted. One flush is in flight. Entries that arrive meanwhile are written with
 * the next one, so that they share its cost.
 *
 * All other changes of files (cut, roll, trim, install) are steps in the same queue. They run between flushes, never
 * during one. Each step waits until a given entry is flushed.
 *
 * Small appends go to the journal instead, which makes them durable while they still wait here. They are written back
 * as an ordinary frame, at the latest before the active segment changes. In this file, "flushed" means in a segment.
 *
 * When the disk is full or read-only (FULL), the queue stops without losing accepted entries: the file is cut back to
 * its flushed end, the cut is flushed, new entries are refused, and the same work is repeated later. Any other failure
 * ends the log: nothing is repeated, nothing more is reported as flushed, and the process must end.
 */
import assert from 'node:assert/strict';
import { isTransient, StorageError } from '../disk/errors.ts';
import { RECORD_BYTES_MAX } from '../journal/block.ts';
import { JournaledEntries } from '../journal/journaled-entries.ts';
import type { JournalMember } from '../journal/options.ts';
import type { ByteCount, EntryId, LogEntry, LogIndex } from '../types.ts';
import { ActiveSegment } from './active-segment.ts';
import { entryBytes } from './format.ts';
import type { LogPoint } from './log-point.ts';
import { savedBytesOf } from './plain-size.ts';
import type { Cut, Segments } from './segments.ts';
import type { WriteBacklog } from './write-backlog.ts';

/** Free space, in addition to the waiting bytes, at which a full disk is tried again. */
const SPACE_MARGIN_BYTES: ByteCount = 1024 * 1024;
const SPACE_PROBE_MS = 500;
/** A disk with this many flushes of other logs during the wait for a proof counts as busy. */
const BUSY_FLUSHES = 3;
/** On a busy disk a proof waits this many times longer. Most proofs are then not needed any more. */
const BUSY_PROOF_FACTOR = 25;

export interface Timers {
  after(delayMs: number, fn: () => void): { cancel(): void };
}

export interface GroupCommitOptions {
  readonly segmentBytes: ByteCount;
  readonly flushBytesMax: ByteCount;
  readonly idleProofMs: number;
  readonly timers: Timers;
  readonly backlog: WriteBacklog;
}

/** Callbacks to the log that owns the queue. */
export interface GroupCommitEvents {
  /** Resolves when every hard state accepted so far is durable; undefined when all are. */
  hardStatePending(): Promise<void> | undefined;
  /** A lower bound of the commit index. It refers to the accepted entries: see GroupCommit.storableHint. */
  commitHint(): LogIndex;
  /** Finds where the segment ends once the flushed entries after `last` are cut. */
  locateCut(last: LogPoint): Promise<Cut>;
  /** The log ends at `last` on disk too. Files are shortened or removed after this call. */
  onCut(last: LogPoint): void;
  /** A frame is flushed. `entries` omits those that the journal had made durable. */
  onFrame(entries: number, bytes: ByteCount): void;
  /** Everything up to `at` is in a segment or in the journal. */
  onDurable(at: EntryId): void;
  mayJournal(): boolean;
  /** See Journal.add(). */
  addToJournal(entries: readonly LogEntry[], bytes: ByteCount): LogEntry[] | undefined;
  onSealed(last: EntryId): void;
  onFull(cause: StorageError): void;
  onSpace(): void;
  onFatal(error: StorageError): void;
  freeBytes(): Promise<number>;
  /**
   * Whether the active segment may be sealed when it is full: not while it is damaged, since damage is repaired first.
   */
  mayRoll(): boolean;
}

interface Step {
  /** The step runs once everything up to this entry is flushed. */
  after: LogIndex;
  /** The step frees space, and so runs before everything else. */
  readonly isFreeing: boolean;
  run(): Promise<void>;
  reject(error: StorageError): void;
}

export class GroupCommit implements JournalMember {
  readonly #segments: Segments;
  readonly #options: GroupCommitOptions;
  readonly #events: GroupCommitEvents;
  /** Accepted entries that are not flushed, contiguous from #flushed.index + 1. */
  #waiting: LogEntry[] = [];
  #waitingBytes: ByteCount = 0;
  /** A segment is full by its plain size: see plain-size.ts. */
  #waitingPlainBytes: ByteCount = 0;
  #backlogBytes: ByteCount = 0;
  #flushed: EntryId;
  #durable: EntryId;
  /** The journaled entries are the first of #waiting, unless a cut is pending. */
  readonly #journaled = new JournaledEntries();
  /** Entries are on their way to the segment without the journal, so later ones cannot use it yet. */
  #isFlushingDirectly = false;
  /** The lowest cut since the flush in flight began. Entries after it do not count as flushed. */
  #cutDuringFlush: LogIndex | undefined;
  /** The point after which everything on disk must be removed, once the flush in flight is done. */
  #pendingCut: LogPoint | undefined;
  /** The last entry of a full segment, until its seal is reported. */
  #sealing: LogIndex | undefined;
  #steps: Step[] = [];
  #isPumping = false;
  /** Ends the wait for a hard state, if there is one. */
  #endWait: () => void = () => undefined;
  /** The current or last run of #pump(). */
  #pumped: Promise<unknown> = Promise.resolve();
  #isFull = false;
  /** The remains of a failed write after the flushed end must be cut, durably, before anything else is written. */
  #isEndDue = false;
  #failure: StorageError | undefined;
  #isProofDue = false;
  #proofTimer: { cancel(): void } | undefined;
  #probeTimer: { cancel(): void } | undefined;

  constructor(segments: Segments, options: GroupCommitOptions, events: GroupCommitEvents) {
    this.#segments = segments;
    this.#options = options;
    this.#events = events;
    const { term, index } = segments.active.last;
    this.#flushed = { term, index };
    this.#durable = this.#flushed;
    this.#armProof();
  }

  get flushed(): EntryId {
    return this.#flushed;
  }

  get durable(): EntryId {
    return this.#durable;
  }

  get journaled(): Pick<JournaledEntries, 'all' | 'bytes' | 'savedBytes' | 'lastDurable' | 'durable'> {
    return this.#journaled;
  }

  /** Accepted entries that are not flushed, oldest first. Not to be modified. */
  get waiting(): readonly LogEntry[] {
    return this.#waiting;
  }

  get waitingBytes(): ByteCount {
    return this.#waitingBytes;
  }

  /** The waiting bytes that were not given to the journal. */
  get backlogBytes(): ByteCount {
    return this.#backlogBytes;
  }

  #updateBacklog(): void {
    // Journaled entries that were cut are no longer waiting.
    const bytes = this.#failure === undefined ? Math.max(0, this.#waitingBytes - this.#journaled.bytes) : 0;
    this.#options.backlog.changeBy(bytes - this.#backlogBytes);
    this.#backlogBytes = bytes;
  }

  /**
   * The entry at which the active segment will probably be sealed, once a later entry that does not fit is accepted.
   * The headers of frames that are not written yet may end the segment earlier.
   */
  get expectedSeal(): LogIndex | undefined {
    if (this.#sealing !== undefined) return this.#sealing;
    const fitting = this.#countFitting();
    return fitting < this.#waiting.length ? this.#waiting[fitting]!.header.index - 1 : undefined;
  }

  get #segmentSpace(): ByteCount {
    const { dataEnd, savedBytes } = this.#segments.active;
    return this.#options.segmentBytes - dataEnd - savedBytes;
  }

  /** How many of the waiting entries fit into the active segment. */
  #countFitting(): number {
    let space = this.#segmentSpace;
    if (this.#waitingPlainBytes <= space || !this.#events.mayRoll()) return this.#waiting.length;
    let count = 0;
    for (const entry of this.#waiting) {
      space -= entryBytes(entry) + savedBytesOf(entry);
      if (space < 0) break;
      count++;
    }
    return count;
  }

  #countWaiting(entry: LogEntry, sign: 1 | -1): void {
    const bytes = entryBytes(entry);
    this.#waitingBytes += sign * bytes;
    this.#waitingPlainBytes += sign * (bytes + savedBytesOf(entry));
  }

  /**
   * The commit hint that may be written to a frame or the manifest now. Until a pending cut is durable, the files hold
   * removed entries after it, and a higher hint would declare those committed after a crash.
   */
  get storableHint(): LogIndex {
    return Math.min(this.#events.commitHint(), this.#pendingCut?.index ?? Number.MAX_SAFE_INTEGER);
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  get isFull(): boolean {
    return this.#isFull;
  }

  /** Throws when new entries are refused. */
  assertOpen(): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isFull)
      throw new StorageError('FULL', 'the log accepts no writes at present', { file: this.#segments.active.path });
  }

  accept(entries: readonly LogEntry[]): void {
    this.assertOpen();
    for (const entry of entries) {
      this.#waiting.push(entry);
      this.#countWaiting(entry, 1);
    }
    this.#tryJournal();
    this.#updateBacklog();
    this.#schedule();
  }

  /** Queues the entries that recovery found in the journal. Called before any other entry is accepted. */
  restore(entries: readonly LogEntry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    for (const entry of entries) this.#journaled.push(entry);
    this.#journaled.confirm(last);
    this.#waiting = [...entries];
    for (const entry of entries) this.#countWaiting(entry, 1);
    this.#durable = { term: last.header.term, index: last.header.index };
    void this.writeBack();
  }

  onJournaled(last: LogEntry): void {
    if (!this.#journaled.confirm(last) || this.#failure !== undefined) return;
    const cut = this.#pendingCut;
    this.#reportDurable(cut !== undefined && cut.index < last.header.index ? cut : last.header);
  }

  writeBack(): Promise<boolean> {
    const written = this.#journaled.requestWriteBack();
    if (this.#isFull || this.#failure !== undefined) this.#journaled.failRequests();
    // Only later entries depend on a pending hard state, whose save may wait for space indefinitely.
    this.#endWait();
    this.#schedule();
    return written;
  }

  /** Gives the new entries to the journal, if they are small and certain to belong to the active segment. */
  #tryJournal(): boolean {
    const bytes = this.#waitingBytes - this.#journaled.bytes;
    if (bytes > RECORD_BYTES_MAX || this.#isFlushingDirectly || this.#isFull || this.#isEndDue) return false;
    if (this.#pendingCut !== undefined || this.#steps.length > 0) return false;
    if (!this.#events.mayJournal() || this.#events.hardStatePending() !== undefined) return false;
    if (this.#waitingPlainBytes > this.#segmentSpace) return false;
    let at = this.#journaled.all.length;
    const entries = this.#waiting.slice(at);
    // A new membership may have too few replicas to make up for a damaged journal.
    if (entries.some(({ header }) => header.kind === 'membership')) return false;
    const copies = this.#events.addToJournal(entries, bytes);
    if (copies === undefined) return false;
    for (const copy of copies) {
      this.#waiting[at++] = copy;
      this.#journaled.push(copy);
    }
    return true;
  }

  #reportDurable({ term, index }: EntryId): void {
    if (index <= this.#durable.index) return;
    this.#durable = { term, index };
    this.#events.onDurable(this.#durable);
  }

  /** Removes accepted entries after `point`, and cuts the files there before anything later is written. */
  cutAfter(point: LogPoint): void {
    this.#dropWaiting(point.index);
    for (const step of this.#steps) step.after = Math.min(step.after, point.index);
    if (this.#cutDuringFlush === undefined || point.index < this.#cutDuringFlush) this.#cutDuringFlush = point.index;
    if (this.#pendingCut === undefined || point.index < this.#pendingCut.index) this.#pendingCut = point;
    if (this.#durable.index > point.index) this.#durable = { term: point.term, index: point.index };
    if (this.#flushed.index > point.index) this.#flushed = { term: point.term, index: point.index };
    this.#schedule();
  }

  /** Runs `run` between flushes, once everything up to `after` is flushed. Steps run in order. */
  step<T>(after: LogIndex, run: () => Promise<T>): Promise<T> {
    return this.#step(after, false, run);
  }

  /** A step that frees space, such as a trim. Runs before everything else, and at once on a full disk. */
  stepThatFrees<T>(run: () => Promise<T>): Promise<T> {
    const freed = this.#step(0, true, run);
    this.#endWait();
    if (this.#isFull) void this.#tryAgain();
    return freed;
  }

  /** Retries at once, because there may be space again. Resolves when the attempt on a full disk has ended. */
  async retryNow(): Promise<void> {
    await this.#pumped;
    if (this.#isFull && this.#failure === undefined) await this.#tryAgain();
  }

  #step<T>(after: LogIndex, isFreeing: boolean, run: () => Promise<T>): Promise<T> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    return new Promise<T>((resolve, reject) => {
      this.#steps.push({ after, isFreeing, run: async () => resolve(await run()), reject });
      this.#schedule();
    });
  }

  /** Removes all waiting entries: the log was replaced by a snapshot at `at`. Called from within a step. */
  restartAt(at: EntryId): void {
    this.#dropWaiting(0);
    for (const step of this.#steps) step.after = 0;
    this.#pendingCut = undefined;
    this.#flushed = at;
    this.#durable = at;
  }

  /** Writes the empty frame that proves the last one, if needed. Called from within a step. */
  async prove(): Promise<void> {
    if (!this.#segments.active.isProven) await this.#segments.writeFrame([], this.storableHint);
  }

  /** Like prove(), but also stores the latest commit hint. */
  async proveWithHint(): Promise<void> {
    const { active } = this.#segments;
    const hint = Math.min(this.storableHint, active.last.index);
    if (!active.isProven || hint > active.commitHint) await this.#segments.writeFrame([], hint);
  }

  /** Ends the queue: later steps and entries are refused. Running work continues: see settled(). */
  stop(): void {
    this.#failure ??= new StorageError('CLOSED', 'the log is closed');
    this.#updateBacklog();
    this.#proofTimer?.cancel();
    this.#probeTimer?.cancel();
    this.#journaled.failRequests();
    for (const step of this.#steps.splice(0)) step.reject(this.#failure);
  }

  /** Resolves when a stopped queue has no running work. The files may then be closed. */
  async settled(): Promise<void> {
    await this.#pumped;
  }

  #dropWaiting(above: LogIndex): void {
    while (this.#waiting.length > 0 && this.#waiting.at(-1)!.header.index > above) {
      this.#countWaiting(this.#waiting.pop()!, -1);
    }
    this.#updateBacklog();
  }

  #schedule(): void {
    if (this.#isPumping || this.#isFull || !this.#hasWork()) return;
    this.#isPumping = true;
    if (this.#hasNewEntries) this.#segments.announceFrame();
    // The pump starts after the caller's synchronous code, so that all its appends share the first flush.
    this.#pumped = Promise.resolve().then(() => this.#pump());
  }

  /** Works until the queue is empty. Returns false when the disk was full or the log failed. */
  async #pump(): Promise<boolean> {
    this.#proofTimer?.cancel();
    this.#proofTimer = undefined;
    let isDone = true;
    try {
      // The check is synchronous, so no work can be added between it and the end of the loop.
      while (this.#hasWork()) {
        await this.#runNext();
        this.#updateBacklog();
        this.#isFlushingDirectly = false;
      }
    } catch (error) {
      isDone = false;
      await this.#onFailure(error);
    }
    this.#isPumping = false;
    this.#armProof();
    return isDone;
  }

  #hasWork(): boolean {
    if (this.#failure !== undefined) return false;
    const isIdle = this.#pendingCut === undefined && this.#steps.length === 0 && !this.#hasNewEntries;
    return !isIdle || this.#isProofDue || this.#isEndDue || this.#journaled.isWriteBackDue;
  }

  get #hasNewEntries(): boolean {
    return this.#waiting.length > this.#journaled.all.length;
  }

  /**
   * A cut or a step may replace the active segment, which makes its records in the journal obsolete. Even entries that
   * were cut are written back: their removal then starts a new segment, so that no replay can bring them back.
   */
  get #mustWriteBack(): boolean {
    if (this.#journaled.all.length === 0) return false;
    return this.#pendingCut !== undefined || this.#steps.length > 0 || this.#journaled.isWriteBackDue;
  }

  #runNext(): Promise<void> | undefined {
    if (this.#isEndDue) return this.#endAtFlushed();
    const freeing = this.#steps.find(({ isFreeing }) => isFreeing);
    if (freeing !== undefined) return this.#run(freeing);
    if (this.#mustWriteBack) return this.#writeJournaled();
    if (this.#pendingCut !== undefined) return this.#cut(this.#pendingCut);
    const step = this.#steps[0];
    if (step !== undefined && step.after <= this.#flushed.index) return this.#run(step);
    if (this.#hasNewEntries) return this.#tryJournal() ? undefined : this.#flush();
    if (step !== undefined)
      assert.fail(`a step waits for ${step?.after}, everything accepted ends at ${this.#flushed.index}`);
    this.#isProofDue = false;
    return this.prove();
  }

  /** A step that fails on a full disk stays in the queue. */
  async #run(step: Step): Promise<void> {
    await step.run();
    this.#steps = this.#steps.filter((other) => other !== step);
  }

  async #flush(): Promise<void> {
    // A term or vote that was accepted before these entries must be durable before they are written. During the wait
    // anything may happen: entries of the next term with a hard state of their own, a cut, or the space that the save
    // waits for.
    const pending = this.#events.hardStatePending();
    if (pending !== undefined) return this.#waitFor(pending);
    this.#isFlushingDirectly = true;
    const { active } = this.#segments;
    const fitting = this.#countFitting();
    if (!active.isEmpty && fitting === 0) {
      if (this.#journaled.all.length > 0) return this.#writeJournaled();
      this.#sealing = active.last.index;
      try {
        const last = await this.#segments.roll(this.storableHint);
        this.#events.onSealed({ term: last.term, index: last.index });
      } finally {
        this.#sealing = undefined;
      }
      return;
    }
    // Stop at the entry for which the next step waits, so that a roll seals the segment where it was requested.
    const beforeStep = (this.#steps[0]?.after ?? Number.MAX_SAFE_INTEGER) - this.#flushed.index;
    const limits = { bytesMax: this.#frameBytesMax, countMax: Math.min(beforeStep, Math.max(1, fitting)) };
    const entries = this.#waiting.slice(0, ActiveSegment.frameLength(this.#waiting, limits));
    this.#cutDuringFlush = undefined;
    this.#isProofDue = false;
    const bytes = await this.#segments.writeFrame(entries, this.storableHint);
    this.#afterFlush(entries, bytes);
    this.#segments.fillAhead(bytes, this.#options.segmentBytes);
  }

  get #frameBytesMax(): ByteCount {
    return Math.min(this.#options.flushBytesMax, this.#segments.frameBytesMax);
  }

  async #writeJournaled(): Promise<void> {
    const { all } = this.#journaled;
    const limits = { bytesMax: this.#frameBytesMax, countMax: all.length };
    const entries = all.slice(0, ActiveSegment.frameLength(all, limits));
    this.#cutDuringFlush = this.#pendingCut?.index;
    this.#isProofDue = false;
    this.#afterFlush(entries, await this.#segments.writeFrame(entries, this.storableHint));
  }

  /** Waits for a hard state to be saved, a write-back request, or a step that frees space, which the save may need. */
  async #waitFor(pending: Promise<void>): Promise<void> {
    const ended = new Promise<void>((resolve) => {
      this.#endWait = resolve;
    });
    await Promise.race([pending, ended]);
  }

  /** Only entries that were not cut during the flush count as flushed. */
  #afterFlush(entries: readonly LogEntry[], bytes: ByteCount): void {
    this.#journaled.writtenUpTo(this.#segments.active.last.index);
    const limit = this.#cutDuringFlush ?? Number.MAX_SAFE_INTEGER;
    const kept = entries.filter((entry) => entry.header.index <= limit);
    const last = kept.at(-1)?.header;
    if (last === undefined || last.index <= this.#flushed.index) return;
    const flushed = this.#waiting.splice(0, kept.length);
    if (flushed.at(-1)?.header.index !== last.index)
      assert.fail(`flushed ${last.index}, waited for ${flushed.at(-1)?.header.index}`);
    for (const entry of flushed) this.#countWaiting(entry, -1);
    this.#flushed = { term: last.term, index: last.index };
    this.#events.onFrame(Math.max(0, last.index - this.#durable.index), bytes);
    this.#reportDurable(this.#flushed);
  }

  async #cut(point: LogPoint): Promise<void> {
    const { active } = this.#segments;
    if (active.last.index > point.index) {
      const isBoundary = point.index === active.before.index || this.#segments.endsAt(point.index);
      const cutAt = isBoundary ? undefined : await this.#events.locateCut(point);
      const onListed = (): void => this.#events.onCut(point);
      const sealed = await this.#segments.cut(point, cutAt, this.storableHint, onListed);
      if (sealed) this.#events.onSealed({ term: point.term, index: point.index });
    }
    // If a deeper cut was requested meanwhile, it is still pending.
    if (this.#pendingCut === point) this.#pendingCut = undefined;
  }

  async #onFailure(error: unknown): Promise<void> {
    if (!isTransient(error)) return this.fail(error);
    this.#isEndDue = true;
    try {
      await this.#endAtFlushed();
    } catch (endError) {
      // A read-only file system does not accept the cut either. It is made before the next write.
      if (!isTransient(endError)) return this.fail(endError);
    }
    const wasFull = this.#isFull;
    this.#isFull = true;
    this.#journaled.failRequests();
    if (!wasFull) this.#events.onFull(error);
    if (this.#failure === undefined) this.#probeLater();
  }

  async #endAtFlushed(): Promise<void> {
    await this.#segments.cutToFlushed();
    this.#isEndDue = false;
  }

  /** Ends the log. Nothing is repeated, and nothing more is reported as flushed. */
  fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    const failure =
      error instanceof StorageError && error.code !== 'IO' && error.code !== 'FULL'
        ? error
        : new StorageError('FLUSH_FAILED', `writing the log failed: ${String(error)}`, {
            file: this.#segments.active.path,
            cause: error,
          });
    this.#failure = failure;
    this.#updateBacklog();
    this.#journaled.failRequests();
    for (const step of this.#steps.splice(0)) step.reject(failure);
    this.#events.onFatal(failure);
  }

  #probeLater(): void {
    this.#probeTimer?.cancel();
    this.#probeTimer = this.#options.timers.after(SPACE_PROBE_MS, () => void this.#probe());
  }

  async #probe(): Promise<void> {
    if (this.#failure !== undefined || !(this.#hasFreeingStep || (await this.#hasSpace()))) {
      if (this.#failure === undefined) this.#probeLater();
      return;
    }
    await this.#tryAgain();
  }

  /**
   * Repeats the waiting work before new entries are accepted. Only an attempt shows whether there is space, since a
   * quota does not appear in the free space.
   */
  async #tryAgain(): Promise<void> {
    if (this.#isPumping) return;
    this.#probeTimer?.cancel();
    this.#isPumping = true;
    const pumped = this.#pump();
    this.#pumped = pumped;
    if (!(await pumped) || this.#failure !== undefined) return;
    this.#isFull = false;
    this.#events.onSpace();
    this.#schedule();
    this.#armProof();
  }

  /** A step that frees space runs even on a full disk; otherwise it would wait for space that only it can free. */
  get #hasFreeingStep(): boolean {
    return this.#steps.some(({ isFreeing }) => isFreeing);
  }

  async #hasSpace(): Promise<boolean> {
    try {
      return (await this.#events.freeBytes()) >= this.#waitingBytes + SPACE_MARGIN_BYTES;
    } catch (error) {
      // If the free space cannot be read, the disk is checked again later.
      if (error instanceof StorageError) return false;
      throw error;
    }
  }

  /** Schedules the empty frame that proves the last one. It delays no append, but it is a flush. With a thousand logs
   *  of ten appends per second each, every append would cost two flushes, so on a busy disk the frame is postponed
   *  once. */
  #armProof(): void {
    if (this.#failure !== undefined || this.#isFull || this.#segments.active.isProven) return;
    const { idleProofMs } = this.#options;
    const { flushesBegun } = this.#segments;
    this.#proveAfter(idleProofMs, () => {
      if (this.#segments.flushesBegun - flushesBegun < BUSY_FLUSHES) this.#proofDue();
      else this.#proveAfter((BUSY_PROOF_FACTOR - 1) * idleProofMs, () => this.#proofDue());
    });
  }

  #proveAfter(delayMs: number, act: () => void): void {
    this.#proofTimer?.cancel();
    this.#proofTimer = this.#options.timers.after(delayMs, act);
  }

  #proofDue(): void {
    // The next write-back proves the frame.
    if (this.#journaled.all.length > 0) return;
    this.#isProofDue = true;
    this.#schedule();
  }
}
