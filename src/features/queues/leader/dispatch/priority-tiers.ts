/**
 * The due jobs that do not wait in log order, in one tier per priority. A tier is served only if no job of a higher one
 * may start. Within a tier, keys take turns, and the jobs of a key keep the order in which they became due.
 *
 * A job first arrives in its tier, and is filed under its key later, a limited number at a time. While a tier may have
 * an unfiled job that could start, the next job is unknown, and lower tiers wait.
 */
import { type Due, DueQueue } from '../../../../base/due-queue.ts';
import { Fifo } from '../../../../base/fifo.ts';
import { DueOrder, type OffsetOfTime } from './due-order.ts';

export interface TierParts {
  /** The hash of the key that the job takes turns under. Jobs without a key, or without key rules, have 0. */
  keyOf(offset: number): number;
  /** Whether the other jobs of its key wait until the job is settled. */
  holdsKey(offset: number): boolean;
  /** Whether the job still waits in this tier. A job may be in the tiers more than once. */
  isCurrent(offset: number, priority: number): boolean;
  /** Whether the rules of its key let the job start. Once they may, wake() must be called. */
  mayStart(offset: number, keyHash: number): boolean;
}

/** A job that next() has found. */
export interface TierJob {
  readonly offset: number;
  readonly priority: number;
  /** Removes the job, and ends the turn of its key. Nothing may change in between. */
  take(): void;
}

/** How many jobs are filed, and how many outdated jobs and blocked keys are passed over, per call of file(). */
const FILED_AT_ONCE = 2_000;
const PASSED_AT_ONCE = 5_000;
/** No more jobs are filed while this many keys wait for their turn in a tier. */
const TURNS_MAX = 100_000;

/** The filed jobs of one key in one tier. */
class KeyJobs {
  readonly keyHash: number;
  size = 0;
  /** Whether the key is in the turns of its tier. */
  isQueued = false;
  /** The jobs that go first: those that hold the key, and then those that were put back, each in log order. */
  #front: DueQueue<Due> | undefined;
  readonly #others = new Fifo<number>();

  constructor(keyHash: number) {
    this.keyHash = keyHash;
  }

  get first(): number | undefined {
    return this.#front?.first?.order ?? this.#others.peek();
  }

  push(offset: number, holdsKey: boolean, isPutBack: boolean): void {
    this.size += 1;
    if (holdsKey || isPutBack) {
      this.#front ??= new DueQueue();
      this.#front.push({ dueMs: holdsKey ? 0 : 1, order: offset });
    } else this.#others.push(offset);
  }

  shift(): void {
    this.size -= 1;
    if (this.#front?.first === undefined) this.#others.shift();
    else this.#front.pop();
  }
}

class Tier {
  readonly priority: number;
  /** Unfiled jobs that have had their turn in vain: they were left out of a response, returned or lost. */
  readonly putBack = new Fifo<number>();
  /** The other unfiled jobs, including those that are not due yet. */
  readonly arrived = new DueOrder();
  readonly byKey = new Map<number, KeyJobs>();
  filed = 0;
  /** One extra turn for each job that was put back, in log order. They precede the regular turns. */
  readonly owed = new DueQueue<Due & { readonly jobs: KeyJobs }>();
  /** The keys that may have a job to start, in round-robin order. */
  readonly turns = new Fifo<KeyJobs>();

  constructor(priority: number) {
    this.priority = priority;
  }

  hasUnfiled(nowMs: number): boolean {
    return this.putBack.length > 0 || this.arrived.hasDue(nowMs);
  }

  get isFull(): boolean {
    return this.turns.length >= TURNS_MAX;
  }

  enqueue(jobs: KeyJobs | undefined): void {
    if (jobs === undefined || jobs.isQueued || jobs.size === 0) return;
    jobs.isQueued = true;
    this.turns.push(jobs);
  }

  /** The key whose turn it is. */
  get current(): KeyJobs | undefined {
    return this.owed.first?.jobs ?? this.turns.peek();
  }

  /** Ends the current turn. The key gets no further one until it is enqueued again. */
  endTurn(): void {
    if (this.owed.length > 0) this.owed.pop();
    else this.turns.shift()!.isQueued = false;
  }

  removeFirst(jobs: KeyJobs): void {
    jobs.shift();
    this.filed -= 1;
    if (jobs.size === 0) this.byKey.delete(jobs.keyHash);
  }
}

export class PriorityTiers {
  readonly #parts: TierParts;
  /** Highest priority first. */
  #tiers: readonly Tier[] = [];
  #passesLeft = PASSED_AT_ONCE;
  /** The time of the last call of file(). Jobs that became due later are not looked for. */
  #filedMs = 0;

  constructor(parts: TierParts) {
    this.#parts = parts;
  }

  /** Whether no job was ever added, as in most queues. */
  get isUnused(): boolean {
    return this.#tiers.length === 0;
  }

  /** Where the jobs of a priority are added, unless they have had their turn. */
  arrivalsOf(priority: number): Pick<DueOrder, 'add' | 'addDelayed'> {
    return this.#tierOf(priority).arrived;
  }

  /** Adds a job that has had its turn in vain, in front of the others of its priority. */
  putBack(offset: number, priority: number): void {
    this.#tierOf(priority).putBack.push(offset);
  }

