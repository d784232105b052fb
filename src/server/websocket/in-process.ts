/**
 * A connection without a socket: the embedded broker and a client in one process. It behaves as a WebSocket does where
 * that can be seen: messages are copied, arrive in order and in a later tick, queues are counted, a paused side pushes
 * back, and a close lets through what was sent before it. So code tested in one process works against a remote node.
 */
import type { Timers } from '../../base/env.ts';
import type { ClientSocket, ClientSocketEvents } from '../socket/client-socket.ts';

/** As with a socket, onDrain is called once the queue is empty after it has exceeded this size. */
const DRAIN_MARK_BYTES = 64 * 1024;
/** Messages delivered in one event-loop tick. */
const MESSAGES_PER_TURN = 1_000;

/** The client's end; it has the fields and methods of the client's SocketLike. */
export interface InProcessSocket {
  onOpen: (() => void) | undefined;
  onMessage: ((bytes: Uint8Array) => void) | undefined;
  onClose: ((code: number, reason: string) => void) | undefined;
  onError: ((error: Error) => void) | undefined;
  readonly bufferedBytes: number;
  /** Always 0, because messages arrive whole. */
  readonly receivedBytes: number;
  send(chunks: readonly Uint8Array[]): void;
  close(code: number, reason: string): void;
}

/**
 * @param accept Gets the server's end in a later tick and opens a session on it. What it throws goes to onError.
 * @returns the client's end.
 */
export function openInProcess(timers: Timers, accept: (socket: ClientSocket) => void): InProcessSocket {
  const pipe = new Pipe(timers);
  timers.soon(() => pipe.open(accept));
  return pipe.client;
}

class Pipe {
  readonly client: ClientEnd;
  readonly #server: ServerEnd;
  readonly #timers: Timers;
  #state: 'opening' | 'open' | 'closing' = 'opening';

  constructor(timers: Timers) {
    this.#timers = timers;
    const close = (code: number, reason: string): void => this.#close(code, reason);
    this.client = new ClientEnd(new Direction(timers, (bytes) => this.#server.events?.onMessage(bytes)), close);
    this.#server = new ServerEnd(
      new Direction(timers, (bytes) => this.client.onMessage?.(bytes)),
      this.client.outgoing,
      close,
    );
  }

  open(accept: (socket: ClientSocket) => void): void {
    // The client closed the connection in the meantime.
    if (this.#state !== 'opening') return;
    this.#state = 'open';
    try {
      accept(this.#server);
    } catch (error) {
      this.client.onError?.(error as Error);
      this.#close(1011, 'the broker takes no connection');
      return;
    }
    this.client.onOpen?.();
  }

  #close(code: number, reason: string): void {
    if (this.#state === 'closing') return;
    this.#state = 'closing';
    this.#timers.soon(() => {
      // What was sent before the close arrives before the end, whatever side was paused.
      this.#server.outgoing.drain();
      this.client.outgoing.resume();
      this.client.outgoing.drain();
      this.client.outgoing.end();
      this.#server.outgoing.end();
      this.#server.events?.onClose();
      this.client.onClose?.(code, reason);
    });
  }
}

/** One direction. */
class Direction {
  readonly #timers: Timers;
  readonly #deliver: (bytes: Uint8Array) => void;
  #queue: Uint8Array[] = [];
  queuedBytes = 0;
  deliveredBytes = 0;
  onDrain: (() => void) | undefined;
  #isDue = false;
  #isPaused = false;
  #isEnded = false;
  #isAboveMark = false;

  constructor(timers: Timers, deliver: (bytes: Uint8Array) => void) {
    this.#timers = timers;
    this.#deliver = deliver;
  }

  send(chunks: readonly Uint8Array[]): void {
    if (this.#isEnded) return;
    const bytes = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.byteLength, 0));
    let at = 0;
    for (const chunk of chunks) {
      bytes.set(chunk, at);
      at += chunk.byteLength;
    }
    this.#queue.push(bytes);
    this.queuedBytes += bytes.byteLength;
    this.#isAboveMark ||= this.queuedBytes > DRAIN_MARK_BYTES;
    this.#schedule();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#schedule();
  }

  /** Delivers what is queued, now. Stops when the receiver pauses. */
  drain(messagesMax: number = Number.POSITIVE_INFINITY): void {
    for (let left = messagesMax; left > 0 && !this.#isPaused && !this.#isEnded; left--) {
      const bytes = this.#queue.shift();
      if (bytes === undefined) break;
      this.queuedBytes -= bytes.byteLength;
      this.deliveredBytes += bytes.byteLength;
      this.#deliver(bytes);
    }
    if (this.queuedBytes > 0 || !this.#isAboveMark) return;
    this.#isAboveMark = false;
    this.onDrain?.();
  }

  end(): void {
    this.#isEnded = true;
    this.#queue = [];
    this.queuedBytes = 0;
  }

  #schedule(): void {
    if (this.#isDue || this.#queue.length === 0) return;
    this.#isDue = true;
    this.#timers.soon(() => {
      this.#isDue = false;
      this.drain(MESSAGES_PER_TURN);
      this.#schedule();
    });
  }
}

class ClientEnd implements InProcessSocket {
  onOpen: (() => void) | undefined;
  onMessage: ((bytes: Uint8Array) => void) | undefined;
  onClose: ((code: number, reason: string) => void) | undefined;
  onError: ((error: Error) => void) | undefined;
  readonly receivedBytes = 0;
  readonly outgoing: Direction;
  readonly close: (code: number, reason: string) => void;

  constructor(outgoing: Direction, close: (code: number, reason: string) => void) {
    this.outgoing = outgoing;
    this.close = close;
  }

  get bufferedBytes(): number {
    return this.outgoing.queuedBytes;
  }

  send(chunks: readonly Uint8Array[]): void {
    this.outgoing.send(chunks);
  }
}

class ServerEnd implements ClientSocket {
  events: ClientSocketEvents | undefined;
  readonly outgoing: Direction;
  /** What the client sends. */
  readonly #incoming: Direction;
  readonly close: (code: number, reason: string) => void;

  constructor(outgoing: Direction, incoming: Direction, close: (code: number, reason: string) => void) {
    this.outgoing = outgoing;
    this.#incoming = incoming;
    this.close = close;
    outgoing.onDrain = () => this.events?.onDrain();
  }

  get queuedBytes(): number {
    return this.outgoing.queuedBytes;
  }

  get deliveredBytes(): number {
    return this.outgoing.deliveredBytes;
  }

  send(chunks: readonly Uint8Array[]): void {
    this.outgoing.send(chunks);
  }

  pause(): void {
    this.#incoming.pause();
  }

  resume(): void {
    this.#incoming.resume();
  }
}
