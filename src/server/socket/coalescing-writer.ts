/**
 * Collects what is written to one socket during an event-loop tick and hands it over at its end in one writev:
 * a hundred acks become one packet, and 4 MiB of batches are never copied. Used by the WebSocket listener and by the
 * peer links. It has no cap of its own: `queuedBytes` is what its users hold against theirs.
 *
 * node:tls encrypts all that it receives at once, into memory of its own. So it receives a part, and the next one when
 * that has left: otherwise a client that does not read would take twice the memory, and a thousand of them would not
 * share the batches that they wait for.
 */
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import type { Timers } from '../../base/env.ts';
import { joinSmallChunks } from './join-chunks.ts';

/** Whole frames are written until there are so many bytes. */
const TLS_WRITE_BYTES = 256 * 1024;

type Writable = Pick<Socket, 'write' | 'cork' | 'uncork' | 'destroyed' | 'writableLength'>;

export class CoalescingWriter {
  readonly #socket: Writable;
  readonly #timers: Timers;
  readonly #isTls: boolean;
  readonly #onEmpty: (() => void) | undefined;
  /** The frames that were not written to the socket yet. */
  readonly #frames: (readonly Uint8Array[])[] = [];
  /** Bytes in #frames. */
  #collectedBytes = 0;
  #isFlushDue = false;
  /** A part is on its way through node:tls. */
  #isWriting = false;

  /** @param onEmpty Called when pushed frames have left. The socket emits no 'drain' for what it takes at once. */
  constructor(socket: Writable, timers: Timers, onEmpty?: () => void) {
    this.#socket = socket;
    this.#timers = timers;
    this.#isTls = socket instanceof TLSSocket;
    this.#onEmpty = onEmpty;
  }

  /** Bytes accepted here and not yet taken by the operating system. */
  get queuedBytes(): number {
    return this.#collectedBytes + this.#socket.writableLength;
  }

  /**
   * Queues the chunks of a frame, which stays whole: others may write to the socket between two frames. Chunks are
   * frozen from here on: they may not be changed until they are sent.
   */
  push(...frame: readonly Uint8Array[]): void {
    this.collect(frame);
    if (this.#isFlushDue || this.#isWriting) return;
    this.#isFlushDue = true;
    this.#timers.soon(() => {
      this.#isFlushDue = false;
      if (this.#isTls) this.#writePart();
      else this.flush();
      this.#reportIfEmpty();
    });
  }

  /** Like push(), for a caller that calls flush() itself in this tick. */
  collect(frame: readonly Uint8Array[]): void {
    this.#frames.push(frame);
    for (const chunk of frame) this.#collectedBytes += chunk.byteLength;
  }

  /** Hands everything over now: at the end of the tick, and before a socket is ended. */
  flush(): void {
    this.#write(this.#frames.length);
  }

  #writePart(): void {
    if (this.#isWriting) return;
    let [count, bytes] = [0, 0];
    for (; count < this.#frames.length && bytes < TLS_WRITE_BYTES; count++) {
      for (const chunk of this.#frames[count]!) bytes += chunk.byteLength;
    }
    if (count === 0) return;
    this.#isWriting = true;
    this.#write(count, () => {
      this.#isWriting = false;
      this.#writePart();
      this.#reportIfEmpty();
    });
  }

  #reportIfEmpty(): void {
    if (this.queuedBytes === 0) this.#onEmpty?.();
  }

  /** @param onSent Called when the system has taken the first `count` frames. */
  #write(count: number, onSent?: () => void): void {
    const frames = this.#frames.splice(0, count);
    const buffers = joinSmallChunks(frames.length === 1 ? frames[0]! : chunksOf(frames));
    for (const buffer of buffers) this.#collectedBytes -= buffer.byteLength;
    const last = buffers.pop();
    if (this.#socket.destroyed) return;
    if (last === undefined) {
      onSent?.();
      return;
    }
    if (buffers.length === 0) {
      this.#socket.write(last, onSent);
      return;
    }
    this.#socket.cork();
    for (const buffer of buffers) this.#socket.write(buffer);
    this.#socket.write(last, onSent);
    this.#socket.uncork();
  }
}

/** Like flat(), which is many times slower. */
function chunksOf(frames: readonly (readonly Uint8Array[])[]): readonly Uint8Array[] {
  const chunks: Uint8Array[] = [];
  for (const frame of frames) for (const chunk of frame) chunks.push(chunk);
  return chunks;
}
