/** What the leader of a queue remembers about one key. */
import type { Fifo } from '../../../../base/fifo.ts';
import type { Origin } from '../dispatch/candidates.ts';

export interface KeyState {
  readonly keyHash: number;
  /** The key's undispatched records in log order, starting at index `at`. */
  offsets: number[];
  at: number;
  /** A marker has deleted the key's records below this offset, including those that were passed over. */
  deletedBelow: number;
  /** The key's newest record that this leader has chosen or dispatched, or -1 if none can block the next. */
  last: number;
  /** What `last` was before its lease, as long as that is its first one. */
  origin: Origin | undefined;
  /** How many of the key's records are chosen but not leased yet. */
  chosen: number;
  /** How many of the key's jobs were removed while leased, and may still be running. */
  removed: number;
  /** The key's retries that are due. Allocated on first use. */
  retries: Fifo<number> | undefined;
  /** The per-key rate allows no dispatch before this time. */
  throttledUntilMs: number;
  /** The offset of the job that last used the per-key rate. */
  throttledBy: number;
  /** Whether the key's last chosen job was a retry. New jobs and retries take turns at the key's last free slot. */
  favorsNew: boolean;
}

export function newKeyState(keyHash: number): KeyState {
  return {
    keyHash,
    offsets: [],
    at: 0,
    deletedBelow: 0,
    last: -1,
    origin: undefined,
    chosen: 0,
    removed: 0,
    retries: undefined,
    throttledUntilMs: 0,
    throttledBy: -1,
    favorsNew: false,
  };
}
