/**
 * Keeps the story of the jobs of one topic, and tells it to each oracle. It checks itself that no job is lost or
 * doubled: a request has at most one record, which each queue completes or rejects unless it was replaced or canceled.
 */
import type { Enqueued } from '../../../src/client/enqueue.ts';
import { Budgets } from './budgets.ts';
import { Contents } from './contents.ts';
import { DueTimes } from './due-times.ts';
import { KeyRules } from './key-rules.ts';
import { NameRules, slotOf } from './name-rules.ts';
import { PriorityOrder } from './priority-order.ts';
import {
  type Call,
  isUnfinished,
  type Job,
  type JobRequest,
  type Moment,
  type MoveKind,
  type Oracle,
  type QueueRules,
  type Run,
  type Start,
  type StoryWorld,
  shown,
} from './story.ts';

export interface Move {
  readonly run: Run;
  readonly kind: MoveKind;
  /** The new grant of a leased job. */
  readonly grant?: number;
  readonly dueMs?: number;
}

export interface Appended {
  readonly value: string;
  readonly partition: number;
  readonly offset: number;
  /** The due time in the record, or 0. */
  readonly dueMs: number;
  /** False if the record says that it replaces no job. */
  readonly replaces?: boolean | undefined;
}

/** An outbox does not replace a job that was asked for more than this long after its own. */
const SKEW_MS = 1_000;

const STATES: Partial<Record<MoveKind, Run['state']>> = {
  leased: 'leased',
  rejected: 'rejected',
  left: 'settled',
  completed: 'settled',
  removed: 'settled',
};

export class OptionsOracle {
  /** In the order of their commits. */
  readonly jobs: Job[] = [];
  readonly priorities: PriorityOrder;
  readonly contents: Contents;
  readonly #world: StoryWorld;
  readonly #queues: readonly QueueRules[];
  readonly #names: NameRules;
  readonly #keys: KeyRules;
  readonly #oracles: readonly Oracle[];
  /** By value. */
  readonly #calls = new Map<string, Call>();
  /** The committed outbox records that have yet to arrive. */
  readonly #owed = new Set<JobRequest>();
  /** The names that a request has tried to drop, by queue. It may arrive at any time. */
  readonly #canceled = new Set<string>();
  #events = 0;

  constructor(world: StoryWorld, queues: readonly QueueRules[]) {
    this.#world = world;
    this.#queues = queues;
    this.#names = new NameRules(world);
    this.#keys = new KeyRules(world, this.jobs);
    this.priorities = new PriorityOrder(world, this.jobs);
    this.contents = new Contents(world);
    this.#oracles = [new DueTimes(world), new Budgets(world), this.#keys, this.priorities];
  }

  /** To be called before the job is sent. */
  requested(call: Pick<Call, 'request' | 'replaces' | 'isPrepared' | 'isNameKey'>): void {
    this.#calls.set(call.request.value, { ...call, beganMs: this.#world.nowMs(), beganAt: ++this.#events });
  }

  answered({ value }: JobRequest, answer: Enqueued): void {
    const job = this.jobs.find(({ partition, offset }) => answer.id.endsWith(`-${partition}-${offset}`));
    this.#names.answered(this.#calls.get(value)!, answer, job);
  }

  committed(request: JobRequest): void {
    if (!this.jobs.some((job) => job.request === request)) this.#owed.add(request);
  }

  canceling(queue: string, request: JobRequest): void {
    this.#canceled.add(`${queue} ${slotOf({ request })}`);
  }

