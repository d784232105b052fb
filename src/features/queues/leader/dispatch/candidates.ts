/**
 * The records that a queue could dispatch next: retries that are due, and new records in log order. This is the
 * leader's memory and only a hint, because applying a `take` command checks what is really free.
 *
 * Jobs with a priority above 0 wait in PriorityTiers instead, and precede all others. Next come the *unstarted* jobs,
 * which have had their turn in vain. They keep their place, so that prefetching does not change the order.
 */

import { type Due, DueQueue } from '../../../../base/due-queue.ts';
import { Fifo } from '../../../../base/fifo.ts';
import {
  isFree,
  type OffsetRange,
  type OpenRecord,
  offsetsOf,
  type ParkedJob,
  type Queue,
  type WantedRange,
} from '../../machine/index.ts';
import type { Block } from './blockers.ts';
import type { OffsetOfTime } from './due-order.ts';
import { PriorityTiers, type TierJob } from './priority-tiers.ts';

export type MayTake = (offset: number) => boolean;

export interface CandidatesParts {
  /** Yields to the event loop, because many queues may read at the same time. See onePerTick(). */
  nextTick(): Promise<void>;
  queue(): Queue | undefined;
  readonly offsetOfTime: OffsetOfTime;
  cachedAppendTimeOf(offset: number): number | undefined;
  /** Reports that there may be new candidates. `nonJobs` are markers and deleted records, which must be skipped. */
  found(nonJobs: readonly OffsetRange[]): void;
  /** Whether the partition admits job options. Without them, a delayed job is like a retry that holds no key. */
  readonly hasOptions?: () => boolean;
}

/** Decides whether a worker gets a job. If not, the caller is responsible for the job. */
export type IsWanted = (offset: number, record: OpenRecord) => boolean;

/** Where a job of an ordered queue has waited for its key: among the key's records, or in a tier. */
export type Origin = 'record' | 'deferred';

/** One page of the keys that have unfinished jobs. */
export interface KeyPage {
  /** Absent while the keys are unknown. */
  readonly keyHashes?: readonly number[] | undefined;
  /** Whether the page has a job that must claim its key before it starts. Its key is left out until it is due. */
  readonly hasDeferred?: true | undefined;
  /** The offset at which the next page starts. Absent on the last page. */
  readonly next?: number | undefined;
}

/** Postponed jobs are loaded only this long before they are due, because a million may be due next month. */
const WINDOW_MS = 10_000;
/** How many jobs are loaded or promoted between two yields. */
const JOBS_AT_ONCE = 2_000;

export class Candidates {
  protected readonly tiers: PriorityTiers;
  protected isEnded = false;
  readonly #parts: CandidatesParts;
  /** The retry that has the turn, but that the last caller could not take. There is at most one. */
  readonly #declined = new Fifo<number>();
  /** Retries that were left out of a response. They have not had their turn, so they go first. */
  readonly #leftOut = new Fifo<number>();
  /** Jobs without a tier that found no handler, or did not fit into a response. `order` is their offset. */
  readonly #unstarted = new DueQueue<Due>();
  /** The unstarted jobs with a priority that an earlier leader has left, youngest first, until they are loaded. */
  readonly #unloaded: number[] = [];
  /** Jobs that a worker has handed back or lost. */
  readonly #returned = new Fifo<number>();
  /** Jobs whose delay has ended. */
  readonly #due = new Fifo<number>();
  #favorsDue = false;
  /** Jobs that are not due yet. `order` is their offset. */
  readonly #delayed = new DueQueue<Due>();
  /** The lists above contain all postponed jobs that are due before this time. */
  #knownUntilMs = 0;
  /** Progress of the current load: the jobs below `offset` that are due before `untilMs` are in the lists. */
  #lookup: { readonly offset: number; readonly untilMs: number } | undefined;
  /** The new records below this offset have been chosen or dispatched. */
  #cursor = 0;
  /** Whether tier 0 has the next turn among the retries. */
  #favorsTier = false;
  /** Whether the first load may still find a job with a priority. */
  #mayMissUrgent: boolean;
  #isFiling = false;
  /** The time at which due jobs were last promoted. */
  #promotedMs = 0;
  /** The time up to which jobs in the tiers count as due. */
  #filedMs = 0;

