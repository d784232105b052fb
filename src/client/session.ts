/**
 * The one rule for "this is mine until": for the jobs of a partition, for a lock, and for the partitions of a consumer.
 *
 * The cluster gives them to others after an agreed time of silence. It counts from the arrival of the last request,
 * this client from the moment at which that was sent, so it ends here first. An answer that came too late confirms
 * nothing.
 */
import type { TimerHandle } from '../base/env.ts';
import type { Platform } from './connection/platform.ts';

/** Requests in that time. One that a silent node swallows costs two parts of it; the next one is still answered. */
export const REQUESTS_PER_SESSION = 4;
/** The share after which the client does not rely on it any more: clocks do not run equally fast. */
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
  /** Monotonic. */
  #untilMs = 0;
  #timer: TimerHandle | undefined;

  /** @param onOver Called when others may have what was this client's. A later answer begins a new session. */
  constructor(platform: Pick<Platform, 'clock' | 'timers'>, onOver: () => void) {
    this.#platform = platform;
    this.#onOver = onOver;
  }

  /**
   * A request that was sent at `sentMs` was answered.
   * @returns whether what the answer says is surely still so.
   */
  confirm(sentMs: number, lengthMs: number): boolean {
    const untilMs = sentMs + lengthMs * SAFE_SHARE;
    if (untilMs <= this.#platform.clock.monotonicMs()) return false;
    // Answers overtake each other.
    this.#untilMs = Math.max(this.#untilMs, untilMs);
    if (this.#timer === undefined) this.#watch();
    return true;
  }

  /** Monotonic. Also right when timers are late, because the process was stopped. */
  get untilMs(): number {
    return this.#untilMs;
  }

  /** Nothing is this client's any more, or it has said so to the cluster. */
  end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#untilMs = 0;
  }

  /** One timer for many answers. */
  #watch(): void {
    const { clock, timers } = this.#platform;
    this.#timer = timers.after(Math.max(0, this.#untilMs - clock.monotonicMs()), () => {
      this.#timer = undefined;
      if (this.#untilMs > clock.monotonicMs()) this.#watch();
      else this.#onOver();
    });
  }
}
