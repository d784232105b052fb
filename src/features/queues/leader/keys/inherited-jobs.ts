/**
 * The unsettled jobs that the leader of an ordered queue finds when it starts. A key can have several of them, because
 * the queue may have been unordered before, or a dead job may have been redriven. They continue one at a time, oldest
 * first, and the new records of their key wait for all of them.
 *
 * A job that is redriven later joins them once RedrivenJobs admits it, and so does the job that has its key then. A
 * postponed job whose key has nothing else to do joins them too, so that its key can leave the read-ahead index.
 *
 * An unordered queue with a limit per key inherits only the leases that began before it needed their keys.
 */
import type { TopicLog } from '../../../../node/index.ts';
import { PARKED_GRANT, type ParkedJob } from '../../machine/index.ts';
import type { CandidatesParts } from '../dispatch/candidates.ts';
import { KeyLines } from './key-lines.ts';
import { KEY_READ_BYTES, keyedRecordsOf } from './record-keys.ts';

export interface InheritedJobsParts extends Pick<CandidatesParts, 'queue' | 'nextTick'> {
  readonly reads: TopicLog['reads'];
  readonly rules: { readonly isOrdered: boolean; readonly perKey: number };
  /** Gets the parked jobs during load(), in log order. They have not started, so they are not inherited. */
  onParked(job: ParkedJob): void;
  /** See RedrivenJobs. */
  readonly redriven: { add(offset: number, keyHash: number): boolean };
}

/** The grant tells the lease from a later one of the same job, whose end may not release the key. */
interface Lease {
  readonly offset: number;
  readonly grant: number;
}

/** How many postponed jobs are visited between two yields. */
const JOBS_AT_ONCE = 2_000;

export class InheritedJobs {
  readonly #parts: InheritedJobsParts;
  /** A job that is redriven from another queue may have no key hash in the state. */
  readonly #lines: KeyLines;
  /** The inherited leases that may still last, by key hash. */
  readonly #leases = new Map<number, Lease[]>();
  /** The jobs whose retry is due, but must wait for another job of their key. */
  readonly #heldBack = new Set<number>();
  /** Records that were dispatched before a rule needed their keys, and the key hashes that have been read for them. */
  readonly #unkeyed = new Set<number>();
  readonly #loadedKeys = new Map<number, number>();
  /** The postponed jobs from this offset on are not inherited yet. Undefined if all are. */
  #postponedFrom: number | undefined;
  #isLoading: boolean;
  #isEnded = false;

