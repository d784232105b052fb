/**
 * Limits the bytes of appends in flight, per connection and per node. Above a limit, the producer gets OVERLOADED with
 * a retry delay before anything is queued. This bounds memory and the latency of admitted appends.
 */

import { overloaded } from '../node/index.ts';
import { CONNECTION_INFLIGHT_BYTES_MAX, NODE_INFLIGHT_BYTES_MAX } from '../protocol/index.ts';
import type { Caller } from './api.ts';

export class Admission {
  #inflightBytes = 0;

  get inflightBytes(): number {
    return this.#inflightBytes;
  }

  /** The used fraction of the node's limit on bytes in flight. */
  get share(): number {
    return this.#inflightBytes / NODE_INFLIGHT_BYTES_MAX;
  }

  /** Counts the bytes until release(). @throws LogError OVERLOADED */
  admit(caller: Pick<Caller, 'inflightBytes'>, bytes: number): void {
    const isConnectionFull = caller.inflightBytes + bytes > CONNECTION_INFLIGHT_BYTES_MAX;
    if (isConnectionFull || this.#inflightBytes + bytes > NODE_INFLIGHT_BYTES_MAX) {
      const limitBytes = isConnectionFull ? CONNECTION_INFLIGHT_BYTES_MAX : NODE_INFLIGHT_BYTES_MAX;
      const whose = isConnectionFull ? 'a connection' : 'a node';
      throw overloaded(`at most ${limitBytes} bytes of appends of ${whose} wait at a time`, { limitBytes });
    }
    caller.inflightBytes += bytes;
    this.#inflightBytes += bytes;
  }

  release(caller: Pick<Caller, 'inflightBytes'>, bytes: number): void {
    caller.inflightBytes -= bytes;
    this.#inflightBytes -= bytes;
  }
}
