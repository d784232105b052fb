/**
 * Keeps the story of the jobs of one topic, and tells it to each oracle. It checks itself that no job is lost or
 * doubled: a request has at most one record, which each queue completes or rejects unless it was replaced or canceled.
 */
import type { Enqueued } from '../../../src/client/topic/enqueue.ts';
import { Budgets } from './budgets.ts';
import { Contents } from './contents.ts';
import { DueTimes } from './due-times.ts';
import { KeyRules } from './key-rules.ts';
import { type Admission, NameRules, slotOf } from './name-rules.ts';
import { PriorityOrder } from './priority-order.ts';
import { SizeLimit } from './size-limit.ts';
import {
  type Call,
  isUnfinished,
  type Job,
  type JobRequest,
  type Moment,
  type MoveKind,
  type Oracle,
  predecessorsOf,
  type QueueRules,
  type Run,
  type Start,
  type StoryWorld,
  shown,
  type TopicLimits,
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
  /** Whether the record has a valid options header. */
  readonly hasOptions: boolean;
}

/** An outbox does not replace a job that was asked for more than this long after its own. */
const SKEW_MS = 1_000;

const STATES: Partial<Record<MoveKind, Run['state']>> = {
  leased: 'leased',
  rejected: 'rejected',
  left: 'settled',
  completed: 'settled',
  removed: 'settled',
  trimmed: 'settled',
};

export class OptionsOracle {
  /** In the order of their commits. */
  readonly jobs: Job[] = [];
  readonly priorities: PriorityOrder;
  readonly contents: Contents;
  readonly names: NameRules;
  readonly sizeLimit: SizeLimit;
  readonly #world: StoryWorld;
  /** The open queues of each partition. */
  readonly #queues = new Map<number, readonly QueueRules[]>();
  /** The partitions that have a record with options. */
  readonly #withOptions = new Set<number>();
  readonly #keys: KeyRules;
  readonly #oracles: readonly Oracle[];
  /** By value. */
  readonly #calls = new Map<string, Call>();
  /** The committed outbox records that have yet to arrive. */
  readonly #owed = new Set<JobRequest>();
  /** The names that a request has tried to drop, by queue. It may arrive at any time. */
  readonly #canceled = new Set<string>();
  #events = 0;

