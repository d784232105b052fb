/**
 * Logs why requests were refused, because many Kafka clients show only an error code or a closed connection. They also
 * retry in a loop, so each reason appears once a minute.
 */
import { callerFields, type Identity } from '../../api/index.ts';
import type { Env } from '../../base/env.ts';

const WINDOW_MS = 60_000;
const REASONS_PER_WINDOW = 100;

export class Warnings {
  readonly #env: Pick<Env, 'clock' | 'logger'>;
  readonly #logged = new Set<string>();
  #windowEndMs = Number.NEGATIVE_INFINITY;

  constructor(env: Pick<Env, 'clock' | 'logger'>) {
    this.#env = env;
  }

  warn(caller: Identity, reason: string, message: string): void {
    const nowMs = this.#env.clock.monotonicMs();
    if (nowMs >= this.#windowEndMs) {
      this.#logged.clear();
      this.#windowEndMs = nowMs + WINDOW_MS;
    }
    if (this.#logged.has(reason) || this.#logged.size >= REASONS_PER_WINDOW) return;
    this.#logged.add(reason);
    this.#env.logger.warn({ reason, ...callerFields(caller) }, message);
  }
}
