/** The topics of a group member: those of its subscriptions, and those that it keeps for a while without one. */
import type { Clock } from '../../base/env.ts';
import type { AssignedPartition, FailingPartition, LogError, PartitionProgress } from '../../protocol/index.ts';

/** A subscription's place in a member. */
export interface Seat {
  readonly topic: string;
  readonly expiresAfterMs: number | undefined;
  isDraining(): boolean;
  failures(): readonly FailingPartition[];
  /** See group-progress.ts. */
  readonly progress: {
    report(): readonly PartitionProgress[];
    onRelayed(others: readonly PartitionProgress[] | undefined): void;
  };
  /** Whether the subscription saves nothing until a member of its group has saved. */
  awaitsSave(): boolean;
  onGroupSaved(): void;
  /** @param isAwaited See Assignment. */
  onAwaited(isAwaited: boolean): void;
  /** @param awaited See Assignment. It is undefined if the group has not rebalanced since a subscription joined. */
  onAssignment(partitions: readonly AssignedPartition[], awaited: readonly number[] | undefined): void;
  /** Called when the session has expired, so that other consumers may own its partitions. */
  onSessionLost(): void;
  /** Called when the subscription has lost its place for good. */
  onFailure(error: LogError): void;
}

export class MemberTopics {
  readonly #clock: Clock;
  /** How long a topic without a subscription keeps its partitions: one session with an instance, and otherwise 0. */
  readonly #keepMs: number;
  readonly #seats = new Map<string, Seat>();
  /** The monotonic time until which each such topic is kept. */
  readonly #kept = new Map<string, number>();

  constructor(clock: Clock, keepMs: number) {
    this.#clock = clock;
    this.#keepMs = keepMs;
  }

  get seats(): readonly Seat[] {
    return [...this.#seats.values()];
  }

  seatOf(topic: string): Seat | undefined {
    return this.#seats.get(topic);
  }

  has(seat: Seat): boolean {
    return this.#seats.get(seat.topic) === seat;
  }

  add(seat: Seat): void {
    this.#seats.set(seat.topic, seat);
  }

  remove(topic: string): void {
    this.#seats.delete(topic);
    this.#kept.delete(topic);
  }

  /** Keeps a topic whose subscription may come back, as the group would keep it for a process that restarts. */
  keep(topic: string): void {
    this.#kept.set(topic, this.#clock.monotonicMs() + this.#keepMs);
  }

  /** The topics that the member reads now. */
  names(): readonly string[] {
    const nowMs = this.#clock.monotonicMs();
    for (const [topic, untilMs] of this.#kept) if (untilMs <= nowMs) this.#kept.delete(topic);
    return [...new Set([...this.#seats.keys(), ...this.#kept.keys()])];
  }
}
