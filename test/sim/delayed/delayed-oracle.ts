/** Checks P22: an acknowledged delayed record is appended once, not before its time, and never after a cancel. */
import { partitionOfKey } from '../../../src/protocol/index.ts';
import type { Anomalies } from '../workloads/anomalies.ts';
import { HOUR_MS, MINUTE_MS, trueTimeMs } from '../workloads/skip-time.ts';
import type { Scheduler } from '../world/scheduler.ts';
import { type Arrivals, placeOf } from './arrivals.ts';
import type { LeaderTime } from './leader-time.ts';
import { shortValue, type TargetRecord, type Targets } from './targets.ts';

/** One call of appendLater(), with its repetitions. */
export interface DelayedCall {
  readonly records: readonly TargetRecord[];
  /** The partition that the caller chose. */
  readonly partition: number | undefined;
  readonly mayBeDropped: (record: TargetRecord) => boolean;
  outcome: 'unknown' | 'refused' | 'accepted';
  /** The earliest time at which the records may arrive. */
  dueMs: number;
  id?: string;
  /** `maybe`: a cancel has no answer. */
  canceled: 'no' | 'maybe' | 'yes';
  arrivedMs?: number;
  /** The leaders' time at the arrival. It is the true time unless a clock has jumped. */
  leaderMs?: number;
}

type KnownArrivals = Pick<Arrivals, 'of' | 'expect'>;
type KnownTargets = Pick<Targets, 'watch' | 'growing' | 'partitions'>;

export class DelayedOracle {
  readonly #arrivals: KnownArrivals;
  readonly #targets: KnownTargets;
  readonly #anomalies: Anomalies;
  readonly #scheduler: Scheduler;
  /** How far the clock of a node may be off. */
  readonly #skewMs: number;
  readonly #leaderTime: LeaderTime | undefined;
  readonly #calls: DelayedCall[] = [];

  constructor(
    arrivals: KnownArrivals,
    targets: KnownTargets,
    anomalies: Anomalies,
    scheduler: Scheduler,
    faults: readonly string[],
    leaderTime?: LeaderTime,
  ) {
    this.#arrivals = arrivals;
    this.#targets = targets;
    this.#anomalies = anomalies;
    this.#scheduler = scheduler;
    this.#skewMs = faults.includes('clock-jump') ? HOUR_MS : 0;
    this.#leaderTime = leaderTime;
  }

  /** @param atMs The due time that the caller asked for, if it gave one. */
  begin(records: readonly TargetRecord[], partition: number | undefined, atMs = 0): DelayedCall {
    const mayBeDropped = this.#targets.watch();
    const call: DelayedCall = { records, partition, mayBeDropped, outcome: 'unknown', dueMs: atMs, canceled: 'no' };
    this.#calls.push(call);
    for (const { value } of records) {
      this.#arrivals.expect(value, () => {
        call.arrivedMs ??= trueTimeMs(this.#scheduler);
        call.leaderMs ??= (this.#scheduler.hasClockJumped ? this.#leaderTime?.latestMs : undefined) ?? call.arrivedMs;
      });
    }
    return call;
  }

  accepted(call: DelayedCall, id: string, dueMs: number): void {
    call.outcome = 'accepted';
    call.id = id;
    // A retry that comes minutes after the delivery is told a new due time, because the first one is forgotten.
    if (call.arrivedMs === undefined || this.#scheduler.skippedMs === 0) call.dueMs = Math.max(call.dueMs, dueMs);
  }

  /** @param cancel Resolves with undefined if the outcome is unknown. */
  async cancel(call: DelayedCall, cancel: () => Promise<boolean | undefined>): Promise<boolean | undefined> {
    const { canceled: before } = call;
    if (before === 'no') call.canceled = 'maybe';
    const isCanceled = await cancel();
    // The cluster remembers a cancel for some minutes after the due time. A retry after that is told "too late".
    const isRemembered = trueTimeMs(this.#scheduler) + this.#skewMs < call.dueMs + 4 * MINUTE_MS;
    if (isCanceled === true) call.canceled = 'yes';
    else if (isCanceled === false && before === 'no' && isRemembered) call.canceled = 'no';
    return isCanceled;
  }

  /** The acknowledged calls that are not due at this time, and that nobody has canceled. */
  waitingAt(timeMs: number): readonly DelayedCall[] {
    return this.#calls.filter((call) => this.#isOwed(call) && call.dueMs > timeMs + this.#skewMs);
  }

  get lastDueMs(): number {
    return this.#calls.reduce((last, { dueMs }) => Math.max(last, dueMs), 0);
  }

  /** The calls with records that must still arrive once everything is due. A list arrives as a whole. */
  missing(): readonly DelayedCall[] {
    return this.#calls.filter(
      (call) =>
        (this.#isOwed(call) || call.arrivedMs !== undefined) &&
        call.records.some((record) => this.#arrivals.of(record.value) === undefined && !call.mayBeDropped(record)),
    );
  }

  /** @param calmMs From this time on all nodes were up and knew the final number of partitions. */
  checkAtEnd(calmMs: number): void {
    for (const { id, dueMs, records } of this.missing()) {
      const { topic, value } = records.find((record) => this.#arrivals.of(record.value) === undefined)!;
      this.#anomalies.add('lost-record', `${shortValue(value)} (${id}, due at ${dueMs}) never arrived in ${topic}`);
    }
    for (const call of this.#calls)
      if (call.arrivedMs !== undefined) this.#checkArrived(call, call.leaderMs ?? call.arrivedMs, calmMs);
  }

  #checkArrived(call: DelayedCall, arrivedMs: number, calmMs: number): void {
    const lastOffsets = new Map<string, number>();
    for (const record of call.records) {
      const arrival = this.#arrivals.of(record.value);
      if (arrival === undefined) continue;
      const add = (kind: string, text: string): void =>
        this.#anomalies.add(kind, `${shortValue(record.value)} is at ${placeOf(arrival)}, ${text}`);
      if (call.outcome === 'refused') add('refused-record', 'although it was refused');
      if (call.canceled === 'yes') add('canceled-record', 'although it was canceled');
      if (arrivedMs < call.dueMs) add('early-record', `${call.dueMs - arrivedMs} ms before its time`);
      const partition = call.partition ?? (call.dueMs > calmMs + this.#skewMs ? this.#partitionOf(record) : undefined);
      if (arrival.topic !== record.topic || arrival.partition !== (partition ?? arrival.partition))
        add('misrouted-record', `but belongs in ${record.topic}/${partition}`);
      const order = `${arrival.partition}/${record.key}`;
      if (arrival.offset < (lastOffsets.get(order) ?? 0)) add('reordered-list', 'before an earlier record of its list');
      lastOffsets.set(order, arrival.offset);
    }
  }

  #partitionOf({ topic, key }: TargetRecord): number | undefined {
    if (key === undefined || topic !== this.#targets.growing) return undefined;
    return partitionOfKey(Buffer.from(key), this.#targets.partitions);
  }

  #isOwed({ outcome, canceled, records, mayBeDropped }: DelayedCall): boolean {
    return outcome === 'accepted' && canceled === 'no' && !records.every(mayBeDropped);
  }
}