  constructor(parts: CandidatesParts) {
    this.#parts = parts;
    this.tiers = new PriorityTiers({
      keyOf: (offset) => this.turnKeyOf(offset),
      holdsKey: (offset) => this.holdsKey(offset),
      isCurrent: (offset, priority) => this.isInTier(offset, priority),
      mayStart: (offset, keyHash) => this.mayStart(offset, keyHash),
    });
    const queue = parts.queue();
    this.#mayMissUrgent = parts.hasOptions?.() === true || queue?.hasStandings === true;
    for (const [offset, record] of queue?.open ?? []) {
      if (record.worker !== undefined) continue;
      const tier = queue?.priorityOf(offset) || undefined;
      if (isUnstarted(record)) {
        if (tier === undefined) this.#unstarted.push({ dueMs: 0, order: offset });
        else this.#unloaded.push(offset);
      } else if (tier !== undefined && record.dueMs === 0) this.tiers.putBack(offset, tier);
      else this.#addDelayed(offset, record.dueMs, tier);
    }
    this.#unloaded.sort((a, b) => b - a);
  }

  /** Adds a job that needs another delivery, or that was chosen but not leased. */
  add(offset: number, dueMs = 0): void {
    this.#place(offset, dueMs);
  }

  /** Adds a job that has had its turn without starting, in front of the others of its priority. */
  addUnstarted(offset: number): void {
    if (!this.putBackInTier(offset)) this.#unstarted.push({ dueMs: 0, order: offset });
  }

  /** What a leased job was before, if it can be that again without holding its key. See the settlement `unlease`. */
  originOf(_offset: number): Origin | undefined {
    return undefined;
  }

  /** The highest priority of the jobs that may be waiting for a slot of this job's key, or 0. */
  priorityBehind(_offset: number): number {
    return 0;
  }

  /** Adds a job that was redriven, or whose delay was ended early. */
  addReopened(offset: number): void {
    this.add(offset);
  }

  #place(offset: number, dueMs: number): void {
    if (this.isParkedRecord(offset)) return;
    const queue = this.#parts.queue();
    const { offset: seen = 0, untilMs = 0 } = this.#lookup ?? {};
    const knownUntilMs = offset < seen ? untilMs : this.#knownUntilMs;
    if (dueMs >= knownUntilMs && queue?.postponed.has(offset) === true) return;
    const tier = this.tierOf(offset);
    if (dueMs !== 0) this.#addDelayed(offset, dueMs, tier);
    else if (tier === undefined) this.#returned.push(offset);
    // An open job was returned or lost, and keeps its place.
    else if (queue?.open.has(offset) === true) this.tiers.putBack(offset, tier);
    else this.tiers.arrivalsOf(tier).add(offset, this.#dueSinceOf(offset));
  }

  /** 0 if only the log on disk knows it. */
  #dueSinceOf(offset: number): number {
    const { dueMs, readyMs } = this.#parts.queue()?.find(offset) ?? {};
    return dueMs || readyMs || (this.#parts.cachedAppendTimeOf(offset) ?? 0);
  }

