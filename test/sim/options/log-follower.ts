/** Tells the oracle what the committed log of each partition does to the jobs, as its first replica applies it. */
import { offsetsOf } from '../../../src/features/queues/machine/offset-set.ts';
import { holdsName } from '../../../src/features/queues/machine/option-rows.ts';
import type { Queue } from '../../../src/features/queues/machine/queue.ts';
import {
  OPTIONS_HEADER,
  optionsIn,
  type RecordHeader,
  releasedOptionsIn,
  type StoredOptions,
} from '../../../src/protocol/index.ts';
import type { LoggedRecord, LoggedRecords } from '../invariants/logged-records.ts';
import { changeOf, firstSteps, type QueueChange } from '../invariants/queue-rules.ts';
import type { Invariant, View } from '../invariants/view.ts';
import type { QueueStep } from '../world/observer.ts';
import type { Move, OptionsOracle } from './oracle.ts';
import type { Job, MoveKind, QueueRules, Run } from './story.ts';

/** How a change settles a job that is not rejected, unless it drops it. */
const ENDS: Partial<Record<QueueChange['kind'], MoveKind>> = {
  settle: 'completed',
  trim: 'trimmed',
  carry: 'trimmed',
  uncarry: 'trimmed',
};

export interface FollowerParts {
  readonly oracle: OptionsOracle;
  readonly logged: LoggedRecords;
  readonly topic: string;
  readonly queues: readonly QueueRules[];
  view(): View;
}

export class LogFollower {
  /** The Raft group of each partition that has applied an entry. */
  readonly groups: Map<number, number> = new Map();
  /** The queues that are open, as `partition/name`. */
  readonly opened: Set<string> = new Set();
  /** The options header of the latest job that has one. */
  latestHeaders: readonly RecordHeader[] = [];
  readonly invariant: Invariant;
  readonly #parts: FollowerParts;
  readonly #isNew = firstSteps();
  /** By group. Undefined for the groups of other topics. */
  readonly #partitions = new Map<number, number | undefined>();
  /** By partition: the jobs below this offset were scanned. */
  readonly #scannedBelow = new Map<number, number>();
  readonly #logStarts = new Map<number, number>();

