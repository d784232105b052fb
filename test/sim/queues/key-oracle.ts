/**
 * Checks what a queue by key gives out, by the keys in the log: the product compares hashes of them.
 *
 * - With an order, a record is given out only when all earlier ones of its key are settled or dead letters.
 *   That includes redriven ones, except for one lease, which the leader may have chosen before the redrive.
 * - With a limit, workers have at most so many records of a key at a time.
 * - Only markers and records of deleted streams are skipped, and dead letters whose record was trimmed before they were
 *   moved: they have no value.
 */
import { offsetsOf } from '../../../src/features/queues/machine/offset-set.ts';
import type { Queue } from '../../../src/features/queues/machine/queue.ts';
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import { followCommitted, type LoggedRecord, type LoggedRecords } from '../invariants/logged-records.ts';
import { changeOf, firstSteps, isSame } from '../invariants/queue-rules.ts';
import { type GroupView, type Invariant, Violation } from '../invariants/view.ts';
import type { QueueStep } from '../world/observer.ts';

export interface KeyRules {
  readonly order?: 'key';
  readonly share?: 'key';
  readonly perKey?: number;
}

export class KeyOracle {
  readonly #queue: string;
  rules: KeyRules = {};
  /** By group and offset. */
  readonly #records = new Map<number, Map<number, LoggedRecord>>();
  readonly #isNew = firstSteps();
  /** The redriven jobs, by group and offset. */
  readonly #reopened = new Set<string>();
  /** Those whose key has had no lease since their redrive. */
  readonly #justReopened = new Set<string>();
  /** By group: the records before it were trimmed. */
  readonly #logStarts = new Map<number, number>();
  readonly invariant: Invariant;

  /** @param isOfTopic Whether a Raft group is one of the topic. */
  constructor(queue: string, logged: LoggedRecords, isOfTopic: (group: number) => boolean) {
    this.#queue = queue;
    this.invariant = {
      committed: followCommitted(logged, isOfTopic, (group, record) => {
        this.#recordsOf(group).set(record.offset, record);
      }),
      queued: (group, step) => this.#queued(group, step),
    };
  }

  /** Records that wait for one of their key, which was given out and is not settled. */
  behind(group: number, offset: number): readonly number[] {
    const key = this.rules.order === undefined ? undefined : this.#recordsOf(group).get(offset)?.key;
    return key === undefined ? [] : this.#offsetsOf(group, key).filter((other) => other > offset);
  }

  #recordsOf(group: number): Map<number, LoggedRecord> {
    return this.#records.getOrInsertComputed(group, () => new Map());
  }

  #offsetsOf(group: number, key: string | undefined): readonly number[] {
    return [...this.#recordsOf(group).values()].filter((record) => record.key === key).map(({ offset }) => offset);
  }

  #queued({ id: group, gaps }: GroupView, step: QueueStep): void {
    const queue = step.machine.get(this.#queue);
    if (queue === undefined || !this.#isNew(group, step)) return;
    const change = changeOf(step);
    if (change.kind === 'trim') this.#logStarts.set(group, change.logStart);
    if (change.kind === 'skip' && change.queue === this.#queue) this.#skipped(group, gaps().offsetsIn(change.ranges));
    for (const at of change.kind === 'reopen' ? offsetsOf(change.ranges) : []) {
      this.#reopened.add(`${group}/${at}`);
      this.#justReopened.add(`${group}/${at}`);
    }
    if (change.kind !== 'take') return;
    const before = step.before.get(this.#queue);
    for (const [offset, record] of queue.open) {
      const key = this.#recordsOf(group).get(offset)?.key;
      if (key === undefined || record.worker === undefined || isSame(before?.find(offset), record)) continue;
      const others = this.#offsetsOf(group, key).filter((other) => other !== offset);
      const problem = this.#problemOf(group, queue, offset, others);
      if (problem !== undefined) throw new Violation(`group ${group}: ${offset} with key ${key} is given, ${problem}`);
      for (const at of [offset, ...others]) this.#justReopened.delete(`${group}/${at}`);
    }
  }

  #skipped(group: number, offsets: readonly number[]): void {
    const records = this.#recordsOf(group);
    for (const offset of offsets) {
      if (this.#reopened.has(`${group}/${offset}`) && offset < (this.#logStarts.get(group) ?? 0)) continue;
      const { key, mark } = records.get(offset) ?? {};
      const isDeleted = this.#offsetsOf(group, key).some((at) => at > offset && records.get(at)!.mark === MARKS.delete);
      if (mark !== MARKS.none || isDeleted) continue;
      throw new Violation(`group ${group}: ${offset} is skipped, and its stream was not deleted`);
    }
  }

  #problemOf(group: number, queue: Queue, offset: number, others: readonly number[]): string | undefined {
    const { order, perKey = Number.POSITIVE_INFINITY } = this.rules;
    const isDone = (other: number): boolean => {
      const record = queue.find(other);
      if (this.#justReopened.has(`${group}/${other}`)) return true;
      return record === undefined ? queue.isDispatched(other) : record.reason !== undefined;
    };
    const open = order === undefined ? undefined : others.find((other) => other < offset && !isDone(other));
    if (open !== undefined) return `and ${open} is not settled`;
    const held = others.filter((other) => queue.open.get(other)?.worker !== undefined);
    return held.length < perKey ? undefined : `and workers have ${held}`;
  }
}
