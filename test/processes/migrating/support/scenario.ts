/**
 * A scenario does the same work with BullMQ and with logdrive, and returns what the application observes. It may
 * observe only what survives a stall of any length: orders, counts, and lower bounds of time.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../../support/eventually.ts';
import type { BullmqSide } from './bullmq-side.ts';
import type { LogdriveSide } from './logdrive-side.ts';

/** A time that no test waits for. */
export const HOUR_MS = 3_600_000;

/** Options of a worker that keep expected errors out of stderr. */
export const QUIET = { onFailed: (): void => undefined };

type Observations = Readonly<Record<string, unknown>>;

export interface Scenario {
  bullmq(side: BullmqSide, app: Application): Promise<Observations>;
  logdrive(side: LogdriveSide, app: Application): Promise<Observations>;
  /** What both observe. */
  readonly same: Observations;
  /** What the column Difference of the scenario's row describes. */
  readonly differs?: Readonly<Record<string, { readonly bullmq: unknown; readonly logdrive: unknown }>>;
}

/** By the first column of their rows. */
export type Scenarios = Readonly<Record<string, Scenario>>;

/** Records what the handlers of one side do. */
export class Application {
  readonly started: unknown[] = [];
  readonly #startedMs: number[] = [];
  readonly #held: (() => void)[] = [];
  #isReleased = false;

  /** Records a start. */
  run(value: unknown): void {
    this.started.push(value);
    this.#startedMs.push(Date.now());
  }

  /** Records a start, and fails. */
  fail(value: unknown): never {
    this.run(value);
    throw new Error('no stamps');
  }

  /** Records a start, and waits until it is released. */
  async hold(value: unknown): Promise<void> {
    this.run(value);
    if (!this.#isReleased) await new Promise<void>((resolve) => this.#held.push(resolve));
  }

  /** Lets the handlers end that are waiting now. */
  release(): void {
    for (const resolve of this.#held.splice(0)) resolve();
  }

  /** Lets all handlers end, also future ones. */
  releaseAll(): void {
    this.#isReleased = true;
    this.release();
  }

  /** Waits for this many starts, gives unwanted ones some time, and returns all of them. */
  async starts(count: number): Promise<unknown[]> {
    await eventually(() => this.started.length >= count, { what: `${count} starts` });
    await sleep(150);
    return [...this.started];
  }

  /** Whether each start came at least this long after `sinceMs`. A node's clock differs from its client's. */
  startedAfter(sinceMs: number, ...delaysMs: readonly number[]): boolean {
    return delaysMs.every((delayMs, at) => this.#startedMs[at]! - sinceMs >= delayMs - 10);
  }
}

export function outcomeOf(call: Promise<unknown>): Promise<'accepted' | 'refused'> {
  return call.then(
    () => 'accepted',
    () => 'refused',
  );
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
