/**
 * Limits the memory for messages and bodies that have arrived in part, over all clients of a node. Each may be
 * megabytes and stay incomplete for minutes; thousands of them would use all memory. Above the limit the connection
 * whose message began first is closed: a client that sends at full speed has completed its message by then.
 */
import type { Metrics } from '../../base/metrics.ts';
import { NODE_HALF_SENT_BYTES_MAX } from '../../protocol/index.ts';

/** A socket, or something that holds its bytes after it has closed. */
interface Holder {
  readonly destroyed: boolean;
  destroy(): void;
}

export class PartialMessageLimit {
  readonly #metrics: Metrics;
  readonly #bytesMax: number;
  /** In the order in which the messages began. */
  readonly #bytes = new Map<Holder, number>();
  #sum = 0;

  constructor(metrics: Metrics, bytesMax: number = NODE_HALF_SENT_BYTES_MAX) {
    this.#metrics = metrics;
    this.#bytesMax = bytesMax;
  }

  /** @param bytes Received of the current message of `socket`; 0 when it is complete or dropped. May close a socket. */
  set(socket: Holder, bytes: number): void {
    // Bytes that arrived before the close may be read after it.
    const after = socket.destroyed ? 0 : bytes;
    const before = this.#bytes.get(socket) ?? 0;
    if (after === before) return;
    this.#sum += after - before;
    if (after === 0) this.#bytes.delete(socket);
    else this.#bytes.set(socket, after);
    while (this.#sum > this.#bytesMax) this.#drop(this.#bytes.keys().next().value!);
  }

  #drop(socket: Holder): void {
    this.set(socket, 0);
    this.#metrics.add('logdrive_connections_refused_total', 1, { face: 'http' });
    socket.destroy();
  }
}
