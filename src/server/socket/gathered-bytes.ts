/**
 * Collects chunks until they form a whole. A client may send one byte per chunk, and each chunk has hundreds of bytes
 * of overhead. So small chunks are merged, which keeps the memory in use close to the size of what was sent.
 */
const PIECES_MIN = 256;
/** Chunks are merged when their average size is below this. Each copy of all bytes is amortized by new chunks. */
const PIECE_BYTES_MIN = 1024;

export class GatheredBytes {
  #pieces: Uint8Array[] = [];
  #byteLength = 0;
  readonly #onSize: (bytes: number) => void;

  /** @param onSize Called with the number of bytes held, whenever it changes. */
  constructor(onSize: (bytes: number) => void = () => undefined) {
    this.#onSize = onSize;
  }

  get byteLength(): number {
    return this.#byteLength;
  }

  push(piece: Uint8Array): void {
    this.#pieces.push(piece);
    this.#byteLength += piece.byteLength;
    const isCrumbs = this.#byteLength < this.#pieces.length * PIECE_BYTES_MIN;
    if (isCrumbs && this.#pieces.length >= PIECES_MIN) this.#pieces = [Buffer.concat(this.#pieces)];
    this.#onSize(this.#byteLength);
  }

  /** A copy of all of them, in order; none are left. */
  take(): Buffer {
    const whole = Buffer.concat(this.#pieces, this.#byteLength);
    this.#pieces = [];
    this.#byteLength = 0;
    this.#onSize(0);
    return whole;
  }
}
