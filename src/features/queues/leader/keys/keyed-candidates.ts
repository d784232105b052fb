/**
 * The records that a queue could dispatch next when it must know their keys. It serves the keys of its
 * ReadAheadIndex round robin. All of this is the leader's memory: a new leader reads the log again from the first
 * undispatched record, and dispatches what it has found so far.
 *
 * With ordering, the next record of a key is dispatched when the previous one is settled. With a concurrency limit, it
 * is dispatched while fewer records of its key are leased. Applying a `take` command checks both again.
 *
 * A job with a delay or a priority is outside the order of its key until it is due. It then waits in a tier, even with
 * priority 0. It follows the job that has the key, and precedes the key's records. Once it is chosen, it has the key
 * like any other job, and the next leader inherits it. So a job that is not due needs no memory here.
 *
 * A record that waits behind a postponed job may be *parked*, so that retention passes it. It keeps its place in the
 * index, and the next leader indexes the parked jobs before it reads the log.
 */
import { firstWhere } from '../../../../base/binary-search.ts';
import { Fifo } from '../../../../base/fifo.ts';
import type { JobBlocker } from '../../../../protocol/index.ts';
import {
  countOf,
  type OffsetRange,
  type OpenRecord,
  type ParkedJob,
  type Queue,
  type WantedRange,
} from '../../machine/index.ts';
import { isSlowRate } from '../../rates/rate.ts';
import { type Block, blockBy } from '../dispatch/blockers.ts';
import {
  Candidates,
  type CandidatesParts,
  type IsWanted,
  isUnstarted,
  type KeyPage,
  type MayTake,
  type Origin,
} from '../dispatch/candidates.ts';
import type { TierJob } from '../dispatch/priority-tiers.ts';
import { neverDispatched } from '../jobs/job-state.ts';
import { unsettledPage } from '../jobs/jobs.ts';
import { QUEUE_LIMITS, type QueueLimits } from '../limits.ts';
import { InheritedJobs } from './inherited-jobs.ts';
import type { Claims } from './key-claims.ts';
import type { KeyRules } from './key-rules.ts';
import { type KeyState, newKeyState } from './key-state.ts';
import { OpenShares } from './open-shares.ts';
import { ReadAheadIndex, type ReadAheadParts } from './read-ahead-index.ts';
import { RedrivenJobs } from './redriven-jobs.ts';

export interface KeyedParts extends CandidatesParts, Pick<ReadAheadParts, 'reads' | 'marked'> {
  readonly rules: KeyRules;
  /** See OrderBarrier. */
  readonly barrier?: { holds(keyHash: number): boolean } | undefined;
  /** See OrderCuts. */
  readonly cuts?: { holds(keyHash: number, offset: number, after?: number): boolean } | undefined;
  readonly claims?: Claims | undefined;
  readonly limits?: QueueLimits;
}

/** How many keys are visited between two yields. */
const KEYS_AT_ONCE = 5_000;
/** The same for a sweep, which shares its ticks with the other work of a new leader. */
const SWEPT_AT_ONCE = 1_000;
/** The limit for keys with due retries. */
const RETRYING_MAX = 100_000;
/** Beyond this number of resting keys, further ones stay in the index. */
const RESTING_MAX = 100_000;

export class KeyedCandidates extends Candidates {
  readonly #parts: KeyedParts;
  readonly #keys = new Map<number, KeyState>();
  /** Keys that may have a new record to dispatch, in round-robin order. */
  readonly #ready = new Set<KeyState>();
  /** Keys whose chosen record was left out of a response, or returned. They have not had their turn, and go first. */
  #leftOut = new Set<KeyState>();
  /** Whether those keys must be sorted by their first records, because workers return jobs in any order. */
  #hasReturned = false;
  /** Keys whose next record would exceed a size limit. Each tick offers some of them again. */
  readonly #overLimit = new Set<KeyState>();
  /** The open jobs that were returned unstarted. Their next lease replaces the record. */
  readonly #unstarted = new WeakSet<OpenRecord>();
  /** Keys with a due retry, in round-robin order. */
  readonly #retrying = new Set<KeyState>();
  /** The number of due retries of all keys. */
  #retries = 0;
  /** Keys to recheck at the next tick. Every key that may be idle must get here, or it uses up the index forever. */
  readonly #touched = new Set<KeyState>();
  /** All keys must be rechecked, because records that blocked them or filled the index may be gone. */
  #isSweepDue = false;
  #isSweeping = false;
  /** Waiting jobs were dropped since the last sweep. Those of blocked keys still count toward the index. */
  #hasDropped = false;
  /** Records that are chosen but not leased yet. */
  readonly #chosen = new Map<number, KeyState>();
  /** The jobs that were removed while leased, and may still be running. */
  readonly #removed = new Set<{ readonly offset: number; readonly keyHash: number }>();
  /** How many more were removed before this leader could read their keys. */
  #removedUnknown = 0;
  #reading: Promise<void> | undefined;
  /** Whether the last dispatch leased nothing, so that the oldest record may be unreadable. */
  #mayBeUnreadable = false;
  /** Keys that have used up their rate, in the order in which they may continue. */
  #throttled: KeyState[] = [];
  /** Keys without jobs that a slow rate still throttles. In the index, they would keep other keys out for hours. */
  readonly #resting = new Map<number, KeyState>();
  #nowMs = 0;
  /** Due jobs that a cut holds back. In their tier, they could hide an older job that another partition waits for. */
  readonly #behindCuts: number[] = [];
  readonly #inherited: InheritedJobs;
  readonly #redriven: RedrivenJobs;
  readonly #index: ReadAheadIndex;
  readonly #openShares: OpenShares;

