/**
 * Preallocates space for frames at the end of the active segment.
 *
 * A flush into bytes without allocated blocks also waits for the journal of the file system, and for everything else in
 * it. It then takes up to 100 ms, where the same flush into written blocks takes 0.1 ms (docs/performance.md). So zeros
 * are written ahead of the frames, concurrently with the flushes, and no ack waits for them. Small logs do not need
 * this, nor do large frames, for which the journal hardly matters: there the file just grows by ftruncate.
 *
 * Recovery ignores zeros. Invariants: zeros are only written past the end of all frames, including one that is being
 * written. The file is never cut, sealed or closed meanwhile.
 */

import type { ByteCount } from '../types.ts';
import type { File } from './disk.ts';
import { PAGE_BYTES } from './disk.ts';
import { isStorageError } from './errors.ts';
import type { ZeroBudget } from './zero-budget.ts';

/** Files grow in steps, from this size and doubling, so that a flush seldom changes the size of the file. */
const GROW_BYTES_MIN: ByteCount = 1024 * 1024;
const GROW_BYTES_MAX: ByteCount = 64 * 1024 * 1024;
/** Limits of one fill, which writes as many zeros as the segment has bytes of data. */
const FILL_BYTES_MIN: ByteCount = 32 * 1024;
const FILL_BYTES_MAX: ByteCount = 1024 * 1024;
/** Above this frame size nothing is filled. */
const FRAME_BYTES_MAX: ByteCount = 128 * 1024;
/** Space for frames that are written while the first zeros are. */
const GAP_BYTES: ByteCount = 64 * 1024;

/** The source of every fill. It uses one page of physical memory, since nothing is stored in it. */
const ZEROS: Uint8Array = new Uint8Array(FILL_BYTES_MAX);

interface Fill {
  readonly from: ByteCount;
  readonly to: ByteCount;
  /** Resolves when the zeros are written; undefined while the fill is queued and can be canceled. */
  done: Promise<void> | undefined;
}

export class Preallocation {
  readonly #file: File;
  /** Size of the file. */
  #bytes: ByteCount;
  #growBytes: ByteCount = GROW_BYTES_MIN;
  /** End of the filled space; at or below the data's end when none is left. */
  #filledEnd: ByteCount = 0;
  #fill: Fill | undefined;
  /** The disk was full, so nothing is filled in this file any more. */
  #isDisabled = false;
  /** The error of a fill that failed for another reason. The next write of this file fails with it. */
  #failure: { readonly cause: unknown } | undefined;

  constructor(file: File, bytes: ByteCount) {
    this.#file = file;
    this.#bytes = bytes;
  }

  /** Size of the file. */
  get bytes(): ByteCount {
    return this.#bytes;
  }

  /** Resolves when a frame that ends at `end` may be written. */
  async reach(end: ByteCount): Promise<void> {
    if (this.#fill !== undefined && end > this.#fill.from) await this.settled();
    if (this.#failure !== undefined) throw this.#failure.cause;
    if (end <= this.#bytes) return;
    let bytes = this.#bytes;
    while (bytes < end) {
      bytes += this.#growBytes;
      this.#growBytes = Math.min(this.#growBytes * 2, GROW_BYTES_MAX);
    }
    await this.#file.setBytes(bytes);
    this.#bytes = bytes;
  }

  /**
   * Fills space beyond `dataEnd` if needed. Called after each frame.
   * @param run Runs the write concurrently with the flushes, when there is a free slot. Not awaited.
   */
  fillAhead(
    at: { readonly dataEnd: ByteCount; readonly frameBytes: ByteCount; readonly endMax: ByteCount },
    run: (fill: () => Promise<void>) => Promise<void>,
    budget?: ZeroBudget,
  ): void {
    if (this.#fill !== undefined || this.#isDisabled) return;
    const { dataEnd, frameBytes, endMax } = at;
    if (dataEnd < FILL_BYTES_MIN || frameBytes > FRAME_BYTES_MAX) return;
    const step = Math.min(dataEnd, FILL_BYTES_MAX);
    if (this.#filledEnd - dataEnd >= step / 2) return;
    const from = Math.max(this.#filledEnd, pageAfter(dataEnd + Math.min(step, GAP_BYTES)));
    const to = pageAfter(Math.min(from + step, endMax));
    if (to <= from || budget?.take(to - from) === false) return;
    const fill: Fill = { from, to, done: undefined };
    this.#fill = fill;
    void run(async () => {
      if (this.#fill !== fill) return;
      fill.done = this.#write(fill);
      await fill.done;
    });
  }

  /** Never rejects, since a fill is usually not awaited. */
  async #write({ from, to }: Fill): Promise<void> {
    try {
      await this.#file.write(from, [ZEROS.subarray(0, to - from)]);
      this.#filledEnd = to;
      this.#bytes = Math.max(this.#bytes, to);
    } catch (cause) {
      await this.#failed(from, cause);
    }
    this.#fill = undefined;
  }

  /** Handles a failed fill. On a full disk, it gives the space back to the frames. */
  async #failed(from: ByteCount, cause: unknown): Promise<void> {
    this.#isDisabled = true;
    if (!isStorageError(cause, 'FULL')) {
      this.#failure = { cause };
      return;
    }
    try {
      await this.#file.setBytes(from);
      this.#bytes = from;
    } catch (cutCause) {
      // A read-only file system does not accept the cut either. The next frame fails with its own error.
      if (!isStorageError(cutCause, 'FULL')) this.#failure = { cause: cutCause };
    }
  }

  /** Resolves when no fill is running. Called before the file is cut, sealed or closed. */
  async settled(): Promise<void> {
    const fill = this.#fill;
    if (fill === undefined) return;
    // Cancel a fill that is still queued, since the caller may occupy the slot that it waits for.
    if (fill.done === undefined) this.#fill = undefined;
    else await fill.done;
  }

  /** The file was cut to `bytes`. */
  cutTo(bytes: ByteCount): void {
    this.#bytes = bytes;
    this.#filledEnd = Math.min(this.#filledEnd, bytes);
    this.#growBytes = GROW_BYTES_MIN;
  }
}

function pageAfter(position: ByteCount): ByteCount {
  return Math.ceil(position / PAGE_BYTES) * PAGE_BYTES;
}
