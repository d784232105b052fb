/** What is committed in the target topics of a workload. Every value of a workload is unique. */
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import { followCommitted, type LoggedRecord } from '../invariants/logged-records.ts';
import type { Invariant } from '../invariants/view.ts';
import type { Anomalies } from '../workloads/anomalies.ts';
import type { WorkloadContext } from '../workloads/workload.ts';

interface Target {
  readonly topic: string;
  readonly partition: number;
}

export interface Arrival extends Target {
  readonly offset: number;
}

export class Arrivals {
  readonly invariant: Invariant;
  readonly #listeners = new Map<string, () => void>();
  readonly #mayRepeat = new Map<string, () => boolean>();
  readonly #anomalies: Anomalies;
  readonly #targets = new Map<number, Target>();
  readonly #arrivals = new Map<string, Arrival>();
  /** Closed streams, as `topic/key`. These workloads never delete a stream. */
  readonly #closed = new Set<string>();

  /** @param prefix The names of the target topics begin with it. */
  constructor({ logged, view }: WorkloadContext, prefix: string, anomalies: Anomalies) {
    this.#anomalies = anomalies;
    const isTarget = (group: number): boolean => {
      const topic = view().catalog.topicOfGroup(group);
      if (topic?.name.startsWith(prefix) !== true) return false;
      const { partition } = topic.partitions.find(({ groupId }) => groupId === group)!;
      this.#targets.set(group, { topic: topic.name, partition });
      return true;
    };
    this.invariant = {
      committed: followCommitted(logged, isTarget, (group, record) => this.#add(this.#targets.get(group)!, record)),
    };
  }

  /** Calls `onArrival` when the value is committed for the first time. */
  expect(value: string, onArrival: () => void): void {
    this.#listeners.set(value, onArrival);
  }

  /** The value may arrive again while `isAllowed` returns true. */
  allowRepeat(value: string, isAllowed: () => boolean): void {
    this.#mayRepeat.set(value, isAllowed);
  }

  of(value: string): Arrival | undefined {
    return this.#arrivals.get(value);
  }

  isClosed(topic: string, key: string | undefined): boolean {
    return this.#closed.has(`${topic}/${key}`);
  }

  #add(target: Target, { key, value, offset, mark }: LoggedRecord): void {
    if (mark === MARKS.close) this.#closed.add(`${target.topic}/${key}`);
    if (mark !== MARKS.none) return;
    const arrival = { ...target, offset };
    const first = this.#arrivals.get(value);
    if (this.isClosed(target.topic, key))
      this.#anomalies.add('append-after-close', `${value} is at ${placeOf(arrival)}, after the close of stream ${key}`);
    if (first !== undefined) {
      if (this.#mayRepeat.get(value)?.() === true) return;
      this.#anomalies.add('duplicate', `${value} is at ${placeOf(first)} and at ${placeOf(arrival)}`);
      return;
    }
    this.#arrivals.set(value, arrival);
    this.#listeners.get(value)?.();
  }
}

export function placeOf({ topic, partition, offset }: Arrival): string {
  return `${topic}/${partition}@${offset}`;
}