  #addDelayed(offset: number, dueMs: number, tier: number | undefined): void {
    if (tier === undefined) this.#delayed.push({ dueMs, order: offset });
    else this.tiers.arrivalsOf(tier).addDelayed(offset, dueMs);
  }

  /** Whether the job is parked, and waits among the new records of its key. Otherwise it is like a due retry. */
  protected isParkedRecord(_offset: number): boolean {
    return false;
  }

  /** Whether a due job waits for a postponed job of its key. */
  isBehindPostponed(_offset: number): boolean {
    return false;
  }

  /** The first undispatched jobs below an offset, up to one that does not wait for a postponed job of its key. */
  parkable(_before: number, _max: number): readonly ParkedJob[] {
    return [];
  }

  /** The priority of the tier in which a job waits. Undefined if it waits in the lists of this class. */
  protected tierOf(offset: number): number | undefined {
    const queue = this.#parts.queue();
    return (queue?.isDispatched(offset) === true && queue.priorityOf(offset)) || undefined;
  }

  /** Puts a chosen job back in front of its tier. @returns false if it has no tier. */
  protected putBackInTier(offset: number): boolean {
    const tier = this.tierOf(offset);
    if (tier !== undefined) this.tiers.putBack(offset, tier);
    return tier !== undefined;
  }

  /** See TierParts.isCurrent(). A job that belongs elsewhere by now is moved there. */
  protected isInTier(offset: number, priority: number): boolean {
    const record = this.#parts.queue()?.find(offset);
    if (record === undefined || !isFree(record)) return false;
    const isDue = record.dueMs <= this.#filedMs;
    if (isDue && this.tierOf(offset) === priority) return true;
    this.#place(offset, isDue ? 0 : record.dueMs);
    return false;
  }

  /** See TierParts.keyOf(). */
  protected turnKeyOf(_offset: number): number {
    return 0;
  }

  protected holdsKey(_offset: number): boolean {
    return false;
  }

  protected mayStart(_offset: number, _keyHash: number): boolean {
    return true;
  }

  /** How many records of a key may be leased at the same time. */
  protected get concurrency(): number {
    return Number.MAX_SAFE_INTEGER;
  }

  /** Whether the keys of the due jobs are known. */
  protected get hasKeys(): boolean {
    return true;
  }

  /** The next job with a priority above 0, or else an unstarted one. While that is unknown, no other job may start. */
  nextUrgent(): TierJob | 'unknown' | undefined {
    return this.#mayMissUrgent ? 'unknown' : (this.tiers.next(1) ?? this.#nextUnstarted());
  }

  #nextUnstarted(): TierJob | undefined {
    const queue = this.#parts.queue();
    while (queue !== undefined && this.hasKeys && this.#unstarted.first !== undefined) {
      const offset = this.#unstarted.first.order;
      const record = queue.find(offset);
      const isWaiting = record === undefined ? !queue.isDispatched(offset) : isFree(record);
      const isDue = isWaiting && (record?.dueMs ?? 0) <= this.#promotedMs;
      if (isDue && !this.isKeyBlocked(offset)) return { offset, priority: 0, take: () => this.#unstarted.pop() };
      this.#unstarted.pop();
      if (isDue) this.addDue(offset);
      else if (isWaiting) this.#place(offset, record!.dueMs);
    }
    return undefined;
  }

  /** Takes the job that nextUrgent() has just found. @returns whether it is chosen. */
  takeUrgent(job: TierJob, isWanted: IsWanted): boolean {
    job.take();
    const record = this.#parts.queue()!.find(job.offset);
    return record === undefined || isWanted(job.offset, record);
  }

  /** When the next retry is due, in ms since the epoch. */
  get nextDueMs(): number | undefined {
    if (this.freeCount > 0) return 0;
    const dueMs = this.#delayed.first?.dueMs;
    if (this.tiers.isUnused) return dueMs;
    const firstMs = Math.min(dueMs ?? Number.POSITIVE_INFINITY, this.tiers.nextDueMs);
    return Number.isFinite(firstMs) ? firstMs : undefined;
  }

  /** Reads ahead in the log. @returns a promise if the caller should wait for more candidates. */
  readAhead(): Promise<void> | undefined {
    return undefined;
  }

  /** Whether a job can be dispatched. */
  has(tail: number, nowMs: number, isFull: boolean): boolean {
    return this.isDue(nowMs) || (!isFull && this.#from() < tail);
  }

  /** The number of candidates, without the jobs that are not due yet. */
  count(tail: number, nowMs: number): number {
    return this.countDue(nowMs) + this.countNew(tail);
  }

  /** The number of records below `tail` that takeNew() has not reached in log order. */
  countNew(tail: number): number {
    return Math.max(0, tail - this.#from());
  }

  protected isDue(nowMs: number): boolean {
    const { nextDueMs } = this;
    return nextDueMs !== undefined && nextDueMs <= nowMs;
  }

  /** The number of due retries. It is too low if many have become due at once. */
  protected countDue(nowMs: number): number {
    this.#promoteDue(nowMs);
    this.#file(nowMs);
    return this.freeCount;
  }

  protected get freeCount(): number {
    const listed = this.#declined.length + this.#leftOut.length + this.#unstarted.length + this.#returned.length;
    return listed + this.dueCount + this.tiers.count(this.concurrency);
  }

  protected get declined(): number | undefined {
    return this.#declined.peek();
  }

  protected addLeftOut(offset: number): void {
    if (!this.putBackInTier(offset)) this.#leftOut.push(offset);
  }

  protected get dueCount(): number {
    return this.#due.length;
  }

  protected addDue(offset: number): void {
    this.#due.push(offset);
  }

  protected takeDue(): number | undefined {
    return this.#due.shift();
  }

  /** Whether other jobs of its key must be settled first. */
  protected isKeyBlocked(_offset: number): boolean {
    return false;
  }

  /** Alternates between the two lists, so that a returned job does not wait behind a large backlog of due ones. */
  #takeFree(): number | undefined {
    const leftOut = this.#takeUnblocked(this.#declined) ?? this.#takeUnblocked(this.#leftOut);
    if (leftOut !== undefined) return leftOut;
    const due = this.#favorsDue ? this.takeDue() : undefined;
    const returned = due === undefined ? this.#takeUnblocked(this.#returned) : undefined;
    const offset = due ?? returned ?? this.takeDue();
    if (offset !== undefined) this.#favorsDue = returned !== undefined;
    return offset;
  }

  #takeUnblocked(jobs: Fifo<number>): number | undefined {
    for (let offset = jobs.shift(); offset !== undefined; offset = jobs.shift()) {
      if (!this.isKeyBlocked(offset)) return offset;
      this.addDue(offset);
    }
    return undefined;
  }

  /** Whether promoting more due jobs would use too much memory. */
  protected get isAtCapacity(): boolean {
    return false;
  }

  /**
   * Takes the next job that needs another delivery.
   * @param mayTake A job for which this is false keeps its turn, and is not passed over.
   * @returns undefined if none was found within JOBS_AT_ONCE entries.
   */
  takeRetry(nowMs: number, isWanted: IsWanted, mayTake?: MayTake): number | undefined {
    for (let left = JOBS_AT_ONCE; left > 0; left -= 1) {
      const tiered = this.#favorsTier ? this.#takeFromTiers(mayTake) : undefined;
      const free = tiered === undefined ? this.#takeFree() : undefined;
      const offset = tiered ?? free ?? this.#takeFromTiers(mayTake);
      if (offset === undefined) return undefined;
      const favoredTier = this.#favorsTier;
      this.#favorsTier = free !== undefined;
      const queue = this.#parts.queue();
      const record = queue?.find(offset);
      if (record === undefined ? queue?.isDispatched(offset) !== false : !isFree(record)) continue;
      // It was postponed meanwhile.
      if (record !== undefined && record.dueMs > nowMs) this.add(offset, record.dueMs);
      else if (free !== undefined && this.tierOf(offset) !== undefined) this.#place(offset, 0);
      else if (free !== undefined && mayTake?.(offset) === false) {
        this.#favorsTier = favoredTier;
        this.#declined.push(offset);
        return undefined;
      } else if (record === undefined || isWanted(offset, record)) return offset;
    }
    return undefined;
  }

  #takeFromTiers(mayTake: MayTake | undefined): number | undefined {
    const job = this.tiers.next(0);
    if (job === undefined || job === 'unknown' || mayTake?.(job.offset) === false) return undefined;
    job.take();
    return job.offset;
  }

  /**
   * Chooses a job that the caller of takeRetry() had set aside.
   * @returns false if its key is blocked by now, in which case the job is a candidate again.
   */
  tryChoose(_offset: number): boolean {
    return true;
  }

  /** Refunds the slot of the per-key rate that a leased job has used. */
  refund(_offset: number): void {}

  /** Takes up to `max` new records. @param mayTake It stops at the first record for which this is false. */
  takeNew(max: number, tail: number, mayTake?: MayTake): readonly WantedRange[] {
    const ranges: { first: number; last: number; keyHash: 0; after: -1 }[] = [];
    const { ahead } = this.#parts.queue() ?? {};
    const next = (offset: number): number => ahead?.nextOutside(offset) ?? offset;
    let offset = next(this.#from());
    for (let left = max; left > 0 && offset < tail; left -= 1, offset = next(offset + 1)) {
      if (mayTake?.(offset) === false) break;
      const range = ranges.at(-1);
      if (range?.last === offset - 1) range.last = offset;
      else ranges.push({ first: offset, last: offset, keyHash: 0, after: -1 });
    }
    this.#cursor = offset;
    return ranges;
  }

  /** Undoes takeNew() from an offset on. */
  rewind(offset: number): void {
    this.#cursor = Math.min(this.#cursor, offset);
  }

  /** Reports which of the taken records were leased. The others become candidates again. */
  finishDispatch(ranges: readonly WantedRange[], isDispatched: (offset: number) => boolean): void {
    const offsets = offsetsOf(ranges);
    // If nothing was leased, a record may be unreadable, and must not stay ahead of the others.
    const isAnyLeased = offsets.some(isDispatched);
    for (const offset of offsets) {
      if (isDispatched(offset)) continue;
      if (isAnyLeased) this.addUnstarted(offset);
      else if (!this.putBackInTier(offset)) this.add(offset);
    }
  }

  /** To be called before records are settled. @returns a function to call afterward. */
  settling(_ranges: readonly OffsetRange[]): () => void {
    return () => undefined;
  }

  /**
   * Counts a job that is no longer in the state toward the limit of its key.
   * @returns a function that ends this, or undefined if the job is known to have no key.
   */
  reserveKey(_offset: number, _storedKeyHash: number): (() => void) | undefined {
    // The job stays in the state while it runs, because the queue may become ordered.
    return () => undefined;
  }

  /** Whether no job may start, because a removed job with an unknown key may still be running. */
  get holdsAll(): boolean {
    return false;
  }

  /** Reports the key of a chosen retry that has none in the state. @returns whether the job may be leased now. */
  bindKey(_offset: number, _keyHash: number): boolean {
    return true;
  }

  /** The keys of the jobs in [from, before) that a later job of their key must wait for. */
  unfinishedKeys(_from: number, _before: number): KeyPage {
    return {};
  }

  /** Whether a job of the key has started and is not settled, or that is unknown. */
  isKeyBusy(_keyHash: number): boolean {
    return false;
  }

  /** Reports that the due jobs of these keys may have become free. */
  wakeKeys(keyHashes: readonly number[]): void {
    for (const keyHash of keyHashes) this.tiers.wake(keyHash);
  }

  /** Whether so many jobs are open that no new one may be dispatched. */
  isOpenFull(limit: number): boolean {
    return (this.#parts.queue()?.open.size ?? 0) >= limit;
  }

  /** The fraction of the read-ahead index that is in use. */
  get readAheadUsed(): number {
    return 0;
  }

  /** Why waiting jobs are not found, for operators. */
  get blockedReason(): string | undefined {
    return undefined;
  }

  /** The key rule that holds back a waiting job. It is unknown until the leader has read ahead to the job. */
  blockOf(_offset: number, _queue: Queue): Block | undefined {
    return undefined;
  }

  /** Stops background work. */
  end(): void {
    this.isEnded = true;
  }

  /** To be called at the start and every TICK_MS. @param _mayBeUnblocked Any key may have become free. */
  tick(_mayBeUnblocked: boolean, nowMs: number): void {
    this.#filedMs = nowMs;
    if (this.#lookup === undefined && nowMs + WINDOW_MS / 2 >= this.#knownUntilMs) void this.#lookUp(nowMs + WINDOW_MS);
    this.#file(nowMs);
  }

  #file(nowMs: number): void {
    this.#filedMs = nowMs;
    // Filing fixes the order, so it waits for the whole first load.
    if (this.tiers.isUnused || !this.hasKeys || this.#mayMissUrgent) return;
    this.tiers.file(nowMs);
    if (!this.#isFiling && this.tiers.isFiling) void this.#fileRest();
  }

  /** Lower priorities wait until the due jobs are filed, so that must not depend on how often workers ask. */
  async #fileRest(): Promise<void> {
    this.#isFiling = true;
    while (this.tiers.isFiling && !this.isEnded) {
      await this.tiers.locate(this.#parts.offsetOfTime);
      await this.#parts.nextTick();
      this.tiers.file(this.#filedMs);
      this.#parts.found([]);
    }
    this.#isFiling = false;
  }

  /** Loads the postponed jobs that are due soon. It yields, because a million may be due at once. */
  async #lookUp(untilMs: number): Promise<void> {
    let next: number | undefined = this.#lookUpSome(0, untilMs);
    while (next !== undefined) {
      this.#lookup = { offset: next, untilMs };
      await this.#parts.nextTick();
      // An import restarts its queue for each request.
      if (this.isEnded) return;
      next = this.#lookUpSome(next, untilMs);
      this.#parts.found([]);
    }
    this.#lookup = undefined;
    this.#knownUntilMs = untilMs;
    this.#mayMissUrgent = false;
    this.#file(this.#filedMs);
  }

  /** @returns the offset at which to continue, or undefined at the end. */
  #lookUpSome(from: number, untilMs: number): number | undefined {
    let left = JOBS_AT_ONCE;
    const rows = this.#parts.queue()?.postponed.within(this.#knownUntilMs, untilMs, from) ?? [];
    for (const { offset, timeMs, readyMs = 0 } of rows) {
      if (left === 0) return offset;
      left -= 1;
      if (timeMs === 0 && this.isParkedRecord(offset)) continue;
      const tier = this.tierOf(offset);
      this.#loadUnstarted(offset);
      if (tier !== undefined && timeMs === 0) this.tiers.arrivalsOf(tier).add(offset, readyMs);
      else this.#addDelayed(offset, timeMs, tier);
    }
    this.#loadUnstarted(Number.POSITIVE_INFINITY);
    return undefined;
  }

  #loadUnstarted(before: number): void {
    while ((this.#unloaded.at(-1) ?? before) < before) {
      const offset = this.#unloaded.pop()!;
      const tier = this.tierOf(offset);
      if (tier !== undefined) this.tiers.arrivalsOf(tier).add(offset, this.#parts.queue()?.find(offset)?.readyMs ?? 0);
    }
  }

  #from(): number {
    return Math.max(this.#cursor, this.#parts.queue()?.next ?? 0);
  }

  /** Moves the jobs whose delay has ended to the list of due jobs. */
  #promoteDue(nowMs: number): void {
    this.#promotedMs = nowMs;
    for (let left = JOBS_AT_ONCE; left > 0 && !this.isAtCapacity; left -= 1) {
      const { first } = this.#delayed;
      if (first === undefined || first.dueMs > nowMs) return;
      this.#delayed.pop();
      this.addDue(first.order);
    }
  }
}

/** Whether an open job is free and due, and no delivery of it has counted. That is all a new leader can know. */
export function isUnstarted(record: OpenRecord): boolean {
  return isFree(record) && record.deliveries + record.losses + record.dueMs === 0;
}
