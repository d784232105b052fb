/** Runs a driver for a given time and counts its operations. */
import type { Sender, Throughput } from './peer.ts';

/** Reading the clock is as expensive as queueing a small record, so it is only read once per this number of records. */
const LOOKS_PER_READING = 64;
const SETTLE_MS_MAX = 60_000;

/** @returns a function that returns true while there is time left. It must be called once per record. */
export function untilTimeIsUp(seconds: number, looksPerReading: number = LOOKS_PER_READING): () => boolean {
  const untilMs = performance.now() + seconds * 1_000;
  let looks = 0;
  let isTimeLeft = true;
  return () => {
    if (looks++ % looksPerReading === 0) isTimeLeft = performance.now() < untilMs;
    return isTimeLeft;
  };
}

/** @param work Resolves to the number of processed records. */
export async function timed(work: () => Promise<number>): Promise<Throughput> {
  const begunMs = performance.now();
  const records = await work();
  return { records, seconds: (performance.now() - begunMs) / 1_000 };
}

/** Runs `send` in several parallel loops until the time is over. @returns the number of acknowledged records. */
export async function inLanes(
  loops: number,
  seconds: number,
  send: (n: number, lane: number) => Promise<number>,
): Promise<Throughput> {
  return timed(async () => {
    const isTimeLeft = untilTimeIsUp(seconds, 1);
    let begun = 0;
    let acked = 0;
    const loop = async (lane: number): Promise<void> => {
      while (isTimeLeft()) {
        const records = await send(begun++, lane);
        // The addition must come after the await, because other loops change the counter.
        acked += records;
      }
    };
    await Promise.all(Array.from({ length: loops }, (_, lane) => loop(lane)));
    return acked;
  });
}

/** Calls `act` once with each number below `count`, in `loops` parallel loops. */
export async function forEachBelow(
  count: number,
  loops: number,
  act: (n: number, lane: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const loop = async (lane: number): Promise<void> => {
    while (next < count) await act(next++, lane);
  };
  await Promise.all(Array.from({ length: loops }, (_, lane) => loop(lane)));
}

/** Counts what workers have settled. */
export class Settled {
  #count = 0;
  #expected = Number.POSITIVE_INFINITY;
  #finish: () => void = () => undefined;

  add(): void {
    this.#count++;
    if (this.#count === this.#expected) this.#finish();
  }

  /** @throws if they are not settled in time. */
  async all(records: number): Promise<number> {
    if (this.#count < records) {
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((resolve, reject) => {
        this.#expected = records;
        this.#finish = resolve;
        const fail = (): void => reject(new Error(`${this.#count} of ${records} records were settled`));
        timer = setTimeout(fail, SETTLE_MS_MAX);
      }).finally(() => clearTimeout(timer));
    }
    return records;
  }
}

export async function closeAll(senders: readonly Sender[]): Promise<void> {
  await Promise.all(senders.map((sender) => sender.close().catch(() => undefined)));
}
