/**
 * Limits the bytes of appends in flight, per connection and per node. Above a limit, the producer gets OVERLOADED with
 * a retry delay before anything is queued. This bounds memory and the latency of admitted appends. Topics share the
 * node's limit as base/shares.ts describes, so a topic that cannot commit does not stop the others.
 */

import { usedFraction } from '../../base/shares.ts';
import { overloaded } from '../../node/index.ts';
import { CONNECTION_INFLIGHT_BYTES_MAX, NODE_INFLIGHT_BYTES_MAX } from '../../protocol/index.ts';
import type { Caller } from '../api.ts';

/** The id of a topic, or undefined for the appends that wait for the catalog. */
type Party = number | undefined;

export interface InflightUse {
  /** The fraction of the node's limit that the busiest topic has used. */
  readonly fraction: number;
  /** The topic that has more than half of the bytes in flight, if there is one. */
  readonly dominantTopicId?: number | undefined;
}

export class Admission {
  #inflightBytes = 0;
  /** Empty entries are removed only by use(), which keeps the path of an append free of allocations. */
  readonly #bytesOf = new Map<Party, number>();

  get inflightBytes(): number {
    return this.#inflightBytes;
  }

  /** To be called regularly. */
  use(): InflightUse {
    let [busiest, most]: [Party, number] = [undefined, 0];
    for (const [party, bytes] of this.#bytesOf) {
      if (bytes === 0) this.#bytesOf.delete(party);
      if (bytes > most) [busiest, most] = [party, bytes];
    }
    const dominantTopicId = 2 * most > this.#inflightBytes ? busiest : undefined;
    return { fraction: usedFraction(most, this.#inflightBytes, NODE_INFLIGHT_BYTES_MAX), dominantTopicId };
  }

  /** Counts the bytes until release(). @throws LogError OVERLOADED */
  admit(caller: Pick<Caller, 'inflightBytes'>, bytes: number, topicId?: number): void {
    this.expectRoom(caller, bytes, topicId);
    caller.inflightBytes += bytes;
    this.#inflightBytes += bytes;
    this.#bytesOf.set(topicId, (this.#bytesOf.get(topicId) ?? 0) + bytes);
  }

  /** @throws LogError OVERLOADED if admit() would. */
  expectRoom(caller: Pick<Caller, 'inflightBytes'>, bytes: number, topicId?: number): void {
    const own = (this.#bytesOf.get(topicId) ?? 0) + bytes;
    const isConnectionFull = caller.inflightBytes + bytes > CONNECTION_INFLIGHT_BYTES_MAX;
    if (isConnectionFull || usedFraction(own, this.#inflightBytes + bytes, NODE_INFLIGHT_BYTES_MAX) > 1) {
      const limitBytes = isConnectionFull ? CONNECTION_INFLIGHT_BYTES_MAX : NODE_INFLIGHT_BYTES_MAX;
      const whose = isConnectionFull ? 'a connection' : 'a node';
      throw overloaded(`at most ${limitBytes} bytes of appends of ${whose} wait at a time`, { limitBytes });
    }
  }

  release(caller: Pick<Caller, 'inflightBytes'>, bytes: number, topicId?: number): void {
    caller.inflightBytes -= bytes;
    this.#inflightBytes -= bytes;
    this.#bytesOf.set(topicId, (this.#bytesOf.get(topicId) ?? 0) - bytes);
  }
}
