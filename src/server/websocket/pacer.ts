/**
 * Sends records no faster than a client's link carries them (send-window.ts), for clients that ask for it in HELLO.
 *
 * A browser reports nothing of a message before it is complete, so it cannot tell a long one from a hung node. Long
 * frames are therefore cut into PARTs. Acks and other short messages of channel 0 pass the frames that wait here.
 */
import { Fifo } from '../../base/fifo.ts';
import { encodeFrame } from '../../protocol/index.ts';
import type { ClientSocket } from '../socket/client-socket.ts';
import type { SendWindow } from './send-window.ts';

/** A frame, or what is left of it. */
interface WaitingFrame {
  readonly chunks: Uint8Array[];
  bytes: number;
  isBegun: boolean;
}

export class Pacer {
  readonly #socket: Pick<ClientSocket, 'send'>;
  readonly #window: SendWindow;
  readonly #waitingBytesMax: number;
  readonly #responses = new Fifo<WaitingFrame>();
  readonly #ofSubscriptions = new Fifo<WaitingFrame>();
  /** The queue whose turn it is, and the other one. They alternate after each frame. */
  readonly #turns: [Fifo<WaitingFrame>, Fifo<WaitingFrame>] = [this.#responses, this.#ofSubscriptions];
  #waitingBytes = 0;

  /** @param waitingBytesMax What exceeds this is sent regardless of the window, so that the session's limits apply. */
  constructor(socket: Pick<ClientSocket, 'send'>, window: SendWindow, waitingBytesMax: number) {
    this.#socket = socket;
    this.#window = window;
    this.#waitingBytesMax = waitingBytesMax;
  }

  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** Whether subscriptions may read more. */
  get wantsMore(): boolean {
    return this.#waitingBytes < this.#window.bytes;
  }

  /** How much a subscription should read at once: enough to fill the window, so that it can grow. */
  get readBytes(): number {
    return 2 * this.#window.bytes;
  }

  /** @param chunks The head of a frame, and its payload. */
  send(channel: number, chunks: readonly Uint8Array[]): void {
    const bytes = chunks.reduce((sum, { length }) => sum + length, 0);
    if (channel === 0 && chunks.length === 1 && bytes <= this.#window.partBytes) {
      this.#socket.send(chunks);
      return;
    }
    (channel === 0 ? this.#responses : this.#ofSubscriptions).push({ chunks: [...chunks], bytes, isBegun: false });
    this.#waitingBytes += bytes;
    this.#sendAllowed();
  }

  /** @returns whether the PONG has made room. */
  onPong(nonce: number): boolean {
    if (!this.#window.onPong(nonce)) return false;
    this.#sendAllowed();
    return true;
  }

  /** The client's PONGs wait behind a long message of its own. One more part keeps its reads from timing out. */
  onUpload(): void {
    if (this.#waitingBytes > 0) this.#sendNext();
  }

  /** Sends everything, before the connection is closed. */
  flush(): void {
    while (this.#waitingBytes > 0) this.#sendNext();
  }

  #sendAllowed(): void {
    while (this.#waitingBytes > (this.#window.isFull ? this.#waitingBytesMax : 0)) this.#sendNext();
  }

  #sendNext(): void {
    if (this.#turns[0].length === 0) this.#turns.reverse();
    const [queue] = this.#turns;
    const frame = queue.peek()!;
    const bytes = Math.min(frame.bytes, this.#window.partBytes);
    const isLast = bytes === frame.bytes;
    const chunks = isLast ? frame.chunks : takeBytes(frame.chunks, bytes);
    this.#socket.send(isLast && !frame.isBegun ? chunks : encodeFrame(0, { kind: 'part', isLast }, chunks));
    frame.isBegun = true;
    frame.bytes -= bytes;
    this.#waitingBytes -= bytes;
    if (isLast) {
      queue.shift();
      this.#turns.reverse();
    }
    this.#window.onSent(bytes);
  }
}

/** Removes the first bytes from chunks that have more than these. */
function takeBytes(chunks: Uint8Array[], bytes: number): Uint8Array[] {
  let [count, left] = [0, bytes];
  while (chunks[count]!.length <= left) left -= chunks[count++]!.length;
  const cut = chunks[count]!;
  return [...chunks.splice(0, count + 1, cut.subarray(left)).slice(0, count), cut.subarray(0, left)];
}
