/**
 * Limits the bytes of large frames that a data directory has in flight. A volume serves writes in order of arrival, so
 * whatever waits in its queue delays every small flush. Large frames wait here instead, where small ones pass them.
 *
 * The window must be large enough to keep the disk busy, and disks differ a thousandfold. So from time to time, a
 * *probe* of at most one unit is written with no other large frame in flight. The window grows while frames wait for it
 * and take little longer than the probes, and shrinks when they take longer, which means that they queue in the volume.
 *
 * Frames are admitted by fair queueing: a smaller one may pass larger ones, but the rank of new frames rises with
 * every admission, so none waits forever. An empty window admits a frame of any size.
 *
 * A frame takes its place in the window before its slot in the scheduler, and nothing that has a slot waits here, so
 * the two cannot deadlock. The wait is thus no part of a flush, and does not make the disk count as slow. A frame
 * that hangs keeps its place, and the scheduler reports it like any other. The window changes only when a write
 * begins, which the crash argument does not depend on.
 */
import type { ByteCount, Ms } from '../types.ts';

interface Frame {
  readonly bytes: ByteCount;
  readonly isProbe: boolean;
  /** Waiting frames are admitted in the order of their ranks. */
  readonly rank: number;
  start(): void;
}

/** A producer's full batch of 1 MiB, with room for its headers. */
const UNIT_BYTES: ByteCount = 1024 * 1024 + 16 * 1024;
/** Frames up to this size never wait. */
const SMALL_UNITS = 1 / 16;
/** The disk transfers one frame while the other one is being acknowledged. */
const WINDOW_UNITS_MIN = 2;
const WINDOW_UNITS_MAX = 64;
/** While frames wait, one of them gets at most this fraction of the window. */
const SHARE_MAX = 1 / 4;
/** The target duration of a frame, as a multiple of that of the probes. */
const TARGET_FACTOR = 1.3;
/** Frames may exceed the target by this factor before the window shrinks, because they arrive in bursts. */
const TOLERANCE = 1.25;
/** The lowest target. Shorter durations mostly measure the event loop. */
const TARGET_MS_MIN: Ms = 8;
/** A probe leaves the disk partly idle, so probes are at least this far apart, in ms and in their own durations. */
const PROBE_EVERY_MS: Ms = 250;
const PROBE_EVERY_PROBES = 50;
/** The median of this many probes counts, so that a single stall does not open the window. */
const PROBES_KEPT = 3;

export class BulkWindow {
  readonly #clock: { monotonicMs(): Ms };
  readonly #unitBytes: ByteCount;
  readonly #waiting: Frame[] = [];
  #windowBytes: ByteCount;
  #inFlightBytes: ByteCount = 0;
  /** What each waiting frame would have got so far, if all of them shared the admitted bytes equally. */
  #servedBytes = 0;
  /** 'due': the next large frame is a probe. 'waiting' and 'running' describe that frame. */
  #probe: 'done' | 'due' | 'waiting' | 'running' = 'due';
  #probeDueMs: Ms = 0;
  /** The durations of the last probes, oldest first. The zero keeps a slow first probe from opening the window. */
  #probesMs: readonly Ms[] = [0];
  #targetMs: Ms = TARGET_MS_MIN;

  /** @param unitBytes Lets tests scale all sizes down. */
  constructor(clock: { monotonicMs(): Ms }, unitBytes: ByteCount = UNIT_BYTES) {
    this.#clock = clock;
    this.#unitBytes = unitBytes;
    this.#windowBytes = WINDOW_UNITS_MIN * unitBytes;
  }

  /** The size limit of a frame that is passed to run() now. A single larger entry is written alone. */
  get frameBytesMax(): ByteCount {
    if (this.#probe === 'due') return this.#unitBytes;
    const freeBytes = this.#windowBytes - this.#inFlightBytes;
    return Math.max(this.#unitBytes, this.#waiting.length > 0 ? this.#windowBytes * SHARE_MAX : freeBytes);
  }

  /** Runs `write` once the window has room for `bytes`; resolves or rejects as it does. */
  run<T>(bytes: ByteCount, write: () => Promise<T>): Promise<T> {
    return bytes <= this.#unitBytes * SMALL_UNITS ? write() : this.#runLarge(bytes, write);
  }

  async #runLarge<T>(bytes: ByteCount, write: () => Promise<T>): Promise<T> {
    const isProbe = this.#probe === 'due';
    if (isProbe) this.#probe = 'waiting';
    await new Promise<void>((start) => {
      const rank = this.#servedBytes + bytes;
      const before = this.#waiting.findLastIndex((other) => other.rank <= rank);
      this.#waiting.splice(before + 1, 0, { bytes, isProbe, rank, start });
      this.#admit();
    });
    const startMs = this.#clock.monotonicMs();
    try {
      const result = await write();
      const nowMs = this.#clock.monotonicMs();
      if (isProbe) this.#probed(nowMs - startMs, nowMs);
      else this.#resize(bytes, nowMs - startMs);
      return result;
    } finally {
      this.#inFlightBytes -= bytes;
      if (isProbe) this.#probe = 'done';
      if (this.#probe === 'done' && this.#clock.monotonicMs() >= this.#probeDueMs) this.#probe = 'due';
      this.#admit();
    }
  }

  #admit(): void {
    for (let next = this.#waiting[0]; next !== undefined && this.#hasRoomFor(next); next = this.#waiting[0]) {
      this.#servedBytes += next.bytes / this.#waiting.length;
      this.#waiting.shift();
      this.#inFlightBytes += next.bytes;
      if (next.isProbe) this.#probe = 'running';
      next.start();
    }
  }

  #hasRoomFor({ bytes, isProbe }: Frame): boolean {
    if (this.#inFlightBytes === 0) return true;
    return !isProbe && this.#probe !== 'running' && this.#inFlightBytes + bytes <= this.#windowBytes;
  }

  #probed(tookMs: Ms, nowMs: Ms): void {
    this.#probesMs = [...this.#probesMs, tookMs].slice(-PROBES_KEPT);
    const sorted = this.#probesMs.toSorted((a, b) => a - b);
    this.#targetMs = Math.max(TARGET_MS_MIN, TARGET_FACTOR * sorted[(sorted.length - 1) >> 1]!);
    // The shortest one counts, so that a stall does not postpone the probes that outvote it.
    this.#probeDueMs = nowMs + Math.max(PROBE_EVERY_MS, PROBE_EVERY_PROBES * sorted[0]!);
  }

  /** The frames of one window together multiply it by the ratio of the target to their duration, at most by two. */
  #resize(bytes: ByteCount, tookMs: Ms): void {
    const ratio = this.#targetMs / tookMs;
    const change = bytes * (ratio > 1 ? Math.min(1, ratio - 1) : Math.min(0, TOLERANCE * ratio - 1));
    const isLimiting = this.#waiting.length > 0 || this.#inFlightBytes + this.#unitBytes > this.#windowBytes;
    if (change > 0 && !isLimiting) return;
    const units = (this.#windowBytes + change) / this.#unitBytes;
    this.#windowBytes = Math.min(Math.max(units, WINDOW_UNITS_MIN), WINDOW_UNITS_MAX) * this.#unitBytes;
  }
}
