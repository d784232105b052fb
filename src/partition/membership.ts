/** The voters and learners of a partition, and the first entry of a change; the drive loop writes the second. */
import { ENTRY_HEADER_BYTES, encodeEntry, type Log } from '../../storage/index.ts';
import {
  hasQuorum,
  type Membership,
  type MembershipTarget,
  type ProposeMembershipResult,
  type Raft,
} from '../raft/index.ts';
import type { Drive } from './replication/drive.ts';
import { encodeMembershipEntry } from './state/control.ts';
import type { PartitionState } from './state/partition-state.ts';

/** The result of starting a membership change. A refusal carries the reason of the Raft core. */
export type MembershipChange =
  { readonly kind: 'begun' } | Extract<ProposeMembershipResult, { readonly kind: 'refused' }>;

export interface PartitionMembershipParts {
  readonly raft: Raft;
  readonly log: Log;
  readonly state: Pick<PartitionState, 'membership'>;
  readonly drive: Drive;
  /** The present, or 0 to repeat the last append time. */
  nowMs(): number;
  /** The membership of a log that has no membership entry yet. */
  readonly initial: Membership;
  isClosed(): boolean;
}

export class PartitionMembership {
  readonly #parts: PartitionMembershipParts;

  constructor(parts: PartitionMembershipParts) {
    this.#parts = parts;
  }

  /** The membership in force on this replica, committed or not. */
  get current(): Membership {
    return this.#parts.raft.membership;
  }

  get voters(): readonly string[] {
    return this.current.voters;
  }

  /** The last membership that is committed and applied on this replica. */
  get committed(): Membership {
    return this.#parts.state.membership ?? this.#parts.initial;
  }

  /** Whether a condition holds for so many voters that every election includes one of them. */
  hasQuorum(holds: (voter: string) => boolean): boolean {
    return hasQuorum(this.current, holds);
  }

  /** Leader: whether every voter is up to date, apart from the most recent entries. */
  get areVotersUpToDate(): boolean {
    return this.voters.every((node) => this.#parts.raft.isUpToDate(node));
  }

  /** Leader: whether a member stores the log up to the entry of the membership in force. */
  isHeldBy(node: string): boolean {
    return this.#parts.raft.holdsMembership(node);
  }

  /** Leader: the last entry that another member is known to store. */
  matchOf(node: string): number | undefined {
    return this.#parts.raft.progressOf(node)?.match;
  }

  /** Leader: the first committed entry that another member lacks, if there is one. */
  firstMissingOf(node: string): number | undefined {
    return this.#parts.raft.firstMissingOf(node);
  }

  /**
   * Leader: begins a change. 'begun' means that the entry is in this log, no more; the end of the change shows in
   * `committed`, on this replica or on the next leader. It is safe to repeat the call.
   */
  change(target: MembershipTarget): MembershipChange {
    const { raft, log, drive, nowMs, isClosed } = this.#parts;
    if (isClosed()) return { kind: 'refused', reason: 'not-leader' };
    // The core decides which membership the entry holds; this is the largest it can be.
    const largest = encodeMembershipEntry({
      membership: { ...target, votersOutgoing: raft.membership.voters },
      birth: undefined,
    });
    const proposed = raft.proposeMembership(target, ENTRY_HEADER_BYTES + largest.length);
    if (proposed.kind === 'accepted') {
      const { index, term, membership } = proposed;
      const entry = encodeEntry(
        {
          kind: 'membership',
          groupId: log.groupId,
          index,
          term,
          baseOffset: log.nextOffset,
          recordCount: 0,
          appendTimeMs: Math.max(nowMs(), log.lastAppendTimeMs),
          producer: undefined,
          payload: encodeMembershipEntry({ membership, birth: undefined }),
        },
        log.lastChain,
      );
      drive.accept(entry, undefined);
    }
    drive.run();
    return proposed.kind === 'refused' ? proposed : { kind: 'begun' };
  }
}
