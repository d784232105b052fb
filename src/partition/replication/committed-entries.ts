/**
 * Passes committed entries from any replica to another that cannot get them from the leader (docs/internals/raft.md,
 * R29). They travel as an ordinary append, or as a snapshot if the sender has trimmed them. The receiver stores them as
 * it stores the leader's, so a crash needs no other argument: they are a prefix of every later leader's log.
 *
 * The sender has no authority. If the two logs disagree, neither is known to be right, so the message is dropped and
 * the next leader that reaches this replica decides.
 */
import {
  type ChainSum,
  type EntryId,
  isStorageError,
  type Log,
  type Snapshot,
  sameChain,
} from '../../../storage/index.ts';
import { LogError } from '../../protocol/index.ts';
import type { Append, InstallSnapshot, LogIndex, Membership, NodeId, Raft } from '../../raft/index.ts';
import type { VotingEligibility } from '../state/voting-eligibility.ts';
import { decodePeerMessage, encodePeerMessage, type PeerMessage } from './peer-codec.ts';

export interface CommittedEntriesParts {
  readonly raft: Raft;
  readonly log: Log;
  readonly eligibility: VotingEligibility;
  /** The last membership that was committed at the index of that snapshot. */
  membershipOf(snapshot: Snapshot): Membership;
  /** The log is closed, or is being replaced. */
  isUnavailable(): boolean;
  /** Hands the message to the core, and carries out the result. */
  learn(message: Append | InstallSnapshot, received: PeerMessage): void;
}

const MESSAGE_BYTES_MAX = 1024 * 1024;

export class CommittedEntries {
  readonly #parts: CommittedEntriesParts;

  constructor(parts: CommittedEntriesParts) {
    this.#parts = parts;
  }

  /** Whether this replica could store entries now. */
  get mayTake(): boolean {
    const { log, eligibility, isUnavailable } = this.#parts;
    return !isUnavailable() && log.damage.length === 0 && !eligibility.isDivergent && eligibility.mayTake(true);
  }

  /**
   * Encodes the committed entries that follow the index `after`.
   * @returns no bytes if this replica has none.
   * @throws LogError NOT_YET if they are damaged, or are trimmed during the read.
   */
  async supply(to: NodeId, after: LogIndex): Promise<readonly Uint8Array[]> {
    try {
      return await this.#encode(to, after);
    } catch (cause) {
      if (!isStorageError(cause)) throw cause;
      throw new LogError('NOT_YET', `This replica cannot read the entries after ${after}.`, { cause });
    }
  }

  async #encode(to: NodeId, after: LogIndex): Promise<readonly Uint8Array[]> {
    const { raft, log, eligibility, membershipOf, isUnavailable } = this.#parts;
    const { id: from, term, commit } = raft;
    if (after >= commit || isUnavailable() || eligibility.isDivergent) return [];
    if (after < log.base.index) {
      const snapshot = await log.snapshotAt(log.base.index);
      if (snapshot === undefined) return [];
      const state = { snapshot, membership: membershipOf(snapshot), commit: snapshot.index };
      return encodePeerMessage({ kind: 'snapshot', from, to, term, ...state }, { snapshot });
    }
    const previous = { index: after, term: log.termAt(after)! };
    const previousChain = await log.chainBefore(after + 1);
    const entries = (await log.read(after + 1, MESSAGE_BYTES_MAX)).filter(({ header }) => header.index <= commit);
    const append = { kind: 'append', from, to, term, previous, commit, entries: [] } as const;
    return encodePeerMessage(append, { entries, previousChain });
  }

  /** Stores and applies what supply() returned on the node `from`, if it still fits this log. */
  take(from: NodeId, bytes: Uint8Array): void {
    const { raft, learn } = this.#parts;
    if (bytes.length === 0 || !this.mayTake) return;
    const received = decodePeerMessage(bytes, from, raft.id);
    const { message } = received;
    if (message.kind === 'snapshot' || (message.kind === 'append' && this.#continuesLog(message, received))) {
      learn(message, received);
    }
  }

  /** The chain is in memory from the commit index on, so only a message that starts there can be compared. */
  #continuesLog({ previous }: Append, { entries, previousChain }: PeerMessage): boolean {
    const { raft, log } = this.#parts;
    const holds = ({ index, term }: EntryId): boolean => log.termAt(index) === term;
    const hasChain = ({ index }: EntryId, chain: ChainSum | undefined): boolean => {
      const own = log.chainAt(index);
      return own !== undefined && chain !== undefined && sameChain(own, chain);
    };
    if (previous.index !== raft.commit || !holds(previous) || !hasChain(previous, previousChain)) return false;
    return entries.every(({ header }) => !holds(header) || hasChain(header, header.chain));
  }
}
