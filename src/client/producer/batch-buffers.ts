/**
 * Reuses the memory of acknowledged batches for the next ones of the same client: allocating and collecting a megabyte
 * for each batch would take a quarter of the processor time of a busy producer. An acknowledged batch is not sent
 * again, and sockets copy what they send (socket.ts), so its memory is free.
 */

/** The pool holds all buffers of one busy producer, and a few for others. */
const KEPT_MAX = 8;

export class BatchBuffers {
  #free: Uint8Array[] = [];

  /** A buffer of `bytes`, with old content. */
  take(bytes: number): Uint8Array {
    const kept = this.#free.at(-1);
    if (kept === undefined || kept.length !== bytes) return new Uint8Array(bytes);
    this.#free.pop();
    return kept;
  }

  /** Returns a buffer that is not in use. Only buffers of the last size are kept. */
  give(buffer: Uint8Array): void {
    if (this.#free[0]?.length !== buffer.length) this.#free = [];
    if (this.#free.length < KEPT_MAX) this.#free.push(buffer);
  }
}
