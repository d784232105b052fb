/**
 * Keeps the leadership away from a replica that builds its stream index from the archive, because it would refuse all
 * appends. The replica votes as usual. A topic without an archive is affected after a snapshot: its replica reads the
 * log again once it knows that the offsets before the snapshot were trimmed (older-records.ts).
 *
 * This never blocks an election for good: all replicas may be in that state, or this one may have the longest log.
 * After a few seconds without a leader, the replica campaigns. As the leader, it lets the others catch up, and offers
 * them the leadership in turn. A voter that is in the same state ignores the offer.
 */
import type { TimerHandle, Timers } from '../../base/env.ts';
import type { VotingEligibility } from '../state/voting-eligibility.ts';
import type { LogStreams } from './log-streams.ts';

export interface StandbyParts {
  readonly streams: Pick<LogStreams, 'lacksOlder' | 'keep'>;
  readonly eligibility: Pick<VotingEligibility, 'setStandby'>;
  readonly timers: Pick<Timers, 'after'>;
  /** Whether the index has to read the archive or the whole log, and does not merely wait for a trim. */
  isRebuilt(): boolean;
  hasLeader(): boolean;
  /** Offers the leadership, if this replica has it. @param turn Increases with each call. */
  yieldLeadership(turn: number): void;
  /** Runs the Raft core. */
  run(): void;
}

const LOOK_MS = 500;
/** The looks without a leader before a campaign, and the looks between two offers. */
const PATIENT_LOOKS = 6;

export class Standby {
  readonly #parts: StandbyParts;
  #timer: TimerHandle | undefined;
  #looks = 0;
  #leaderlessLooks = 0;
  #isClosed = false;

  constructor(parts: StandbyParts) {
    this.#parts = parts;
  }

  get isIndexing(): boolean {
    const { streams, isRebuilt } = this.#parts;
    return streams.lacksOlder && isRebuilt();
  }

  /** To be called when the index has lost or gained its older records. */
  refresh(): void {
    const { streams, eligibility, timers } = this.#parts;
    if (this.#isClosed) return;
    if (streams.lacksOlder) this.#timer ??= timers.after(LOOK_MS, () => this.#look());
    else this.#leaderlessLooks = 0;
    eligibility.setStandby(this.isIndexing && this.#leaderlessLooks < PATIENT_LOOKS);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #look(): void {
    const { streams, hasLeader, yieldLeadership, run } = this.#parts;
    this.#timer = undefined;
    this.#looks += 1;
    this.#leaderlessLooks = hasLeader() ? 0 : this.#leaderlessLooks + 1;
    streams.keep();
    this.refresh();
    if (this.isIndexing && this.#looks % PATIENT_LOOKS === 0) yieldLeadership(this.#looks / PATIENT_LOOKS);
    run();
  }
}
