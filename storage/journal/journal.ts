/**
 * The journal of a data directory makes the small appends of all logs durable with one flush. The entries stay in the
 * write queue of their log, which later writes them back to its segment. A checkpoint has all logs do so, and then
 * removes the old files. docs/internals/storage.md has the crash argument.
 *
 * Invariant: the records of one segment never contradict each other. So after a restart, a failed write or the
 * reopening of a log, nothing is journaled until all files are released.
 */
import assert from 'node:assert/strict';
import { isStorageError, isTransient, isUnreadable, StorageError } from '../disk/errors.ts';
import { Semaphore } from '../disk/semaphore.ts';
import type { ListedJournalFile } from '../log/identity.ts';
import type { ByteCount, GroupId, LogEntry, LogIndex, Ms } from '../types.ts';
import type { JournalRecord } from './block.ts';
import { BlockWriter } from './block-writer.ts';
import { putInDoubt } from './closed-log-doubt.ts';
import { flushLastBlock, type JournalScan, readJournal } from './journal-file.ts';
import { type LiveFile, LiveFiles } from './live-files.ts';
import type { JournalHome, JournalMember, JournalOptions } from './options.ts';
import { replayInto } from './replay.ts';

const CHECKPOINT_MS: Ms = 30_000;
const RETRY_MS: Ms = 2_000;
/** A checkpoint writes the logs back in about this many rounds, so that it ends before the next file is full. */
const ROUNDS = 16;
const LOGS_AT_ONCE = { min: 2, max: 64 };

type SeededOptions = JournalOptions & { randomSeed(): number };

/** Group 0, the catalog, never uses the journal, so that a damaged journal cannot put it in doubt. */
export function usesJournal(groupId: GroupId): boolean {
  return groupId !== 0;
}

export class Journal {
  readonly #home: JournalHome;
  readonly #options: SeededOptions | undefined;
  readonly #files: LiveFiles;
  readonly #members = new Map<GroupId, JournalMember>();
  /** The records that closed logs may still need. */
  readonly #backlog = new Map<GroupId, JournalRecord[]>();
  /** Locks that keep a checkpoint away from a log of the backlog while it is opened or renamed. */
  readonly #locks = new Map<GroupId, Semaphore>();
  readonly #checkpoints = new Semaphore(1);
  /** The files of the last process, until recover() has succeeded. */
  #inherited: readonly JournalScan[] = [];
  #recovering: Promise<void> | undefined;
  #writer: BlockWriter | undefined;
  #timer: { cancel(): void } | undefined;
  #isCheckpointRequested = false;
  /** The last checkpoint failed, or could not create a file. Only the timer requests the next one. */
  #isBackingOff = false;
  #hasReportedFailure = false;
  #isClosed = false;
  #failure: StorageError | undefined;

  /** @param options Undefined: the journal only replays. */
  constructor(home: JournalHome, options?: SeededOptions) {
    this.#home = home;
    this.#options = options;
    this.#files = new LiveFiles(home);
  }

  /** Reads the files of the last process. */
  async load(listed: readonly ListedJournalFile[]): Promise<void> {
    this.#inherited = await readJournal(this.#home.disk, this.#home.path, listed);
    await this.#files.inherit(this.#inherited);
    for (const record of this.#inherited.flatMap(({ blocks }) => blocks.flatMap(({ records }) => records))) {
      if (!this.#backlog.has(record.groupId)) this.#backlog.set(record.groupId, []);
      this.#backlog.get(record.groupId)!.push(record);
    }
    if (listed.length > 0) this.#checkpointAfter(this.#backlog.size > 0 ? CHECKPOINT_MS : RETRY_MS);
  }

  /** Makes the loaded records durable, and records the doubts. It must succeed before a log opens. */
  async recover(): Promise<void> {
    if (this.#inherited.length === 0) return;
    this.#recovering ??= this.#recover().finally(() => {
      this.#recovering = undefined;
    });
    await this.#recovering;
  }