  constructor(parts: KeyedParts) {
    super(parts);
    this.#parts = parts;
    const onParked = ({ offset, keyHash }: ParkedJob): void => this.#index.add(keyHash, offset);
    this.#redriven = new RedrivenJobs({
      queue: parts.queue,
      claims: parts.claims,
      isBehindOlder: (offset, keyHash) => this.#isBehindOlder(offset, keyHash),
      isBehindLaterCut: (offset, keyHash) =>
        parts.cuts?.holds(keyHash, offset, this.#jobInFront(this.#knownKey(keyHash), parts.queue()!)) === true,
      hasStarted: (keyHash) => this.#hasStarted(keyHash),
      admit: (offset, keyHash, isSetAside) => {
        this.#inherited.admit(offset, keyHash);
        if (isSetAside) this.add(offset);
      },
    });
    this.#inherited = new InheritedJobs({ ...parts, onParked, redriven: this.#redriven });
    this.#index = new ReadAheadIndex({
      ...parts,
      limit: this.#limits.indexed,
      takesTurns: this.#takesTurns,
      keys: this.#keys,
      keyState: (keyHash) => this.#keyState(keyHash),
      isParked: (offset) => this.isParkedRecord(offset),
      onIndexed: (key) => this.#ready.add(key),
      onDeleted: (key) => this.#touched.add(key),
    });
    this.#openShares = new OpenShares(this.#limits.open);
    for (const [, record] of parts.queue()?.open ?? []) if (isUnstarted(record)) this.#unstarted.add(record);
  }

  override readAhead(): Promise<void> | undefined {
    if (this.#reading === undefined && !this.isEnded && (this.#inherited.isLoading || this.#index.needsRead)) {
      this.#reading = this.#read().then((isRead) => {
        this.#reading = undefined;
        // After a failed read, the next request tries again.
        if (isRead) this.readAhead();
      });
    }
    return this.#hasNew ? undefined : this.#reading;
  }

  /** @returns whether there may be more. */
  async #read(): Promise<boolean> {
    if (this.#inherited.isLoading && !(await this.#inherited.load())) return false;
    return await this.#index.read();
  }

  get #limits(): QueueLimits {
    return this.#parts.limits ?? QUEUE_LIMITS;
  }

  get #takesTurns(): boolean {
    return this.#parts.rules.isInLogOrder !== true;
  }

  override get readAheadUsed(): number {
    // In log order, no job waits longer because the index is full.
    return this.#takesTurns ? this.#index.used : 0;
  }

  override isOpenFull(limit: number): boolean {
    const queue = this.#parts.queue();
    return this.#takesTurns && queue !== undefined ? this.#openShares.isFull(queue) : super.isOpenFull(limit);
  }

  override get blockedReason(): string | undefined {
    if (!this.#index.isStuck || this.#hasNew) return undefined;
    return `${this.#index.records} jobs of ${this.#keys.size} blocked keys fill the read-ahead: later jobs wait for them`;
  }

  override blockOf(offset: number, queue: Queue): Block | undefined {
    if (this.#chosen.has(offset) || this.#inherited.isLoading) return undefined;
    if (this.#awaitsKey(offset)) return this.#blockOfDeferred(offset, queue);
    if (!this.#isNew(offset)) return this.#blockOfRetry(offset);
    const key = this.#index.keyOf(offset);
    if (key === undefined) return this.#isBeyondIndex(offset) ? { blockedBy: 'read-ahead' } : undefined;
    const block = key.keyHash === 0 ? undefined : this.#blockOfNew(key, offset, queue);
    return block ?? blockBy(this.#exceededSize(key, queue));
  }

  /** Whether the job has yet to take its turn among the records of its key. */
  #isNew(offset: number): boolean {
    return this.#parts.queue()?.isDispatched(offset) === false || this.isParkedRecord(offset);
  }

  protected override isParkedRecord(offset: number): boolean {
    return this.#parts.rules.isOrdered && this.#parts.queue()?.isParked(offset) === true;
  }

  override parkable(before: number, max: number): readonly ParkedJob[] {
    const queue = this.#parts.queue();
    if (queue === undefined || !this.#parts.rules.isOrdered) return [];
    const jobs: ParkedJob[] = [];
    for (const { offset } of neverDispatched(queue, 0, before)) {
      const key = this.#chosen.has(offset) ? undefined : this.#index.keyOf(offset);
      if (key === undefined || jobs.length === max || !this.#awaitsPostponed(key, offset, queue)) break;
      jobs.push({ offset, keyHash: key.keyHash });
    }
    return jobs;
  }

  override isBehindPostponed(offset: number): boolean {
    const queue = this.#parts.queue();
    if (queue === undefined || !this.#parts.rules.isOrdered) return false;
    return this.#awaitsPostponed(this.#knownKey(this.#keyHashOf(offset)), offset, queue);
  }

  #awaitsPostponed(key: KeyState, offset: number, queue: Queue): boolean {
    if (key.keyHash === 0) return false;
    const front = this.#jobInFront(key, queue);
    if (front !== undefined && (queue.postponed.get(front)?.timeMs ?? 0) > this.#nowMs) return true;
    // After partitions were added, the postponed job may be in another one.
    return this.#blockerOfNew(key, offset, queue) === 'added-partition';
  }

  /** Whether a record that is missing in the index stays so until other jobs have run. */
  #isBeyondIndex(offset: number): boolean {
    const { passed } = this.#index;
    if (offset >= passed.end) return this.blockedReason !== undefined;
    return passed.size > 0 && passed.refillFrom() === undefined;
  }

  #blockOfNew(key: KeyState, offset: number, queue: Queue): Block | undefined {
    const blocker = this.#blockerOfNew(key, offset, queue);
    if (blocker === 'added-partition' || !this.#parts.rules.isOrdered) return blockBy(blocker);
    const front = this.#jobInFront(key, queue) ?? this.#redrivenBefore(key, offset);
    const behind = front ?? this.#firstDeferred(key) ?? this.#index.firstOf(key, queue) ?? offset;
    return behind === offset ? blockBy(blocker) : { blockedBy: 'order', behind };
  }

  #blockOfDeferred(offset: number, queue: Queue): Block | undefined {
    const key = this.#knownKey(this.#keyHashOf(offset));
    const blocker = this.#blockerOfNew(key, offset, queue);
    const { claims } = this.#parts;
    if (blocker === 'added-partition' || (claims?.has(offset) === true && claims.holds(offset)))
      return blockBy('added-partition');
    const first = this.#firstDeferred(key) ?? offset;
    const isOutranked = queue.priorityOf(first) >= queue.priorityOf(offset);
    const behind = this.#jobInFront(key, queue) ?? this.#redrivenBefore(key, offset) ?? (isOutranked ? first : offset);
    return behind === offset ? blockBy(blocker) : { blockedBy: 'order', behind };
  }

  /** The due job that gets the key next. */
  #firstDeferred({ keyHash }: KeyState): number | undefined {
    return this.tiers.firstOf(keyHash).find((offset) => this.#awaitsKey(offset));
  }

  #blockOfRetry(offset: number): Block | undefined {
    const keyHash = this.#keyHashOf(offset);
    if (this.#redriven.has(offset)) return this.#blockOfRedriven(offset, keyHash);
    this.#inheritLast(keyHash);
    const behind = this.#inherited.holds(offset, keyHash) ? this.#inherited.oldest(keyHash) : offset;
    if (behind !== offset) return { blockedBy: 'order', behind };
    return blockBy(this.#reachedLimit(this.#knownKey(keyHash)));
  }

  #blockOfRedriven(offset: number, keyHash: number): Block | undefined {
    const behind = Math.min(this.#inherited.oldest(keyHash) ?? offset, this.#redriven.oldest(keyHash) ?? offset);
    if (behind !== offset) return { blockedBy: 'order', behind };
    if (this.#hasStarted(keyHash) === true) return blockBy(this.#reachedLimit(this.#knownKey(keyHash)));
    const isClaiming = this.#isBehindOlder(offset, keyHash) || this.#parts.claims?.holds(offset) === true;
    return isClaiming ? blockBy('added-partition') : undefined;
  }

  /** The size limit that dispatching a new record of the key would exceed. In log order, no key is singled out. */
  #exceededSize(key: KeyState, queue: Queue): JobBlocker | undefined {
    return !this.#takesTurns || this.#openShares.admits(queue, key, this.#chosen.size) ? undefined : 'open-limit';
  }

  override unfinishedKeys(from: number, before: number): KeyPage {
    const { rules, reads, claims } = this.#parts;
    const queue = this.#parts.queue();
    this.readAhead();
    const end = Math.min(before, reads.tail);
    if (queue === undefined || !rules.isOrdered || this.#inherited.isLoading || this.#index.end < end) return {};
    if (this.holdsAll) return {};
    let hasDeferred: true | undefined;
    const hasOptions = this.#parts.hasOptions?.() === true;
    const { offsets, next } = unsettledPage(queue, { from, before: end, max: KEYS_AT_ONCE }, (row) => {
      if (!hasOptions || row.grant !== queue.id || row.keyHash === 0) return false;
      hasDeferred = true;
      return row.timeMs > this.#nowMs && claims?.has(row.offset) !== true;
    });
    const keyHashes = new Set([...this.#removed].filter(({ offset }) => offset < end).map(({ keyHash }) => keyHash));
    for (const offset of offsets) {
      const record = queue.find(offset);
      if (record === undefined) keyHashes.add(this.#index.keyOf(offset)?.keyHash ?? 0);
      else if (record.reason === undefined) keyHashes.add(this.#keyHashOf(offset));
    }
    for (const keyHash of this.#index.passed.keyHashesBelow(end)) keyHashes.add(keyHash);
    // These jobs may have been redriven since their page was read.
    for (const [offset, keyHash] of from > 0 ? (claims?.unanswered ?? []) : []) {
      if (offset < from) keyHashes.add(keyHash);
    }
    keyHashes.delete(0);
    return { keyHashes: [...keyHashes], hasDeferred, next };
  }

  override isKeyBusy(keyHash: number): boolean {
    if (this.#inherited.isLoading) this.readAhead();
    return this.#hasStarted(keyHash) ?? true;
  }

  /** Whether a job of the key has started and is not settled. Undefined while that is unknown. */
  #hasStarted(keyHash: number): boolean | undefined {
    const queue = this.#parts.queue();
    if (queue === undefined || this.#inherited.isLoading || this.holdsAll) return undefined;
    const key = this.#knownKey(keyHash);
    if (queue.leasedOfKey(keyHash) + key.chosen + key.removed > 0) return true;
    return this.#jobInFront(key, queue) !== undefined;
  }

  /** An estimate, because some ready keys may have no records left. */
  get #hasNew(): boolean {
    return this.#index.records > 0 && this.#ready.size > 0 && !this.#inherited.isLoading;
  }

  override get nextDueMs(): number | undefined {
    const times = [super.nextDueMs, this.#throttled[0]?.throttledUntilMs].filter((time) => time !== undefined);
    return times.length === 0 ? undefined : Math.min(...times);
  }

  override has(_tail: number, nowMs: number, isFull: boolean): boolean {
    this.#unthrottle(nowMs);
    return this.isDue(nowMs) || (!isFull && this.#hasNew);
  }

  override count(_tail: number, nowMs: number): number {
    this.#unthrottle(nowMs);
    const ready = this.#hasNew ? Math.min(this.#index.records, this.#ready.size * this.concurrency) : 0;
    return this.countDue(nowMs) + ready;
  }

  protected override get concurrency(): number {
    const { isOrdered, perKey } = this.#parts.rules;
    return isOrdered ? 1 : perKey || Number.MAX_SAFE_INTEGER;
  }

  override add(offset: number, dueMs = 0): void {
    super.add(offset, dueMs);
    // The job is no longer leased, so another one of its key may be dispatched.
    this.#release(this.#keyHashOf(offset));
  }

  override addUnstarted(offset: number): void {
    const keyHash = this.#keyHashOf(offset);
    const key = this.#keyState(keyHash);
    const record = this.#parts.queue()?.open.get(offset);
    if (record !== undefined) this.#unstarted.add(record);
    if (key.last === offset && (this.isParkedRecord(offset) || this.#awaitsKey(offset))) key.last = -1;
    if (this.isParkedRecord(offset)) {
      this.#index.putBack(key, offset);
      this.#leftOut.add(key);
      this.#hasReturned = true;
    } else super.addUnstarted(offset);
    this.#release(keyHash);
  }

  override originOf(offset: number): Origin | undefined {
    const key = this.#keys.get(this.#keyHashOf(offset));
    return this.#parts.rules.isOrdered && key?.last === offset && key.keyHash !== 0 ? key.origin : undefined;
  }

  override priorityBehind(offset: number): number {
    const keyHash = this.#keyHashOf(offset);
    return keyHash === 0 || this.#parts.rules.perKey === 0 ? 0 : this.tiers.priorityOf(keyHash);
  }

  override addReopened(offset: number): void {
    const job = this.#parts.rules.isOrdered ? this.#startedJob(offset) : undefined;
    // A job that has died in a queue without key rules lacks its key hash. Any other one without it has no key.
    if (job !== undefined && (job.keyHash !== 0 || job.copy !== undefined))
      this.#inherited.inherit(offset, job.keyHash);
    this.#redriven.review(this.#keyHashOf(offset));
    this.add(offset);
  }

  override wakeKeys(keyHashes: readonly number[]): void {
    for (const keyHash of keyHashes) this.#redriven.review(keyHash);
    super.wakeKeys(keyHashes);
  }

  /** Finds an unsettled job that has had its turn among the records of its key. */
  #startedJob(offset: number): OpenRecord | undefined {
    const queue = this.#parts.queue();
    return queue === undefined || queue.isDeferred(offset) || queue.isParked(offset) ? undefined : queue.find(offset);
  }

  /** Puts the job that has the key in line with the key's inherited jobs, as a new leader would. */
  #inheritLast(keyHash: number): void {
    if (this.#inherited.oldest(keyHash) === undefined) return;
    const { last = -1 } = this.#keys.get(keyHash) ?? {};
    if (last >= 0 && !this.#chosen.has(last) && this.#startedJob(last)) this.#inherited.add(last, keyHash);
  }

  /** @returns whether the retry must wait for an older job of its key. See InheritedJobs.holdBack(). */
  #holdBack(offset: number): boolean {
    const keyHash = this.#keyHashOf(offset);
    if (this.#redriven.holdBack(offset, keyHash)) return true;
    this.#inheritLast(keyHash);
    return this.#inherited.holdBack(offset, keyHash);
  }

  override takeRetry(nowMs: number, isWanted: IsWanted, mayTake?: MayTake): number | undefined {
    if (this.#inherited.isLoading) return undefined;
    const offset = super.takeRetry(nowMs, this.#unlessHeldBack(isWanted), mayTake);
    if (offset !== undefined) this.#chooseRetry(offset);
    return offset;
  }

  /** A returned job that has given up its key waits among the new records. It still precedes younger unstarted jobs. */
  override nextUrgent(): TierJob | 'unknown' | undefined {
    let next = super.nextUrgent();
    if (typeof next !== 'object' || next.priority > 0 || !this.#parts.rules.isOrdered) return next;
    const before = next.offset;
    this.takeNew(1, undefined, (offset) => {
      if (offset < before && this.isParkedRecord(offset)) next = { offset, priority: 0, take: () => undefined };
      return false;
    });
    return next;
  }

  override takeUrgent(job: TierJob, isWanted: IsWanted): boolean {
    if (this.isParkedRecord(job.offset)) {
      job.take();
      return this.takeNew(1, undefined, (offset) => offset === job.offset).length > 0;
    }
    const isChosen = super.takeUrgent(job, this.#unlessHeldBack(isWanted));
    if (isChosen) this.#chooseRetry(job.offset);
    return isChosen;
  }

  #unlessHeldBack(isWanted: IsWanted): IsWanted {
    return (offset, record) => !this.#holdBack(offset) && isWanted(offset, record);
  }

  override tryChoose(offset: number): boolean {
    // An older job may have been redriven since this one was set aside.
    if (this.#holdBack(offset)) return false;
    const hasTier = this.tierOf(offset) !== undefined;
    const isBlocked = hasTier ? !this.mayStart(offset, this.turnKeyOf(offset)) : this.isKeyBlocked(offset);
    if (!isBlocked) this.#chooseRetry(offset);
    else if (!this.putBackInTier(offset)) this.addDue(offset);
    return !isBlocked;
  }

  protected override isKeyBlocked(offset: number): boolean {
    const key = this.#keyState(this.#keyHashOf(offset));
    this.#touched.add(key);
    return !this.#mayRetry(key, offset);
  }

  /** Whether a retry without a priority may have a slot of the key. */
  #mayRetry(key: KeyState, offset: number | undefined): boolean {
    if (!this.#hasCapacity(key) || this.#yieldToTiers(key, 1)) return false;
    return this.#isUnstarted(offset) || !this.#yieldToNew(key);
  }

  /** Whether a worker had no handler for the job. It then precedes the new records of its key. */
  #isUnstarted(offset: number | undefined): boolean {
    const record = offset === undefined ? undefined : this.#parts.queue()?.open.get(offset);
    return record !== undefined && this.#unstarted.has(record);
  }

  /** Whether the job was enqueued with a delay or a priority, and must take its place in the order of its key. */
  #awaitsKey(offset: number): boolean {
    const { rules, hasOptions } = this.#parts;
    if (!rules.isOrdered || hasOptions?.() !== true) return false;
    return this.#parts.queue()?.isDeferred(offset) === true && this.#keyHashOf(offset) !== 0;
  }

  protected override tierOf(offset: number): number | undefined {
    return super.tierOf(offset) ?? (this.#awaitsKey(offset) ? 0 : undefined);
  }

  protected override isInTier(offset: number, priority: number): boolean {
    if (!super.isInTier(offset, priority)) return false;
    if (!this.#awaitsKey(offset) || this.#parts.cuts?.holds(this.#keyHashOf(offset), offset) !== true) return true;
    this.#behindCuts.push(offset);
    return false;
  }

  protected override turnKeyOf(offset: number): number {
    return this.#takesTurns ? this.#keyHashOf(offset) : 0;
  }

  protected override holdsKey(offset: number): boolean {
    if (!this.#parts.rules.isOrdered || this.#keyHashOf(offset) === 0) return false;
    return this.#parts.queue()?.isDeferred(offset) === false;
  }

  protected override mayStart(offset: number, keyHash: number): boolean {
    if (keyHash === 0) return true;
    const key = this.#knownKey(keyHash);
    if (!this.#awaitsKey(offset)) return this.#hasCapacity(key);
    if (this.#blockerOfNew(key, offset, this.#parts.queue()!) !== undefined) return false;
    const { claims } = this.#parts;
    if (claims?.holds(offset) !== true) return true;
    claims.request(offset, keyHash);
    return false;
  }

  protected override get hasKeys(): boolean {
    return !this.#inherited.isLoading;
  }

  protected override addDue(offset: number): void {
    if (this.#takesTurns) this.#addDueToKey(offset);
    else super.addDue(offset);
  }

  #addDueToKey(offset: number): void {
    const key = this.#keyState(this.#keyHashOf(offset));
    key.retries ??= new Fifo();
    key.retries.push(offset);
    this.#retries += 1;
    this.#retrying.add(key);
  }

  /** Retries are served round robin too. */
  protected override takeDue(): number | undefined {
    if (!this.#takesTurns) return super.takeDue();
    for (const key of this.#retrying) {
      this.#retrying.delete(key);
      // #release() adds a blocked key again when it has capacity.
      const offset = this.#mayRetry(key, key.retries?.peek()) ? key.retries?.shift() : undefined;
      if (offset === undefined) continue;
      this.#retries -= 1;
      this.#touched.add(key);
      if (hasRetries(key)) this.#retrying.add(key);
      return offset;
    }
    return undefined;
  }

  protected override get dueCount(): number {
    return super.dueCount + Math.min(this.#retries, this.#retrying.size * this.concurrency);
  }

  protected override get isAtCapacity(): boolean {
    // A due job is filed under its key, which may not have been read yet.
    return this.#inherited.isLoading || this.#retrying.size >= RETRYING_MAX;
  }

  override takeNew(max: number, _tail?: number, mayTake?: MayTake): readonly WantedRange[] {
    const queue = this.#parts.queue();
    // A due job that is not filed yet may precede the records of its key.
    if (queue === undefined || max <= 0 || this.tiers.isFiling || this.#inherited.isLoading) return [];
    const chosen: WantedRange[] = [];
    for (const key of this.#takesTurns || this.#mayBeUnreadable ? this.#next() : this.#inLogOrder(queue)) {
      const offset = this.#index.firstOf(key, queue);
      if (offset === undefined || !this.#mayDispatch(key, queue) || this.#yieldToRetry(key)) continue;
      if (this.#yieldToTiers(key, 0) || this.#awaitsClaim(key)) continue;
      if (this.#exceededSize(key, queue) !== undefined) {
        this.#overLimit.add(key);
        continue;
      }
      if (mayTake?.(offset) === false) {
        this.#leftOut = new Set([key, ...this.#leftOut]);
        this.#ready.add(key);
        break;
      }
      chosen.push({ first: offset, last: offset, ...this.#claim(key) });
      this.#index.takeFirst(key);
      key.last = offset;
      key.origin = 'record';
      key.favorsNew = false;
      this.#choose(offset, key);
      this.#ready.add(key);
      this.#index.passed.noteShrunk(key);
      if (chosen.length === max) break;
    }
    return chosen;
  }

  /** The ready keys, round robin. A key that is still ready after its turn goes to the end. */
  *#next(): Generator<KeyState> {
    if (this.#hasReturned) {
      const firstOf = ({ offsets, at }: KeyState): number => offsets[at] ?? 0;
      this.#leftOut = new Set([...this.#leftOut].sort((a, b) => firstOf(a) - firstOf(b)));
      this.#hasReturned = false;
    }
    let visits = 0;
    for (const keys of [this.#leftOut, this.#ready]) {
      for (const key of keys) {
        if (visits === KEYS_AT_ONCE) return;
        visits += 1;
        this.#leftOut.delete(key);
        this.#ready.delete(key);
        this.#touched.add(key);
        yield key;
      }
    }
  }

  /** The key of each record that is not chosen yet, oldest record first. */
  *#inLogOrder(queue: Queue): Generator<KeyState> {
    let misses = 0;
    for (const [offset, key] of this.#index.entries()) {
      if (this.#chosen.has(offset)) continue;
      this.#touched.add(key);
      if (this.#index.firstOf(key, queue) === offset) {
        this.#ready.delete(key);
        yield key;
      } else misses += 1;
      // Concurrent dispatches may have put back a key's records out of order. Its first one must still be found.
      if (misses === KEYS_AT_ONCE) return yield* this.#next();
    }
  }

  override finishDispatch(ranges: readonly WantedRange[], isDispatched: (offset: number) => boolean): void {
    // If nothing was leased, a record may be unreadable, and its key must not stay ahead of the others.
    // A parked job whose copy cannot be read keeps its place too, although the caller has set it aside.
    const isLeased = (offset: number): boolean => isDispatched(offset) && !this.isParkedRecord(offset);
    const isAnyLeased = ranges.some(({ first }) => isLeased(first));
    this.#mayBeUnreadable = !isAnyLeased;
    const unleased: (WantedRange & { readonly key: KeyState })[] = [];
    for (const range of ranges) {
      const { first: offset } = range;
      const key = this.#chosen.get(offset);
      if (key === undefined) {
        if (!isDispatched(offset)) this.add(offset);
        continue;
      }
      this.#chosen.delete(offset);
      key.chosen -= 1;
      this.#touched.add(key);
      // Until now, a leased job has counted twice toward the limit of its key.
      this.tiers.wake(key.keyHash);
      const isNew = this.#isNew(offset);
      if (!isNew) this.#index.forget(offset);
      // The job before it was settled.
      if (key.last === offset && this.#awaitsKey(offset)) key.last = -1;
      if (isLeased(offset)) continue;
      if (isNew) unleased.push({ ...range, key });
      // A job that has turned out to be gone must not cost its key a whole interval.
      if (isSlowRate(this.#parts.rules.ratePerKey)) this.#refund(key, offset);
      if (isAnyLeased) this.#keepTurn(key, offset, !isNew);
      else if (!isNew && this.putBackInTier(offset)) this.#release(key.keyHash);
      else if (!isNew) this.add(offset);
    }
    // Records are put back in reverse, which restores their order.
    for (const { first: offset, after, key } of unleased.toReversed()) {
      this.#index.putBack(key, offset);
      key.last = after;
      this.#ready.add(key);
    }
  }

  /** Lets a job that was left out of a response go first, and refunds its slot of the per-key rate. */
  #keepTurn(key: KeyState, offset: number, isRetry: boolean): void {
    this.#refund(key, offset);
    key.favorsNew = !isRetry;
    if (isRetry) this.addLeftOut(offset);
    else this.#leftOut.add(key);
    this.#release(key.keyHash);
  }

  override refund(offset: number): void {
    const key = this.#keys.get(this.#keyHashOf(offset));
    if (key !== undefined) this.#refund(key, offset);
  }

  #refund(key: KeyState, offset: number): void {
    if (key.throttledUntilMs === 0 || key.throttledBy !== offset) return;
    key.throttledUntilMs = 0;
    this.#throttled.splice(this.#throttled.lastIndexOf(key), 1);
    this.tiers.wake(key.keyHash);
  }

  override settling(ranges: readonly OffsetRange[]): () => void {
    const offsets = ranges.flatMap((range) => this.#parts.queue()?.unsettledIn(range) ?? []);
    const stored = offsets.map((offset) => this.#keyHashOf(offset));
    const hasWaiting = countOf(ranges) > offsets.length;
    return () => {
      this.#hasDropped ||= hasWaiting;
      // The key of an inherited job may have been read while the command was being committed.
      const keyHashes = new Set(offsets.map((offset, at) => this.#inherited.loadedKeyHashOf(offset) ?? stored[at]!));
      for (const keyHash of keyHashes) this.#release(keyHash);
    };
  }

  override reserveKey(offset: number, storedKeyHash: number): (() => void) | undefined {
    const keyHash = this.#inherited.loadedKeyHashOf(offset) ?? storedKeyHash;
    if (keyHash === 0) return this.#parts.rules.isOrdered ? this.#reserveAllKeys() : super.reserveKey(offset, keyHash);
    const key = this.#keyState(keyHash);
    const job = { offset, keyHash };
    key.removed += 1;
    this.#removed.add(job);
    return () => {
      key.removed -= 1;
      this.#removed.delete(job);
      this.#release(keyHash);
    };
  }

  #reserveAllKeys(): (() => void) | undefined {
    if (!this.#inherited.isLoading) return undefined;
    this.#removedUnknown += 1;
    return () => {
      this.#removedUnknown -= 1;
    };
  }

  override get holdsAll(): boolean {
    return this.#removedUnknown > 0;
  }

  override bindKey(offset: number, keyHash: number): boolean {
    const keyless = this.#chosen.get(offset);
    if (keyless?.keyHash !== 0) return true;
    const key = this.#keyState(keyHash);
    this.#touched.add(key);
    if (this.#redriven.add(offset, keyHash) || !this.#hasCapacity(key)) {
      this.#inherited.noteKey(offset, keyHash);
      return false;
    }
    key.origin = undefined;
    keyless.chosen -= 1;
    this.#chosen.delete(offset);
    this.#choose(offset, key);
    return true;
  }

  override end(): void {
    super.end();
    this.#inherited.end();
  }

  override tick(mayBeUnblocked: boolean, nowMs: number): void {
    for (const offset of mayBeUnblocked ? this.#behindCuts.splice(0) : []) this.putBackInTier(offset);
    super.tick(mayBeUnblocked, nowMs);
    this.#unthrottle(nowMs);
    const queue = this.#parts.queue();
    if (queue === undefined) return;
    this.#redriven.tick();
    const touched = [...this.#touched];
    this.#touched.clear();
    for (const key of touched) this.#recheck(key, queue);
    this.#isSweepDue ||= mayBeUnblocked || (this.#hasDropped && this.#index.isFull);
    if (this.#isSweepDue && !this.#isSweeping) void this.#sweep();
    this.#openShares.tick();
    this.#offerOverLimit();
  }

  #offerOverLimit(): void {
    let left = KEYS_AT_ONCE;
    for (const key of this.#overLimit) {
      if (left === 0) return;
      left -= 1;
      this.#overLimit.delete(key);
      this.#markReady(key);
    }
  }

  async #sweep(): Promise<void> {
    this.#isSweepDue = false;
    this.#hasDropped = false;
    this.#isSweeping = true;
    let visits = 0;
    for (const key of this.#keys.values()) {
      if (visits % SWEPT_AT_ONCE === 0) await this.#parts.nextTick();
      visits += 1;
      const queue = this.#parts.queue();
      if (queue === undefined || this.isEnded) break;
      this.#recheck(key, queue);
    }
    // Inherited jobs that were trimmed are forgotten only when their key is looked at.
    for (const keyHash of this.#inherited.keyHashes()) {
      if (visits % SWEPT_AT_ONCE === 0) await this.#parts.nextTick();
      visits += 1;
      if (this.isEnded) break;
      this.#resumeInherited(keyHash);
    }
    for (const keyHash of this.tiers.keyHashes()) {
      if (visits % SWEPT_AT_ONCE === 0) await this.#parts.nextTick();
      visits += 1;
      if (this.isEnded) break;
      this.tiers.wake(keyHash);
    }
    this.#isSweeping = false;
    this.#parts.found([]);
  }

  #recheck(key: KeyState, queue: Queue): void {
    // The state may have been forgotten since the check was scheduled. The key may even have a new one.
    if (this.#keys.get(key.keyHash) !== key) return;
    this.#resumeInherited(key.keyHash);
    this.tiers.wake(key.keyHash);
    // This also removes dropped and trimmed records from the index, which must not wait until the key has capacity.
    const hasNew = this.#index.firstOf(key, queue) !== undefined;
    this.#index.passed.noteShrunk(key);
    // #release() schedules another check when the key has capacity again.
    if (!this.#hasCapacity(key)) {
      if (!hasNew && this.#mayRest(key, queue)) this.#rest(key);
      return;
    }
    const mayDispatch = this.#mayDispatch(key, queue);
    if ((mayDispatch && !this.#overLimit.has(key)) || hasRetries(key)) this.#markReady(key);
    const isIdle = key.chosen + key.removed === 0 && !hasRetries(key) && !hasNew && !this.#index.passed.has(key);
    if (!isIdle) return;
    if (!mayDispatch && key.last >= 0 && !queue.isDecided(key.last)) {
      if (!queue.postponed.has(key.last)) return;
      this.#inherited.add(key.last, key.keyHash);
    }
    this.#forget(key);
  }

  #forget(key: KeyState): void {
    this.#keys.delete(key.keyHash);
    this.#leftOut.delete(key);
    this.#ready.delete(key);
    this.#overLimit.delete(key);
  }

  /** Whether only a slow rate keeps a key without new records in the index. */
  #mayRest(key: KeyState, queue: Queue): boolean {
    if (!isSlowRate(this.#parts.rules.ratePerKey) || key.throttledUntilMs === 0) return false;
    if (key.chosen + key.removed + queue.leasedOfKey(key.keyHash) > 0 || hasRetries(key)) return false;
    return (
      this.#resting.size < RESTING_MAX && !this.#index.passed.has(key) && (key.last < 0 || queue.isDecided(key.last))
    );
  }

  #rest(key: KeyState): void {
    this.#forget(key);
    this.#resting.set(key.keyHash, key);
  }

  /** The state of a key outside the index, if it is throttled. An earlier leader may have started its last job. */
  #restingKey(keyHash: number): KeyState | undefined {
    const { ratePerKey } = this.#parts.rules;
    if (ratePerKey === undefined) return undefined;
    const startMs = this.#parts.queue()?.pace.startOf(keyHash);
    if (startMs === undefined || this.#resting.has(keyHash)) return this.#resting.get(keyHash);
    // The clock of that leader may have been ahead.
    const throttledUntilMs = Math.min(startMs, this.#nowMs) + 1_000 / ratePerKey;
    if (throttledUntilMs <= this.#nowMs) return undefined;
    const key = { ...newKeyState(keyHash), throttledUntilMs };
    this.#throttled.splice(firstThrottledAfter(this.#throttled, throttledUntilMs), 0, key);
    this.#resting.set(keyHash, key);
    return key;
  }

  #keyState(keyHash: number): KeyState {
    let key = this.#keys.get(keyHash);
    if (key === undefined) {
      key = this.#restingKey(keyHash) ?? newKeyState(keyHash);
      this.#resting.delete(keyHash);
      this.#keys.set(keyHash, key);
    }
    return key;
  }

  /** The state of a key, without adding one to the index. */
  #knownKey(keyHash: number): KeyState {
    return this.#keys.get(keyHash) ?? this.#restingKey(keyHash) ?? newKeyState(keyHash);
  }

  /** The key hash of an open record. It is 0 if the record has no key, or no rule has needed it. */
  #keyHashOf(offset: number): number {
    return this.#inherited.keyHashOf(offset) ?? this.#parts.queue()?.find(offset)?.keyHash ?? 0;
  }

  #claim({ keyHash, last }: KeyState): Pick<WantedRange, 'keyHash' | 'after'> {
    return { keyHash, after: keyHash !== 0 && this.#parts.rules.isOrdered ? last : -1 };
  }

  #mayDispatch(key: KeyState, queue: Queue): boolean {
    if (key.keyHash === 0) return true;
    const blocker = this.#blockerOfNew(key, key.offsets[key.at] ?? -1, queue);
    // Applying the `take` command would make the next job wait for the redriven one.
    if (blocker !== 'added-partition' && key.last >= 0 && isRedriven(queue.find(key.last))) key.last = -1;
    return blocker === undefined;
  }

  /** The rule that holds back the first undispatched record of a key. */
  #blockerOfNew(key: KeyState, offset: number, queue: Queue): JobBlocker | undefined {
    if (this.#isBehindOlder(offset, key.keyHash)) return 'added-partition';
    const isBehind = this.#jobInFront(key, queue) !== undefined || this.#redrivenBefore(key, offset) !== undefined;
    return isBehind ? 'order' : this.#reachedLimit(key);
  }

  /** Whether the job waits for older jobs of its key in other partitions. */
  #isBehindOlder(offset: number, keyHash: number): boolean {
    const { barrier, cuts } = this.#parts;
    return barrier?.holds(keyHash) === true || cuts?.holds(keyHash, offset) === true;
  }

  /** The key's oldest redriven job that waits for its admission, if it precedes the offset. */
  #redrivenBefore({ keyHash }: KeyState, offset: number): number | undefined {
    const oldest = this.#redriven.oldest(keyHash);
    return oldest !== undefined && oldest < offset ? oldest : undefined;
  }

  /** The chosen or dispatched job for which the new records of a key wait. */
  #jobInFront({ keyHash, last }: KeyState, queue: Queue): number | undefined {
    const isOpen = this.#parts.rules.isOrdered && last >= 0 && !queue.isDecided(last);
    // A redriven job blocks its key only as an inherited job. Otherwise its key may be unknown when it is settled.
    return isOpen && !isRedriven(queue.find(last)) ? last : this.#inherited.oldest(keyHash);
  }

  #reachedLimit(key: KeyState): JobBlocker | undefined {
    if (this.#hasCapacity(key)) return undefined;
    return key.throttledUntilMs > this.#nowMs ? 'rate-per-key' : 'per-key';
  }

  #hasCapacity(key: KeyState): boolean {
    return this.#freeSlots(key) > 0;
  }

  /** How many jobs of the key may be chosen now. */
  #freeSlots({ keyHash, chosen, removed, throttledUntilMs }: KeyState): number {
    const { isOrdered, perKey, ratePerKey } = this.#parts.rules;
    if (keyHash === 0) return Number.POSITIVE_INFINITY;
    if (throttledUntilMs > this.#nowMs) return 0;
    if (isOrdered && this.#inherited.isLeased(keyHash)) return 0;
    const byRate = ratePerKey === undefined ? Number.POSITIVE_INFINITY : 1;
    if (perKey === 0) return byRate;
    const leased = (this.#parts.queue()?.leasedOfKey(keyHash) ?? 0) + this.#inherited.leasesOf(keyHash);
    return Math.min(byRate, perKey - leased - chosen - removed);
  }

  /** Leaves the key's last free slot to a new job that has the turn and may run. @returns whether it did. */
  #yieldToNew(key: KeyState): boolean {
    const queue = this.#parts.queue();
    if (!key.favorsNew || queue === undefined || this.#freeSlots(key) !== 1) return false;
    const offset = this.#index.firstOf(key, queue);
    if (offset === undefined || !this.#mayDispatch(key, queue)) return false;
    if (this.#exceededSize(key, queue) !== undefined) return false;
    this.#ready.add(key);
    // The next tick offers the retry again, in case the new job is dropped meanwhile.
    this.#touched.add(key);
    return true;
  }

  /** Leaves the key's last free slot to a due retry, if it has the turn. @returns whether it did. */
  #yieldToRetry(key: KeyState): boolean {
    const { declined } = this;
    const hasRetry = hasRetries(key) || (declined !== undefined && this.#keyHashOf(declined) === key.keyHash);
    const hasTurn = !key.favorsNew && hasRetry && this.#freeSlots(key) === 1;
    if (!hasTurn && !this.#isUnstarted(key.retries?.peek())) return false;
    this.#retrying.add(key);
    return true;
  }

  /** Leaves the key's slot to a job that waits in a tier with at least this priority. @returns whether it did. */
  #yieldToTiers(key: KeyState, priorityMin: number): boolean {
    const isClaimed = this.tiers.claims(key.keyHash, priorityMin);
    // The next tick offers the key again, in case that job is dropped meanwhile.
    if (isClaimed) this.#touched.add(key);
    return isClaimed;
  }

  /** Whether the due job that gets the key next is claiming it from other partitions. */
  #awaitsClaim(key: KeyState): boolean {
    const first = this.tiers.isUnused ? undefined : this.#firstDeferred(key);
    return first !== undefined && this.#parts.claims?.has(first) === true;
  }

  #chooseRetry(offset: number): void {
    const key = this.#keyState(this.#keyHashOf(offset));
    key.origin = this.#awaitsKey(offset) ? 'deferred' : undefined;
    if (key.origin !== undefined) key.last = offset;
    key.favorsNew = true;
    this.#choose(offset, key);
  }

  /** Marks a record of the key as chosen for a worker. */
  #choose(offset: number, key: KeyState): void {
    // A job that was woken early is in two lists, and may be chosen twice.
    if (!this.#chosen.has(offset)) key.chosen += 1;
    this.#chosen.set(offset, key);
    const { ratePerKey } = this.#parts.rules;
    if (ratePerKey === undefined || key.keyHash === 0) return;
    key.throttledUntilMs = this.#nowMs + 1_000 / ratePerKey;
    key.throttledBy = offset;
    this.#throttled.push(key);
  }

  #unthrottle(nowMs: number): void {
    this.#nowMs = nowMs;
    // All keys are throttled for the same interval, so the list is sorted.
    const end = this.#throttled.findIndex(({ throttledUntilMs }) => nowMs < throttledUntilMs);
    for (const key of this.#throttled.splice(0, end < 0 ? this.#throttled.length : end)) {
      key.throttledUntilMs = 0;
      this.#resting.delete(key.keyHash);
      this.#touched.add(key);
      this.#markReady(key);
      this.tiers.wake(key.keyHash);
    }
    const latestMs = nowMs + 1_000 / (this.#parts.rules.ratePerKey ?? 1);
    if ((this.#throttled[0]?.throttledUntilMs ?? 0) <= latestMs) return;
    // The clock has gone backward.
    for (const key of this.#throttled) key.throttledUntilMs = Math.min(key.throttledUntilMs, latestMs);
  }

  /** Called when a record of the key was settled or lost its lease. */
  #release(keyHash: number): void {
    this.#resumeInherited(keyHash);
    this.tiers.wake(keyHash);
    const key = this.#keys.get(keyHash);
    if (key === undefined) return;
    this.#touched.add(key);
    this.#markReady(key);
  }

  #resumeInherited(keyHash: number): void {
    const retry = this.#inherited.resume(keyHash);
    if (retry !== undefined) super.add(retry);
  }

  #markReady(key: KeyState): void {
    if (hasRetries(key)) this.#retrying.add(key);
    if (key.at < key.offsets.length) this.#ready.add(key);
  }
}

function firstThrottledAfter(keys: readonly KeyState[], timeMs: number): number {
  return firstWhere(0, keys.length, (at) => keys[at]!.throttledUntilMs > timeMs);
}

function hasRetries({ retries }: KeyState): boolean {
  return retries !== undefined && retries.length > 0;
}

/** Whether a job that was dispatched with a key hash has since come back from a dead letter, possibly without it. */
function isRedriven(record: OpenRecord | undefined): boolean {
  return record !== undefined && (record.copy !== undefined || record.keyHash === 0);
}
