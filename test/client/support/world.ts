/**
 * A simulated platform for the client: tests advance the time, random numbers depend on a seed, and messages are
 * delivered tick by tick.
 */

import { createHash } from 'node:crypto';
import type { Platform } from '../../../src/client/connection/platform.ts';
import type { SocketLike } from '../../../src/client/connection/socket.ts';
import { crc32cPortable } from '../../../src/protocol/index.ts';
import { SimTime } from '../../../src/testing/sim-time.ts';
import { Prng } from '../../../src/tools/crash-lab/prng.ts';

/** Idle ticks of the real event loop after which the world is quiet: promises settle in between. */
const QUIET_TURNS = 3;

export class World {
  openSocket: (url: string) => SocketLike = () => {
    throw new Error('no network in this world yet');
  };
  readonly platform: Platform;
  readonly warnings: string[] = [];
  readonly #time = new SimTime(1_000_000);
  #soon: (() => void)[] = [];
  readonly #random: Prng;

  constructor(seed = 1) {
    this.#random = new Prng(seed);
    this.platform = {
      clock: { nowMs: () => 1_700_000_000_000 + Math.floor(this.nowMs), monotonicMs: () => this.nowMs },
      timers: {
        after: (delayMs, fn) => this.#time.add(delayMs, undefined, fn),
        every: (periodMs, fn) => this.#time.add(periodMs, periodMs, fn),
        soon: (fn) => this.#soon.push(fn),
      },
      random: {
        next: () => this.next(),
        bytes: (count) => Uint8Array.from({ length: count }, () => this.next() * 256),
      },
      crc32c: crc32cPortable,
      // Not Web Crypto, which answers in real time.
      sha256: (bytes) => Promise.resolve(new Uint8Array(createHash('sha256').update(bytes).digest())),
      openSocket: (url) => this.openSocket(url),
      agent: 'test',
      processName: 'test',
      warn: (line) => this.warnings.push(line),
    };
  }

  get nowMs(): number {
    return this.#time.nowMs;
  }

  get timerCount(): number {
    return this.#time.timerCount;
  }

  soon(fn: () => void): void {
    this.#soon.push(fn);
  }

  next(): number {
    return this.#random.next();
  }

  /** Runs everything that needs no time. */
  async settle(): Promise<void> {
    for (let quiet = 0; quiet < QUIET_TURNS; quiet++) {
      await new Promise((resolve) => setImmediate(resolve));
      const soon = this.#soon;
      this.#soon = [];
      for (const fn of soon) fn();
      if (soon.length > 0) quiet = -1;
    }
  }

  /** Advances the time, timer by timer. */
  async advance(ms: number): Promise<void> {
    const endMs = this.nowMs + ms;
    await this.settle();
    while (this.#time.runNext(endMs)) await this.settle();
    this.#time.nowMs = endMs;
  }

  /** Advances the time until the promise settles. */
  async run<T>(promise: Promise<T>, limitMs = 120_000): Promise<T> {
    let isSettled = false;
    const watched = promise.finally(() => {
      isSettled = true;
    });
    watched.catch(() => {});
    const endMs = this.nowMs + limitMs;
    for (;;) {
      await this.settle();
      if (isSettled) return await promise;
      if (!this.#time.runNext(endMs)) throw new Error(`still waiting after ${limitMs} simulated ms`);
    }
  }

  /** Advances the time until the condition is true. */
  async until(isReached: () => boolean, limitMs = 120_000): Promise<void> {
    const endMs = this.nowMs + limitMs;
    for (;;) {
      await this.settle();
      if (isReached()) return;
      if (!this.#time.runNext(endMs)) throw new Error(`not reached in ${limitMs} simulated ms`);
    }
  }
}
