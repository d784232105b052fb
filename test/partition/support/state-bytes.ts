/** Synchronous encoding and decoding of states, and a counter of event-loop ticks. */

import type { Chunked } from '../../../src/base/chunks.ts';
import type { PartitionState } from '../../../src/partition/state/partition-state.ts';

export function atOnce<T>(work: Chunked<T>): T {
  for (;;) {
    const piece = work.next();
    if (piece.done === true) return piece.value;
  }
}

export function encodeState(state: PartitionState): Uint8Array {
  return atOnce(state.freeze().encode());
}

export function restoreState(
  state: PartitionState,
  at: { readonly index: number; readonly nextOffset: number },
  bytes: Uint8Array,
): void {
  state.adopt({ ...at, appendTimeMs: 0 }, atOnce(state.decode(bytes)));
}

/** Counts real event-loop ticks, and calls `onTurn` in each. */
export class Turns {
  count = 0;
  onTurn: () => void = () => undefined;

  soon(fn: () => void): void {
    setImmediate(() => {
      this.count += 1;
      this.onTurn();
      fn();
    });
  }
}
