/**
 * Applies the names and delays of enqueued jobs to one queue. Both are in the records, so a leader that dies before its
 * commands commit loses nothing: the next one reads the undispatched records again.
 *
 * Safety rests on admit(), which precedes every lease. The other methods only apply the marks earlier, so that a
 * replaced job does not hold back its successor or retention. A `replace` command follows the successor in the log, and
 * cannot commit without it.
 */

import { wait } from '../../../../base/waits.ts';
import type { CatalogTopic } from '../../../../machines/index.ts';
import { crc32c } from '../../../../partition/index.ts';
import {
  type DecodedRecord,
  JOB_HEADER,
  type JobMark,
  jobMarkIn,
  LATER_MS_MAX,
  LogError,
  markerOf,
  OPTIONS_HEADER,
  optionsIn,
  readBatchHeader,
  recordsOfJobs,
} from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import { keyHashOf } from '../../key-hash.ts';
import { KEY_READ_BYTES } from '../../leader/keys/record-keys.ts';
import { mayHaveOptions } from '../../leader/options/scanned-jobs.ts';
import type { QueueLog, QueuePartition } from '../../leader/queue-log.ts';
import { countOf, isFree, type OffsetRange, rangesOf } from '../../machine/index.ts';
import { mayImport } from '../../settings/settings.ts';
import { indexedReads, jobsNamed } from './name-index.ts';

export interface MarkedJob extends JobMark {
  readonly offset: number;
  readonly key: Uint8Array | undefined;
  /** The scanner decides whether such a job replaces earlier ones, or is a duplicate. */
  readonly hasOptions: boolean;
}

export interface MarkedJobsParts {
  drop(ranges: readonly OffsetRange[]): Promise<void>;
  onDeferred(offset: number, dueMs: number): void;
}

/** The number of jobs in one command. */
const JOBS_AT_ONCE = 2_000;
/** Bounds a due time that a producer wrote into the header itself. The extra day allows for clock skew. */
const DELAY_MS_MAX = LATER_MS_MAX + 86_400_000;
/** How long a request waits for the marks of a backlog. They continue to be applied afterward. */
const CATCH_UP_MS = 500;
const HEADER_BYTES = Buffer.from(JOB_HEADER);

export class MarkedJobs {
  readonly #context: QueueContext;
  readonly #queue: QueuePartition;
  readonly #log: QueueLog;
  readonly #parts: MarkedJobsParts;
  readonly #dropping = new Set<number>();
  /** The marks of the records below this offset are applied. */
  #appliedBelow = 0;
  /** The offset up to which catchUp() reads. */
  #wantedBelow = 0;
  #isCatchingUp = false;
  /** The requests in catchUp(): the function that ends each wait, and the offset that it needs. */
  readonly #waiters = new Map<() => void, number>();

  constructor(context: QueueContext, queue: QueuePartition, log: QueueLog, parts: MarkedJobsParts) {
    this.#context = context;
    this.#queue = queue;
    this.#log = log;
    this.#parts = parts;
  }

  /** Whether the topic can have marked records. After a switch to streams, the queue gets its key rules only later. */
  get isActive(): boolean {
    const topic = this.#topic;
    return (topic?.streams ?? topic?.wasSwitched) === true;
  }

  /** Whether marks may be applied before a worker asks. */
  get isEager(): boolean {
    return this.isActive && !this.mayImport;
  }

  get mayImport(): boolean {
    return mayImport(this.#topic, this.#log.settings);
  }

  get #topic(): CatalogTopic | undefined {
    return this.#context.host.catalog.topicById(this.#queue.topicId);
  }

  /** Applies the marks of records that are read ahead. @returns false if they must be read again. */
  screen(batches: readonly Uint8Array[]): Promise<boolean> {
    return this.#screen(batches, this.isEager);
  }

