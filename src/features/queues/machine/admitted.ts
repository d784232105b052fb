/**
 * The admitted jobs of a partition: their options and names, which all its queues share.
 *
 * A record precedes its `admit` in one log. If only the record commits, the next leader scans it again from `below`
 * before it leases it. The command carries all its inputs, and names expire by append times, so the state depends on
 * neither a clock nor a batch, which erasing changes per replica.
 *
 * A row ends with its job and its name. A queue that is opened later therefore lags: the scanner reads its records
 * again, and `readmit` restores their rows. Only the verdicts on names cannot be derived twice, so `skipped` keeps
 * the offsets of duplicates and replaced jobs until retention removes their records, or up to SKIPPED_RUNS_MAX.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import type { AdmissionCommand, AdmittedJob, AdmittedPage, ScannedJobs } from './admission-commands.ts';
import { isRedriven, isTaken, isUnfinished, type QueueSet, reviewed, withoutName } from './job-stages.ts';
import { type OffsetRange, OffsetSet, rangesOf } from './offset-set.ts';
import { holdsName, isFreeName, isSameName, NAME_HASH, type NameHash, type OptionRow } from './option-rows.ts';
import { type DispatchOptions, OptionTable } from './option-table.ts';
import type { Queue } from './queue.ts';
import type { DeferredJob } from './types.ts';

/** Tells the leader what a command does, in the middle of that command. */
export interface AdmissionObserver {
  /** Called before replaced jobs leave a queue. @returns a function to call afterward. */
  dropping(queue: string, ranges: readonly OffsetRange[]): (() => void) | undefined;
  deferred(queue: string, jobs: readonly DeferredJob[]): void;
  duplicate(offset: number, holder: number): void;
  /** A job runs without its name, because the table is full. */
  overflowed(): void;
}

export interface NamedJob {
  readonly offset: number;
  readonly isTaken: boolean;
  /** See OptionRow. */
  readonly isNameKey?: true | undefined;
  /** The name has been free for over a day, and is kept only for lookups. */
  readonly isLapsed?: true | undefined;
}

/** The offsets in [from, before) that a queue has yet to admit. */
export interface Lag {
  readonly from: number;
  readonly before: number;
}

/** How many rows a command of a queue reviews. The leader's sweep takes care of the rest. */
const REVIEWED_MAX = 4_000;
/** Bounds `skipped` to 16 MB on a topic without retention. A later queue runs the jobs that it has forgotten. */
const SKIPPED_RUNS_MAX = 1_000_000;
/** The bits of a snapshot's flags. */
const [IS_IMPORTED, KEEPS_NAMES] = [1, 2];
const ALL: OffsetRange = { first: 0, last: Number.POSITIVE_INFINITY };

