/** What the parts of one seed share. */

import type { TestBroker } from '../../../src/testing/index.ts';
import type { Prng } from '../../../src/tools/crash-lab/prng.ts';
import type { TopicModel } from './topic-model.ts';

export interface World {
  readonly random: Prng;
  readonly broker: TestBroker;
  readonly topic: TopicModel;
  /** The records that a reader with `parkIn` has passed, as `partition/offset`. */
  readonly toBeParked: Set<string>;
  /** Adds a line to the history that a failing seed prints. */
  note(line: string): void;
  /** Fails the seed unless the condition holds. */
  check(isRight: boolean, fault: () => string): void;
  /** Notes which options a call has got, and returns them. */
  drawn<T extends object>(call: string, options: T): T;
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Omits each option with a chance of one half. */
export function someOf<T extends object>({ random }: World, options: T): Partial<T> {
  return Object.fromEntries(Object.entries(options).filter(() => random.chance(0.5))) as Partial<T>;
}

/** Waits until the condition holds, for at most as long as added partitions may be held back. */
export async function until(isReached: () => boolean | Promise<boolean>): Promise<boolean> {
  for (let waitMs = 10; waitMs < 50_000; waitMs *= 1.5) {
    if (await isReached()) return true;
    await sleep(waitMs);
  }
  return await isReached();
}