  async #screen(batches: readonly Uint8Array[], mayApply: boolean): Promise<boolean> {
    const jobs = markedIn(batches).filter(({ offset }) => this.#log.state?.isDispatched(offset) === false);
    if (jobs.length > 0 && !(mayApply && (await this.#tryApply(jobs, true)))) return false;
    for (const { baseOffset, lastOffsetDelta } of batches.map((batch) => readBatchHeader(batch))) {
      if (baseOffset <= this.appliedBelow)
        this.#appliedBelow = Math.max(this.#appliedBelow, baseOffset + lastOffsetDelta + 1);
    }
    return true;
  }

  /** The first undispatched record whose mark may not be applied, so that its state is uncertain. */
  get appliedBelow(): number {
    const { earliest, tail } = this.#queue.log.reads;
    const { state } = this.#log;
    if (state === undefined || !this.isActive) return tail;
    return state.ahead.nextOutside(Math.max(this.#appliedBelow, state.next, earliest));
  }

  /**
   * Applies the marks of all records that exist now, however far the read-ahead has got. Resolves when that is done or
   * has failed, or after CATCH_UP_MS.
   * @param isForced Whether to do so even if the queue may be importing, because an operator is about to change jobs.
   */
  catchUp(isForced = false): Promise<void> | undefined {
    const { tail } = this.#queue.log.reads;
    if (this.appliedBelow >= tail || !(isForced || this.isEager)) return undefined;
    this.#wantedBelow = tail;
    const caughtUp = wait(this.#context.env.timers, CATCH_UP_MS, (wake) => {
      this.#waiters.set(wake, tail);
      return () => this.#waiters.delete(wake);
    });
    if (!this.#isCatchingUp) this.#log.inBackground(this.#applyWanted());
    return caughtUp;
  }

  async #applyWanted(): Promise<void> {
    this.#isCatchingUp = true;
    try {
      while (!this.#log.isEnded && this.appliedBelow < this.#wantedBelow) {
        const outcome = await this.#queue.log.reads.read(this.appliedBelow, KEY_READ_BYTES);
        if (outcome.kind !== 'batches' || !(await this.#screen(outcome.batches, true))) return;
        this.#appliedBelow = Math.max(this.#appliedBelow, outcome.nextOffset);
        for (const [wake, offset] of this.#waiters) if (offset <= this.appliedBelow) wake();
        if (this.appliedBelow < this.#wantedBelow) await this.#context.nextTick();
      }
    } finally {
      this.#isCatchingUp = false;
      for (const wake of this.#waiters.keys()) wake();
    }
  }

  /**
   * Applies the mark of one job for an operator, because the read-ahead may not have reached it.
   * @param isForced See catchUp().
   * @returns false if the job may have a mark that is not applied.
   */
  async examine(offset: number, isForced = false): Promise<boolean> {
    const { reads } = this.#queue.log;
    if (!this.isActive || this.#log.state?.isSettled(offset) !== false || offset >= reads.tail) return true;
    if (!(isForced || this.isEager)) return false;
    const outcome = await reads.read(offset, 1);
    const marked = outcome.kind === 'batches' ? markedIn(outcome.batches) : undefined;
    const isApplied =
      marked !== undefined &&
      (await this.#tryApply(
        marked.filter((job) => job.offset === offset),
        true,
      ));
    return isApplied || offset < this.appliedBelow || this.#log.state?.isDispatched(offset) === true;
  }

  /** Whether a `take` command may ask for these records. Applying that command leaves out the replaced ones. */
  async admit(batches: readonly Uint8Array[]): Promise<boolean> {
    const jobs = markedIn(batches);
    if (!(await this.#tryApply(jobs, false)) || !(await this.#tryDropRemoved(batches))) return false;
    const nowMs = this.#context.env.clock.nowMs();
    return jobs.every(({ offset }) => (this.#log.state?.find(offset)?.dueMs ?? 0) <= nowMs);
  }

  /**
   * Drops a job with a stream name now, if admit() would drop it before its lease.
   * @throws LogError if its stream cannot be checked now.
   */
  async dropIfReplaced(offset: number, name: Uint8Array): Promise<void> {
    const replaced = await this.#findReplaced(
      [{ offset, key: name, isNamed: true, dueMs: 0, hasOptions: false }],
      false,
    );
    await this.#replace(replaced);
    const record = this.#log.state?.find(offset);
    // The drop of another caller may still be in flight.
    if (replaced.has(offset) && record !== undefined && isFree(record)) await this.#parts.drop(rangesOf([offset]));
  }

  /** Drops replaced jobs whose redrive has just been proposed. The commands are proposed synchronously. */
  async dropRedriven(offsets: readonly number[]): Promise<void> {
    const ranges = rangesOf(offsets.filter((offset) => this.#log.state?.isSettled(offset) === true));
    if (ranges.length === 0) return;
    const replacing = this.#log.propose({ kind: 'replace', queue: this.#queue.name, ranges });
    await Promise.all([replacing, this.#parts.drop(ranges)]);
    this.#context.metrics.add('logdrive_queue_settled_total', countOf(ranges), { how: 'cancel' });
  }

  /** Drops the replaced jobs that are not running. None of them can be leased before the command is applied. */
  async dropReplaced(): Promise<void> {
    const { state } = this.#log;
    if (state === undefined) return;
    const isIdle = (offset: number): boolean => {
      const record = state.find(offset);
      return record === undefined ? !state.isDispatched(offset) : isFree(record);
    };
    const offsets = [...state.replaced].filter((offset) => isIdle(offset) && !this.#dropping.has(offset));
    if (offsets.length === 0) return;
    for (const offset of offsets) this.#dropping.add(offset);
    try {
      await this.#parts.drop(rangesOf(offsets));
      this.#context.metrics.add('logdrive_queue_settled_total', offsets.length, { how: 'cancel' });
    } finally {
      for (const offset of offsets) this.#dropping.delete(offset);
    }
  }

  /**
   * Drops the jobs that are parked or that the scanner has deferred, if a marker has removed them from their stream.
   * The read-ahead applies markers only to the records in its index.
   * @returns false if the streams cannot be checked now.
   */
  async #tryDropRemoved(batches: readonly Uint8Array[]): Promise<boolean> {
    const { state } = this.#log;
    const { machine, partition } = this.#queue;
    const topic = this.#topic;
    if (state === undefined || topic?.streams !== true || state.postponed.size === 0) return true;
    const records = batches.flatMap((batch) => {
      const isAdmitted = machine.admitted.isOn && mayHaveOptions(batch, false);
      const { records: all } = recordsOfJobs(batch);
      return all.filter(({ offset }) => state.isParked(offset) || (isAdmitted && state.isDeferred(offset)));
    });
    const removed = new Set<number>();
    try {
      for (const { offset, key } of records) {
        if (key === undefined) continue;
        const reads = indexedReads(this.#context, topic.partitions[partition]!.groupId);
        if (await reads.isRemoved(key, offset, reads.tail)) removed.add(offset);
      }
      await this.#replace(removed);
      return true;
    } catch (error) {
      if (!LogError.is(error)) throw error;
      this.#context.env.logger.debug({ err: error }, 'the streams of deferred jobs cannot be checked; retrying');
      return false;
    }
  }

  /** A failure is not thrown, because the request of a worker must still renew its leases. */
  async #tryApply(jobs: readonly MarkedJob[], withPredecessors: boolean): Promise<boolean> {
    try {
      if (jobs.length === 0) return true;
      // The predecessors go first, because the next leader does not read a deferred record ahead.
      await this.#replace(await this.#findReplaced(jobs, withPredecessors));
      await this.#defer(jobs);
      return true;
    } catch (error) {
      if (!LogError.is(error)) throw error;
      this.#context.env.logger.debug({ err: error }, 'named or delayed jobs cannot be checked; retrying');
      return false;
    }
  }

  /** @param jobs In log order, so the first job of a name covers the later ones. */
  async #findReplaced(jobs: readonly MarkedJob[], withPredecessors: boolean): Promise<ReadonlySet<number>> {
    const groupId = this.#topic?.partitions[this.#queue.partition]?.groupId;
    if (groupId === undefined) throw new LogError('NOT_LEADER');
    const { machine } = this.#queue;
    const replaced = new Set<number>();
    for (const { offset, key, isNamed, hasOptions } of jobs) {
      if (!isNamed || key === undefined || replaced.has(offset)) continue;
      const reads = indexedReads(this.#context, groupId);
      const row = reads.streamRow(key);
      if (row === undefined) continue;
      // The record tells whether a later job replaces, because a released call does not wait for the scanner.
      const isWanted = (other: DecodedRecord): boolean =>
        other.offset <= offset || optionsIn(other, this.#queue.topic, crc32c)?.replace !== false;
      const isRedriven = (): boolean => this.#log.state?.find(offset)?.copy !== undefined;
      // The stream index has forgotten a carried job, so the row may describe only later records.
      const isCarried = offset < reads.earliest && machine.carried.has(offset);
      if (isCarried && !(await reads.isRemoved(key, offset, reads.tail))) {
        const later = await jobsNamed(this.#context, reads, key, { from: offset + 1, isWanted }).next();
        if (later.done !== true && !isRedriven()) replaced.add(offset);
        continue;
      }
      // A job that was deleted or trimmed from its stream has lost its name too.
      if (row.isDeleted || offset < Math.max(row.first, reads.earliestOf(key))) {
        // A dead job does not keep its stream from expiring, and a redrive must still run it.
        if (!isRedriven()) replaced.add(offset);
        continue;
      }
      const firstUnsettled = this.#log.state?.firstUnsettled ?? 0;
      const from = withPredecessors && !hasOptions ? Math.max(row.first, firstUnsettled) : offset;
      if (from >= row.last) continue;
      let isNewest = true;
      for await (const other of jobsNamed(this.#context, reads, key, { from, isWanted })) {
        if (!isNewest) replaced.add(other);
        isNewest = false;
        // That job has replaced the earlier ones when it was read.
        if (other < offset && this.#log.state?.isDispatched(other) !== false) break;
      }
    }
    return replaced;
  }

  async #replace(found: ReadonlySet<number>): Promise<void> {
    const offsets = [...found].filter((offset) => this.#log.state?.isSettled(offset) === false).sort((a, b) => a - b);
    for (let at = 0; at < offsets.length; at += JOBS_AT_ONCE) {
      const added = offsets.slice(at, at + JOBS_AT_ONCE).filter((offset) => !this.#log.state?.replaced.has(offset));
      if (added.length > 0)
        await this.#log.propose({ kind: 'replace', queue: this.#queue.name, ranges: rangesOf(added) });
      await this.dropReplaced();
    }
  }

  async #defer(marked: readonly MarkedJob[]): Promise<void> {
    const nowMs = Math.floor(this.#context.env.clock.nowMs());
    const early = marked.filter(
      ({ offset, dueMs }) => dueMs > nowMs && this.#log.state?.isDispatched(offset) === false,
    );
    for (let at = 0; at < early.length; at += JOBS_AT_ONCE) {
      const jobs = early.slice(at, at + JOBS_AT_ONCE).map(({ offset, dueMs, key }) => {
        return { offset, dueMs: Math.min(dueMs, nowMs + DELAY_MS_MAX), keyHash: keyHashOf(key) };
      });
      await this.#log.propose({ kind: 'defer', queue: this.#queue.name, jobs });
      for (const { offset, dueMs } of jobs) this.#parts.onDeferred(offset, dueMs);
    }
  }
}

/** Only the batches that contain the name of the header are decoded. */
export function markedIn(batches: readonly Uint8Array[]): readonly MarkedJob[] {
  return batches
    .filter((batch) => Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength).includes(HEADER_BYTES))
    .flatMap((batch) => recordsOfJobs(batch).records)
    .flatMap((record) => {
      const mark = markerOf(record) === undefined ? jobMarkIn(record.headers) : undefined;
      if (mark === undefined) return [];
      const hasOptions = record.headers.some(({ key }) => key === OPTIONS_HEADER);
      return [{ ...mark, offset: record.offset, key: record.key, hasOptions }];
    });
}
