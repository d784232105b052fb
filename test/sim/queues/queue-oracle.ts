/**
 * Compares what the workers of a queue see with what its partitions have applied.
 *
 * - A worker gets a job only after that was applied, and each delivery once.
 * - Two workers have a record at a time only if one of them is paused, or ignores the signal of its job.
 * - When a settlement resolves, it was applied. After `ack()` resolved, no worker begins the job again.
 * - With an order or a limit by key, no more workers have records of a key at a time.
 * - In the end each record was settled, by a worker or as a dead letter. The exceptions are those that were trimmed
 *   before.
 */
import { offsetsOf } from '../../../src/features/queues/machine/offset-set.ts';
import { changeOf, firstSteps, openIn, type QueueChange } from '../invariants/queue-rules.ts';
import { type GroupView, type Invariant, Violation } from '../invariants/view.ts';
import type { QueueStep } from '../world/observer.ts';
import type { KeyOracle } from './key-oracle.ts';

/** A record as the replica has it that has applied most. */
interface Story {
  /** The last one. */
  grant: number;
  /** Why it was given out again, by grant. */
  readonly freed: Map<number, 'lost' | 'retried' | 'returned' | 'redriven'>;
  /** The due time of a retry, in ms since the epoch. */
  dueMs: number;
  end: End | undefined;
}

/** Trimmed: also with its stream, which was deleted. */
export type End = 'done' | 'dead' | 'trimmed';

interface PartitionStory {
  readonly records: Map<number, Story>;
  logStart: number;
}

export interface WorkerView {
  readonly name: string;
  /** It cannot notice that it lost a job. */
  isStopped(): boolean;
}

export interface SeenJob {
  readonly partition: number;
  readonly offset: number;
  readonly grant: number;
  readonly key: string | undefined;
  readonly value: string;
  readonly signal: AbortSignal;
}

interface Working {
  readonly worker: WorkerView;
  readonly story: Story;
  readonly signal: AbortSignal;
  /** Partition and key. Undefined: the record has none. */
  readonly key: string | undefined;
}