  constructor(world: StoryWorld, limits: TopicLimits) {
    this.#world = world;
    this.names = new NameRules(world, this.jobs, limits.names);
    this.sizeLimit = new SizeLimit(world, this.jobs, limits.maxBytes);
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
    this.names.answered(this.#calls.get(value)!, answer, job);
  }

  committed(request: JobRequest): void {
    if (!this.jobs.some((job) => job.request === request)) this.#owed.add(request);
  }

  canceling(queue: string, request: JobRequest): void {
    this.#canceled.add(`${queue} ${slotOf({ request })}`);
  }

  /** To be called when a request for more partitions is sent, and with false if it is refused. */
  growing(mayHaveGrown: boolean): void {
    for (const oracle of [this.#keys, this.priorities]) oracle.mayHaveGrown = mayHaveGrown;
  }

  /** @param isItsJob Whether the queue starts at or before a job. */
  opened(queue: QueueRules, partition: number, isItsJob: (job: Job) => boolean): void {
    const others = this.#queues.get(partition) ?? [];
    this.#queues.set(partition, [...others, queue]);
    for (const job of this.jobs.filter((each) => each.partition === partition && isItsJob(each))) {
      if (job.runs.length > 0) job.revivedAt = ++this.#events;
      job.runs.push({ ...this.#newRun(job, queue, true), isWithdrawn: this.names.isOutdated(job) });
    }
  }

  appended({ value, partition, offset, dueMs, replaces, hasOptions }: Appended, logMs: number): void {
    const call = this.#calls.get(value);
    if (hasOptions) this.#withOptions.add(partition);
    if (call === undefined) throw new Error(`nobody has sent the record at ${partition}/${offset}`);
    const { areClocksTrue, nowMs } = this.#world;
    const isLate = call.isPrepared && (!areClocksTrue() || nowMs() >= call.beganMs + SKEW_MS);
    const job: Job = {
      ...call,
      ...(isLate && replaces === false && { replaces }),
      partition,
      offset,
      appended: this.#momentAt(logMs),
      runs: [],
      isEarly: call.isNameKey && !this.#withOptions.has(partition),
    };
    const first = this.jobs.find(({ request }) => request === call.request);
    if (first !== undefined) this.#world.report('doubled-job', `${shown(first)} is appended again at ${offset}`);
    job.runs.push(...(this.#queues.get(partition) ?? []).map((queue) => this.#newRun(job, queue, false)));
    if (job.isEarly) this.names.appendedEarly(job);
    this.jobs.push(job);
    this.#owed.delete(call.request);
    if (call.request.name === undefined) job.verdict = 'accepted';
    for (const oracle of this.#oracles) oracle.appended?.(job, dueMs);
  }

  /** To be called before the moves of the same command. See NameRules.admitted(). */
  admitted(partition: number, admission: Admission, logMs: number): void {
    const isNew = (job: Job): boolean =>
      job.isEarly ? admission.isScanned(job) : job.offset < admission.before && job.verdict === undefined;
    const jobs = this.jobs.filter((job) => job.partition === partition && isNew(job));
    this.names.admitted(jobs, admission, this.#momentAt(logMs));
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

  /** The jobs that retention does not carry: those that are due, and wait for no postponed job of their key. */
  runnable(): readonly Run[] {
    const nowMs = this.#world.nowMs();
    return this.unfinished.filter((run) => run.dueMs <= nowMs && this.#keys.blockersOf(run).length === 0);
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
    if (kind === 'redriven') this.#revive(run, now);
    const isExcused = verdict === 'duplicate' || run.isWithdrawn === true || this.sizeLimit.isEmptied(run);
    if (kind === 'trimmed' && !isExcused) this.sizeLimit.trimmed(run);
    if (kind === 'trimmed') run.job.isTrimmed = true;
    Object.assign(run, { previous: run.state, state: STATES[kind] ?? 'waiting', grant, dueMs, changedMs: nowMs() });
    if (!isUnfinished(run)) run.decided ??= now;
    if (run.state === 'settled') run.settled = now;
    if (kind === 'leased' && verdict !== 'accepted') report('doubled-job', `${shown(run)} is ${verdict}, and leased`);
    if (kind === 'leased') this.#expectNoPredecessor(run);
    const isCanceled = this.#canceled.has(`${run.queue.name} ${slotOf(run.job)}`);
    if (kind === 'removed' && !isExcused && !isCanceled) report('lost-job', `${shown(run)} is removed`);
    for (const oracle of this.#oracles) oracle.moved?.(run, kind);
  }

  /** Marked records of old data have no row from which a leader could learn their names. */
  #expectNoPredecessor(run: Run): void {
    if (run.job.isNameKey || run.job.revivedAt !== undefined) return;
    const isRunning = ({ state, job }: Run): boolean =>
      state === 'leased' && job.verdict === 'replaced' && !job.isNameKey;
    const running = predecessorsOf(run, this.jobs).find(isRunning);
    if (running !== undefined) this.#world.report('name-overlap', `${shown(run)} is leased beside ${shown(running)}`);
  }

  /** A redriven job runs even if it was replaced, unless a later record of its stream has its name. */
  #revive(run: Run, now: Moment): void {
    const { job } = run;
    this.names.redriving(job, now);
    Object.assign(job, { verdict: 'accepted', revivedAt: now.event });
    const isWithdrawn = this.names.isOutdated(job);
    Object.assign(run, { isRedriven: true, isWithdrawn, decided: undefined, settled: undefined });
  }

  #newRun(job: Job, queue: QueueRules, isLate: boolean): Run {
    const changedMs = this.#world.nowMs();
    return { job, queue, isLate, state: 'waiting', grant: 0, dueMs: 0, changedMs, attempts: new Map() };
  }

  #momentAt(logMs: number): Moment {
    return { event: ++this.#events, logMs };
  }
}
