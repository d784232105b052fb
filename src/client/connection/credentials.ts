/**
 * The token of a client. The application passes it as a string, or as a function that returns a fresh one. All
 * connections share the latest token. The function is called for the first connection, before a token expires
 * (token-renewal.ts), and after a node refused one.
 */
import { tokenIn } from '../../config/text.ts';
import { LogError, shown } from '../../protocol/index.ts';
import type { Platform } from './platform.ts';
import { startTimeLimit } from './time-limit.ts';

/** An access token, or a function that returns one. */
export type TokenSource = string | (() => string | Promise<string>);

/** How long refused tokens are retried, because whatever renews them may be late, and the pause between attempts. */
const GRACE_MS = 120_000;
const RETRY_MS = 1_000;

export class Credentials {
  readonly #platform: Platform;
  /** undefined: the token is fixed, or there is none. */
  readonly #source: (() => string | Promise<string>) | undefined;
  readonly #timeoutMs: number;
  #token: string | undefined;
  /** When #token expires, on the wall clock: a monotonic clock stops while a computer sleeps. */
  #expiresMs = Number.POSITIVE_INFINITY;
  /** A node accepted #token. If one refuses it later, it has expired or was revoked, and a new one may help. */
  #wasAccepted = false;
  /** Whether a node has accepted any token. An earlier refusal points to a wrong configuration, and is final. */
  #hasLoggedIn = false;
  /** The monotonic time since which nodes have refused every token. */
  #refusedSinceMs: number | undefined;
  #call: Promise<string> | undefined;

  constructor(platform: Platform, source: TokenSource | undefined, timeoutMs: number) {
    this.#platform = platform;
    this.#timeoutMs = timeoutMs;
    if (typeof source === 'function') this.#source = source;
    else this.#token = source;
  }

  get isRenewable(): boolean {
    return this.#source !== undefined;
  }

  /** The function was called, and has not returned yet. */
  get isWaiting(): boolean {
    return this.#call !== undefined;
  }

  /** The token for a new connection; undefined: none. A promise if the function has to be called. */
  get(): string | undefined | Promise<string> {
    const isUsable = this.#token !== undefined && this.#platform.clock.nowMs() < this.#expiresMs;
    return isUsable || !this.isRenewable ? this.#token : this.newerThan(this.#token);
  }

  /** @throws LogError CONNECTION if the function fails. */
  async newerThan(former: string | undefined): Promise<string> {
    if (this.#token !== undefined && this.#token !== former) return this.#token;
    this.#call ??= this.#request().finally(() => {
      this.#call = undefined;
    });
    return await this.#call;
  }

  /** @param leftMs The time until the token expires; undefined if it never does. */
  accepted(token: string | undefined, leftMs: number | undefined): void {
    this.#hasLoggedIn = true;
    this.#refusedSinceMs = undefined;
    if (token !== this.#token) return;
    this.#wasAccepted = true;
    this.#expiresMs = this.#platform.clock.nowMs() + (leftMs ?? Number.POSITIVE_INFINITY);
  }

  /** @returns whether another token may help. */
  refused(token: string | undefined): boolean {
    if (!this.isRenewable) return false;
    if (token !== this.#token) return true;
    this.#token = undefined;
    return this.#wasAccepted;
  }

  /** The error that callers get for a node's error. The refusal of a fresh token is retriable for a while. */
  reported(error: LogError): LogError {
    if (error.code !== 'UNAUTHENTICATED' || !this.isRenewable || !this.#hasLoggedIn) return error;
    const nowMs = this.#platform.clock.monotonicMs();
    this.#refusedSinceMs ??= nowMs;
    if (nowMs - this.#refusedSinceMs >= GRACE_MS) return error;
    return new LogError(error.code, error.message, { details: { ...error.details, retryAfterMs: RETRY_MS } });
  }

  async #request(): Promise<string> {
    let given: unknown;
    try {
      given = await this.#limited(async () => this.#source!());
    } catch (cause) {
      throw failed(`failed: ${cause instanceof Error ? cause.message : String(cause)}`, cause);
    }
    const token = typeof given === 'string' ? tokenIn(given) : undefined;
    // The message omits the string, which may contain a secret.
    if (token === undefined)
      throw failed(`returned ${typeof given === 'string' ? 'text that is no token' : shown(given)}`);
    this.#token = token;
    this.#wasAccepted = false;
    this.#expiresMs = Number.POSITIVE_INFINITY;
    return token;
  }

  #limited<T>(call: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const limit = startTimeLimit(this.#platform.timers, this.#timeoutMs, () =>
        reject(new Error(`it did not return a token within ${this.#timeoutMs} ms`)),
      );
      call()
        .then(resolve, reject)
        .finally(() => limit.cancel());
    });
  }
}

/** A temporary failure: the application's server may be down for a moment. */
function failed(how: string, cause?: unknown): LogError {
  return new LogError('CONNECTION', `The function auth.token ${how}.`, { outcome: 'none', cause });
}
