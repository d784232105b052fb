/** The oracle of P4 across losses: a cursor continues exactly if its records are left, and otherwise names the fork. */
import type { BrokerApi, ReadRequest } from '../../../src/api/index.ts';
import { LogError, type SeenLog, seenIn } from '../../../src/protocol/index.ts';
import { Violation } from '../invariants/view.ts';
import type { World } from './world.ts';

interface Topic {
  readonly name: string;
  readonly values: readonly string[];
}

/** Repeats a request on any node. */
type Ask = <T>(what: string, request: (api: BrokerApi) => Promise<T>) => Promise<T>;

export class Cursors {
  readonly #world: World;
  readonly #ask: Ask;
  /** Each has the values before it. */
  readonly #saved: (Topic & { readonly seen: SeenLog | undefined })[] = [];

  constructor(world: World, ask: Ask) {
    this.#world = world;
    this.#ask = ask;
  }

  /** Tries all earlier cursors of the topic, and saves one at its tail. */
  async checkAndSave(topic: Topic): Promise<void> {
    const { name, values } = topic;
    for (const saved of this.#saved.filter((each) => each.name === name)) {
      const fork = saved.values.findIndex((value, offset) => value !== values[offset]);
      const expected = fork < 0 ? 'continues' : `forks at ${fork}`;
      const verdict = await this.#ask(`a cursor of ${name}`, (api) =>
        api.read({ ...readAfter(saved), seen: saved.seen }).then(() => 'continues', refusalOf),
      );
      if (verdict !== expected)
        throw new Violation(`the cursor at ${name}@${saved.values.length} ${verdict}, but the log ${expected}`);
      this.#world.count(fork < 0 ? 'cursor continued' : 'cursor forked');
    }
    const result = await this.#ask(`the tail of ${name}`, (api) => api.read(readAfter(topic)));
    this.#saved.push({ name, values: [...values], seen: seenIn(result) });
  }
}

function readAfter({ name, values }: Topic): ReadRequest {
  const start = { kind: 'offset', offset: values.length } as const;
  return { topic: { name }, partition: 0, start, bytesMax: 1, waitMs: 0, level: 'any' };
}

function refusalOf(error: unknown): string {
  if (!LogError.is(error) || error.retriable) throw error;
  return error.code === 'STALE_TOKEN' ? `forks at ${error.details.resumeOffset}` : `fails with ${error.code}`;
}
