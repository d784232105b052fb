/**
 * A WebSocket as the client uses it: binary messages in both directions. Implemented by socket-node.ts,
 * socket-browser.ts and the in-process transport of an embedded broker; test/contract/socket.test.ts tests all of them.
 *
 * Set the four callbacks in the event-loop tick in which the socket is opened. They are called in this order: onOpen
 * once, onMessage any number of times, onClose once. If the socket cannot be opened, only onError (with the reason, if
 * known) and onClose are called.
 */
export interface SocketLike {
  onOpen: (() => void) | undefined;
  /** One binary message. The receiver owns the bytes: they do not change afterwards. */
  onMessage: ((bytes: Uint8Array) => void) | undefined;
  /** Called once, whichever side closed it. No other callback follows. */
  onClose: ((code: number, reason: string) => void) | undefined;
  /** The reason why it closes; onClose follows. */
  onError: ((error: SocketError) => void) | undefined;
  /** Bytes accepted by send() that the operating system has not taken yet. */
  readonly bufferedBytes: number;
  /**
   * Counts all received bytes, also those of an incomplete message; constant where messages always arrive complete.
   * undefined: the runtime does not report it, so a node that sends a long message looks silent.
   */
  readonly receivedBytes: number | undefined;
  /**
   * Sends the chunks as one binary message. Allowed after onOpen; after onClose it does nothing. The bytes are copied
   * before the call returns, so the caller may reuse the chunks.
   * @param isAlone No other request is in flight, so no further message is expected in this tick.
   */
  send(chunks: readonly Uint8Array[], isAlone?: boolean): void;
  /**
   * Starts to close; messages sent before are still delivered. It waits only briefly for the other side. Does nothing
   * if closed.
   */
  close(code: number, reason: string): void;
}

export interface SocketError extends Error {
  /** true: a retry alone does not help, for example because the client does not trust the certificate. */
  readonly isPermanent?: boolean;
}
