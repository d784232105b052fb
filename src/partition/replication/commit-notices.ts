/**
 * Delays commit notices for a moment. A follower without an append in flight learns of a commit by a notice of its own
 * (raft: sendCommitNotice). But a producer that waits for each ack sends its next record within a millisecond, and the
 * append of that record carries the commit index as well. The notice would only cost both nodes a system call and a
 * wake-up before the ack.
 *
 * For the core, a notice that waits here is a slow message. At most one waits for each peer.
 */
import type { Timers } from '../../base/env.ts';
import type { Heartbeat, LogIndex, NodeId } from '../../raft/index.ts';

/** A notice is sent after one to two times this delay. */
const HELD_MS = 1;

interface Held {
  readonly notice: Heartbeat;
  /** The notice was held before the timer was set, so it is sent when the timer fires. */
  isDue: boolean;
}

export class CommitNotices {
  readonly #timers: Timers;
  readonly #send: (notice: Heartbeat) => void;
  /**
   * The held notices, at most one per peer. They are in an array, because a Map that changes with each append fills
   * V8's old space with its tables.
   */
  #held: Held[] = [];
  #isTimerSet = false;

  constructor(timers: Timers, send: (notice: Heartbeat) => void) {
    this.#timers = timers;
    this.#send = send;
  }

  /**
   * Sends the notice later, unless commitSent() reports that another message carried the commit index. Replaces an
   * older one.
   */
  hold(notice: Heartbeat): void {
    this.#held = this.#held.filter((held) => held.notice.to !== notice.to);
    this.#held.push({ notice, isDue: false });
    this.#setTimer();
  }

  /** Another message to `peer` carries this commit index, in this term or a later one. */
  commitSent(peer: NodeId, commit: LogIndex): void {
    if (this.#held.length === 0) return;
    this.#held = this.#held.filter(({ notice }) => notice.to !== peer || notice.commit > commit);
  }

  /** Role or term changed, or the partition closes: held notices are not sent. */
  drop(): void {
    this.#held = [];
  }

  #setTimer(): void {
    if (this.#isTimerSet) return;
    this.#isTimerSet = true;
    this.#timers.after(HELD_MS, () => {
      this.#isTimerSet = false;
      const due = this.#held.filter(({ isDue }) => isDue);
      this.#held = this.#held.filter(({ isDue }) => !isDue);
      for (const held of this.#held) held.isDue = true;
      for (const { notice } of due) this.#send(notice);
      if (this.#held.length > 0) this.#setTimer();
    });
  }
}
