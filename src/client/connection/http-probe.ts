/**
 * Firefox delays a WebSocket by up to a minute after earlier ones have failed (RFC 6455, 7.2.3), but not an HTTP
 * request. So a page asks over HTTP whether its node is back.
 *
 * A content security policy or a proxy may block that request, which looks like an outage. It is therefore trusted only
 * if it has succeeded beside an open WebSocket, and only for a limited time.
 */
import type { Clock } from '../../base/env.ts';

/** After this time, a WebSocket is tried anyway. Firefox has forgotten the earlier failures by then. */
const TRUST_MS = 120_000;
const TIMEOUT_MS = 3_000;

export class HttpProbe {
  readonly #url: string;
  readonly #clock: Clock;
  #isTrusted = false;
  /** When the last WebSocket was tried, if it has not opened. */
  #triedMs: number | undefined;

  constructor(socketUrl: string, clock: Clock) {
    this.#clock = clock;
    this.#url = new URL('../startupz', socketUrl.replace(/^ws/, 'http')).href;
  }

  /** Whether a WebSocket should be tried. True at once, unless the last one has failed. */
  admits(): true | Promise<boolean> {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isTrusted && this.#triedMs !== undefined && nowMs - this.#triedMs < TRUST_MS) return this.#isAnswered();
    this.#triedMs = nowMs;
    return true;
  }

  async onOpen(): Promise<void> {
    this.#triedMs = undefined;
    this.#isTrusted = await this.#isAnswered();
  }

  #isAnswered(): Promise<boolean> {
    return fetch(this.#url, { cache: 'no-store', signal: AbortSignal.timeout(TIMEOUT_MS) }).then(
      ({ ok }) => ok,
      () => false,
    );
  }
}
