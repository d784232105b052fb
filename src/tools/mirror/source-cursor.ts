/**
 * The position in a partition of the source below which the mirror has seen records, or state that describes them.
 * Nothing that is read from the partition changes the copy before advance() has accepted it.
 *
 * A log does not fork within a term: a source that has lost records reuses their offsets in a later one. So the cursor
 * enters a new term only if it still holds at the partition's leader. That needs no leader of the catalog.
 *
 * The next mirror finds the cursor in the target, wherever this one is killed:
 *
 *   - The term is stored after that check, and before anything that was read in it.
 *   - The offset is the end of the copy, or the reach if that is higher. round.ts stores the reach before the state.
 *   - A fork is stored once the terms have proven it.
 *
 * The check needs an archive if the records before the cursor are evicted. While that archive cannot be read, the check
 * is deferred, unless the source has accepted a loss, or its disks already show a fork:
 *
 *   - The offset and the old term are stored before the new term, so no crash forgets the check.
 *   - The session repeats it in the background, and nothing waits for that. A switch repeats it by itself.
 *   - It is also repeated before evicted records extend the copy past the end that it had then. The store has just
 *     returned them, so it can decide the check before they are appended. Records from a disk do not wait for that.
 *   - A deferred check is deleted only after it has passed.
 */
import { onLogError } from '../../base/background.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import { LogError, parseCursor } from '../../protocol/index.ts';
import { hasLaterLoss } from '../../protocol/lineage.ts';
import { UNCHECKED } from '../copy/read-batches.ts';
import { compareRecord, compareTerm, type ForkCheckParts, repeatCheck } from './fork-check.ts';
import type { DeferredCheck, MirrorState } from './state.ts';

export interface SourceCursorParts extends ForkCheckParts {
  readonly state: MirrorState;
}

/** The end of a response from the source, and the term of the replica that gave it. */
interface Position {
  readonly offset: number;
  readonly term: number;
}

export class SourceCursor {
  readonly #parts: SourceCursorParts;
  /** The rows of a closed copy may belong to its successor. */
  readonly #isClosed: () => boolean;
  /** The offset must not advance during a check, which would not cover it. */
  readonly #turns = new SerialQueue();
  #offset = 0;
  #term: number | undefined;
  /** A fork is remembered, because the source may compact, erase or trim its evidence. */
  #isForked: boolean;
  #isDiverged = false;
  #deferred: readonly DeferredCheck[];
  #checkError: LogError | undefined;

  /** The rows of the state must have been refreshed since the adoption of the topic. */
  constructor(parts: SourceCursorParts, isClosed: () => boolean) {
    this.#parts = parts;
    this.#isClosed = isClosed;
    this.#isForked = parts.state.isForked(parts.topic, parts.partition);
    this.#term = parts.state.termOf(parts.topic, parts.partition);
    this.#deferred = parts.state.deferredChecksOf(parts.topic, parts.partition);
  }

  get offset(): number {
    return this.#offset;
  }

  /** The stored term. A new copy, or one whose report lacks `hasTerm`, has none before the first check. */
  get term(): number | undefined {
    return this.#term;
  }

  /** Whether the last check has found a fork, or a source that ends before the cursor. */
  get isDiverged(): boolean {
    return this.#isDiverged;
  }

  /** Why the last repetition of the deferred checks has failed, apart from an unreadable archive. */
  get checkError(): LogError | undefined {
    return this.#checkError;
  }

