/**
 * Heartbeats of one connection: a PING after each period without a message; after two such periods the connection is
 * closed. While the client waits for a response the period is shorter, so that it leaves a hung node within the time
 * limit of one operation. A subscription awaits no response, so its connection is probed after a few idle seconds.
 *
 * On a slow link a PING waits behind earlier data, and a PONG behind the node's, for seconds. So received bytes count
 * as a heartbeat before their message is complete, where the runtime reports them. Elsewhere the node cuts long
 * messages into parts (server/websocket/pacer.ts). In the other direction the node sends a message while a long batch
 * arrives (server/websocket/session.ts). Free space in the local send buffer proves nothing: the operating system
 * accepts megabytes for a hung node.
 *
 * Silence is measured in ticks, not by a clock: after a stall of this process one late tick fires, and the waiting
 * messages are read before the next one. So a stall of the client does not count as silence of the node.
 */
import type { TimerHandle, Timers } from '../../base/env.ts';

export interface HeartbeatPeriods {
  readonly periodMs: number;
  readonly probeMs: number;
}

export interface HeartbeatHost {
  /** Whether a response is awaited. */
  isAwaiting(): boolean;
  /** Whether a subscription or a long poll is open, so that an idle connection is worth probing. */
  isReading(): boolean;
  /** See SocketLike.receivedBytes. */
  receivedBytes(): number | undefined;
  /** Bytes have arrived since the last tick, but no whole message. */
  onProgress(): void;
  ping(nonce: number): void;
  onSilence(): void;
}

const SILENT_PERIODS_MAX = 2;
/**
 * The limit while a response is awaited and the runtime does not report partial messages. It is enough for 1 MB at 200
 * KB/s from a node that sends no parts.
 */
const SILENT_PERIODS_UNSEEN_MAX = 5;
/** A reader's connection is probed after this fraction of a period, but no sooner than with the default period. */
const READER_SHARE = 1 / 3;
const READER_MS_MIN = 5_000;
/** The period of a probe. Unlike `probeMs`, it does not shrink with the time limit of operations. */
const PROBE_PERIOD_MS = 1_000;

export class Heartbeat {
  readonly #host: HeartbeatHost;
  readonly #timer: TimerHandle;
  /** Ticks in one period while no response is awaited. */
  readonly #idleTicks: number;
  readonly #tickMs: number;
  readonly #readerMs: number;
  /** Ticks since the PING of an unanswered probe. */
  #probeTicks: number | undefined;
  /** Ticks since the last message. */
  #silentTicks = 0;
  /** The socket's count of received bytes at the last tick. */
  #receivedBytes: number | undefined;
  #nonce = 1;

  constructor(timers: Timers, { periodMs, probeMs }: HeartbeatPeriods, host: HeartbeatHost) {
    const tickMs = Math.min(periodMs, probeMs);
    this.#host = host;
    this.#tickMs = tickMs;
    this.#readerMs = Math.max(READER_MS_MIN, periodMs * READER_SHARE);
    this.#idleTicks = Math.max(1, Math.round(periodMs / tickMs));
    this.#timer = timers.every(tickMs, () => this.#tick());
  }

  onMessage(): void {
    this.#silentTicks = 0;
    this.#probeTicks = undefined;
  }

  /** The client begins to await a response: silence is measured from now on. A running probe continues. */
  onRequest(): void {
    this.#silentTicks = 0;
  }

  /** Sends a PING now, and gives up on the node unless something arrives within seconds. */
  probe(): void {
    if (this.#probeTicks !== undefined) return;
    this.#probeTicks = 0;
    this.#host.ping(this.#nonce++);
  }

  stop(): void {
    this.#timer.cancel();
  }

  #tick(): void {
    const receivedBytes = this.#host.receivedBytes();
    if (receivedBytes !== this.#receivedBytes) {
      if (this.#silentTicks > 0) this.#host.onProgress();
      this.onMessage();
    }
    this.#receivedBytes = receivedBytes;
    const isAwaiting = this.#host.isAwaiting();
    const periodTicks = isAwaiting ? 1 : this.#idleTicks;
    const urgentPeriods = receivedBytes === undefined ? SILENT_PERIODS_UNSEEN_MAX : SILENT_PERIODS_MAX;
    const periodsMax = isAwaiting ? urgentPeriods : SILENT_PERIODS_MAX;
    this.#silentTicks++;
    if (this.#probeTicks !== undefined) this.#probeTicks++;
    const isProbeLost = (this.#probeTicks ?? 0) * this.#tickMs >= urgentPeriods * PROBE_PERIOD_MS;
    // One more tick, because a message may have arrived just after the first one.
    if (isProbeLost || this.#silentTicks > periodsMax * periodTicks) this.#host.onSilence();
    else if (this.#silentTicks % periodTicks === 0) this.#host.ping(this.#nonce++);
    else if (this.#silentTicks * this.#tickMs >= this.#readerMs && this.#host.isReading()) this.probe();
  }
}
