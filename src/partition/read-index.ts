/**
 * The leader's part of linearizable reads (docs/internals/raft.md, R7; Raft thesis 6.4). The result is a commit index
 * that covers everything that was acknowledged anywhere before the request:
 *
 *   1. The no-op of the term must be committed: before that, commits of earlier terms may be unknown here (R4).
 *   2. The commit index is recorded, then a heartbeat round begins.
 *   3. The request is answered when a quorum has answered that round or a later one in the same term. A lease replaces
 *      the round (lease.ts).
 *
 * Only one round runs at a time. Requests that arrive meanwhile share the next one, which begins as soon as it ends:
 * readers cost a leader at most one round per round trip, however many they are. If a message is lost, they wait for
 * the next heartbeat, whose answers confirm earlier rounds too.
 */
import type { Clock } from '../base/env.ts';
import type { LogIndex, Message, Raft, Term } from '../raft/index.ts';
import { Lease, type LeaseOptions } from './lease.ts';

export type ReadIndexOutcome =
  | {
      readonly kind: 'confirmed';
      /** How the leadership was confirmed. */
      readonly level: 'linearizable' | 'lease';
      /** A replica that has applied this index may serve the read. */
      readonly index: LogIndex;
      readonly term: Term;
    }
  /** This replica does not lead, or stopped leading before the request was confirmed. */
  | { readonly kind: 'not-leader' };

type Settle = (outcome: ReadIndexOutcome) => void;

interface Round {
  readonly number: number;
  readonly term: Term;
  /** The commit index when the round began. */
  readonly index: LogIndex;
  readonly questions: readonly Settle[];
}

export interface ReadIndexParts {
  readonly raft: Raft;
  readonly clock: Clock;
  /** The lease settings, or undefined if leases are off. */
  readonly lease: LeaseOptions | undefined;
  /** Runs the drive loop after a change of the core. */
  run(): void;
}

const NOT_LEADER = { kind: 'not-leader' } as const;

export class ReadIndex {
  readonly #parts: ReadIndexParts;
  readonly #lease: Lease;
  /** Requests without a round yet. Sessions limit their number. */
  #waiting: Settle[] = [];
  #round: Round | undefined;
  #isClosed = false;

  constructor(parts: ReadIndexParts) {
    this.#parts = parts;
    this.#lease = new Lease(parts.raft, parts.clock, parts.lease);
  }

  /** Requests a read index. @param mayLease A lease is sufficient. If none is held, a round is still needed. */
  ask(mayLease: boolean): Promise<ReadIndexOutcome> {
    const { raft } = this.#parts;
    if (this.#isClosed || raft.role !== 'leader') return Promise.resolve(NOT_LEADER);
    // The commit index is read before the clock: a lease that is valid after the index was read was valid when it was
    // read.
    const { commit: index, term } = raft;
    if (mayLease && this.#isNoopCommitted() && this.#lease.isHeld()) {
      return Promise.resolve({ kind: 'confirmed', level: 'lease', index, term });
    }
    return new Promise((settle) => {
      this.#waiting.push(settle);
      this.advance();
    });
  }

  /** To be called before a message of the core is sent. */
  onSending(message: Message): void {
    this.#lease.onSending(message);
  }

  /** To be called after a message was stepped into the core. */
  onReceived(message: Message): void {
    this.#lease.onReceived(message);
    if (message.kind === 'heartbeat-reply') this.advance();
  }

  onTick(): void {
    this.#lease.onTick();
  }

  /** Leadership is being transferred: no lease in the rest of this term (R8). */
  forbidLease(): void {
    this.#lease.forbidInTerm();
  }

  /** To be called when the core may know more: a round was answered, or the commit index moved. */
  advance(): void {
    const { raft, run } = this.#parts;
    if (this.#round === undefined && this.#waiting.length === 0) return;
    if (raft.role !== 'leader') return;
    for (;;) {
      this.#settleConfirmed();
      if (this.#round !== undefined || this.#waiting.length === 0 || !this.#isNoopCommitted()) return;
      const { commit: index, term } = raft;
      const number = raft.startRound();
      if (number === undefined) return;
      this.#round = { number, term, index, questions: this.#waiting.splice(0) };
      // Sends the round. A leader that is a majority by itself is confirmed in the next iteration.
      run();
    }
  }

  /** Role, term or leader changed: earlier requests cannot be confirmed any more (R7). */
  reset(): void {
    const dropped = [...(this.#round?.questions ?? []), ...this.#waiting.splice(0)];
    this.#round = undefined;
    this.#lease.drop();
    for (const settle of dropped) settle(NOT_LEADER);
  }

  close(): void {
    this.#isClosed = true;
    this.reset();
  }

  #isNoopCommitted(): boolean {
    const { raft } = this.#parts;
    return raft.firstIndexOfTerm !== undefined && raft.commit >= raft.firstIndexOfTerm;
  }

  #settleConfirmed(): void {
    const { raft } = this.#parts;
    const round = this.#round;
    if (round === undefined || round.term !== raft.term || raft.confirmedRound < round.number) return;
    this.#round = undefined;
    const { index, term } = round;
    for (const settle of round.questions) settle({ kind: 'confirmed', level: 'linearizable', index, term });
  }
}
