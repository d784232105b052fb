/**
 * Collects chunks until they form a whole. A client may send one byte per chunk, and each chunk has hundreds of bytes
 * of overhead. So small chunks are merged, which keeps the memory in use close to the size of what was sent.
 */
const CHUNKS_MIN = 256;
/** Chunks are merged when their average size is below this. Each copy of all bytes is amortized by new chunks. */
const CHUNK_BYTES_MIN = 1024;

export class GatheredBytes {
  #chunks: Uint8Array[] = [];
  #byteLength = 0;
  readonly #onSize: (bytes: number) => void;

  /** @param onSize Called with the number of bytes held, whenever it changes. */
  constructor(onSize: (bytes: number) => void = () => undefined) {
    this.#onSize = onSize;
  }

  get byteLength(): number {
    return this.#byteLength;
  }

  push(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#byteLength += chunk.byteLength;
    const areSmall = this.#byteLength < this.#chunks.length * CHUNK_BYTES_MIN;
    if (areSmall && this.#chunks.length >= CHUNKS_MIN) this.#chunks = [Buffer.concat(this.#chunks)];
    this.#onSize(this.#byteLength);
  }

  /** A copy of the first bytes, which stay gathered. */
  peek(bytesMax: number): Buffer {
    return Buffer.concat(this.#chunks, Math.min(bytesMax, this.#byteLength));
  }

  /** A copy of all of them, in order; none are left. */
  take(): Buffer {
    const whole = Buffer.concat(this.#chunks, this.#byteLength);
    this.#chunks = [];
    this.#byteLength = 0;
    this.#onSize(0);
    return whole;
  }
}
