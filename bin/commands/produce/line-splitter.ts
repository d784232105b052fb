/**
 * Splits a stream of bytes into lines at \n only; all other bytes are data. Empty lines count, and so does a last line
 * without \n. Nothing follows the last \n.
 *
 * Memory is limited to one line: a line over the limit is counted and reported, but not kept.
 */

const LINE_FEED = 0x0a;

export interface LineSink {
  /**
   * One line without its \n. `line` is only valid during the call.
   * @param lineNumber Starts at 1.
   */
  onLine(line: Uint8Array, lineNumber: number): void;
  /** A line over the limit. Called at the end of the line, with its full size. */
  onOversized(lineNumber: number, bytes: number): void;
}

export class LineSplitter {
  readonly #sink: LineSink;
  readonly #lineBytesMax: number;
  readonly #isWhole: boolean;
  /** Copies of the beginning of the current line, from earlier chunks. */
  #chunks: Buffer[] = [];
  /** Size of the current line so far, including bytes that were not kept. */
  #pendingBytes = 0;
  #lineNumber = 1;

  /** @param options.isWhole The whole stream is one line, even if it is empty. */
  constructor(sink: LineSink, options: { readonly lineBytesMax: number; readonly isWhole?: boolean }) {
    this.#sink = sink;
    this.#lineBytesMax = options.lineBytesMax;
    this.#isWhole = options.isWhole ?? false;
  }

  /** Processes the next bytes of the stream. `chunk` is only used during the call. */
  push(chunk: Buffer): void {
    let start = 0;
    for (;;) {
      const end = this.#isWhole ? -1 : chunk.indexOf(LINE_FEED, start);
      if (end === -1) break;
      if (this.#pendingBytes === 0) this.#emit(chunk, start, end);
      else this.#emitPending(chunk.subarray(start, end));
      start = end + 1;
    }
    if (start < chunk.length) this.#keep(chunk.subarray(start));
  }

  /** End of the stream: the remaining bytes are the last line. */
  end(): void {
    if (this.#pendingBytes > 0 || this.#isWhole) this.#emitPending(Buffer.alloc(0));
  }

  #emit(chunk: Buffer, start: number, end: number): void {
    const lineNumber = this.#lineNumber++;
    if (end - start > this.#lineBytesMax) this.#sink.onOversized(lineNumber, end - start);
    else this.#sink.onLine(chunk.subarray(start, end), lineNumber);
  }

  #emitPending(rest: Buffer): void {
    const bytes = this.#pendingBytes + rest.length;
    const lineNumber = this.#lineNumber++;
    const chunks = this.#chunks;
    this.#chunks = [];
    this.#pendingBytes = 0;
    if (bytes > this.#lineBytesMax) this.#sink.onOversized(lineNumber, bytes);
    else this.#sink.onLine(Buffer.concat([...chunks, rest], bytes), lineNumber);
  }

  #keep(chunk: Buffer): void {
    this.#pendingBytes += chunk.length;
    if (this.#pendingBytes > this.#lineBytesMax) this.#chunks = [];
    else this.#chunks.push(Buffer.from(chunk));
  }
}