  /** @throws LogError if the response must not be used. */
  async advance(to: Position): Promise<void> {
    if (to.term !== this.#term || this.#isDiverged) await this.check();
    await this.#turns.run(async () => {
      // A response from an earlier term may have been overtaken by a loss.
      if (to.term !== this.#term && (await compareTerm(this.#parts, to)) !== 'same') {
        throw new LogError('NOT_YET', `${this.#name} has just lost records in the source, and is read again.`);
      }
      this.#offset = Math.max(this.#offset, to.offset);
    });
  }

  /**
   * Checks the cursor, and moves it into the leader's term. The last copied record is compared too, because earlier
   * versions have no cursors.
   * @returns the bounds of the copy.
   * @throws LogError
   */
  async check(): Promise<{ readonly earliest: number; readonly end: number }> {
    const { source, target, topic, partition, state } = this.#parts;
    const { earliest, offset: end } = await target.topic(topic).tail(partition);
    await this.#turns.run(async () => {
      this.#offset = Math.max(this.#offset, end, state.reachOf(topic, partition));
      const [offset, stored] = [this.#offset, this.#term];
      const { offset: tail, term } = await source.topic(topic).tail(partition);
      let verdict = this.#isForked ? 'forked' : await compareTerm(this.#parts, { offset, term: stored });
      if (verdict === 'forked') await this.#storeFork();
      if (verdict === 'same' && end > earliest && offset <= tail) verdict = await compareRecord(this.#parts, end - 1);
      this.#isForked ||= verdict === 'forked';
      this.#isDiverged = this.#isForked || offset > tail;
      if (this.#isDiverged) throw this.#stopped('has records that its source does not have, or their state');
      if (verdict === UNCHECKED) await this.#defer({ offset, term: stored, end });
      if (stored !== undefined && term <= stored) return;
      await this.#expectSameTimeline();
      this.#expectOpen();
      await state.setTerm(topic, partition, term);
      this.#term = term;
    });
    return { earliest, end };
  }

  /** After a failure, a check stays deferred. */
  async repeatDeferredChecks(): Promise<void> {
    const errors: LogError[] = [];
    for (const check of this.#deferred) {
      if (this.#isForked || this.#isClosed()) break;
      await this.#repeat(check).catch(onLogError((error) => errors.push(error)));
    }
    this.#checkError = errors[0];
  }

  /** Repeats the checks that were deferred at this end, if its record is evicted. After a fork, advance() fails. */
  async repeatChecksAt(end: number): Promise<void> {
    const { original, partition } = this.#parts;
    if (end >= (original().partitions[partition]?.archived?.firstLocalOffset ?? 0)) return;
    for (const check of this.#deferred) if (check.end >= end) await this.#repeat(check);
  }

  async #repeat(check: DeferredCheck): Promise<void> {
    const verdict = await repeatCheck(this.#parts, check);
    if (verdict === 'forked') await this.#storeFork();
    if (verdict === 'same')
      await this.#turns.run(() => this.#storeDeferred(this.#deferred.filter((one) => one !== check)));
  }

  async #storeFork(): Promise<void> {
    const { topic, partition, state } = this.#parts;
    if (!this.#isForked && !this.#isClosed()) await state.setForked(topic, partition);
    this.#isForked = true;
    this.#isDiverged = true;
  }

  /** An earlier check of the same place has a term that is no higher, so it covers this one. */
  async #defer(check: DeferredCheck): Promise<void> {
    const covers = ({ offset, term, end }: DeferredCheck): boolean =>
      offset === check.offset && end === check.end && (term !== undefined || check.term === undefined);
    if (!this.#deferred.some(covers)) await this.#storeDeferred([...this.#deferred, check]);
  }

  async #storeDeferred(checks: readonly DeferredCheck[]): Promise<void> {
    const { topic, partition, state } = this.#parts;
    this.#expectOpen();
    await state.setDeferredChecks(topic, partition, checks);
    this.#deferred = checks;
  }

  #expectOpen(): void {
    if (this.#isClosed()) throw new LogError('CLOSED', `${this.#name} is no longer being copied.`);
  }

  /** A loss beyond the cursor leaves it valid, but the copy would give the new records the ids of the lost ones. */
  async #expectSameTimeline(): Promise<void> {
    const { source, topic, partition, lineage } = this.#parts;
    const { cursor } = await source.topic(topic).read({ partition, from: 'latest', level: 'linearizable' });
    if (cursor !== undefined && hasLaterLoss(parseCursor(cursor).get(partition)!.seen.lineage, lineage)) {
      throw this.#stopped('is stopped, because its source has accepted a loss');
    }
  }

  get #name(): string {
    return `Partition ${this.#parts.partition} of topic "${this.#parts.topic}"`;
  }

  #stopped(what: string): LogError {
    const { topic, partition } = this.#parts;
    const how = 'Save what you need, then delete the copy, and it is copied again.';
    return new LogError('INVALID', `${this.#name} ${what}. ${how}`, { details: { topic, partition } });
  }
}