  constructor(parts: FollowerParts) {
    const { oracle, logged, topic } = parts;
    this.#parts = parts;
    const appliedIndexes = new Map<number, number>();
    this.invariant = {
      applied: ({ id }, { index, term, appendTimeMs }) => {
        const partition = this.#partitionOf(id);
        if (partition === undefined || index <= (appliedIndexes.get(id) ?? 0)) return;
        appliedIndexes.set(id, index);
        for (const record of logged.of(id, index, term)) {
          const { dueMs = 0, replace: replaces } = storedOptionsOf(record, topic) ?? {};
          const hasOptions = optionsIn(contentOf(record), topic) !== undefined;
          oracle.appended({ ...record, partition, dueMs, replaces, hasOptions }, appendTimeMs);
          if (hasOptions) this.latestHeaders = record.headers.filter(({ key }) => key === OPTIONS_HEADER);
        }
      },
      queued: ({ id }, step) => {
        const partition = this.#partitionOf(id);
        if (partition !== undefined && this.#isNew(id, step)) this.#follow(partition, step);
      },
    };
  }

  #partitionOf(group: number): number | undefined {
    if (this.#partitions.has(group)) return this.#partitions.get(group);
    const { view, topic } = this.#parts;
    const { partitions = [] } = view().catalog.topic(topic) ?? {};
    const { partition } = partitions.find(({ groupId }) => groupId === group) ?? {};
    this.#partitions.set(group, partition);
    if (partition !== undefined) this.groups.set(partition, group);
    return partition;
  }

  #follow(partition: number, step: QueueStep): void {
    const { oracle, queues } = this.#parts;
    const { machine, timeMs } = step;
    const change = changeOf(step);
    for (const rules of queues) {
      const queue = machine.get(rules.name);
      if (queue === undefined || this.opened.has(`${partition}/${rules.name}`)) continue;
      this.opened.add(`${partition}/${rules.name}`);
      const logStart = this.#logStarts.get(partition) ?? 0;
      oracle.opened(rules, partition, ({ offset }) => offset >= logStart && !queue.isSettled(offset));
    }
    const hasName = ({ offset }: Job): boolean =>
      machine.admitted.table.rowsIn(offset, offset, 1).some(({ stage }) => holdsName(stage));
    if (change.kind === 'admit') {
      const from = this.#scannedBelow.get(partition) ?? 0;
      const isScanned = ({ offset }: Job): boolean =>
        offset >= from && change.jobs.some((job) => job.offset === offset);
      const isKept = ({ offset, runs }: Job): boolean =>
        runs.length === 0
          ? !machine.admitted.skipped.has(offset)
          : runs.some(({ queue }) => isKeptBy(machine.get(queue.name)!, offset));
      this.#scannedBelow.set(partition, Math.max(from, change.before));
      oracle.admitted(partition, { before: change.before, isScanned, isKept, hasName }, timeMs);
    }
    const jobs = oracle.jobs.filter((job) => job.partition === partition);
    for (const job of jobs) job.isCarried = machine.carried.has(job.offset);
    const moves = jobs
      .flatMap(({ runs }) => runs.filter(({ state }) => state !== 'settled' || change.kind === 'reopen'))
      .flatMap((run) => moveOf(run, step, change) ?? []);
    oracle.moved(moves, timeMs, change.kind === 'take' ? change.worker : undefined);
    oracle.names.reviewed(jobs, hasName);
    if (change.kind === 'trim') this.#logStarts.set(partition, change.logStart);
    oracle.sizeLimit.measure(partition, this.#logStarts.get(partition) ?? 0);
  }
}

function isKeptBy(queue: Queue, offset: number): boolean {
  return !queue.isSettled(offset) && !queue.replaced.has(offset);
}

function moveOf(run: Run, { before, machine }: QueueStep, change: QueueChange): Move | undefined {
  const { job, queue, state } = run;
  const now = machine.get(queue.name)!;
  const [old, record] = [before.get(queue.name)?.find(job.offset), now.find(job.offset)];
  const move = (kind: MoveKind): Move => ({ run, kind, dueMs: record?.dueMs ?? 0 });
  if (state === 'settled') return record && { ...move('redriven'), grant: record.grant };
  if (now.isSettled(job.offset)) return move(state === 'rejected' ? 'left' : (ENDS[change.kind] ?? 'removed'));
  if (record === undefined || state === 'rejected') return undefined;
  if (record.reason !== undefined) return move('rejected');
  if (record.worker !== undefined)
    return record.grant === run.grant ? undefined : { ...move('leased'), grant: record.grant };
  if (state === 'leased') return move(endOfLease(job.offset, change));
  if (old === undefined) return move('deferred');
  return record.dueMs === old.dueMs ? undefined : move(change.kind === 'reopen' ? 'woken' : 'deferred');
}

function endOfLease(offset: number, change: QueueChange): MoveKind {
  if (change.kind !== 'settle')
    return change.kind === 'lost' && offsetsOf(change.ahead).includes(offset) ? 'lost-unstarted' : 'lost';
  const { kind } = change.settlement;
  if (kind === 'crash') return 'lost';
  if (kind === 'return' || kind === 'unlease') return 'returned';
  return kind === 'fail' || kind === 'retry' ? 'failed' : 'postponed';
}

export function storedOptionsOf(record: LoggedRecord, topic: string): StoredOptions | undefined {
  const content = contentOf(record);
  return optionsIn(content, topic) ?? releasedOptionsIn(content);
}

function contentOf({ value, key, headers }: LoggedRecord) {
  return { value: Buffer.from(value), key: key === undefined ? undefined : Buffer.from(key), headers };
}
