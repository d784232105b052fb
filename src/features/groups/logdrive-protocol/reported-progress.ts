/**
 * Relays the progress of a group's members to a member whose added partition waits for them: see
 * client/consumer/growth-gate.ts. Only the leader's memory has these reports. Each request of a member replaces its
 * report, so the next leader learns them too, and they end with the member's session.
 *
 * Invariant: a member learns the progress of a partition only from its current owner, and only from a request that
 * arrived after the wait began. A dead member, or one that has been rewound since, therefore ends no wait.
 *
 * An owner that sends no reports, such as an HTTP consumer, is represented by its saved position.
 */
import assert from 'node:assert/strict';
import type { GrowthWait, PartitionProgress } from '../../../protocol/index.ts';
import { type Group, type GroupPartition, rowOf } from '../machine/index.ts';
import type { SentProgress } from '../requests.ts';

interface Report {
  /** Orders the requests of all members. */
  readonly serial: number;
  /** The rows by topic id and partition. Undefined if the member sends no reports. */
  readonly topics: ReadonlyMap<number, ReadonlyMap<number, PartitionProgress>> | undefined;
}

export class ReportedProgress {
  /** The last request of each member. */
  readonly #reports = new Map<string, Report>();
  /** The members that wait for another member, with the serial at which that wait began in each topic. */
  readonly #waiters = new Map<string, ReadonlyMap<number, number>>();
  #serial = 0;

  report(group: Group | undefined, id: string, progress: readonly SentProgress[] | undefined): void {
    assert(this.#reports.has(id) || !this.#waiters.has(id), 'a wait ends with the session of its member');
    const serial = ++this.#serial;
    const topics = progress?.map(({ topicId, partitions }) => {
      return [topicId, new Map(partitions.map((row) => [row.partition, row]))] as const;
    });
    this.#reports.set(id, { serial, topics: topics && new Map(topics) });
    const waitsForOthers = ({ topicId, partitions }: SentProgress): boolean =>
      partitions.some(
        ({ waitsFor }) => group && waitsFor && rowOf(group, { topicId, partition: waitsFor.partition })?.owner !== id,
      );
    const earlier = this.#waiters.get(id);
    const waits = progress?.filter(waitsForOthers) ?? [];
    if (waits.length === 0) this.#waiters.delete(id);
    else this.#waiters.set(id, new Map(waits.map(({ topicId }) => [topicId, earlier?.get(topicId) ?? serial])));
  }

  forget(id: string): void {
    this.#reports.delete(id);
    this.#waiters.delete(id);
  }

  /**
   * Whether every member that reads the topic sends reports, and therefore holds back added partitions itself.
   * Undefined while no member reads the topic, or the result depends on a member that this leader has not heard.
   */
  areAllReporting({ consumers }: Group, topicId: number): boolean | undefined {
    const readers = [...consumers.values()].filter(({ topics }) => topics.includes(topicId));
    const heard = readers.filter(({ id }) => this.#reports.has(id));
    if (heard.some(({ id }) => !this.#isReporting(id))) return false;
    return heard.length > 0 && heard.length === readers.length ? true : undefined;
  }

  /** The topics in which a member waits for another one, and in which this member has partitions to report. */
  awaitedTopicsOf({ topics }: Group, id: string): readonly number[] {
    if (this.#waiters.size === 0 || !this.#isReporting(id)) return [];
    const awaited = new Set([...this.#waiters.values()].flatMap((waits) => [...waits.keys()]));
    return [...awaited].filter((topicId) => [...(topics.get(topicId)?.values() ?? [])].some((row) => row.owner === id));
  }

  /** Names each awaited topic. Only a member that waits gets its rows. */
  answerTo(group: Group, id: string): readonly SentProgress[] {
    return this.awaitedTopicsOf(group, id).map((topicId) => {
      const since = this.#waiters.get(id)?.get(topicId);
      if (since === undefined) return { topicId, partitions: [] };
      const others = [...group.topics.get(topicId)!.values()].filter(({ owner }) => owner !== id);
      return { topicId, partitions: others.flatMap((row) => this.#progressIn(row, since) ?? []) };
    });
  }

  waitOf({ topicId, partition, owner = '' }: GroupPartition): GrowthWait | undefined {
    return this.#reports.get(owner)?.topics?.get(topicId)?.get(partition)?.waitsFor;
  }

  #progressIn(row: GroupPartition, since: number): PartitionProgress | undefined {
    const { topicId, partition, owner = '', position } = row;
    const report = this.#reports.get(owner);
    if (report === undefined) return undefined;
    if (report.topics === undefined) return { partition, handled: position?.next };
    const reported = report.serial > since ? report.topics.get(topicId)?.get(partition) : undefined;
    return reported && { partition, handled: reported.handled };
  }

  #isReporting(id: string): boolean {
    return this.#reports.get(id)?.topics !== undefined;
  }
}
