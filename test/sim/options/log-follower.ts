/** Tells the oracle what the committed log of each partition does to the jobs, as its first replica applies it. */
import { offsetsOf } from '../../../src/features/queues/machine/offset-set.ts';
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
import type { Invariant } from '../invariants/view.ts';
import type { QueueStep } from '../world/observer.ts';
import type { Move, OptionsOracle } from './oracle.ts';
import type { Job, MoveKind, Run } from './story.ts';

export class LogFollower {
  /** The Raft group of each partition. It must be set before the first job is sent. */
  groups: readonly number[] = [];
  /** The queues that each group has opened, as `group/name`. */
  readonly opened: Set<string> = new Set();
  /** The partitions that admit their jobs. */
  readonly admitting: Set<number> = new Set();
  /** The options header of the latest job that has one. */
  latestHeaders: readonly RecordHeader[] = [];
  readonly invariant: Invariant;
  readonly #oracle: OptionsOracle;
  readonly #isNew = firstSteps();

  constructor(oracle: OptionsOracle, logged: LoggedRecords, topic: string) {
    this.#oracle = oracle;
    const appliedIndexes = new Map<number, number>();
    this.invariant = {
      applied: ({ id }, { index, term, appendTimeMs }) => {
        const partition = this.groups.indexOf(id);
        if (partition < 0 || index <= (appliedIndexes.get(id) ?? 0)) return;
        appliedIndexes.set(id, index);
        for (const record of logged.of(id, index, term)) {
          const { dueMs = 0, replace: replaces } = storedOptionsOf(record, topic) ?? {};
          oracle.appended({ ...record, partition, dueMs, replaces }, appendTimeMs);
          const headers = record.headers.filter(({ key }) => key === OPTIONS_HEADER);
          if (headers.length > 0) this.latestHeaders = headers;
        }
      },
      queued: ({ id }, step) => {
        if (!this.#isNew(id, step)) return;
        for (const { name } of step.machine.all()) this.opened.add(`${id}/${name}`);
        if (this.groups.includes(id)) this.#follow(this.groups.indexOf(id), step);
      },
    };
  }

  #follow(partition: number, step: QueueStep): void {
    const { machine, timeMs } = step;
    const change = changeOf(step);
    const jobs = this.#oracle.jobs.filter((job) => job.partition === partition);
    if (change.kind === 'admit') {
      const isKeptBy = (queue: Queue, offset: number): boolean =>
        !queue.isSettled(offset) && !queue.replaced.has(offset);
      const isKept = ({ offset, runs }: Job): boolean =>
        runs.some(({ queue }) => isKeptBy(machine.get(queue.name)!, offset));
      this.admitting.add(partition);
      this.#oracle.admitted(partition, change.before, isKept, timeMs);
    }
    for (const job of jobs) job.isCarried ||= machine.carried.has(job.offset);
    const moves = jobs
      .flatMap(({ runs }) => runs.filter(({ state }) => state !== 'settled'))
      .flatMap((run) => moveOf(run, step, change) ?? []);
    this.#oracle.moved(moves, timeMs, change.kind === 'take' ? change.worker : undefined);
  }
}

function moveOf(run: Run, { before, machine }: QueueStep, change: QueueChange): Move | undefined {
  const { job, queue, state } = run;
  const now = machine.get(queue.name)!;
  const [old, record] = [before.get(queue.name)?.find(job.offset), now.find(job.offset)];
  const move = (kind: MoveKind): Move => ({ run, kind, dueMs: record?.dueMs ?? 0 });
  if (now.isSettled(job.offset))
    return move(state === 'rejected' ? 'left' : change.kind === 'settle' ? 'completed' : 'removed');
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
  return kind === 'return' ? 'returned' : kind === 'fail' || kind === 'retry' ? 'failed' : 'postponed';
}

export function storedOptionsOf({ value, key, headers }: LoggedRecord, topic: string): StoredOptions | undefined {
  const record = { value: Buffer.from(value), key: key === undefined ? undefined : Buffer.from(key), headers };
  return optionsIn(record, topic) ?? releasedOptionsIn(record);
}
