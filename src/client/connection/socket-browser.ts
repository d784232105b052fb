/** SocketLike on the WebSocket of browsers, which masks and buffers by itself and has no back-pressure. */
import { joined, SUBPROTOCOL } from '../../protocol/index.ts';
import type { HttpProbe } from './http-probe.ts';
import type { SocketLike } from './socket.ts';

/** The only code below 3000 that the WebSocket API lets a page close with; it replaces others. */
const NORMAL_CLOSURE = 1000;
const FIRST_FREE_CODE = 3000;
const ABNORMAL_CLOSURE = 1006;

export function openBrowserSocket(url: string, probe?: HttpProbe): SocketLike {
  return new BrowserSocket(url, probe);
}

class BrowserSocket implements SocketLike {
  onOpen: (() => void) | undefined;
  onMessage: ((bytes: Uint8Array) => void) | undefined;
  onClose: ((code: number, reason: string) => void) | undefined;
  onError: ((error: Error) => void) | undefined;
  readonly receivedBytes = undefined;
  /** Undefined while the probe runs. */
  #socket: WebSocket | undefined;
  #isClosed = false;

  constructor(url: string, probe: HttpProbe | undefined) {
    const admission = probe?.admits() ?? true;
    if (admission === true) {
      this.#open(url, probe);
      return;
    }
    void admission.then((isUp) => {
      if (isUp && !this.#isClosed) return this.#open(url, probe);
      this.onError?.(new Error('it does not answer over HTTP'));
      this.onClose?.(ABNORMAL_CLOSURE, '');
    });
  }

  #open(url: string, probe: HttpProbe | undefined): void {
    const socket = new WebSocket(url, SUBPROTOCOL);
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => {
      void probe?.onOpen();
      this.onOpen?.();
    };
    socket.onmessage = (event) => {
      // The data is an ArrayBuffer, as binaryType says. instanceof would fail with jsdom, where it belongs to another
      // realm.
      if (typeof event.data !== 'string') this.onMessage?.(new Uint8Array(event.data as ArrayBuffer));
      else this.close(NORMAL_CLOSURE, 'text messages are not supported');
    };
    // Browsers hide the reason from pages, which could otherwise explore the user's network.
    const certificate = url.startsWith('wss:') ? ', and that this browser trusts its certificate' : '';
    const guess =
      'browsers do not report the reason; check that the node is running, that its http.origins contains the origin ' +
      `of this page${certificate}`;
    socket.onerror = () => this.onError?.(new Error(guess));
    socket.onclose = (event) => this.onClose?.(event.code, event.reason);
    this.#socket = socket;
  }

  get bufferedBytes(): number {
    return this.#socket?.bufferedAmount ?? 0;
  }

  send(chunks: readonly Uint8Array[]): void {
    if (this.#socket?.readyState !== WebSocket.OPEN) return;
    // A browser takes one buffer for each message, and copies it.
    this.#socket.send((chunks.length === 1 ? chunks[0] : joined(chunks)) as Uint8Array<ArrayBuffer>);
  }

  close(code: number, reason: string): void {
    this.#isClosed = true;
    this.#socket?.close(code >= FIRST_FREE_CODE ? code : NORMAL_CLOSURE, reason);
  }
}