export class Admitted {
  /** The leader's observer. It is not part of the state. */
  observer: AdmissionObserver | undefined;
  readonly #state: {
    readonly queues: QueueSet;
    table: OptionTable;
    skipped: OffsetSet;
    logStart: number;
    keepsNames: boolean;
  };
  #secret: NameHash | undefined;
  #below = 0;
  #isImported = false;
  /** The queues that lag, by name. */
  readonly #lags = new Map<string, Lag>();
  /** The offsets whose rows may need a review. Not part of the state. */
  #stale: OffsetRange | undefined;

  constructor(queues: QueueSet) {
    this.#state = { queues, table: new OptionTable(), skipped: new OffsetSet(), logStart: 0, keepsNames: false };
  }

  /** The key of the name hashes. Undefined until admission is switched on. */
  get secret(): NameHash | undefined {
    return this.#secret;
  }

  get isOn(): boolean {
    return this.#secret !== undefined;
  }

  /** The jobs below this offset are admitted. The leader may know of later records without options. */
  get below(): number {
    return this.#below;
  }

  /** Whether an import has begun and not ended, so that the rows and the queues may disagree. */
  get isImported(): boolean {
    return this.#isImported;
  }

  /** See StageInputs. */
  get keepsNames(): boolean {
    return this.#state.keepsNames;
  }

  get table(): Pick<OptionTable, 'size' | 'counts' | 'get' | 'rowsIn' | 'firstEnding'> {
    return this.#state.table;
  }

  /** The duplicates and replaced jobs whose records exist. */
  get skipped(): Pick<OffsetSet, 'has' | 'runs'> {
    return this.#state.skipped;
  }

  /** The number of taken names. It includes those that have expired since the last sweep. */
  get taken(): number {
    const { taken, kept } = this.#state.table.counts;
    return taken + kept;
  }

  /** The options of an unfinished or dead job, if it has any. */
  get(offset: number): DispatchOptions | undefined {
    return this.#secret && this.#state.table.optionsOf(offset);
  }

  /** The latest job of a name. */
  find(name: NameHash, nowMs: number): NamedJob | undefined {
    const holder = this.#state.table.holderOf(name);
    if (holder === undefined) return undefined;
    const { offset, isNameKey, untilMs } = holder;
    const isInUse = isTaken(this.#state, holder, nowMs);
    const isLapsed = this.keepsNames && !isInUse && isFreeName(holder.stage) && untilMs <= nowMs;
    return { offset, isTaken: isInUse, isNameKey: isNameKey || undefined, isLapsed: isLapsed || undefined };
  }

  lagOf(queue: string): Lag | undefined {
    return this.#lags.get(queue);
  }

  /** Whether a `review` command would change the row. */
  isStale(row: OptionRow, nowMs: number): boolean {
    return reviewed(this.#state, row, nowMs) !== row;
  }

  /** The offsets whose rows have been left unreviewed since the last call. */
  takeStale(): OffsetRange | undefined {
    const stale = this.#stale;
    this.#stale = undefined;
    return stale;
  }

  apply(command: AdmissionCommand, nowMs: number): void {
    switch (command.kind) {
      case 'admit':
        if (this.#secret === undefined) this.#switchOn(command);
        else if (isSameName(this.#secret, command.secret)) this.#admit(command, nowMs);
        break;
      case 'readmit':
        if (isSameName(this.#secret, command.secret)) this.#readmit(command, nowMs);
        break;
      case 'keep-names':
        this.#state.keepsNames = this.isOn;
        this.#markStale(ALL);
        break;
      case 'review':
        if (!this.#isImported) this.#sweep(command.offsets, command.evicted, nowMs);
        break;
      case 'reset-admitted':
        Object.assign(this.#state, { table: new OptionTable(), skipped: new OffsetSet(), logStart: command.logStart });
        this.#switchOn(command);
        this.#isImported = true;
        break;
      case 'import-admitted':
        if (this.#isImported) this.#import(command);
        break;
      case 'recover':
        if (this.#isImported && isSameName(this.#secret, command.secret)) this.#recover(command, nowMs);
        break;
      case 'end-import':
        if (!isSameName(this.#secret, command.secret)) break;
        this.#isImported = false;
        this.#markStale(ALL);
        break;
      default:
        command satisfies never;
    }
  }

  #switchOn({ secret, before }: Pick<ScannedJobs, 'secret' | 'before'>): void {
    this.#secret = secret;
    this.#below = before;
    this.#lags.clear();
    for (const queue of this.#state.queues.working) this.opened(queue);
  }

  #admit({ before, namesMax, jobs: scanned }: ScannedJobs, nowMs: number): void {
    const jobs = scanned.filter(({ offset }) => offset >= this.#below);
    const replaced: number[] = [];
    for (const job of jobs) {
      if (!(this.#isImported && this.#followImport(job))) this.#enter(job, namesMax, replaced, nowMs);
    }
    this.#below = Math.max(this.#below, before);
    replaced.sort((a, b) => a - b);
    for (const queue of this.#state.queues.working) {
      this.#withdraw(queue, replaced, nowMs);
      this.#schedule(queue, jobs, nowMs);
    }
    this.#sweep([...replaced, ...jobs.map(({ offset }) => offset)], [], nowMs);
    this.#forgetSkipped();
  }

  /** Forgets the oldest runs beyond the limit, as far as every queue has passed them. */
  #forgetSkipped(): void {
    const { queues, skipped } = this.#state;
    const excess = skipped.runCount - SKIPPED_RUNS_MAX;
    if (excess <= 0 || queues.working.length === 0) return;
    this.#forgetSkippedBelow(Math.min(skipped.runAt(excess)!.first, ...queues.working.map(({ next }) => next)));
  }

  #forgetSkippedBelow(offset: number): void {
    const { skipped } = this.#state;
    const end = skipped.passFrom(offset);
    if (end > offset) skipped.add({ first: offset, last: end - 1 });
  }

  /** Resolves the name of a job, and stores its row. @param replaced Gets the job that it replaces. */
  #enter(job: AdmittedJob, namesMax: number, replaced: number[], nowMs: number): void {
    const state = this.#state;
    const { offset, name, claim } = job;
    const holder = name && state.table.holderOf(name);
    if (claim === 'release') {
      // A marker does not end a redriven job, which runs from its dead letter.
      if (holder?.isNameKey === true && holder.offset < offset && !isRedriven(state.queues, holder.offset))
        this.#store(holder.offset, withoutName(state, holder));
      return;
    }
    const isInUse = holder !== undefined && isTaken(state, holder, nowMs);
    const isDuplicate = claim === 'duplicate' || (claim === 'unique' && isInUse);
    // The source of an import has accepted each job that its queues have.
    if (isDuplicate && !(this.#isImported && isInQueue(state.queues, offset))) {
      state.skipped.add({ first: offset, last: offset });
      if (holder !== undefined) this.observer?.duplicate(offset, holder.offset);
      return;
    }
    if (claim === 'replace' && holder !== undefined && isUnfinished(state, holder)) {
      state.skipped.add({ first: holder.offset, last: holder.offset });
      replaced.push(holder.offset);
    }
    // The source of an import may have skipped the job already.
    if (state.skipped.has(offset)) return;
    const hasRoom = isInUse || job.isExempt || this.taken < namesMax;
    if (name !== undefined && !hasRoom) this.observer?.overflowed();
    if (holder !== undefined) this.#store(holder.offset, withoutName(state, holder));
    this.#add(job, hasRoom);
  }

  /**
   * Imported queues may be newer than the rows, and then show what became of a job that is admitted again.
   * @returns whether that decides its claim to the name.
   */
  #followImport(job: AdmittedJob): boolean {
    const { queues, table, skipped } = this.#state;
    const { offset, name, claim } = job;
    const holder = name && table.holderOf(name);
    if (holder === undefined || claim === 'release' || claim === 'duplicate') return false;
    const isSettled = queues.working.every((queue) => queue.isSettled(offset));
    // A duplicate stays one although the holder has finished since.
    if (claim === 'unique' && isSettled && queues.working.some((queue) => isDropped(queue, offset))) {
      skipped.add({ first: offset, last: offset });
      return true;
    }
    if (!isRedriven(queues, holder.offset) || (claim === 'unique' && !isSettled)) return false;
    // The holder may have been dead when this job came, so it is not replaced. It has taken a free name back since.
    if (!skipped.has(offset)) this.#add(job, !isSettled);
    return true;
  }

  /** Drops the waiting jobs that were replaced, and adds the missing rows. A later job keeps a name that it has. */
  #recover({ namesMax, jobs, disputed }: Extract<AdmissionCommand, { kind: 'recover' }>, nowMs: number): void {
    const state = this.#state;
    const replaced = disputed.filter((offset) => state.skipped.has(offset) && !isRedriven(state.queues, offset));
    for (const queue of state.queues.working) {
      const waiting = replaced.filter((offset) => queue.postponed.has(offset));
      this.#withdraw(queue, waiting, nowMs);
    }
    // A job that was redriven takes its name back.
    this.#sweep(disputed, [], nowMs);
    for (const job of jobs) {
      const { offset, name } = job;
      if (state.table.get(offset) !== undefined) continue;
      const holder = name && state.table.holderOf(name);
      const hasRoom = job.isExempt || this.taken < namesMax;
      const isFree = holder === undefined ? hasRoom : holder.offset < offset || !isTaken(state, holder, nowMs);
      const isWaiting = state.queues.working.some((queue) => queue.postponed.has(offset));
      this.#add(job, isWaiting && isFree);
      this.#review(state.table.get(offset), nowMs);
    }
  }

  #add({ offset, priority, policy, name, isNameKey, keepNameMs }: AdmittedJob, mayHoldName: boolean): void {
    if (priority === 0 && policy === undefined && name === undefined) return;
    const stage = name !== undefined && mayHoldName ? 'taken' : 'unfinished';
    this.#store(offset, { offset, priority, policy, name, isNameKey, keepNameMs, stage, untilMs: 0 });
  }

  /** Writes or deletes a row. A row that holds a name takes it from its previous holder. */
  #store(offset: number, row: OptionRow | undefined): void {
    const { table } = this.#state;
    const holder = row !== undefined && holdsName(row.stage) ? table.holderOf(row.name!) : undefined;
    if (holder !== undefined && holder.offset !== offset) this.#store(holder.offset, withoutName(this.#state, holder));
    if (row === undefined) table.delete(offset);
    else table.set(row);
  }

  /** Drops replaced jobs. A running one finishes its attempt, and the leader drops it afterward. */
  #withdraw(queue: Queue, offsets: readonly number[], nowMs: number): void {
    const undecided = offsets.filter((offset) => !queue.isDecided(offset));
    const isRunning = (offset: number): boolean => queue.open.get(offset)?.worker !== undefined;
    if (undecided.some(isRunning)) queue.replace(rangesOf(undecided.filter(isRunning)));
    const ranges = rangesOf(undecided.filter((offset) => !isRunning(offset)));
    if (ranges.length === 0) return;
    const dropped = this.observer?.dropping(queue.name, ranges);
    queue.skip(ranges, nowMs, true, { isReplaced: true });
    dropped?.();
  }

  /** Skips the duplicates, which get no history, and defers the jobs with a delay or a priority. */
  #schedule(queue: Queue, jobs: readonly AdmittedJob[], nowMs: number): void {
    const { skipped } = this.#state;
    const fresh = jobs.filter(({ offset }) => !queue.isDispatched(offset));
    const unwanted = fresh.map(({ offset }) => offset).filter((offset) => skipped.has(offset));
    if (unwanted.length > 0) queue.skip(rangesOf(unwanted), nowMs);
    const deferred = fresh.filter(({ offset, dueMs, priority }) => dueMs + priority > 0 && !skipped.has(offset));
    queue.defer(deferred);
    if (deferred.length > 0) this.observer?.deferred(queue.name, deferred);
  }

  #readmit(command: Extract<AdmissionCommand, { kind: 'readmit' }>, nowMs: number): void {
    const { queueId, queueName, before, namesMax, jobs: scanned } = command;
    const state = this.#state;
    const queue = state.queues.working.find(({ id, name }) => id === queueId && name === queueName);
    if (queue === undefined) return;
    for (const job of scanned) if (job.isNameKey) this.#restoreRedriven(queue, job, nowMs);
    const lag = this.#lags.get(queue.name);
    if (lag === undefined) return;
    const jobs = scanned.filter(({ offset }) => lag.from <= offset && offset < lag.before && !queue.isDecided(offset));
    for (const job of jobs) {
      if (job.claim === 'release') this.#enter(job, namesMax, [], nowMs);
      if (job.claim === 'release' || state.skipped.has(job.offset)) continue;
      const holder = job.name && state.table.holderOf(job.name);
      // The queue runs every job that has had the name, so the latest one is the last to finish.
      const isLatest = holder === undefined ? job.isExempt || this.taken < namesMax : holder.offset <= job.offset;
      this.#add(job, isLatest);
    }
    this.#schedule(queue, jobs, nowMs);
    if (before >= lag.before) this.#lags.delete(queue.name);
    else this.#lags.set(queue.name, { ...lag, from: Math.max(lag.from, before) });
  }

  /** A job that was dead when admission began has no row. Like any redriven job, it gets its name if that is free. */
  #restoreRedriven(queue: Queue, { offset, priority, policy, name, keepNameMs }: AdmittedJob, nowMs: number): void {
    if (queue.find(offset)?.copy === undefined || this.#state.table.get(offset) !== undefined) return;
    const row: OptionRow = { offset, priority, policy, name, isNameKey: true, keepNameMs, stage: 'dead', untilMs: 0 };
    this.#store(offset, reviewed(this.#state, row, nowMs));
  }

  #sweep(offsets: readonly number[], evicted: readonly number[], nowMs: number): void {
    const { table } = this.#state;
    for (const offset of [...offsets, ...evicted]) this.#review(table.get(offset), nowMs);
    for (const row of evicted.map((offset) => table.get(offset))) {
      if (row !== undefined && isFreeName(row.stage)) this.#store(row.offset, withoutName(this.#state, row));
    }
  }

  #review(row: OptionRow | undefined, nowMs: number): void {
    const current = row && reviewed(this.#state, row, nowMs);
    if (current !== row) this.#store(row!.offset, current);
  }

  /** The pages may have been exported at different times, so two rows may hold one name. The later job wins. */
  #import({ rows, skipped }: AdmittedPage): void {
    const { table } = this.#state;
    const toRelease = (row: OptionRow): OptionRow => ({ ...row, stage: 'unfinished', untilMs: 0 });
    for (const row of rows.filter(({ offset }) => offset < this.#below)) {
      const holder = holdsName(row.stage) ? table.holderOf(row.name!) : undefined;
      if (holder !== undefined && holder.offset < row.offset) table.set(toRelease(holder));
      table.set(holder !== undefined && holder.offset > row.offset ? toRelease(row) : row);
    }
    this.#state.skipped.addAll(skipped);
  }

  /** To be called after a command that may have finished, revived or forgotten jobs in these ranges. */
  changed(ranges: readonly OffsetRange[], nowMs: number): void {
    if (this.#isImported) return;
    const { table } = this.#state;
    let left = REVIEWED_MAX;
    for (const range of ranges) {
      const rows = table.rowsIn(range.first, range.last, left);
      // One review may change another row of the same name.
      for (const { offset } of rows) this.#review(table.get(offset), nowMs);
      left -= rows.length;
      if (left === 0) this.#markStale(range);
    }
  }

  /** Ends the `keepNameMs` of a job. The next review frees its name, unless a queue has yet to finish it. */
  stopKeeping(offset: number, nowMs: number): void {
    const { table } = this.#state;
    const row = table.get(offset);
    if (row === undefined || row.keepNameMs === 0) return;
    table.set({ ...row, keepNameMs: 0, untilMs: row.stage === 'kept' ? Math.min(row.untilMs, nowMs) : row.untilMs });
  }

  /** To be called before dead jobs are redriven. An operator wants them to run, even if they were replaced. */
  redriving(from: Queue, to: Queue, ranges: readonly OffsetRange[]): void {
    const { skipped } = this.#state;
    for (const range of ranges) for (const offset of from.dead.offsetsIn(range)) skipped.delete(offset);
    if (to.replaced.size > 0) to.replace([]);
  }

  /** To be called after a queue that runs jobs is opened. */
  opened({ name, next }: Queue): void {
    if (next < this.#below) this.#lags.set(name, { from: next, before: this.#below });
    // The first queue ends the jobs before its start.
    if (this.#state.queues.working.length === 1) this.#markStale(ALL);
  }

  closed(queue: string): void {
    this.#lags.delete(queue);
    this.#markStale(ALL);
  }

  trimmed(logStart: number): void {
    const state = this.#state;
    if (this.#secret === undefined || logStart <= state.logStart) return;
    this.#markStale({ first: state.logStart, last: logStart - 1 });
    state.logStart = logStart;
    this.#forgetSkippedBelow(logStart);
  }

  #markStale({ first, last }: OffsetRange): void {
    const stale = this.#stale ?? { first, last };
    this.#stale = { first: Math.min(first, stale.first), last: Math.max(last, stale.last) };
  }

  /** Captures the state, and returns its encoder. Undefined if admission is off. */
  freeze(): ((writer: ByteWriter) => Chunked<void>) | undefined {
    const [secret, below, isImported] = [this.#secret, this.#below, this.#isImported];
    if (secret === undefined) return undefined;
    const { logStart, keepsNames } = this.#state;
    const [encodeTable, skipped] = [this.#state.table.freeze(), this.#state.skipped.copy()];
    const lags = [...this.#lags];
    return function* encode(writer) {
      NAME_HASH.write(writer, secret);
      writer.u8((isImported ? IS_IMPORTED : 0) | (keepsNames ? KEEPS_NAMES : 0));
      for (const number of [below, logStart, lags.length]) writer.varint(number);
      for (const [queue, { from, before }] of lags) {
        writer.text(queue);
        for (const number of [from, before]) writer.varint(number);
      }
      yield* skipped.encode(writer, 0);
      yield* encodeTable(writer);
    };
  }

  /** Fills an empty instance. */
  *decode(reader: ByteReader): Chunked<void> {
    this.#secret = NAME_HASH.read(reader);
    const flags = reader.u8();
    this.#isImported = (flags & IS_IMPORTED) !== 0;
    this.#state.keepsNames = (flags & KEEPS_NAMES) !== 0;
    this.#below = reader.varint();
    this.#state.logStart = reader.varint();
    for (let left = reader.varint(); left > 0; left -= 1)
      this.#lags.set(reader.text(), { from: reader.varint(), before: reader.varint() });
    this.#state.skipped = yield* OffsetSet.decode(reader, 0);
    this.#state.table = yield* OptionTable.decode(reader);
  }
}

/** Whether a queue has the job as open, postponed or dead. */
function isInQueue({ working }: QueueSet, offset: number): boolean {
  return working.some((queue) => queue.find(offset) !== undefined || queue.dead.has(offset));
}

function isDropped({ dead, outcomes }: Queue, settled: number): boolean {
  return !dead.has(settled) && outcomes.stateOf(settled) === 'dropped';
}
