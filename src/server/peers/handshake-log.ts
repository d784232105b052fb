/**
 * Logs refused handshakes. A refused node dials again for as long as it runs, about twice a second. So each reason is
 * logged at once, and then once in ten minutes with the number of refusals since.
 */
import type { Env } from '../../base/env.ts';

const REPEAT_MS = 600_000;
/** A reason can contain text of the remote side, so their number is limited. The one logged longest ago is dropped. */
const REASONS_MAX = 64;

export class HandshakeLog {
  readonly #env: Pick<Env, 'clock' | 'logger'>;
  /** For each reason, when it was last logged and the refusals since. The entries are in the order of logging. */
  readonly #logged = new Map<string, { readonly atMs: number; times: number }>();

  constructor(env: Pick<Env, 'clock' | 'logger'>) {
    this.#env = env;
  }

  add(reason: string): void {
    const { clock, logger } = this.#env;
    const nowMs = clock.monotonicMs();
    const last = this.#logged.get(reason);
    if (last !== undefined && nowMs - last.atMs < REPEAT_MS) {
      last.times += 1;
      return;
    }
    this.#logged.delete(reason);
    for (const oldest of this.#logged.keys()) if (this.#logged.size >= REASONS_MAX) this.#logged.delete(oldest);
    this.#logged.set(reason, { atMs: nowMs, times: 0 });
    logger.warn({ reason, times: 1 + (last?.times ?? 0) }, 'refused a connection to the peer port');
  }
}