  /** Runs `task` on the files of a closed log, with the records that it may need. No checkpoint uses them meanwhile. */
  withClosedLog<T>(groupId: GroupId, task: (records: readonly JournalRecord[]) => Promise<T>): Promise<T> {
    if (!this.#backlog.has(groupId)) return task([]);
    if (!this.#locks.has(groupId)) this.#locks.set(groupId, new Semaphore(1));
    return this.#locks.get(groupId)!.run(() => task(this.#backlog.get(groupId) ?? []));
  }

  /** Registers a log that has opened, and has queued the entries of its records. */
  attach(groupId: GroupId, member: JournalMember): void {
    this.#members.set(groupId, member);
    this.#dropBacklog(groupId);
    if (this.#files.holding(groupId).length === 0) return;
    this.#writer?.stop();
    if (this.#backlog.size === 0) this.#requestCheckpoint(false);
  }

  /** Unregisters a log. @param rest Returns the durable entries that it could not write back. */
  async detach(rest: () => JournalRecord): Promise<void> {
    await this.#writer?.settled();
    const record = rest();
    this.#members.delete(record.groupId);
    if (record.entries.length > 0) this.#backlog.set(record.groupId, [record]);
  }

  /**
   * Queues a record with `bytes` of entries. All earlier entries of the log must be in its segment or in the journal.
   * @returns copies of the entries, for the log to keep; undefined if the log has to flush them itself.
   */
  add(member: JournalMember, record: JournalRecord, bytes: ByteCount): LogEntry[] | undefined {
    if (this.#writer !== undefined) return this.#writer.add(member, record, bytes);
    if (this.isEnabled && this.#files.all.length === 0) this.#requestCheckpoint(true);
    return undefined;
  }

  get isEnabled(): boolean {
    return this.#options !== undefined && this.#options.isEnabled !== false && !this.#isClosed;
  }

  /** Whether a file may contain entries of a log that do not follow the committed entry `upTo`. */
  holds(groupId: GroupId, upTo: LogIndex): boolean {
    return this.#files.holding(groupId, upTo).length > 0;
  }

  /**
   * Removes the records that a log has added so far from the disk.
   * @param upTo A committed entry. Records that follow it may stay, which often saves the checkpoint.
   * @throws StorageError FULL if a log cannot be written back now. The checkpoint is then retried in the background.
   */
  async purge(groupId: GroupId, upTo?: LogIndex): Promise<void> {
    if (this.#members.has(groupId)) await this.#writer?.settled();
    const holding = this.#files.holding(groupId, upTo);
    if (holding.length === 0) return;
    await this.#checkpoints.run(async () => {
      if (this.#isClosed) throw new StorageError('CLOSED', 'the data directory is closed');
      if (holding.some((file) => this.#files.all.includes(file))) await this.#checkpoint(true);
    });
  }

  /** Starts no more writes, because the process must end. */
  halt(failure: StorageError): void {
    this.#failure ??= failure;
    this.#writer?.stop();
    this.#timer?.cancel();
  }

  /** Releases all files. @throws StorageError if they stay for the next start. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    return this.#checkpoints.run(async () => {
      try {
        await this.#home.reserve.runWithReserve(() => this.#checkpoint(false));
      } finally {
        await this.#writer?.settled();
        await this.#files.close();
      }
    });
  }

  async #recover(): Promise<void> {
    const { disk, reserve, groups } = this.#home;
    const scans = this.#inherited;
    for (const scan of scans) await reserve.runWithReserve(() => flushLastBlock(disk, scan));
    if (scans.some(({ damagedAt }) => damagedAt !== undefined)) {
      // The bad bytes may have held entries of any log.
      await forEachLog((await groups()).filter(usesJournal), (groupId) => putInDoubt(this.#home, groupId));
      await this.#files.acceptDamage(scans);
    }
    for (const { path: file, damagedAt: position } of scans) {
      if (position !== undefined) this.#options?.observe?.({ kind: 'damage', file, position });
    }
    this.#inherited = [];
  }

  #dropBacklog(groupId: GroupId): void {
    this.#backlog.delete(groupId);
    this.#locks.delete(groupId);
  }

  #requestCheckpoint(wantsFile: boolean): void {
    if (this.#isCheckpointRequested || this.#isBackingOff || this.#isClosed) return;
    this.#isCheckpointRequested = true;
    void this.#checkpoints.run(async () => {
      // A checkpoint reports its own failure, and schedules the retry.
      await this.#checkpoint(wantsFile).catch(() => undefined);
      this.#isCheckpointRequested = false;
    });
  }

  #checkpointAfter(delayMs: Ms): void {
    if (this.#options === undefined || this.#isClosed || this.#failure !== undefined) return;
    const { timers, checkpointMs = CHECKPOINT_MS } = this.#options;
    this.#timer = timers.after(Math.min(delayMs, checkpointMs), () => {
      this.#isBackingOff = false;
      // An unused file gets no successor, so an idle node has no journal.
      this.#requestCheckpoint(this.#files.all.some(({ groups }) => groups.size > 0));
    });
  }

  /** Releases the present files. @param wantsFile Whether journaling should continue in a new one. */
  async #checkpoint(wantsFile: boolean): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    this.#timer?.cancel();
    try {
      await this.recover();
      const before = this.#files.all;
      const isSwitched = wantsFile && (await this.#switchFile());
      if (!isSwitched) this.#writer?.stop();
      await this.#writer?.settled();
      if (!isSwitched) this.#writer = undefined;
      await this.#release(isSwitched ? before : this.#files.all);
      this.#hasReportedFailure = false;
      this.#isBackingOff = wantsFile && !isSwitched;
      if (wantsFile) this.#checkpointAfter(this.#writer?.isStopped === false ? CHECKPOINT_MS : RETRY_MS);
    } catch (error) {
      if (!isStorageError(error) || isUnreadable(error) || error.code === 'FLUSH_FAILED') throw this.#fail(error);
      if (!this.#hasReportedFailure) this.#options?.observe?.({ kind: 'checkpoint-failed', error });
      this.#hasReportedFailure = true;
      this.#isBackingOff = true;
      this.#writer?.stop();
      this.#checkpointAfter(RETRY_MS);
      throw error;
    }
  }

  /** Continues in a new file. Returns false if there is no space, or the old files must be released first. */
  async #switchFile(): Promise<boolean> {
    const options = this.#options;
    const isSuspended = this.#writer?.isStopped ?? this.#files.all.length > 0;
    if (options === undefined || !this.isEnabled || isSuspended) return false;
    const target = await this.#files.create(options.randomSeed(), options.fileBytes);
    if (target === undefined || this.#failure !== undefined) return false;
    assert(this.#writer !== undefined || this.#files.all.length === 1, 'journaling resumes only without old files');
    this.#writer ??= new BlockWriter(this.#home, options, target, {
      onCheckpointDue: () => this.#requestCheckpoint(true),
      onFatal: (error) => this.#fail(error),
    });
    this.#writer.switchTo(target);
    return true;
  }

  async #release(old: readonly LiveFile[]): Promise<void> {
    if (old.length === 0) return;
    const groupIds = new Set(old.flatMap(({ groups }) => [...groups.keys()]));
    await forEachLog([...groupIds], (groupId) => this.#writeBack(groupId));
    if (this.#failure !== undefined) throw this.#failure;
    await this.#files.release(old);
    this.#options?.observe?.({ kind: 'checkpoint' });
  }

  #writeBack(groupId: GroupId): Promise<void> {
    return this.withClosedLog(groupId, async (records) => {
      if (this.#failure !== undefined) throw this.#failure;
      if (records.length > 0) {
        await replayInto(this.#home, groupId, records);
        this.#dropBacklog(groupId);
      } else if ((await this.#members.get(groupId)?.writeBack()) === false) {
        throw new StorageError('FULL', `log ${groupId} cannot store its journaled entries at present`);
      }
    });
  }

  #fail(cause: unknown): StorageError {
    if (this.#failure !== undefined) return this.#failure;
    const failure = new StorageError('FLUSH_FAILED', `writing the journal failed: ${String(cause)}`, { cause });
    this.halt(failure);
    this.#home.onFatal(failure);
    return failure;
  }
}

/** Runs `task` for a few logs at a time. Fails only after all have ended, with a permanent error if there is one. */
async function forEachLog(groups: readonly GroupId[], task: (groupId: GroupId) => Promise<void>): Promise<void> {
  const slots = new Semaphore(Math.min(LOGS_AT_ONCE.min + Math.floor(groups.length / ROUNDS), LOGS_AT_ONCE.max));
  const results = await Promise.allSettled(groups.map((groupId) => slots.run(() => task(groupId))));
  const errors = results.flatMap((result): unknown[] => (result.status === 'rejected' ? [result.reason] : []));
  if (errors.length > 0) throw errors.find((error) => !isTransient(error)) ?? errors[0];
}
