/**
 * One process's part in a schedule: it wakes up when a run is due, records that the run has begun, attempts it, and
 * records the outcome (state.ts). If the process dies in between, the run stays begun and another process attempts it.
 * Handlers run under a lock. Records need none, because the partition removes duplicates (scheduled-record.ts).
 */
import type { TimerHandle } from '../../base/env.ts';
import { LogError, shown } from '../../protocol/index.ts';
import { onAbort } from '../connection/on-abort.ts';
import { asLogError } from '../connection/requests.ts';
import { acquireLock, type Lock, type LockHost } from '../lock.ts';
import type { SenderHost } from '../producer/partition-sender.ts';
import type { StreamHost } from '../stream/stream.ts';
import { withoutTrace } from '../trace.ts';
import { appendOnce, encodeScheduled, isMisplaced, type ScheduledRecord, targetOf } from './scheduled-record.ts';
import { begun, charged, done, isSettled, nextStep, type ScheduleState, type Step, settledUntil } from './state.ts';
import type { ScheduleStore, Stored } from './store.ts';
import { runAfter } from './times.ts';

export interface ScheduledRun {
  /** When the run was due, in ms since the epoch. */
  readonly dueMs: number;
  /** Grows with each run and each attempt: a storage that keeps the highest one can refuse late writes. */
  readonly token: number;
  /** Aborted when another process may take over the run, after `timeoutMs`, and when the client closes. */
  readonly signal: AbortSignal;
}

export type ScheduleHandler = (run: ScheduledRun) => unknown;

export type RunnerHost = StreamHost & SenderHost & LockHost;

export interface Task {
  readonly name: string;
  readonly run: ScheduledRecord | ScheduleHandler;
  readonly timeoutMs: number | undefined;
}

/** 'retry': the run has failed and is still unsettled. */
type Outcome = 'continue' | 'retry';

/** The longest sleep, because another process may change the times. */
const POLL_MS = 60_000;
const RETRY_MS_MIN = 1_000;
const RETRY_MS_MAX = 60_000;
/** A handler without a time limit is reported when it holds up the next run and has run for this long. */
const OVERRUN_MS_MIN = 600_000;
const FAILURE_CHARS_MAX = 500;

export function lockNameOf(schedule: string): string {
  return `${schedule}.schedule`;
}

export class Runner {
  readonly #host: RunnerHost;
  readonly #store: ScheduleStore;
  readonly #task: Task;
  readonly #joinedMs: number;
  /** Aborted while this runner begins no runs. */
  #paused = new AbortController();
  readonly #aborted = new AbortController();
  #timer: TimerHandle | undefined;
  #retryMs = RETRY_MS_MIN;
  #work: Promise<void> = Promise.resolve();

  constructor(host: RunnerHost, store: ScheduleStore, task: Task) {
    this.#host = host;
    this.#store = store;
    this.#task = task;
    this.#joinedMs = this.#nowMs;
    this.#paused.abort();
  }

  resume(): void {
    if (!this.#paused.signal.aborted) return;
    this.#paused = new AbortController();
    this.#wakeIn(0);
  }

  /** Begins no more runs. Resolves when the current attempt has ended. */
  pause(): Promise<void> {
    this.#paused.abort();
    this.#timer?.cancel();
    return this.#work;
  }

  /** Aborts the signal of the current attempt. */
  abort(): void {
    this.#aborted.abort();
  }

  get #nowMs(): number {
    return this.#host.platform.clock.nowMs();
  }

