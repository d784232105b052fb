/** Dispatches the calls of other nodes to their handlers, and tracks those that a drain has to wait for. */
import assert from 'node:assert/strict';
import type { Timers } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import type { CallServer, PeerMethod, ServedMethod } from '../../cluster/index.ts';
import { LogError } from '../../protocol/index.ts';

/** How long a drain waits for the answers to calls of other nodes. */
const DRAIN_MS = 5_000;

/** Runs a handler, and runs it again if it refused because of a stale catalog. */
type Confirm = <T>(handle: () => Promise<T>) => Promise<T>;

export class IncomingCalls {
  readonly #confirm: Confirm;
  readonly #methods = new Map<PeerMethod, ServedMethod>();
  readonly #unanswered = new Set<Promise<unknown>>();

  constructor(servers: readonly CallServer[], confirm: Confirm) {
    this.#confirm = confirm;
    for (const [method, served] of servers.flatMap((server) => Object.entries(server))) {
      assert(!this.#methods.has(method), `two parts of the node answer the call "${method}"`);
      this.#methods.set(method, served);
    }
  }

  answer(from: string, method: PeerMethod, body: Uint8Array): Promise<readonly Uint8Array[]> {
    const served = this.#methods.get(method);
    if (served === undefined) return Promise.reject(new LogError('UNSUPPORTED', `This node has no call "${method}".`));
    const answer = this.#confirm(() => served.answer(from, body));
    if (served.isAbandonedOnDrain !== true) {
      const forget = (): void => void this.#unanswered.delete(answer);
      this.#unanswered.add(answer);
      answer.then(forget, forget);
    }
    return answer;
  }

  /** Resolves when the calls that are running now are answered, or after DRAIN_MS. */
  async drain(timers: Timers): Promise<void> {
    await Promise.race([Promise.allSettled(this.#unanswered), sleep(timers, DRAIN_MS)]);
  }
}