  /** The earliest due time of a delayed job, or Infinity. */
  get nextDueMs(): number {
    return Math.min(...this.#tiers.map(({ arrived }) => arrived.nextDueMs));
  }

  /** An estimate of how many jobs could start. @param perKey How many jobs of a key may run at a time. */
  count(perKey: number): number {
    let count = 0;
    for (const { putBack, arrived, byKey, filed, owed, turns } of this.#tiers) {
      const ofKeys = (owed.length + turns.length) * perKey + (byKey.get(0)?.size ?? 0);
      count += putBack.length + arrived.readyCount + Math.min(filed, ofKeys);
    }
    return count;
  }

  /** Files some of the due jobs, highest priority first. */
  file(nowMs: number): void {
    this.#filedMs = nowMs;
    this.#passesLeft = PASSED_AT_ONCE;
    let left = FILED_AT_ONCE;
    for (const tier of this.#tiers) {
      for (; left > 0 && tier.putBack.length > 0; left -= 1) this.#file(tier, tier.putBack.shift()!, true);
      for (; left > 0 && !tier.isFull; left -= 1) {
        const offset = tier.arrived.shift(nowMs);
        if (offset === undefined) break;
        this.#file(tier, offset, false);
      }
      if (tier.hasUnfiled(nowMs)) return;
    }
  }

  /** Whether file() has left work that another call would do, after locate(). */
  get isFiling(): boolean {
    return this.#firstUnfiled?.isFull === false;
  }

  /** See DueOrder.locate(). */
  async locate(offsetOfTime: OffsetOfTime): Promise<void> {
    await this.#firstUnfiled?.arrived.locate(this.#filedMs, offsetOfTime);
  }

  get #firstUnfiled(): Tier | undefined {
    return this.#tiers.find((tier) => tier.hasUnfiled(this.#filedMs));
  }

  #file(tier: Tier, offset: number, isPutBack: boolean): void {
    const keyHash = this.#parts.keyOf(offset);
    const jobs = tier.byKey.get(keyHash) ?? new KeyJobs(keyHash);
    tier.byKey.set(keyHash, jobs);
    jobs.push(offset, this.#parts.holdsKey(offset), isPutBack);
    tier.filed += 1;
    tier.enqueue(jobs);
    if (isPutBack) tier.owed.push({ dueMs: 0, order: offset, jobs });
  }

  /** Finds the job that is to start next, among those with at least this priority. */
  next(priorityMin: number): TierJob | 'unknown' | undefined {
    for (const tier of this.#tiers) {
      if (tier.priority < priorityMin) break;
      if (tier.putBack.length > 0) return 'unknown';
      for (let jobs = tier.current; jobs !== undefined; jobs = tier.current) {
        const found = jobs.size === 0 ? undefined : this.#startable(jobs.keyHash, tier.priority);
        if (found !== undefined) return found === 'unknown' ? found : jobOf(found, tier);
        if (this.#passesLeft === 0) return 'unknown';
        this.#passesLeft -= 1;
        tier.endTurn();
      }
      if (tier.hasUnfiled(this.#filedMs)) return 'unknown';
    }
    return undefined;
  }

  /** Gives a key a turn again, because one of its jobs may be able to start. */
  wake(keyHash: number): void {
    for (const tier of this.#tiers) tier.enqueue(tier.byKey.get(keyHash));
  }

  /** The keys that have filed jobs. */
  *keyHashes(): Generator<number> {
    for (const { byKey } of this.#tiers) yield* byKey.keys();
  }

  /** Whether a job of the key with at least this priority may start. If so, other jobs must leave it the key's slot. */
  claims(keyHash: number, priorityMin: number): boolean {
    const isClaimed = keyHash !== 0 && this.#startable(keyHash, priorityMin) !== undefined;
    if (isClaimed) this.wake(keyHash);
    return isClaimed;
  }

  /** The highest priority at which a job of the key may be waiting, or 0. */
  priorityOf(keyHash: number): number {
    return this.#tiers.find((tier) => tier.byKey.has(keyHash) || tier.hasUnfiled(this.#filedMs))?.priority ?? 0;
  }

  /** The first filed job of each tier of a key, highest priority first. Some may be outdated. */
  firstOf(keyHash: number): readonly number[] {
    return this.#tiers.flatMap(({ byKey }) => byKey.get(keyHash)?.first ?? []);
  }

  /** The highest tier in which the first job of a key may start. Outdated jobs are removed on the way. */
  #startable(keyHash: number, priorityMin: number): Place | 'unknown' | undefined {
    for (const tier of this.#tiers) {
      if (tier.priority < priorityMin) break;
      const jobs = tier.byKey.get(keyHash);
      if (jobs === undefined) continue;
      while (jobs.size > 0) {
        if (this.#passesLeft === 0) return 'unknown';
        if (this.#parts.isCurrent(jobs.first!, tier.priority)) break;
        this.#passesLeft -= 1;
        tier.removeFirst(jobs);
      }
      if (jobs.size > 0 && this.#parts.mayStart(jobs.first!, keyHash)) return { tier, jobs };
    }
    return undefined;
  }

  #tierOf(priority: number): Tier {
    let tier = this.#tiers.find((each) => each.priority === priority);
    if (tier === undefined) {
      tier = new Tier(priority);
      this.#tiers = [...this.#tiers, tier].sort((a, b) => b.priority - a.priority);
    }
    return tier;
  }
}

interface Place {
  readonly tier: Tier;
  readonly jobs: KeyJobs;
}

/** @param turn The tier in which the key has the turn. It is lower if the key was not woken in time. */
function jobOf({ tier, jobs }: Place, turn: Tier): TierJob {
  return {
    offset: jobs.first!,
    priority: tier.priority,
    take() {
      tier.removeFirst(jobs);
      if (tier === turn) tier.endTurn();
      tier.enqueue(jobs);
    },
  };
}
