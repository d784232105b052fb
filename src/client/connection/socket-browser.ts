/** SocketLike on the WebSocket of browsers, which masks and buffers by itself and has no back-pressure. */
import { joined, SUBPROTOCOL } from '../../protocol/index.ts';
import type { SocketLike } from './socket.ts';

/** The only code below 3000 that the WebSocket API lets a page close with; it replaces others. */
const NORMAL_CLOSURE = 1000;
const FIRST_FREE_CODE = 3000;

export function openBrowserSocket(url: string): SocketLike {
  return new BrowserSocket(url);
}

class BrowserSocket implements SocketLike {
  onOpen: (() => void) | undefined;
  onMessage: ((bytes: Uint8Array) => void) | undefined;
  onClose: ((code: number, reason: string) => void) | undefined;
  onError: ((error: Error) => void) | undefined;
  readonly receivedBytes = undefined;
  readonly #socket: WebSocket;

  constructor(url: string) {
    const socket = new WebSocket(url, SUBPROTOCOL);
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => this.onOpen?.();
    socket.onmessage = (event) => {
      // The data is an ArrayBuffer, as binaryType says. instanceof would fail with jsdom, where it belongs to another
      // realm.
      if (typeof event.data !== 'string') this.onMessage?.(new Uint8Array(event.data as ArrayBuffer));
      else this.close(NORMAL_CLOSURE, 'text messages are not supported');
    };
    // Browsers hide the reason from pages, which could otherwise explore the user's network.
    const certificate = url.startsWith('wss:') ? ', and that this browser trusts its certificate' : '';
    const guess =
      "browsers do not report the reason; check that the node's http.origins contains the origin of this page" +
      certificate;
    socket.onerror = () => this.onError?.(new Error(guess));
    socket.onclose = (event) => this.onClose?.(event.code, event.reason);
    this.#socket = socket;
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedAmount;
  }

  send(chunks: readonly Uint8Array[]): void {
    if (this.#socket.readyState !== WebSocket.OPEN) return;
    // A browser takes one buffer for each message, and copies it.
    this.#socket.send(chunks.length === 1 ? (chunks[0] as Uint8Array<ArrayBuffer>) : joined(chunks));
  }

  close(code: number, reason: string): void {
    this.#socket.close(code >= FIRST_FREE_CODE ? code : NORMAL_CLOSURE, reason);
  }
}
