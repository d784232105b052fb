/** The kinds of work, which are the same for every driver. They run in the client process and use its clock. */
import { setTimeout as delay } from 'node:timers/promises';
import { makeValues } from '../payload.ts';
import { type Distribution, distributionOf } from '../statistics.ts';
import { type ColdFigures, warmUp } from '../warm-up.ts';
import type { Driver, Sender, Throughput } from './peer.ts';

const VALUES = 1_024;
const RETRY_MS = 5;
const CONNECTS_AT_ONCE = 20;
/** A failover is complete when there were acknowledgements for this time without a pause. */
const STEADY_MS = 1_000;
const PAUSE_MS = 200;
const POLL_MS = 50;

export interface TopicLoad {
  readonly topic: string;
  readonly size: number;
  readonly seconds: number;
}

export async function produce(driver: Driver, { topic, size, seconds }: TopicLoad): Promise<Throughput> {
  return need(driver.produce, 'produce').call(driver, topic, { values: makeValues(VALUES, size), seconds });
}

export async function work(driver: Driver, { topic, size, seconds }: TopicLoad): Promise<Throughput> {
  return need(driver.work, 'work').call(driver, topic, { values: makeValues(VALUES, size), seconds });
}

export async function spread(
  driver: Driver,
  { topic, partitions, size, seconds }: TopicLoad & { readonly partitions: number },
): Promise<Throughput> {
  return need(driver.spread, 'spread').call(driver, topic, partitions, { values: makeValues(VALUES, size), seconds });
}

export async function createPartitions(
  driver: Driver,
  { topic, partitions }: { readonly topic: string; readonly partitions: number },
): Promise<void> {
  await need(driver.createPartitions, 'createPartitions').call(driver, topic, partitions);
}

/** Reads the topic repeatedly until the time is over, at least once. */
export async function consume(
  driver: Driver,
  { topic, records, seconds }: { readonly topic: string; readonly records: number; readonly seconds: number },
): Promise<Throughput> {
  const read = need(driver.consume, 'consume');
  const total = { records: 0, seconds: 0 };
  do {
    const pass = await read.call(driver, topic, records);
    total.records += pass.records;
    total.seconds += pass.seconds;
  } while (total.seconds < seconds);
  return total;
}

/** Warms up the client and the servers with single appends. */
export async function firstAppends(driver: Driver, { topic, size }: Omit<TopicLoad, 'seconds'>): Promise<ColdFigures> {
  const sender = await need(driver.sender, 'sender').call(driver, topic);
  const [value] = makeValues(1, size);
  const cold = await warmUp(1, () => sender.send(value!));
  await sender.close();
  return cold;
}

/** Keeps one record in flight on each connection. @returns the duration of each send in ms. */
export async function singles(
  driver: Driver,
  { topic, size, seconds, connections }: TopicLoad & { readonly connections: number },
): Promise<Throughput & { readonly ms: Distribution }> {
  const connect = need(driver.sender, 'sender');
  const [value] = makeValues(1, size);
  const senders: Sender[] = [];
  while (senders.length < connections) {
    const group = Math.min(CONNECTS_AT_ONCE, connections - senders.length);
    senders.push(...(await Promise.all(Array.from({ length: group }, () => connect.call(driver, topic)))));
  }
  // One send each as a warm-up, not counted.
  await Promise.all(senders.map((sender) => sender.send(value!)));
  const begunMs = performance.now();
  const untilMs = begunMs + seconds * 1_000;
  const samples = await Promise.all(senders.map((sender) => oneByOne(sender, value!, untilMs)));
  const elapsedSeconds = (performance.now() - begunMs) / 1_000;
  await Promise.all(senders.map((sender) => sender.close()));
  const all = samples.flat();
  return { records: all.length, seconds: elapsedSeconds, ms: distributionOf(all) };
}

async function oneByOne(sender: Sender, value: Uint8Array, untilMs: number): Promise<number[]> {
  const samples: number[] = [];
  let nowMs = performance.now();
  while (nowMs < untilMs) {
    await sender.send(value);
    const doneMs = performance.now();
    samples.push(doneMs - nowMs);
    nowMs = doneMs;
  }
  return samples;
}

/** Keeps records in flight during a failover and repeats failed ones, until it is stopped. */
export class SteadyLoad {
  readonly #sender: Sender;
  readonly #loops: readonly Promise<void>[];
  /** performance.now() of each acknowledgement, in ascending order. */
  readonly #ackTimesMs: number[] = [];
  #isStopping = false;
  #lastFailure: unknown;

  private constructor(sender: Sender, size: number, loops: number) {
    this.#sender = sender;
    const [value] = makeValues(1, size);
    this.#loops = Array.from({ length: loops }, () => this.#loop(value!));
  }

  static async start(driver: Driver, load: { topic: string; size: number; loops: number }): Promise<SteadyLoad> {
    const sender = await need(driver.sender, 'sender').call(driver, load.topic);
    await sender.send(makeValues(1, load.size)[0]!);
    return new SteadyLoad(sender, load.size, load.loops);
  }

  /**
   * Called directly after the kill. Observes for at least `watchMs`, and until acknowledgements arrive steadily again.
   * @returns the longest time between two acknowledgements in ms. @throws if they do not resume in time.
   */
  async gapFromNow(watchMs: number, timeoutMs: number): Promise<number> {
    const sinceMs = performance.now();
    while (performance.now() - sinceMs < watchMs || !this.#isSteady()) {
      if (performance.now() - sinceMs > timeoutMs) {
        throw new Error(`no steady acknowledgements ${timeoutMs} ms after the kill: ${String(this.#lastFailure)}`);
      }
      await delay(POLL_MS);
    }
    return longestGap(
      this.#ackTimesMs.filter((each) => each >= sinceMs),
      sinceMs,
    );
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#loops);
    await this.#sender.close();
  }

  #isSteady(): boolean {
    const nowMs = performance.now();
    const recent = this.#ackTimesMs.filter((each) => each >= nowMs - STEADY_MS);
    return longestGap([...recent, nowMs], nowMs - STEADY_MS) < PAUSE_MS;
  }

  async #loop(value: Uint8Array): Promise<void> {
    while (!this.#isStopping) {
      try {
        await this.#sender.send(value);
        this.#ackTimesMs.push(performance.now());
      } catch (error) {
        this.#lastFailure = error;
        await delay(RETRY_MS);
      }
    }
  }
}

/** Longest interval in `timesMs`, including the time before the first entry. */
export function longestGap(timesMs: readonly number[], sinceMs: number): number {
  let previousMs = sinceMs;
  let longest = 0;
  for (const timeMs of timesMs) {
    longest = Math.max(longest, timeMs - previousMs);
    previousMs = timeMs;
  }
  return longest;
}

function need<T>(method: T | undefined, name: string): T {
  if (method === undefined) throw new Error(`this driver does not support ${name}`);
  return method;
}
