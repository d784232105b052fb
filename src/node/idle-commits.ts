/**
 * Stores the commit hints of idle logs. A log normally stores its hint with its next entry, so a replica that restarts
 * without a majority could not serve its last records. A crash during this write leaves the old hint or the new one,
 * and both are lower bounds of the commit index.
 */
import type { Partition } from '../partition/index.ts';
import type { NodeContext } from './context.ts';
import type { Host } from './host.ts';

export interface IdleCommitsParts extends Pick<NodeContext, 'env'> {
  readonly host: Pick<Host, 'open' | 'diskHealth'>;
}

/** The pause between two rounds. A log is idle if it has applied nothing since the previous round. */
const PAUSE_MS = 2_000;
/** Each hint costs up to two flushes, which a thousand slow logs must not pay after every append. */
const HINTS_PER_TICK = 4;

export class IdleCommits {
  readonly #parts: IdleCommitsParts;
  readonly #appliedIndexes = new WeakMap<Partition, number>();
  readonly #flushing = new Set<Partition>();
  /** The partitions that the current round has not examined yet. */
  #round: Partition[] = [];
  #nextRoundMs = 0;

  constructor(parts: IdleCommitsParts) {
    this.#parts = parts;
  }

  tick(): void {
    const { env, host } = this.#parts;
    // On a slow disk, an election or an append would wait for these flushes.
    if (host.diskHealth.flushes.isSlow) return;
    const nowMs = env.clock.monotonicMs();
    if (this.#round.length === 0) {
      if (nowMs < this.#nextRoundMs) return;
      this.#round = [...host.open()];
    }
    this.#nextRoundMs = nowMs + PAUSE_MS;
    while (this.#round.length > 0 && this.#flushing.size < HINTS_PER_TICK) this.#examine(this.#round.pop()!);
  }

  #examine(partition: Partition): void {
    if (partition.isClosed || partition.isCommitFlushed || this.#flushing.has(partition)) return;
    const { appliedIndex } = partition.reads;
    if (this.#appliedIndexes.get(partition) !== appliedIndex) {
      this.#appliedIndexes.set(partition, appliedIndex);
      return;
    }
    this.#flushing.add(partition);
    void partition.flushCommit().finally(() => this.#flushing.delete(partition));
  }
}
