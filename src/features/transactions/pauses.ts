/**
 * A node that was paused finds requests that their clients have since repeated at another node. Their connections can
 * seem new and open, so such a request would join or fence a later transaction. The node therefore relays no
 * request until it has worked off that backlog. Only a living client repeats a refused request.
 *
 * EndTxn does not depend on this estimate, because its connection proves which transaction it may end.
 */
import type { Clock } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';

/** By default, clients wait much longer before they abandon a request. */
const PAUSE_MS = 3_000;
const BACKLOG_MS = 1_000;

export class Pauses {
  readonly #clock: Clock;
  #tickedMs: number | undefined;
  #resumedMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  tick(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - (this.#tickedMs ?? nowMs) > PAUSE_MS) this.#resumedMs = nowMs;
    this.#tickedMs = nowMs;
  }

  /** @throws LogError NOT_YET */
  expectNoBacklog(): void {
    // A request can be handled before the first timer after a pause.
    this.tick();
    if (this.#clock.monotonicMs() - this.#resumedMs < BACKLOG_MS) {
      throw new LogError('NOT_YET', 'This node was paused, so the request may be outdated. Repeat it.');
    }
  }
}
