/**
 * How many bytes may be in flight to one client: about as many as its link carries in a second. An ack waits behind
 * them in buffers that the node cannot see, so PINGs between them measure the link. The window starts small, doubles
 * with each round trip that fills it, and shrinks when a PONG is late.
 */
import type { Clock } from '../../base/env.ts';
import { Fifo } from '../../base/fifo.ts';

const WINDOW_BYTES_MIN = 32 * 1024;
/** How long bytes may queue on the link, in addition to its round trip. */
const QUEUE_MS = 1_000;

/** A PING that follows counted bytes. Its PONG confirms them. */
interface Probe {
  readonly nonce: number;
  readonly sentMs: number;
  /** The bytes since the previous probe. */
  readonly bytes: number;
  /** All unconfirmed bytes before it. */
  readonly aheadBytes: number;
  readonly wasFull: boolean;
}

export class SendWindow {
  readonly #clock: Clock;
  readonly #ping: () => number;
  readonly #probes = new Fifo<Probe>();
  #bytes = WINDOW_BYTES_MIN;
  #inflightBytes = 0;
  #unprobedBytes = 0;
  #roundTripMs = Number.POSITIVE_INFINITY;

  /** @param ping Sends a PING, and returns its nonce. */
  constructor(clock: Clock, ping: () => number) {
    this.#clock = clock;
    this.#ping = ping;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The longest message. Two fit into the window, so the link stays busy while the first is confirmed. */
  get partBytes(): number {
    return Math.floor(this.#bytes / 2);
  }

  get isFull(): boolean {
    return this.#inflightBytes >= this.#bytes;
  }

  onSent(bytes: number): void {
    this.#inflightBytes += bytes;
    this.#unprobedBytes += bytes;
    this.#probeIfDue();
  }

  /** @returns whether the PONG confirms bytes. */
  onPong(nonce: number): boolean {
    if (this.#probes.peek()?.nonce !== nonce) return false;
    const { sentMs, bytes, aheadBytes, wasFull } = this.#probes.shift()!;
    this.#inflightBytes -= bytes;
    const elapsedMs = this.#clock.monotonicMs() - sentMs;
    this.#roundTripMs = Math.min(this.#roundTripMs, elapsedMs);
    const speedup = Math.min(2, (this.#roundTripMs + QUEUE_MS) / elapsedMs);
    const carriedBytes = Math.floor(aheadBytes * speedup);
    if (speedup < 1) this.#bytes = Math.max(WINDOW_BYTES_MIN, Math.min(this.#bytes, carriedBytes));
    // A trickle is confirmed quickly on any link, so only a full window says that a larger one would do.
    else if (wasFull) this.#bytes = Math.max(this.#bytes, carriedBytes);
    // The unprobed bytes alone may fill a window that has shrunk.
    this.#probeIfDue();
    return true;
  }

  #probeIfDue(): void {
    if (this.#unprobedBytes < this.partBytes && !(this.isFull && this.#unprobedBytes > 0)) return;
    const [bytes, aheadBytes] = [this.#unprobedBytes, this.#inflightBytes];
    this.#unprobedBytes = 0;
    const sentMs = this.#clock.monotonicMs();
    this.#probes.push({ nonce: this.#ping(), sentMs, bytes, aheadBytes, wasFull: this.isFull });
  }
}
