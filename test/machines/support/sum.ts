/** A small state machine for tests. */

import type { Chunked } from '../../../src/base/chunks.ts';
import { type FrozenState, type StateMachine, UnsupportedEntry } from '../../../src/machines/index.ts';

/** Adds up the bytes that it is given. */
export class Sum implements StateMachine {
  total = 0;
  logStart = 0;

  apply(command: Uint8Array): number {
    if (command.length !== 1) throw new UnsupportedEntry('a command of some bytes');
    this.total += command[0]!;
    return this.total;
  }

  trimmed(logStart: number): void {
    this.logStart = logStart;
  }

  freeze(): FrozenState {
    const bytes = this.total === 0 ? new Uint8Array(0) : Buffer.from(String(this.total));
    return {
      *encode() {
        yield;
        return bytes;
      },
    };
  }

  *decode(bytes: Uint8Array): Chunked<() => void> {
    yield;
    return () => {
      this.total = Number(Buffer.from(bytes).toString());
    };
  }
}
