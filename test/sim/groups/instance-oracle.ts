/**
 * Of two consumers with one instance, the one that was started last stays. The cluster dates a start by the request to
 * join: the clock of the node minus the age that the consumer states. So the earlier one may win in these cases only:
 *
 * - Its request to join took longer to reach a node than the time between the two starts.
 * - Its first request, which states no age, was carried out after the join of a rival and placed just after it.
 * - Wall clocks were wrong, and dated its start later.
 * - The later one had already lost its session or its instance.
 */
import type { FieldsOf } from '../../../src/protocol/index.ts';
import { Violation } from '../invariants/view.ts';
import type { Scheduler } from '../world/scheduler.ts';

export type Time = Readonly<Pick<Scheduler, 'nowMs' | 'skippedMs' | 'hasClockJumped'>>;

/** Clocks and ages are whole milliseconds. */
const ROUNDING_MS = 2;

interface Consumer {
  readonly time: Time;
  readonly startedMs: number;
  /** The start times in its join commands. */
  readonly dates: number[];
  /** The longest time from issuing a request to join until a node handled it. */
  delayMs: number;
  isTakenForNewest: boolean;
  /** It has left the group since its last join: replaced `by` that consumer, or removed. */
  gone: { readonly by: string | undefined } | undefined;
}

export class InstanceOracle {
  readonly #consumers = new Map<string, Consumer>();
  #members: ReadonlySet<string> = new Set();

  /** To be called after the consumer has issued its first request, in the same event. */
  started(id: string, time: Time): void {
    const startedMs = time.nowMs;
    this.#consumers.set(id, { time, startedMs, dates: [], delayMs: 0, isTakenForNewest: false, gone: undefined });
  }

  syncing(side: 'client' | 'node', { consumer: id, startedAgoMs, seen = 0 }: FieldsOf<'syncConsumer'>): void {
    const consumer = this.#consumers.get(id);
    if (consumer === undefined) return;
    const ageMs = consumer.time.nowMs - consumer.startedMs;
    if (side === 'node') {
      if (seen === 0) consumer.delayMs = Math.max(consumer.delayMs, ageMs - (startedAgoMs ?? 0));
    } else if (startedAgoMs === undefined || Math.abs(startedAgoMs - ageMs) > ROUNDING_MS) {
      throw new Violation(`${id} states the age ${startedAgoMs}, and was started ${Math.round(ageMs)} ms ago`);
    }
  }

  /** The coordinator has applied a command. @param members The consumers of the group after it. */
  applied(join: { readonly id: string; readonly startedAtMs: number } | undefined, members: Iterable<string>): void {
    const before = this.#members;
    this.#members = new Set(members);
    for (const id of before) if (!this.#members.has(id)) this.#consumers.get(id)!.gone = { by: join?.id };
    if (join === undefined) return;
    const consumer = this.#consumers.get(join.id)!;
    consumer.gone = undefined;
    consumer.dates.push(join.startedAtMs);
    for (const rival of this.#consumers.values()) {
      if (rival !== consumer && rival.dates.includes(join.startedAtMs - 1)) consumer.isTakenForNewest = true;
    }
  }

  /** The consumer ends because another one has its instance. */
  replaced(id: string, heirId: string): void {
    const [consumer, heir] = [this.#consumers.get(id)!, this.#consumers.get(heirId)!];
    const gapMs = consumer.startedMs - heir.startedMs;
    if (gapMs <= 0 || (consumer.gone !== undefined && consumer.gone.by !== heirId)) return;
    const { hasClockJumped, skippedMs } = heir.time;
    const isDatedLater = Math.max(...heir.dates) >= Math.min(...consumer.dates);
    const isExplained = heir.delayMs + ROUNDING_MS >= gapMs || heir.isTakenForNewest || hasClockJumped || skippedMs > 0;
    if (isDatedLater && isExplained) return;
    throw new Violation(`${id} is replaced by ${heirId}, which was started before it`);
  }
}
