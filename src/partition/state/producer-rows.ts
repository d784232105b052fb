/**
 * The rows of the producer table, by id and in the order of their last append. A map keeps that order too if a row is
 * deleted and set again, but each time it leaves a hole at its front. The search for the oldest row would then pass up
 * to a hundred thousand holes for every applied entry. So the order is a linked list.
 *
 * The latest row of each slot of transactions is outside that order, so it never expires and is never evicted: a
 * commit can stall for any time, and the next leader of its home then publishes all its batches again.
 *
 * Rows are never changed, only replaced.
 */

import assert from 'node:assert';
import { type BatchWindow, batchesIn } from './batch-window.ts';
import { slotOf } from './slot-producers.ts';

/** The state of one producer after one entry. */
export interface ProducerRow {
  readonly id: string;
  readonly epoch: number;
  /** The sequence number that the next record must have. */
  readonly nextSequence: number;
  /** Append time of the last batch or fence. */
  readonly lastAppendTimeMs: number;
  /** The last batches of this epoch, or of the fenced one while `nextSequence` is 0. */
  readonly batches: BatchWindow;
  /** The number of this epoch's records that precede a growth. Only a committed row that has outlived one has it. */
  readonly grownAt?: number;
}

interface Link {
  row: ProducerRow;
  older: Link | undefined;
  newer: Link | undefined;
}

export class ProducerRows {
  readonly #links = new Map<string, Link>();
  #slots: Map<string, ProducerRow> | undefined;
  #oldest: Link | undefined;
  #newest: Link | undefined;
  /** The number of batches in all rows, from which the size of a snapshot follows. */
  #batches = 0;

  get batches(): number {
    return this.#batches;
  }

  /** The number of rows that can be evicted. */
  get size(): number {
    return this.#links.size;
  }

  /** The row that was put first. */
  get oldest(): ProducerRow | undefined {
    return this.#oldest?.row;
  }

  get(id: string): ProducerRow | undefined {
    const ofSlot = this.#slots?.get(slotOf(id) ?? '');
    return ofSlot?.id === id ? ofSlot : this.#links.get(id)?.row;
  }

  /** Replaces the row with the same id, and makes it the newest. */
  put(row: ProducerRow): void {
    const slot = slotOf(row.id);
    if (slot === undefined || row.id < (this.#slots?.get(slot)?.id ?? '')) this.#putInOrder(row);
    else this.#putOfSlot(slot, row);
  }

  #putOfSlot(slot: string, row: ProducerRow): void {
    this.#slots ??= new Map();
    const before = this.#slots.get(slot);
    this.#slots.set(slot, row);
    this.#batches += batchesIn(row.batches);
    if (before === undefined) return;
    this.#batches -= batchesIn(before.batches);
    // The commits of the earlier era have finished. Its row only has to outlast their delayed requests.
    if (before.id !== row.id) this.#putInOrder({ ...before, lastAppendTimeMs: row.lastAppendTimeMs });
  }

  #putInOrder(row: ProducerRow): void {
    let link = this.#links.get(row.id);
    if (link === undefined) {
      link = { row, older: undefined, newer: undefined };
      this.#links.set(row.id, link);
    } else {
      this.#batches -= batchesIn(link.row.batches);
      link.row = row;
      this.#unlink(link);
    }
    this.#batches += batchesIn(row.batches);
    link.older = this.#newest;
    if (this.#newest === undefined) this.#oldest = link;
    else this.#newest.newer = link;
    this.#newest = link;
  }

  removeOldest(): void {
    const link = this.#oldest;
    if (link === undefined) return;
    const slot = slotOf(link.row.id);
    if (slot !== undefined)
      assert(link.row.id < (this.#slots?.get(slot)?.id ?? ''), 'the latest producer of a slot is never removed');
    this.#links.delete(link.row.id);
    this.#batches -= batchesIn(link.row.batches);
    this.#unlink(link);
  }

  /** The current rows: those of slots, and then the others, oldest first. */
  list(): ProducerRow[] {
    const rows = new Array<ProducerRow>(this.size);
    let at = 0;
    for (let link = this.#oldest; link !== undefined; link = link.newer) {
      rows[at] = link.row;
      at += 1;
    }
    return this.#slots === undefined ? rows : [...this.#slots.values()].concat(rows);
  }

  #unlink(link: Link): void {
    const { older, newer } = link;
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
    link.older = undefined;
    link.newer = undefined;
  }
}
