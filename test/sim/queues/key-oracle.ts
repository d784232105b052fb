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
import { MARKS, type Mark } from '../../../src/partition/streams/index-range.ts';
import { followCommitted, type LoggedRecords } from '../invariants/logged-records.ts';
import { changeOf, firstSteps, isSame } from '../invariants/queue-rules.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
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
  readonly #keys = new Map<number, (string | undefined)[]>();
  readonly #marks = new Map<number, Mark[]>();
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
      committed: followCommitted(logged, isOfTopic, (group, { offset, key, mark }) => {
        this.#keysOf(group)[offset] = key;
        this.#marksOf(group)[offset] = mark;
      }),
      queued: ({ id }, step) => this.#queued(id, step),
    };
  }

  /** Records that wait for one of their key, which was given out and is not settled. */
  behind(group: number, offset: number): readonly number[] {
    const keys = this.#keysOf(group);
    const key = this.rules.order === undefined ? undefined : keys[offset];
    return key === undefined ? [] : keys.flatMap((other, at) => (other === key && at > offset ? [at] : []));
  }

  #keysOf(group: number): (string | undefined)[] {
    const keys = this.#keys.get(group) ?? [];
    this.#keys.set(group, keys);
    return keys;
  }

  #marksOf(group: number): Mark[] {
    const marks = this.#marks.get(group) ?? [];
    this.#marks.set(group, marks);
    return marks;
  }

  #queued(group: number, step: QueueStep): void {
    const queue = step.machine.get(this.#queue);
    if (queue === undefined || !this.#isNew(group, step)) return;
    const change = changeOf(step);
    if (change.kind === 'trim') this.#logStarts.set(group, change.logStart);
    if (change.kind === 'skip' && change.queue === this.#queue) this.#skipped(group, offsetsOf(change.ranges));
    for (const at of change.kind === 'reopen' ? offsetsOf(change.ranges) : []) {
      this.#reopened.add(`${group}/${at}`);
      this.#justReopened.add(`${group}/${at}`);
    }
    if (change.kind !== 'take') return;
    const keys = this.#keysOf(group);
    const before = step.before.get(this.#queue);
    for (const [offset, record] of queue.open) {
      const key = keys[offset];
      if (key === undefined || record.worker === undefined || isSame(before?.find(offset), record)) continue;
      const others = keys.flatMap((other, at) => (other === key && at !== offset ? [at] : []));
      const problem = this.#problemOf(group, queue, offset, others);
      if (problem !== undefined) throw new Violation(`group ${group}: ${offset} with key ${key} is given, ${problem}`);
      for (const at of [offset, ...others]) this.#justReopened.delete(`${group}/${at}`);
    }
  }

  #skipped(group: number, offsets: readonly number[]): void {
    const [keys, marks] = [this.#keysOf(group), this.#marksOf(group)];
    for (const offset of offsets) {
      if (this.#reopened.has(`${group}/${offset}`) && offset < (this.#logStarts.get(group) ?? 0)) continue;
      const isDeleted = keys.some((key, at) => at > offset && key === keys[offset] && marks[at] === MARKS.delete);
      if (marks[offset] !== MARKS.none || isDeleted) continue;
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
