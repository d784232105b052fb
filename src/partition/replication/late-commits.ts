/**
 * Hides from readers that a follower without readers learns of commits late (docs/internals/raft.md, "Commit notices").
 *
 * Invariant: a read that has waited for beginRead() sees every commit whose notice a leader has held back, unless no
 * leader has announced it within NOTICE_WAIT_MS. The first reader asks the leader and waits, and readers that arrive
 * meanwhile share that wait. Later readers do not wait, because the follower then gets its notices at once.
 */
import type { Timers } from '../../base/env.ts';
import { wait } from '../../base/waits.ts';
import type { LogIndex, Raft } from '../../raft/index.ts';
import type { Reads } from '../reads.ts';

/** The wait usually takes one round trip. This limit also covers an election with the default timeouts. */
const NOTICE_WAIT_MS = 500;

export interface LateCommitsParts {
  readonly raft: Raft;
  readonly reads: Pick<Reads, 'appliedIndex' | 'watchApplied'>;
  readonly timers: Timers;
  /** Runs the drive loop after a change of the core. */
  run(): void;
}

export class LateCommits {
  readonly #parts: LateCommitsParts;
  /** The index of the last wait. A wait that has failed is not repeated. */
  #awaited: LogIndex = 0;
  #waiting: Promise<void> | undefined;

  constructor(parts: LateCommitsParts) {
    this.#parts = parts;
  }

  /** Asks the leader for the notices that it has held back, and for the next ones. */
  noteReader(): void {
    if (this.#parts.raft.noteReader()) this.#parts.run();
  }

  /** See Replica. */
  beginRead(): Promise<void> | undefined {
    const { raft, reads, timers } = this.#parts;
    this.noteReader();
    const index = raft.unreadAcked;
    if (index <= reads.appliedIndex) return undefined;
    if (index === this.#awaited) return this.#waiting;
    this.#awaited = index;
    this.#waiting = wait(timers, NOTICE_WAIT_MS, (wake) => reads.watchApplied(index, () => wake()).cancel).then(() => {
      if (this.#awaited === index) this.#waiting = undefined;
    });
    return this.#waiting;
  }
}