  appended({ value, partition, offset, dueMs, replaces }: Appended, logMs: number): void {
    const call = this.#calls.get(value);
    const runs: Run[] = [];
    if (call === undefined) throw new Error(`nobody has sent the record at ${partition}/${offset}`);
    const { areClocksTrue, nowMs } = this.#world;
    const isLate = call.isPrepared && (!areClocksTrue() || nowMs() >= call.beganMs + SKEW_MS);
    const job: Job = {
      ...call,
      ...(isLate && replaces === false && { replaces }),
      partition,
      offset,
      appended: this.#momentAt(logMs),
      runs,
    };
    const first = this.jobs.find(({ request }) => request === call.request);
    if (first !== undefined) this.#world.report('doubled-job', `${shown(first)} is appended again at ${offset}`);
    const waiting = { state: 'waiting', grant: 0, dueMs: 0, changedMs: this.#world.nowMs() } as const;
    runs.push(...this.#queues.map((queue) => ({ ...waiting, job, queue, attempts: new Map() })));
    this.jobs.push(job);
    this.#owed.delete(call.request);
    if (call.request.name === undefined) job.verdict = 'accepted';
    for (const oracle of this.#oracles) oracle.appended?.(job, dueMs);
  }

  /** To be called before the moves of the same command. See NameRules.admitted(). */
  admitted(partition: number, before: number, isKept: (job: Job) => boolean, logMs: number): void {
    const jobs = this.jobs.filter((job) => job.partition === partition && job.offset < before && !job.verdict);
    this.#names.admitted(jobs, isKept, this.#momentAt(logMs));
  }

  /** The moves of one command. @param worker The worker to which it leases jobs. */
  moved(moves: readonly Move[], logMs: number, worker = ''): void {
    for (const move of moves) this.#move(move, this.#momentAt(logMs));
    const leased = moves.filter(({ kind }) => kind === 'leased').map(({ run }) => run);
    if (leased.length > 0) this.priorities.leased(worker, leased);
  }

  started(start: Start): void {
    for (const oracle of this.#oracles) oracle.started?.(start);
  }

  runAt(queue: string, partition: number, offset: number): Run {
    const job = this.jobs.find((each) => each.partition === partition && each.offset === offset)!;
    return job.runs.find((run) => run.queue.name === queue)!;
  }

  get unfinished(): readonly Run[] {
    return this.jobs.flatMap(({ runs }) => runs.filter(isUnfinished));
  }

  /** The jobs that are due, and those of their keys that they wait for. */
  dueOrBlocking(): readonly Run[] {
    const due = this.unfinished.filter(({ dueMs }) => dueMs <= this.#world.nowMs());
    return [...new Set([...due.flatMap((run) => this.#keys.blockersOf(run)), ...due])];
  }

  /** Describes a job that has yet to arrive, or to end although nothing holds it back. */
  overdue(): string | undefined {
    const [owed] = this.#owed;
    if (owed !== undefined) return `the committed job ${owed.value.slice(0, 12)} has not arrived`;
    const isOverdue = (run: Run): boolean =>
      run.job.verdict !== 'accepted' || (run.dueMs <= this.#world.nowMs() && this.#keys.blockersOf(run).length === 0);
    const run = this.unfinished.find(isOverdue);
    return run && `${shown(run)} is ${run.job.verdict ?? 'not admitted'} and still ${run.state}`;
  }

  #move({ run, kind, grant = run.grant, dueMs = 0 }: Move, now: Moment): void {
    const { report, nowMs } = this.#world;
    const { verdict = 'not admitted' } = run.job;
    Object.assign(run, { previous: run.state, state: STATES[kind] ?? 'waiting', grant, dueMs, changedMs: nowMs() });
    if (!isUnfinished(run)) run.decided ??= now;
    if (run.state === 'settled') run.settled = now;
    if (kind === 'leased' && verdict !== 'accepted') report('doubled-job', `${shown(run)} is ${verdict}, and leased`);
    const isExcused =
      verdict === 'duplicate' || verdict === 'replaced' || this.#canceled.has(`${run.queue.name} ${slotOf(run.job)}`);
    if (kind === 'removed' && !isExcused) report('lost-job', `${shown(run)} is removed`);
    for (const oracle of this.#oracles) oracle.moved?.(run, kind);
  }

  #momentAt(logMs: number): Moment {
    return { event: ++this.#events, logMs };
  }
}