  #after(delayMs: number, fn: () => Promise<void>): TimerHandle {
    const { timers, wallTimers = timers } = this.#host.platform;
    return wallTimers.after(delayMs, fn);
  }

  #wakeIn(delayMs: number): void {
    if (this.#paused.signal.aborted) return;
    this.#timer?.cancel();
    this.#timer = this.#after(Math.max(1, Math.min(delayMs, POLL_MS)), () => {
      this.#work = this.#work.then(() => withoutTrace(() => this.#wake()));
      return this.#work;
    });
  }

  async #wake(): Promise<void> {
    try {
      if ((await this.#runDue()) === 'continue') return;
    } catch (error) {
      if (!this.#paused.signal.aborted) this.#report(asLogError(error));
    }
    this.#wakeIn(this.#retryMs);
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS_MAX);
  }

  /** Settles the runs that are due, and sets the timer for the next one. A deleted schedule gets no timer. */
  async #runDue(): Promise<Outcome> {
    const { run } = this.#task;
    for (;;) {
      const known = await this.#store.read();
      if (known === undefined || this.#paused.signal.aborted) return 'continue';
      const step = nextStep(known.state, this.#nowMs, this.#joinedMs);
      if (step.kind === 'wait') {
        this.#retryMs = RETRY_MS_MIN;
        this.#wakeIn(step.dueMs - this.#nowMs);
        return 'continue';
      }
      const outcome =
        typeof run === 'function'
          ? await this.#withLock(run)
          : await this.#take(step, known, () => this.#append(run, known, step.dueMs));
      if (outcome === 'retry') return outcome;
    }
  }

  async #take({ kind, dueMs }: Step, known: Stored, attempt: () => Promise<Outcome>): Promise<Outcome> {
    if (kind === 'run') return await attempt();
    if (kind === 'skip') await this.#store.write(known, settledUntil(known.state, dueMs));
    return 'continue';
  }

  async #append(given: ScheduledRecord, known: Stored, dueMs: number): Promise<Outcome> {
    let current = known;
    try {
      const batch = encodeScheduled(this.#host, given);
      const topic = await this.#host.directory.refresh(given.topic);
      const { clusterId } = this.#host.pool;
      const target = targetOf(known.state.target, { dueMs, clusterId }, topic, given.key ?? this.#task.name);
      const stored = await this.#store.write(known, { ...begun(known.state, dueMs), target });
      if (stored === undefined) return 'continue';
      current = stored;
      await appendOnce(this.#host, batch, stored.state.id, target);
    } catch (caught) {
      const error = asLogError(caught);
      // Only the version whose target was refused may be replaced.
      if (isMisplaced(error)) await this.#store.write(current, { ...current.state, target: undefined });
      return await this.#fail(current, dueMs, error);
    }
    return await this.#finish(current, dueMs);
  }

  async #withLock(handler: ScheduleHandler): Promise<Outcome> {
    // pause() ends the wait for the lock, but not a handler that has it.
    const wait = new AbortController();
    const endWait = onAbort(this.#paused.signal, () => wait.abort());
    const lock = await acquireLock(this.#host, lockNameOf(this.#task.name), { signal: wait.signal }).finally(endWait);
    try {
      const known = await this.#store.read();
      if (known === undefined || this.#paused.signal.aborted) return 'continue';
      const step = nextStep(known.state, this.#nowMs, this.#joinedMs);
      return await this.#take(step, known, () => this.#call(handler, lock, known, step.dueMs));
    } finally {
      await lock.release();
    }
  }

  async #call(handler: ScheduleHandler, lock: Lock, known: Stored, dueMs: number): Promise<Outcome> {
    const stored = await this.#store.write(known, begun(known.state, dueMs));
    const interrupted = AbortSignal.any([this.#aborted.signal, lock.signal]);
    if (stored === undefined || interrupted.aborted) return 'continue';
    const timeout = new AbortController();
    // On Node.js 24, AbortSignal.any() without a listener may report a later reason than the first.
    const attempt = new AbortController();
    for (const source of [interrupted, timeout.signal]) onAbort(source, () => attempt.abort(source.reason));
    const { signal } = attempt;
    const timer = this.#watch(stored, dueMs, timeout);
    try {
      // After the timeout the handler is not awaited: it may never return.
      await new Promise((resolve, reject) => {
        onAbort(timeout.signal, () => reject(timeout.signal.reason));
        (async () => await handler({ dueMs, token: lock.token, signal }))().then(resolve, reject);
      }).finally(() => timer.cancel());
    } catch (cause) {
      const error = timeout.signal.aborted ? asLogError(cause) : new LogError('ABORTED', messageOf(cause), { cause });
      // An attempt that was interrupted says nothing about the run.
      return await this.#fail(stored, dueMs, error, !interrupted.aborted);
    }
    return await this.#finish(stored, dueMs);
  }

  /** Enforces `timeoutMs`. A handler without one may take any time, so it is only reported. */
  #watch(known: Stored, dueMs: number, timeout: AbortController): TimerHandle {
    const { timeoutMs } = this.#task;
    if (timeoutMs !== undefined) {
      return this.#after(timeoutMs, async () => {
        timeout.abort(new LogError('TIMEOUT', `The handler took longer than ${timeoutMs} ms.`));
        await this.#work;
      });
    }
    const nowMs = this.#nowMs;
    return this.#after(Math.max(OVERRUN_MS_MIN, runAfter(known.state, nowMs) - nowMs), async () => {
      const what = `The handler has been running since ${new Date(nowMs).toISOString()} and holds up later runs.`;
      const error = new LogError('TIMEOUT', `${what} Set timeoutMs to limit it.`);
      await this.#fail(known, dueMs, error).catch((caught) => this.#report(asLogError(caught)));
    });
  }

  async #finish(known: Stored, dueMs: number): Promise<Outcome> {
    await this.#updateRun(known, dueMs, (state) => done(state, dueMs));
    return 'continue';
  }

  /** @param isCharged The failure counts toward abandoning the run. */
  async #fail(known: Stored, dueMs: number, error: LogError, isCharged = false): Promise<Outcome> {
    this.#report(error);
    const stored = await this.#updateRun(known, dueMs, (state) => {
      const failed = { ...begun(state, dueMs), failure: error.message.slice(0, FAILURE_CHARS_MAX) };
      return isCharged ? charged(failed, dueMs, this.#nowMs) : failed;
    });
    return stored === undefined || isSettled(stored.state, dueMs) ? 'continue' : 'retry';
  }

  /** Changes the latest state, unless another process has settled the run. */
  #updateRun(
    known: Stored,
    dueMs: number,
    change: (state: ScheduleState) => ScheduleState,
  ): Promise<Stored | undefined> {
    return this.#store.update(known, (state) => (isSettled(state, dueMs) ? state : change(state)));
  }

  #report(error: LogError): void {
    if (this.#aborted.signal.aborted) return;
    this.#host.failures.report({ kind: 'schedule-failed', schedule: this.#task.name, error });
  }
}

function messageOf(thrown: unknown): string {
  const message: unknown = (thrown as Error | null | undefined)?.message ?? thrown;
  return (typeof message === 'string' ? message : shown(message)).slice(0, FAILURE_CHARS_MAX);
}
