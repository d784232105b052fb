/**
 * Replaces the token of one connection before it expires, so that nothing on the connection is interrupted. If no new
 * token can be had in time, the node closes the connection, and the client connects again with a fresh one.
 */
import type { TimerHandle } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';
import type { Credentials } from './credentials.ts';
import type { Platform } from './platform.ts';

/** The fraction of the token's remaining lifetime after which a new token is sent. */
const RENEWAL_SHARE = 4 / 5;
const DELAY_MS_MIN = 1_000;
/** Timers are limited to 24 days. */
const DELAY_MS_MAX = 24 * 3_600_000;

export class TokenRenewal {
  readonly #platform: Platform;
  readonly #credentials: Credentials;
  /** Sends a token. Resolves to the time until it expires. */
  readonly #authenticate: (token: string) => Promise<number | undefined>;
  #token: string | undefined;
  #timer: TimerHandle | undefined;
  #isStopped = false;

  constructor(
    platform: Platform,
    credentials: Credentials,
    token: string | undefined,
    authenticate: (token: string) => Promise<number | undefined>,
  ) {
    this.#platform = platform;
    this.#credentials = credentials;
    this.#token = token;
    this.#authenticate = authenticate;
  }

  /** @param leftMs The time until the token expires; undefined if it never does. */
  accepted(leftMs: number | undefined): void {
    this.#credentials.accepted(this.#token, leftMs);
    if (leftMs !== undefined && this.#credentials.isRenewable) this.#renewWithin(leftMs);
  }

  /** @returns whether a connection with another token may succeed. */
  refused(): boolean {
    return this.#credentials.refused(this.#token);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #renewWithin(leftMs: number): void {
    if (leftMs <= 0 || this.#isStopped) return;
    const { clock, timers } = this.#platform;
    const expiresMs = clock.monotonicMs() + leftMs;
    const delayMs = Math.min(DELAY_MS_MAX, Math.max(DELAY_MS_MIN, leftMs * RENEWAL_SHARE));
    this.#timer = timers.after(delayMs, () => {
      // A failed renewal is retried after the same fraction of the remaining lifetime.
      this.#renew().catch(() => this.#renewWithin(expiresMs - clock.monotonicMs()));
    });
  }

  async #renew(): Promise<void> {
    const token = await this.#credentials.newerThan(this.#token);
    try {
      const leftMs = await this.#authenticate(token);
      this.#token = token;
      this.accepted(leftMs);
    } catch (error) {
      if (LogError.is(error) && error.code === 'UNAUTHENTICATED') this.#credentials.refused(token);
      throw error;
    }
  }
}
