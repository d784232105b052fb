/** A pair of WebSockets in memory, which copy bytes and deliver them in order, one tick later. */
import type { SocketLike } from '../../../src/client/connection/socket.ts';

/** State of the network between the two ends. */
export interface Link {
  /** Messages are silently dropped in both directions. */
  isSilent: boolean;
  /** receivedBytes of the client's end, with incomplete messages. */
  receivedBytes: number | undefined;
}

export class MemorySocket implements SocketLike {
  onOpen: (() => void) | undefined;
  onMessage: ((bytes: Uint8Array) => void) | undefined;
  onClose: ((code: number, reason: string) => void) | undefined;
  onError: ((error: Error) => void) | undefined;
  readonly link: Link;
  readonly #soon: (fn: () => void) => void;
  #peer: MemorySocket | undefined;
  #isOpen = false;
  #isClosed = false;

  constructor(soon: (fn: () => void) => void, link: Link = { isSilent: false, receivedBytes: 0 }) {
    this.#soon = soon;
    this.link = link;
  }

  get bufferedBytes(): number {
    return 0;
  }

  get receivedBytes(): number | undefined {
    return this.link.receivedBytes;
  }

  /** Connects both ends. */
  static pair(soon: (fn: () => void) => void): [MemorySocket, MemorySocket] {
    const client = new MemorySocket(soon);
    const server = new MemorySocket(soon, client.link);
    client.#peer = server;
    server.#peer = client;
    for (const end of [server, client]) {
      soon(() => {
        if (end.#isClosed || end.link.isSilent) return;
        end.#isOpen = true;
        end.onOpen?.();
      });
    }
    return [client, server];
  }

  send(chunks: readonly Uint8Array[]): void {
    if (!this.#isOpen || this.#isClosed) return;
    const bytes = new Uint8Array(Buffer.concat(chunks));
    const peer = this.#peer;
    this.#soon(() => {
      if (peer === undefined || peer.#isClosed || this.link.isSilent) return;
      peer.onMessage?.(bytes);
    });
  }

  close(code: number, reason: string): void {
    this.#end(code, reason);
    const peer = this.#peer;
    // After the messages that were sent before.
    if (!this.link.isSilent && peer !== undefined) this.#soon(() => peer.#end(code, reason));
  }

  /** Breaks the connection, as a killed process does: without a close frame, and messages in transit are lost. */
  cut(): void {
    this.#end(1006, '');
    if (this.#peer !== undefined) this.#peer.#end(1006, '');
  }

  /** Makes the opening fail. */
  refuse(): void {
    this.#soon(() => {
      this.onError?.(new Error('connection refused'));
      this.#end(1006, '');
    });
  }

  #end(code: number, reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#soon(() => this.onClose?.(code, reason));
  }
}
