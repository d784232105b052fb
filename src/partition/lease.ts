/**
 * The leader's lease (docs/internals/raft.md, R8; Raft thesis 6.4.1): the time in which no other node can have been
 * elected, so that a read needs no heartbeat round. A voter that answers a heartbeat promises to help no other node to
 * lead for promiseMs on its own clock (src/raft/election.ts). The promises of a quorum are the lease.
 *
 *   until = the time at which the round was *sent* + promiseMs, less the drift bound, for a quorum of voters
 *
 * The time of sending counts, not that of the answer: the voter's promise began in between. Only the monotonic clock is
 * used, since wall clocks jump. The lease ends, and earlier rounds no longer count, when
 *   - role or term changed: the owner calls drop();
 *   - leadership is being transferred: votes for the successor ignore promises, and its order to campaign may arrive
 *     late. No lease is taken in the rest of the term;
 *   - the membership changed: another quorum may elect;
 *   - no tick came for longer than a heartbeat: after a pause this node may have been replaced without knowing it
 *     (R24).
 */
import type { Clock } from '../base/env.ts';
import { type Membership, type Message, type NodeId, quorumIndex, type Raft, type Term } from '../raft/index.ts';

export interface LeaseOptions {
  /** The largest difference between the clocks of two nodes, in percent of the time that passes. */
  readonly driftPercent: number;
  /** The longest time between two ticks that does not count as a pause, ms. */
  readonly stallMs: number;
}

/** The number of rounds whose send time is remembered. Replies to older rounds are ignored. */
const ROUNDS_KEPT = 1_024;

export class Lease {
  readonly #raft: Raft;
  readonly #clock: Clock;
  /** The lease settings, or undefined if leases are off. */
  readonly #options: LeaseOptions | undefined;
  /** Round -> monotonic time at which its first heartbeat was sent, ms. */
  readonly #sentMs = new Map<number, number>();
  /** Voter -> monotonic time up to which its promise holds. */
  readonly #promisedUntilMs = new Map<NodeId, number>();
  #membership: Membership;
  #tickedMs: number;
  /** The term in which no lease may be taken any more. */
  #forbiddenTerm: Term | undefined;

  constructor(raft: Raft, clock: Clock, options: LeaseOptions | undefined) {
    this.#raft = raft;
    this.#clock = clock;
    this.#options = options;
    this.#membership = raft.membership;
    this.#tickedMs = clock.monotonicMs();
  }

  /** To be called before a message of the core is sent. */
  onSending(message: Message): void {
    if (this.#options === undefined || message.kind !== 'heartbeat' || this.#sentMs.has(message.round)) return;
    // A notice carries the number of the last round, which may be long ago, and is never answered.
    if (message.isNotice === true) return;
    this.#sentMs.set(message.round, this.#clock.monotonicMs());
    if (this.#sentMs.size <= ROUNDS_KEPT) return;
    const [oldest] = this.#sentMs.keys();
    this.#sentMs.delete(oldest!);
  }

  /** To be called after a message was stepped into the core. */
  onReceived(message: Message): void {
    if (this.#options === undefined || message.kind !== 'heartbeat-reply' || message.term !== this.#raft.term) return;
    const sentMs = this.#sentMs.get(message.round);
    if (sentMs === undefined || message.promiseMs === undefined) return;
    const untilMs = sentMs + message.promiseMs * (1 - this.#options.driftPercent / 100);
    const knownMs = this.#promisedUntilMs.get(message.from) ?? 0;
    this.#promisedUntilMs.set(message.from, Math.max(knownMs, untilMs));
  }

  onTick(): void {
    this.#dropWhatIsVoid();
    this.#tickedMs = this.#clock.monotonicMs();
  }

  /** To be called before a leadership transfer. No lease is taken in the rest of the term. */
  forbidInTerm(): void {
    this.#forbiddenTerm = this.#raft.term;
    this.drop();
  }

  /** Ends the lease. Only rounds that are sent from now on can renew it. */
  drop(): void {
    this.#sentMs.clear();
    this.#promisedUntilMs.clear();
  }

  isHeld(): boolean {
    const { role, term, membership, id } = this.#raft;
    if (this.#options === undefined || role !== 'leader' || term === this.#forbiddenTerm) return false;
    // After a pause, sockets may be served before timers: the tick that would notice the pause may not have come yet.
    this.#dropWhatIsVoid();
    const untilMs = quorumIndex(membership, (voter) =>
      voter === id ? Number.MAX_SAFE_INTEGER : this.#promisedUntil(voter),
    );
    return this.#clock.monotonicMs() < untilMs;
  }

  /** A voter that lost its log may have forgotten its promise, and helped to elect a later leader (R19). */
  #promisedUntil(voter: NodeId): number {
    const isSound = this.#raft.progressOf(voter)?.standing === 'sound';
    return isSound ? (this.#promisedUntilMs.get(voter) ?? 0) : 0;
  }

  #dropWhatIsVoid(): void {
    if (this.#options === undefined) return;
    const isStalled = this.#clock.monotonicMs() - this.#tickedMs > this.#options.stallMs;
    const { membership } = this.#raft;
    if (isStalled || membership !== this.#membership) this.drop();
    this.#membership = membership;
  }
}
