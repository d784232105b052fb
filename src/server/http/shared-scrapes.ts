/**
 * Bounds the cost of /metrics, which lists every topic, group and queue. Concurrent requests share one scrape, and the
 * next scrape waits for a pause. A finished scrape is never reused, so that a single caller gets current values.
 */
import type { Env } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';

const PAUSE_MS = 100;
/** How long requests join a running scrape. A scrape that hangs must not block all later ones. */
const SHARED_MS = 10_000;

export class SharedScrapes {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #scrape: () => Promise<string>;
  #running: { readonly text: Promise<string>; readonly sinceMs: number } | undefined;
  #pausedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(env: Pick<Env, 'clock' | 'timers'>, scrape: () => Promise<string>) {
    this.#env = env;
    this.#scrape = scrape;
  }

  get(): Promise<string> {
    const { clock } = this.#env;
    const nowMs = clock.monotonicMs();
    if (this.#running !== undefined && nowMs - this.#running.sinceMs < SHARED_MS) return this.#running.text;
    const text: Promise<string> = this.#scrapeAfter(this.#pausedUntilMs - nowMs).finally(() => {
      if (this.#running?.text === text) this.#running = undefined;
      this.#pausedUntilMs = clock.monotonicMs() + PAUSE_MS;
    });
    this.#running = { text, sinceMs: nowMs };
    return text;
  }

  async #scrapeAfter(delayMs: number): Promise<string> {
    if (delayMs > 0) await sleep(this.#env.timers, Math.ceil(delayMs));
    return await this.#scrape();
  }
}
