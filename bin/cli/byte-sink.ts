/**
 * Buffered writes to stdout with backpressure. Small writes are collected until the current event-loop tick ends
 * or a chunk is full; isFull is true when the caller should wait.
 *
 * A reader that closes the pipe (EPIPE, as `| head` does) is not an error. On a terminal, control characters are
 * escaped, because records and names come from others.
 */
import type { Writable } from 'node:stream';
import { escapeForTerminal } from '../../src/base/control-characters.ts';

const CHUNK_BYTES = 64 * 1024;

export class ByteSink {
  /** If false, bytes are written unescaped, even to a terminal. */
  escapesControls: boolean;
  readonly #stream: Writable;
  #pending: Uint8Array[] = [];
  #pendingBytes = 0;
  #isFlushDue = false;
  /** Resolves when the stream has written the last chunk. */
  #written: Promise<void> = Promise.resolve();
  #unwritten = 0;
  #isClosed = false;
  readonly #onClosed: (error: Error | undefined) => void;

  /** @param onClosed Called once: without an error when the reader closed the pipe, otherwise with the write error. */
  constructor(stream: Writable & { readonly isTTY?: boolean }, onClosed: (error: Error | undefined) => void) {
    this.#stream = stream;
    this.escapesControls = stream.isTTY === true;
    this.#onClosed = onClosed;
    stream.on('error', (error) => this.#close(error));
  }

  /** True when the stream is closed; later writes are dropped. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** True when more than one chunk is waiting: the caller should await flushed(). */
  get isFull(): boolean {
    return this.#unwritten > CHUNK_BYTES;
  }

  /** Queues `bytes`. The caller must not change them afterwards. */
  write(given: Uint8Array): void {
    if (this.#isClosed) return;
    // A partial character is decoded here too, so that the next bytes cannot complete it to a control character.
    const bytes = this.escapesControls ? Buffer.from(escapeForTerminal(Buffer.from(given).toString())) : given;
    this.#pending.push(bytes);
    this.#pendingBytes += bytes.length;
    if (this.#pendingBytes >= CHUNK_BYTES) this.#writeChunk();
    else if (!this.#isFlushDue) {
      this.#isFlushDue = true;
      setImmediate(() => {
        this.#isFlushDue = false;
        this.#writeChunk();
      });
    }
  }

  writeText(text: string): void {
    this.write(Buffer.from(text));
  }

  /** Resolves when everything written so far has reached the stream, or the stream is closed. */
  async flushed(): Promise<void> {
    this.#writeChunk();
    await this.#written;
  }

  #writeChunk(): void {
    if (this.#pending.length === 0) return;
    const chunk = this.#pending.length === 1 ? this.#pending[0]! : Buffer.concat(this.#pending, this.#pendingBytes);
    this.#pending = [];
    this.#pendingBytes = 0;
    this.#unwritten += chunk.length;
    this.#written = new Promise((resolve) => {
      this.#stream.write(chunk, (error) => {
        this.#unwritten -= chunk.length;
        // Closing before resolving lets a caller of flushed() see that this chunk was not written.
        if (error) this.#close(error);
        resolve();
      });
    });
  }

  #close(error: NodeJS.ErrnoException): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#pending = [];
    this.#pendingBytes = 0;
    this.#onClosed(error.code === 'EPIPE' ? undefined : error);
  }
}
