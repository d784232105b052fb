/** Times records from a sender to a receiver in the same process. They are numbered, and may arrive in any order. */
import { Schedule } from './schedule.ts';

type Send = (value: Uint8Array<ArrayBuffer>, n: number) => Promise<unknown>;

export class RoundTrips {
  readonly #sizes: readonly number[];
  readonly #send: Send;
  readonly #inFlight = new Map<number, { resolve(atMs: number): void; reject(error: unknown): void }>();
  #sent = 0;
  #failure: { readonly error: unknown } | undefined;

  /** @param sizes The sizes of the records in bytes, which are used in turn. */
  constructor(sizes: readonly number[], send: Send) {
    this.#sizes = sizes;
    this.#send = send;
  }

  /** Sends one record. @returns the time of its arrival. */
  async one(): Promise<number> {
    if (this.#failure !== undefined) throw this.#failure.error;
    const n = this.#sent++;
    const value = new Uint8Array(this.#sizes[n % this.#sizes.length]!);
    new DataView(value.buffer).setUint32(0, n);
    const arrival = new Promise<number>((resolve, reject) => this.#inFlight.set(n, { resolve, reject }));
    const [atMs] = await Promise.all([arrival, this.#send(value, n)]);
    return atMs;
  }

  /** @returns ms from the planned time of each record to its arrival. */
  async atRate(perSecond: number, seconds: number): Promise<Float64Array> {
    const schedule = new Schedule(perSecond);
    const tookMs = new Float64Array(Math.round(perSecond * seconds));
    await schedule.run(tookMs.length, async (n) => {
      tookMs[n] = (await this.one()) - schedule.dueMs(n);
    });
    return tookMs;
  }

  /** Only the first delivery of a record counts. */
  received(value: Uint8Array): void {
    const n = new DataView(value.buffer, value.byteOffset).getUint32(0);
    this.#inFlight.get(n)?.resolve(performance.now());
    this.#inFlight.delete(n);
  }

  async follow(records: AsyncIterable<{ readonly value: Uint8Array }>): Promise<void> {
    try {
      for await (const { value } of records) this.received(value);
    } catch (error) {
      this.#failure = { error };
      for (const { reject } of this.#inFlight.values()) reject(error);
    }
  }
}
