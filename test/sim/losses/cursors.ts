/** The oracle of P4 across losses: a cursor continues exactly if its records are left, and otherwise names the fork. */

import type { BrokerApi, ReadRequest } from '../../../src/api/index.ts';
import { LogError, type SeenLog, seenIn } from '../../../src/protocol/index.ts';
import { Violation } from '../invariants/view.ts';
import type { Offsets } from './offsets.ts';
import type { World } from './world.ts';

interface Topic {
  readonly name: string;
  readonly offsets: Offsets;
}

interface Saved {
  readonly name: string;
  readonly offset: number;
  readonly seen: SeenLog | undefined;
  /** The first offset before the cursor that has been lost. */
  fork?: number;
}

/** Repeats a request on any node. */
type Ask = <T>(what: string, request: (api: BrokerApi) => Promise<T>) => Promise<T>;

export class Cursors {
  readonly #world: World;
  readonly #ask: Ask;
  readonly #saved: Saved[] = [];

  constructor(world: World, ask: Ask) {
    this.#world = world;
    this.#ask = ask;
  }

  /** The topic has lost its records from `tail` on. */
  forked(name: string, tail: number): void {
    for (const saved of this.#saved)
      if (saved.name === name && saved.offset > tail) saved.fork = Math.min(saved.fork ?? tail, tail);
  }

  /** Tries all earlier cursors of the topic, and saves one at its tail. */
  async checkAndSave({ name, offsets }: Topic): Promise<void> {
    for (const { offset, seen, fork } of this.#saved.filter((each) => each.name === name)) {
      const expected = fork === undefined ? 'continues' : `forks at ${fork}`;
      const verdict = await this.#ask(`a cursor of ${name}`, (api) =>
        api.read({ ...readAt(name, offset), seen }).then(() => 'continues', refusalOf),
      );
      if (verdict !== expected)
        throw new Violation(`the cursor at ${name}@${offset} ${verdict}, but the log ${expected}`);
      this.#world.count(fork === undefined ? 'cursor continued' : 'cursor forked');
    }
    const result = await this.#ask(`the tail of ${name}`, (api) => api.read(readAt(name, offsets.tail)));
    this.#saved.push({ name, offset: offsets.tail, seen: seenIn(result) });
  }
}

function readAt(name: string, offset: number): ReadRequest {
  const start = { kind: 'offset', offset } as const;
  return { topic: { name }, partition: 0, start, bytesMax: 1, waitMs: 0, level: 'any' };
}

function refusalOf(error: unknown): string {
  if (!LogError.is(error) || error.retriable) throw error;
  return error.code === 'STALE_TOKEN' ? `forks at ${error.details.resumeOffset}` : `fails with ${error.code}`;
}
