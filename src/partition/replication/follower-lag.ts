/**
 * The leader's measure of how far each follower is behind: the committed records that the follower has not stored, and
 * the age of the oldest entry that it lacks. Both come from the header of that entry, so they survive a change of
 * leader. Measuring sends no message and gives the core no input, so an idle partition stays quiescent.
 */
import { type EntryHeader, isStorageError, type Log } from '../../../storage/index.ts';
import type { Clock } from '../../base/env.ts';
import type { LogIndex, NodeId, Raft } from '../../raft/index.ts';
import type { Reads } from '../reads.ts';
import type { TailCache } from '../state/tail-cache.ts';

export interface Lag {
  readonly node: NodeId;
  readonly records: number;
  readonly lagMs: number;
  /** The follower may lack more, for example because it has acknowledged nothing to this leader yet. */
  readonly isLowerBound: boolean;
}

export interface FollowerLagParts {
  readonly raft: Raft;
  readonly log: Log;
  readonly cache: TailCache;
  readonly reads: Pick<Reads, 'tail'>;
  readonly clock: Pick<Clock, 'nowMs'>;
  /** Entries may then have the times of a source, so a lag counts from when the entry was first found missing. */
  isClockStopped(): boolean;
}

type Position = Pick<EntryHeader, 'index' | 'baseOffset' | 'appendTimeMs'>;

export class FollowerLag {
  readonly #parts: FollowerLagParts;
  /** The entry that was last looked up for each follower, so that one that stands still costs no further read. */
  #found: Map<NodeId, Position> | undefined;

  constructor(parts: FollowerLagParts) {
    this.#parts = parts;
  }

  /** Whether this replica leads, and another voter lacks a committed entry. */
  get isAnyBehind(): boolean {
    const { raft } = this.#parts;
    return raft.membership.voters.some((node) => raft.firstMissingOf(node) !== undefined);
  }

  /** Returns the voters that lack a committed entry. Learners are left out, because no commit depends on them. */
  async measure(): Promise<readonly Lag[]> {
    const lags = await Promise.all(this.#parts.raft.membership.voters.map((node) => this.#lagOf(node)));
    return lags.filter((lag) => lag !== undefined);
  }

  async #lagOf(node: NodeId): Promise<Lag | undefined> {
    const { raft, log, reads, clock } = this.#parts;
    const missing = raft.firstMissingOf(node);
    if (missing === undefined) return undefined;
    const isUnanswered = raft.progressOf(node)?.match === 0;
    const position = await this.#positionOf(node, Math.min(Math.max(missing, log.firstIndex), log.lastIndex));
    const { index, baseOffset = reads.tail, appendTimeMs = log.lastAppendTimeMs } = position ?? {};
    return {
      node,
      records: Math.max(0, reads.tail - baseOffset),
      lagMs: Math.max(0, Math.floor(clock.nowMs() - appendTimeMs)),
      isLowerBound: isUnanswered || index !== missing || this.#parts.isClockStopped(),
    };
  }

  /** Returns undefined if the entry is trimmed or unreadable. Replication reports the cause when it needs the entry. */
  async #positionOf(node: NodeId, index: LogIndex): Promise<Position | undefined> {
    const { log, cache, clock, isClockStopped } = this.#parts;
    const known = this.#found?.get(node);
    if (known?.index === index) return known;
    try {
      const { header } = cache.get(index) ?? (await log.read(index, 1))[0]!;
      this.#found ??= new Map();
      const found = isClockStopped() ? { ...header, appendTimeMs: clock.nowMs() } : header;
      this.#found.set(node, found);
      return found;
    } catch (error) {
      if (isStorageError(error)) return undefined;
      throw error;
    }
  }
}