  constructor(parts: InheritedJobsParts) {
    const { isOrdered, perKey } = parts.rules;
    this.#parts = parts;
    this.#lines = new KeyLines(
      (offset) => {
        const queue = parts.queue();
        // A job that was returned unstarted has given up its key.
        return queue !== undefined && (queue.isDecided(offset) || queue.isParked(offset) || queue.isDeferred(offset));
      },
      (offset) => this.#heldBack.delete(offset),
    );
    this.#isLoading = isOrdered;
    this.#postponedFrom = isOrdered ? 0 : undefined;
    if (isOrdered || perKey === 0) return;
    for (const [offset, { keyHash, worker }] of parts.queue()?.open ?? []) {
      if (keyHash === 0 && worker !== undefined) this.#unkeyed.add(offset);
    }
  }

  /** Whether load() has yet to succeed. Nothing may be dispatched meanwhile. */
  get isLoading(): boolean {
    return this.#isLoading || this.#unkeyed.size > 0;
  }

  end(): void {
    this.#isEnded = true;
  }

  /** Finds the keys of the jobs that were dispatched earlier. @returns false if the log cannot be read now. */
  async load(): Promise<boolean> {
    if (this.#postponedFrom === 0) {
      for (const [offset, { keyHash }] of this.#parts.queue()?.open ?? []) this.inherit(offset, keyHash);
    }
    while (this.#postponedFrom !== undefined) await this.#inheritPostponed(this.#postponedFrom);
    this.#isLoading = !(await this.#loadMissingKeys());
    return !this.#isLoading;
  }

  async #inheritPostponed(from: number): Promise<void> {
    await this.#parts.nextTick();
    this.#postponedFrom = undefined;
    let visits = 0;
    const queue = this.#parts.queue();
    for (const { offset, keyHash, grant } of queue?.postponed.from(from) ?? []) {
      if (visits === JOBS_AT_ONCE) {
        this.#postponedFrom = offset;
        return;
      }
      visits += 1;
      if (grant === PARKED_GRANT) this.#parts.onParked({ offset, keyHash });
      // A job that was enqueued with a delay has not had its turn, and blocks no other.
      else if (grant !== queue?.id) this.inherit(offset, keyHash);
    }
  }

  /** Like add(). For a key hash of 0, load() must read the key. */
  inherit(offset: number, keyHash: number): void {
    if (keyHash === 0) this.#unkeyed.add(offset);
    else this.add(offset, keyHash);
  }

  /**
   * Reads the keys of records that were dispatched before a rule needed them, so that the rule covers them too.
   * @returns false if the log cannot be read now.
   */
  async #loadMissingKeys(): Promise<boolean> {
    for (const wanted of this.#unkeyed) {
      if (this.#isEnded) return false;
      const outcome = await this.#parts.reads.read(wanted, KEY_READ_BYTES);
      if (outcome.kind === 'busy' || outcome.kind === 'closed') return false;
      for (const batch of outcome.kind === 'batches' ? outcome.batches : []) {
        await this.#parts.nextTick();
        for (const { offset, keyHash } of keyedRecordsOf(batch)) {
          if (!this.#unkeyed.delete(offset) || keyHash === 0) continue;
          this.#loadedKeys.set(offset, keyHash);
          this.add(offset, keyHash);
        }
      }
    }
    // The remaining records are trimmed, erased or damaged, and must not block every key.
    this.#unkeyed.clear();
    return true;
  }

  add(offset: number, keyHash: number): void {
    if (!this.#lines.has(offset) && !this.#parts.redriven.add(offset, keyHash)) this.admit(offset, keyHash);
  }

  /** Adds a job that needs nothing from other partitions. */
  admit(offset: number, keyHash: number): void {
    if (this.#parts.rules.isOrdered) this.#lines.add(offset, keyHash);
    const record = this.#parts.queue()?.open.get(offset);
    if (record?.worker === undefined) return;
    const leases = this.#leases.get(keyHash) ?? [];
    leases.push({ offset, grant: record.grant });
    this.#leases.set(keyHash, leases);
  }

  /** Remembers the key of a redriven job that has none in the state. */
  noteKey(offset: number, keyHash: number): void {
    this.#loadedKeys.set(offset, keyHash);
  }

  keyHashes(): Iterable<number> {
    return this.#lines.keyHashes();
  }

  keyHashOf(offset: number): number | undefined {
    return this.#loadedKeys.get(offset) ?? this.#lines.keyHashOf(offset);
  }

  /** The key hash of a job that was dispatched without one. It stays known after the job is settled. */
  loadedKeyHashOf(offset: number): number | undefined {
    return this.#loadedKeys.get(offset);
  }

  /** Whether a retry must wait for another job of its key. */
  holds(offset: number, keyHash: number): boolean {
    return this.#lines.has(offset) && this.#next(keyHash) !== offset;
  }

  /** @returns whether the retry must wait, in which case resume() returns it later. */
  holdBack(offset: number, keyHash: number): boolean {
    if (!this.holds(offset, keyHash)) return false;
    this.#heldBack.add(offset);
    return true;
  }

  /** @returns the retry of this key that was held back and may run now, if there is one. */
  resume(keyHash: number): number | undefined {
    const next = this.#next(keyHash);
    return next !== undefined && this.#heldBack.delete(next) ? next : undefined;
  }

  /** How many inherited leases of the key last. In an unordered queue, the state counts none toward that key. */
  leasesOf(keyHash: number): number {
    const leases = this.#leases.get(keyHash)?.filter((lease) => this.#isHeld(lease));
    if (leases === undefined) return 0;
    if (leases.length === 0) this.#leases.delete(keyHash);
    else this.#leases.set(keyHash, leases);
    return leases.length;
  }

  /** Like leasesOf(), but it stops at the first lease that lasts. */
  isLeased(keyHash: number): boolean {
    const leases = this.#leases.get(keyHash);
    if (leases === undefined) return false;
    while (leases.length > 0 && !this.#isHeld(leases.at(-1)!)) leases.pop();
    if (leases.length === 0) this.#leases.delete(keyHash);
    return leases.length > 0;
  }

  /** The key's oldest job, once no inherited lease is left. */
  #next(keyHash: number): number | undefined {
    return this.isLeased(keyHash) ? undefined : this.oldest(keyHash);
  }

  /** The key's oldest unsettled job, for which its new records wait. */
  oldest(keyHash: number): number | undefined {
    return this.#lines.oldest(keyHash);
  }

  #isHeld({ offset, grant }: Lease): boolean {
    const record = this.#parts.queue()?.open.get(offset);
    return record?.worker !== undefined && record.grant === grant;
  }
}
