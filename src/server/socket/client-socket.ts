/**
 * What a session needs of the transport under it: whole messages out, in order, and word of how fast they leave.
 * Implemented by the WebSocket listener and by the in-process transport of the embedded broker.
 */
export interface ClientSocket {
  /**
   * Sends one message made of these chunks. They are frozen: the transport keeps them until they left.
   * @param isAlone No other message is expected in this tick, and nothing waits for onDrain().
   */
  send(chunks: readonly Uint8Array[], isAlone?: boolean): void;
  /** Bytes given to send() and not yet taken by the other side's buffers. */
  readonly queuedBytes: number;
  /** Total bytes sent. If it stalls while queuedBytes > 0, the client is not reading. */
  readonly deliveredBytes: number;
  /** Stops the delivery of further messages, so that the client's own buffers push back. */
  pause(): void;
  resume(): void;
  /** Sends what is queued, then closes. No event follows but onClose. */
  close(code: number, reason: string): void;
  /** Closes at once, and discards what is queued. Absent: close() does not wait for the client. */
  abort?(): void;
  /** Receives the events of the transport. Set once, before any message is delivered. */
  events: ClientSocketEvents | undefined;
}

export interface ClientSocketEvents {
  /** Called with one whole message. The receiver may keep the bytes. */
  onMessage(bytes: Uint8Array): void;
  /** Called when bytes arrive, even of an incomplete message, after onMessage() for the messages that they complete. */
  onBytes(): void;
  /** Something arrived that is no binary message. */
  onForeign(what: string): void;
  /** queuedBytes fell to nothing. A transport may omit this if it had not stood above its own mark. */
  onDrain(): void;
  /** The connection is gone. The last event. */
  onClose(): void;
}