export class QueueOracle {
  readonly #queue: string;
  readonly keys: KeyOracle;
  /** A retry that is due after this wall-clock time need not be settled in this run. */
  horizonMs: () => number = () => Number.POSITIVE_INFINITY;
  readonly #isNew = firstSteps();
  readonly #findGroup: (partition: number) => number;
  /** The Raft groups of partitions. */
  readonly #groups = new Map<number, number>();
  /** By group. */
  readonly #partitions = new Map<number, PartitionStory>();
  /** Acknowledged records, by partition and offset. */
  readonly #values = new Map<string, string>();
  /** By partition, offset and grant. */
  readonly #deliveries = new Set<string>();
  /** Work that continues, by partition and offset. */
  readonly #work = new Map<string, Working>();
  /** Those that a worker has settled, and was answered. */
  readonly #acked = new Set<string>();
  /** How often each dead letter was sent back, by group and offset. */
  readonly #reopened = new Map<string, number>();
  readonly counts: Record<'done' | 'dead' | 'trimmed' | 'lost' | 'retried' | 'returned', number> = {
    done: 0,
    dead: 0,
    trimmed: 0,
    lost: 0,
    retried: 0,
    returned: 0,
  };
  readonly invariant: Invariant = { queued: (group, step) => this.#queued(group, step) };

  /** @param findGroup The Raft group of a partition. */
  constructor(queue: string, keys: KeyOracle, findGroup: (partition: number) => number) {
    this.#queue = queue;
    this.keys = keys;
    this.#findGroup = findGroup;
  }

  // What clients do.

  appended(partition: number, offset: number, value: string): void {
    this.#values.set(`${partition}/${offset}`, value);
  }

  began(worker: WorkerView, { partition, offset, grant, key, value, signal }: SeenJob): void {
    const place = `${partition}/${offset}`;
    const what = `${worker.name} gets ${place} under grant ${grant}`;
    const story = this.#storyOf(partition, offset);
    if (story === undefined || story.grant < grant) throw new Violation(`${what}, before that was applied`);
    const delivery = `${place}/${grant}`;
    if (this.#deliveries.has(delivery)) throw new Violation(`${what} twice`);
    this.#deliveries.add(delivery);
    const due = this.#values.get(place) ?? value;
    if (due !== value) throw new Violation(`${what} as ${value}, and it is ${due}`);
    if (this.#acked.has(place)) throw new Violation(`${what}, after it was settled`);
    const other = this.#work.get(place);
    if (other !== undefined && isUnderWay(other)) throw new Violation(`${what}, and ${other.worker.name} works on it`);
    const work: Working = { worker, story, signal, key: key === undefined ? undefined : `${partition}/${key}` };
    this.#work.set(place, work);
    const { order, perKey = Number.POSITIVE_INFINITY } = this.keys.rules;
    const alike = [...this.#work].filter(([, each]) => each.key !== undefined && each.key === work.key);
    const places = alike.filter(([, each]) => isUnderWay(each)).map(([each]) => each);
    if (places.length > (order === undefined ? perKey : 1)) throw new Violation(`${what}, and workers have ${places}`);
  }

  /** The worker is done with it, and settles it. */
  ended({ partition, offset, signal }: SeenJob): void {
    const place = `${partition}/${offset}`;
    if (this.#work.get(place)?.signal === signal) this.#work.delete(place);
  }

  /** The settlement was answered. */
  settled(how: 'ack' | 'retry' | 'reject' | 'return' | 'postpone', { partition, offset, grant }: SeenJob): void {
    const place = `${partition}/${offset}`;
    const story = this.#storyOf(partition, offset);
    const isApplied = story === undefined || story.end !== undefined || story.freed.has(grant);
    if (!isApplied) throw new Violation(`${how} of ${place} resolved under grant ${grant}, before it was applied`);
    if (how === 'ack') this.#acked.add(place);
  }

  // What partitions have applied.

  #queued({ id: group }: GroupView, step: QueueStep): void {
    const queue = step.machine.get(this.#queue);
    const before = step.before.get(this.#queue);
    const partition = this.#partitionOf(group);
    // A trim may precede the opening of the queue.
    if ('logStart' in step.change) partition.logStart = Math.max(partition.logStart, step.change.logStart);
    if (queue === undefined || !this.#isNew(group, step)) return;
    const change = changeOf(step);
    const [open, openBefore] = [openIn(queue), before === undefined ? undefined : openIn(before)];
    for (const [offset, { grant, worker, reason, dueMs }] of open) {
      const story = partition.records.get(offset) ?? { grant, dueMs, freed: new Map(), end: undefined };
      partition.records.set(offset, story);
      const old = openBefore?.get(offset);
      if (change.kind === 'reopen' && old === undefined) this.#reopen(`${group}/${offset}`, story);
      // `unlease` gives a job the grant of one that was never leased.
      Object.assign(story, { grant: Math.max(grant, old === undefined ? 0 : story.grant), dueMs });
      if (old?.worker === undefined || worker !== undefined) continue;
      if (reason !== undefined) story.end = 'dead';
      else this.#free(story, old.grant, change);
    }
    if (change.kind === 'skip') {
      for (const offset of offsetsOf(change.ranges)) {
        const story = partition.records.get(offset) ?? { grant: 0, dueMs: 0, freed: new Map(), end: undefined };
        partition.records.set(offset, story);
        story.end ??= 'trimmed';
      }
    }
    for (const offset of openBefore?.keys() ?? []) {
      if (!open.has(offset)) this.#end(partition, offset, change);
    }
  }

  #reopen(place: string, story: Story): void {
    this.#reopened.set(place, (this.#reopened.get(place) ?? 0) + 1);
    story.end = undefined;
    // The response to the settlement that the job died of may still be on its way.
    story.freed.set(story.grant, 'redriven');
  }

  /** How often a dead letter was sent back. */
  reopensOf(partition: number, offset: number): number {
    return this.#reopened.get(`${this.#groupOf(partition)}/${offset}`) ?? 0;
  }

  /** How many dead letters were sent back. */
  get sentBack(): number {
    return [...this.#reopened.values()].reduce((sum, count) => sum + count, 0);
  }

  #free(story: Story, grant: number, change: QueueChange): void {
    const isReturn = change.kind === 'settle' && ['return', 'unlease', 'postpone'].includes(change.settlement.kind);
    const why = change.kind === 'lose' || change.kind === 'lost' ? 'lost' : isReturn ? 'returned' : 'retried';
    story.freed.set(grant, why);
    this.counts[why] += 1;
  }

  #end({ records }: PartitionStory, offset: number, { kind }: QueueChange): void {
    const story = records.get(offset)!;
    story.end =
      kind === 'delivered' || kind === 'dead-lettered'
        ? 'dead'
        : kind === 'trim' || kind === 'skip'
          ? 'trimmed'
          : 'done';
    this.counts[story.end] += 1;
  }

  // The end.

  /** How many records cannot be settled in this run. */
  get late(): number {
    return [...this.#partitions.keys()].reduce((sum, group) => sum + this.#lateOf(group).size, 0);
  }

  /** Retries that are due after the run, because the leader's time was ahead, and the jobs that they may block. */
  #lateOf(group: number): ReadonlySet<number> {
    const { records, logStart } = this.#partitionOf(group);
    const late = [...records].filter(([, story]) => isLate(story, this.horizonMs()));
    const offsets = late.flatMap(([offset]) => [offset, ...this.keys.behind(group, offset)]);
    // Later jobs of the key may have ended while a redriven job was dead.
    const isOpen = (offset: number): boolean =>
      records.has(offset) ? records.get(offset)!.end === undefined : offset >= logStart;
    return new Set(offsets.filter(isOpen));
  }

  /** @throws Violation unless each acknowledged record was settled. */
  checkAtEnd(): void {
    for (const place of this.#values.keys()) {
      if (this.endOf(place) !== undefined) continue;
      const [partition, offset] = placeOf(place);
      if (this.#lateOf(this.#groupOf(partition)).has(offset)) continue;
      throw new Violation(`${place} was acknowledged, and no worker has settled it`);
    }
  }

  /** @param place Partition and offset. */
  endOf(place: string): End | undefined {
    const [partition, offset] = placeOf(place);
    const { logStart } = this.#storiesOf(partition);
    return this.#storyOf(partition, offset)?.end ?? (offset < logStart ? 'trimmed' : undefined);
  }

  #storyOf(partition: number, offset: number): Story | undefined {
    return this.#storiesOf(partition).records.get(offset);
  }

  #storiesOf(partition: number): PartitionStory {
    return this.#partitionOf(this.#groupOf(partition));
  }

  #groupOf(partition: number): number {
    const group = this.#groups.get(partition) ?? this.#findGroup(partition);
    this.#groups.set(partition, group);
    return group;
  }

  #partitionOf(group: number): PartitionStory {
    const known = this.#partitions.get(group) ?? { records: new Map(), logStart: 0 };
    this.#partitions.set(group, known);
    return known;
  }
}

function placeOf(place: string): readonly [partition: number, offset: number] {
  return place.split('/').map(Number) as [number, number];
}

/** The worker could notice that it lost the job, and has not. */
function isUnderWay({ worker, signal }: Working): boolean {
  return !signal.aborted && !worker.isStopped();
}

function isLate({ end, dueMs }: Story, horizonMs: number): boolean {
  return end === undefined && dueMs > horizonMs;
}
