/**
 * One run of autocannon, measured in consecutive windows. Its connections stay open between them, so that no window
 * measures how fast they are accepted. Any failure other than a 429 fails the window.
 */
import { setTimeout as delay } from 'node:timers/promises';
import autocannon from 'autocannon';

const POLL_MS = 20;
/** The run ends with stop(), long before this. */
const RUN_SECONDS = 86_400;

export interface CannonWindow {
  /** The duration of each successful request. */
  readonly tookMs: readonly number[];
  readonly shedCount: number;
  readonly seconds: number;
}

export class Cannon {
  readonly #instance: autocannon.Instance;
  #tookMs: number[] = [];
  #shedCount = 0;
  #failure: unknown;

  constructor(options: autocannon.Options) {
    const fail = (error: unknown): void => {
      this.#failure ??= error;
    };
    this.#instance = autocannon({ ...options, duration: RUN_SECONDS }, fail);
    this.#instance.on('reqError', fail).on('response', (_client, status, _bytes, tookMs) => {
      if (status === 200) this.#tookMs.push(tookMs);
      else if (status === 429) this.#shedCount++;
      else fail(new Error(`a request was answered with ${status}`));
    });
  }

  /** Measures for at least so many seconds and successful requests. */
  async window(seconds: number, requests = 1): Promise<CannonWindow> {
    const beganMs = performance.now();
    this.#tookMs = [];
    this.#shedCount = 0;
    await delay(seconds * 1_000);
    while (this.#tookMs.length < requests && !this.#failure) await delay(POLL_MS);
    if (this.#failure) throw this.#failure;
    return { tookMs: [...this.#tookMs], shedCount: this.#shedCount, seconds: (performance.now() - beganMs) / 1_000 };
  }

  stop(): void {
    this.#instance.stop();
  }
}
