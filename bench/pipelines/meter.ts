/** Measures a consumer's rate for a fixed time, which begins when it has handled its first batch. */

/** A topic that is filled before the measurement. */
export interface Backlog {
  readonly topic: string;
  readonly partitions: number;
  /** The number of records in each partition. */
  readonly records: number;
}

/** What the consumer does after a batch: continue, seek to the start of the batch's partition, or stop. */
export type Next = 'continue' | 'rewind' | 'stop';

export class Meter {
  readonly #records: number;
  readonly #windowMs: number;
  readonly #dueOffsets: number[];
  #begunMs: number | undefined;
  #handled = 0;
  #perSecond: number | undefined;

  constructor({ partitions, records }: Backlog, seconds: number) {
    this.#records = records;
    this.#windowMs = seconds * 1_000;
    this.#dueOffsets = Array.from({ length: partitions }, () => 0);
  }

  /** @throws if the consumer has ended before the time was over. */
  get perSecond(): number {
    if (this.#perSecond === undefined) throw new Error(`the consumer ended after ${this.#handled} records`);
    return this.#perSecond;
  }

  /** Ends the measurement early, for a consumer that cannot rewind. */
  stop(): void {
    this.#perSecond ??= (this.#handled * 1_000) / (performance.now() - this.#begunMs!);
  }

  /** Counts a handled batch. @throws if records were skipped or repeated. */
  count(partition: number, offset: number, records: number): Next {
    if (this.#perSecond !== undefined) return 'stop';
    const due = this.#dueOffsets[partition];
    if (offset !== due) throw new Error(`offset ${offset} of partition ${partition} where ${due} was due`);
    const nowMs = performance.now();
    if (this.#begunMs === undefined) this.#begunMs = nowMs;
    else this.#handled += records;
    if (nowMs - this.#begunMs >= this.#windowMs) {
      this.#perSecond = (this.#handled * 1_000) / (nowMs - this.#begunMs);
      return 'stop';
    }
    const isAtEnd = offset + records === this.#records;
    this.#dueOffsets[partition] = isAtEnd ? 0 : offset + records;
    return isAtEnd ? 'rewind' : 'continue';
  }
}
