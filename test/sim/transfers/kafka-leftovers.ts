/**
 * The requests of aborted transactions that may enter a later transaction of their epoch, with
 * `kafka.afterAbort=continue`. The oracle excuses these two cases of docs/kafka-transactions.md, and no others:
 * - Offsets without a response can replace lower offsets of a transaction that sends offsets itself.
 * - A batch whose client has given it up, and has skipped its numbers, can enter a transaction for its partition.
 */
import type { Excuse, Output } from './ledger.ts';

export class Leftovers {
  /** What the present transaction has sent without a response. It is left over only if the transaction is aborted. */
  #pendingOffsets: ReadonlyMap<number, number> | undefined;
  readonly #offsets: ReadonlyMap<number, number>[] = [];
  readonly #batches: { readonly place: string; readonly records: readonly Output[] }[] = [];

  onUnansweredOffsets(positions: ReadonlyMap<number, number>): void {
    this.#pendingOffsets = positions;
  }

  onSkippedBatch(place: string, records: readonly Output[]): void {
    this.#batches.push({ place, records });
  }

  onEnd(isCommit: boolean): void {
    if (!isCommit && this.#pendingOffsets !== undefined) this.#offsets.push(this.#pendingOffsets);
    this.#pendingOffsets = undefined;
  }

  /** What may enter a transaction that writes to these places, and sends these offsets. */
  excuseFor(places: readonly string[], positions: ReadonlyMap<number, number>): Excuse {
    const offsets = this.#offsets.flatMap((each) => [...each]);
    return {
      outputs: this.#batches.flatMap(({ place, records }) => (places.includes(place) ? records : [])),
      positions: offsets.filter(([partition, next]) => next > (positions.get(partition) ?? 0)),
    };
  }
}
