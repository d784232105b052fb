/**
 * The client's side of a lease: on the jobs of a partition, on a lock, or on the partitions of a consumer.
 *
 * The cluster gives them to others after an agreed time of silence. The cluster counts from the arrival of the last
 * request, and this client from when it was sent, so the lease expires here first. A response that arrives too late
 * confirms nothing.
 */
import type { TimerHandle } from '../../base/env.ts';
import type { Platform } from '../connection/platform.ts';

/** Requests per session timeout. One that is lost at a silent node costs two intervals; the next is still in time. */
export const REQUESTS_PER_SESSION = 4;
/** The fraction of the timeout after which the client stops relying on the lease, because clocks drift. */
const SAFE_SHARE = 0.9;

const CLIENT_NAME_CHARS = 60;

/** Returns a unique name for a consumer or the owner of a lock, by which operators can recognize its client. */
export function memberName(clientName: string, randomBytes: Uint8Array): string {
  const random = [...randomBytes].map((byte) => byte.toString(16).padStart(2, '0')).join('');
  return `${clientName.replaceAll(/[^A-Za-z0-9_-]/g, '-').slice(0, CLIENT_NAME_CHARS)}-${random}`;
}

export class Session {
  readonly #platform: Pick<Platform, 'clock' | 'timers'>;
  readonly #onOver: () => void;
  /** When the lease expires, on the monotonic clock. */
  #untilMs = 0;
  #timer: TimerHandle | undefined;

  /** @param onOver Called when the lease may have passed to another client. A later response begins a new session. */
  constructor(platform: Pick<Platform, 'clock' | 'timers'>, onOver: () => void) {
    this.#platform = platform;
    this.#onOver = onOver;
  }

  /**
   * A request that was sent at `sentMs` was answered.
   * @returns whether the response is certain to be still valid.
   */
  confirm(sentMs: number, lengthMs: number): boolean {
    // After a pause of the process, a response can come before the overdue timer. It must not hide the lapse.
    if (this.#timer !== undefined && this.#untilMs <= this.#platform.clock.monotonicMs()) {
      this.end();
      this.#onOver();
      return false;
    }
    const untilMs = sentMs + lengthMs * SAFE_SHARE;
    if (untilMs <= this.#platform.clock.monotonicMs()) return false;
    // Responses may arrive out of order.
    this.#untilMs = Math.max(this.#untilMs, untilMs);
    if (this.#timer === undefined) this.#watch();
    return true;
  }

  /**
   * When the lease expires, on the monotonic clock. It is correct even if timers are late after a pause of the process.
   */
  get untilMs(): number {
    return this.#untilMs;
  }

  /** Ends the session: the client has lost the lease, or has told the cluster that it gives it up. */
  end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#untilMs = 0;
  }

  /** Watches for the expiry with one timer, instead of a new one per response. */
  #watch(): void {
    const { clock, timers } = this.#platform;
    this.#timer = timers.after(Math.max(0, this.#untilMs - clock.monotonicMs()), () => {
      this.#timer = undefined;
      if (this.#untilMs > clock.monotonicMs()) this.#watch();
      else this.#onOver();
    });
  }
}
