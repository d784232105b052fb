/**
 * Remembers, in two numbers, which tombstones a replica no longer has, so that its readers can be told.
 *
 * Invariant: a tombstone that is missing below #checked lies below `latest.before`. The replica's own passes remove
 * records only below #checked, and note each tombstone before its removal becomes visible. So a gap at or above
 * #checked is foreign: a peer or a copy has brought it, or a pass that left no record of it. Nobody knows whether such
 * a gap held a tombstone, so it counts as one, as soon as a read or a pass finds it.
 *
 * Why a crash is harmless: the numbers are saved with the clean point, which any later rewrite voids. Without a clean
 * point, #checked is 0, and every gap is foreign.
 */
import type { LogEntry, Offset } from '../../../storage/index.ts';
import type { Clock } from '../../base/env.ts';
import type { RemovedTombstones } from '../../base/missed-deletions.ts';
import { readBatchHeader } from '../../protocol/index.ts';
import { hasLostRecords } from '../compressed-entries.ts';

export interface Removal {
  readonly before: Offset;
  /** A reader that began after this time has seen no value that these tombstones deleted. */
  readonly atMs: number;
}

export class Removals {
  readonly #clock: Pick<Clock, 'nowMs'>;
  #latest: Removal = { before: 0, atMs: 0 };
  #checked: Offset;
  /** Every foreign gap had arrived by this time. */
  #foreignAtMs: number;

  /** @param saved A clean point. It has no `removal` if a release before 0.10.0 wrote it. */
  constructor(
    clock: Pick<Clock, 'nowMs'>,
    saved?: { readonly nextOffset: Offset; readonly removal: Removal | undefined },
  ) {
    this.#clock = clock;
    this.#checked = saved?.nextOffset ?? 0;
    this.#foreignAtMs = clock.nowMs();
    if (saved?.removal !== undefined) this.#latest = saved.removal;
    else this.onReplaced();
  }

  get latest(): Removal {
    return this.#latest;
  }

  get report(): RemovedTombstones | undefined {
    const { before, atMs } = this.#latest;
    if (before === 0) return undefined;
    return { removedBefore: before, removedAgoMs: Math.max(0, Math.floor(this.#clock.nowMs() - atMs)) };
  }

  note(before: Offset, atMs: number): void {
    const latest = this.#latest;
    this.#latest = { before: Math.max(latest.before, before), atMs: Math.max(latest.atMs, Math.ceil(atMs)) };
  }

  /** A peer has sent entries with gaps. */
  onReceived(): void {
    this.#foreignAtMs = this.#clock.nowMs();
  }

  /** Entries that were already checked may have been replaced by those of a peer. */
  onReplaced(): void {
    this.onReceived();
    if (this.#checked > 0) this.note(this.#checked, this.#foreignAtMs);
  }

  /** A pass calls this for its new entries, in order, before it removes anything from them. */
  check(entry: LogEntry): void {
    const end = entry.header.baseOffset + entry.header.recordCount;
    if (end <= this.#checked) return;
    if (hasLostRecords(entry)) this.note(end, this.#foreignAtMs);
    this.#checked = end;
  }

  /** Looks for a foreign gap in the result of a read of the offsets `from` to `to`. */
  checkRead(from: Offset, to: Offset, batches: readonly Uint8Array[]): void {
    if (to <= this.#checked) return;
    const headers = batches.map((batch) => readBatchHeader(batch)).filter((one) => one.baseOffset >= this.#checked);
    const start = Math.min(Math.max(from, this.#checked), headers[0]?.baseOffset ?? to);
    const found = headers.reduce((sum, { recordCount }) => sum + recordCount, 0);
    if (found < to - start) this.note(to, this.#foreignAtMs);
  }
}
