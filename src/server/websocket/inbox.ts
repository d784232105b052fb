/**
 * Spreads a burst of requests over several event-loop ticks. One read from a socket can bring hundreds, and the node
 * would answer nobody else until it had started them all. The frames of a connection keep their order.
 * Appends also wait for their share of the node's ticks (request-slices.ts).
 */

import type { Timers } from '../../base/env.ts';
import { Fifo } from '../../base/fifo.ts';
import type { Frame } from '../../protocol/index.ts';
import type { RequestSlices } from '../socket/request-slices.ts';

/** Between two calls of Timers.soon(), of which a real tick runs up to two rounds. */
const REQUESTS_AT_ONCE = 50;
/** A larger backlog is handled at once, so that the limits of the session apply to it. */
const WAITING_BYTES_MAX = 256 * 1024;

export interface InboxParts {
  readonly timers: Pick<Timers, 'soon'>;
  /** Absent: the connection does not compete with a listen queue. */
  readonly slices?: RequestSlices | undefined;
  handle(frame: Frame): void;
  /** The number of requests in flight. */
  requests(): number;
}

export class Inbox {
  readonly #parts: InboxParts;
  readonly #waiting = new Fifo<Frame>();
  /** The bytes that were received since no frame waited. */
  #bytes = 0;
  /** The requests that were started since the last yield. */
  #started = 0;
  #isYielding = false;
  #awaitsSlice = false;

  constructor(parts: InboxParts) {
    this.#parts = parts;
  }

  receive(frame: Frame, bytes: number): void {
    if (!this.#isYielding && frame.message.kind === 'append') this.#enterSlice();
    // A client whose ping waited behind its append would take a busy node for dead.
    if (!this.#isYielding || (this.#awaitsSlice && frame.message.kind === 'ping')) {
      this.#handle(frame);
      return;
    }
    this.#bytes = bytes + (this.#waiting.length === 0 ? 0 : this.#bytes);
    this.#waiting.push(frame);
    if (this.#bytes > WAITING_BYTES_MAX) this.flush();
  }

  flush(): void {
    for (const frame of this.#waiting.takeAll()) this.#parts.handle(frame);
  }

  #handle(frame: Frame): void {
    this.#parts.handle(frame);
    if (frame.message.kind !== 'request') return;
    this.#started += 1;
    if (Math.min(this.#started, this.#parts.requests()) < REQUESTS_AT_ONCE) return;
    this.#started = 0;
    this.#isYielding = true;
    this.#parts.timers.soon(() => this.#resume());
  }

  /** An overdue append is not refused: its client would only send it again. */
  #enterSlice(): void {
    const slice = this.#parts.slices?.enter();
    this.#awaitsSlice = slice !== undefined;
    this.#isYielding = this.#awaitsSlice;
    void slice?.then(() => this.#resume());
  }

  #resume(): void {
    this.#awaitsSlice = false;
    this.#isYielding = false;
    while (!this.#isYielding && this.#waiting.length > 0) this.#handle(this.#waiting.shift()!);
  }
}
