/**
 * One attempt of a job that uses steps or answers. It tracks the calls that have begun, so that the job stays with its
 * worker until they have ended, and it decides how the attempt ends.
 *
 * An unfinished wait throws, and from then on blocks the job. If another wait of its group is over, it may have lost a
 * race that cannot be seen from here. So its error is withheld while the handler makes progress. A handler that ends
 * meanwhile has not needed the wait, and cannot have swallowed its error.
 *
 * A handler that goes on long after the error was thrown has either caught it, or was busy outside of steps. Both look
 * the same, so the job waits, but wakes at once for an attempt that withholds the error for longer. A busy handler
 * finishes in that attempt. One that catches the error does so again, and keeps waiting.
 */
import type { TimerHandle } from '../../base/env.ts';
import { LogError, type WaitEvent, waitingReasonOf } from '../../protocol/index.ts';
import type { Platform } from '../connection/platform.ts';
import { type Races, WaitGroup } from './races.ts';
import type { JobSteps } from './steps.ts';
import type { WaitResult } from './waits.ts';

export type Outcome = { readonly kind: 'done' } | { readonly kind: 'failed'; readonly error: unknown } | Waiting;

export interface Waiting {
  readonly kind: 'waiting';
  /** What the job waits for, as lists of jobs show it. */
  readonly reason: string;
  /** The earliest deadline, in ms since the epoch, or Infinity. */
  readonly dueMs: number;
}

/** How a handler has ended: it returned, or it threw. */
export type HandlerEnd = Exclude<Outcome, { kind: 'waiting' }>;

/** A call of waitFor() or sleep(). */
export interface Wait extends Pick<WaitEvent, 'kind' | 'name'> {
  readonly races: Races;
  readonly group: WaitGroup;
}

/** A waitFor() that found no answer, or a sleep() that is not over. */
interface Miss extends Wait {
  readonly dueMs: number | undefined;
  readonly error: LogError;
}

/** A miss whose error has not been thrown yet. */
interface Withheld {
  readonly miss: Miss;
  /** How many steps had failed when the wait began. */
  readonly earlierErrors: number;
  release(): void;
}

type AttemptEnv = Pick<Platform, 'clock' | 'timers' | 'warn'>;
type StallStore = Pick<JobSteps, 'stallMs' | 'storeStall'>;

/** At first, a handler that runs no step or wait for this long is taken to await a withheld miss. */
const STALL_MS = 1_000;
/** The factor by which a raised limit exceeds the time that the handler has needed. */
const STALL_MARGIN = 4;
/** A handler that reacts to an error within this many microtasks has awaited it. */
const REACTION_MICROTASKS = 100;
/** How deep a thrown value is searched for the error of a waitFor(). */
const CAUSES_MAX = 8;

export class Attempt {
  readonly #env: AttemptEnv;
  readonly #store: StallStore;
  readonly #endsMs: number | undefined;
  /** Calls of step(), waitFor() and sleep() that have not ended. */
  readonly #running = new Set<Promise<unknown>>();
  readonly #lookups = new Set<Promise<unknown>>();
  readonly #misses: Miss[] = [];
  readonly #answered: Wait[] = [];
  readonly #stepErrors: unknown[] = [];
  /** The first step that failed during or after a waitFor() that missed. The handler may never see its error. */
  #hiddenFailure: HandlerEnd | undefined;
  /** The error for new calls, once the attempt accepts none. */
  #closed: LogError | undefined;
  #group: WaitGroup | undefined;
  /** The calls that may be awaiting a group: they ran when its first wait was over, or when another one was awaited. */
  readonly #enclosing = new Map<WaitGroup, Set<unknown>>();
  readonly #withheld = new Set<Withheld>();
  #stallTimer: TimerHandle | undefined;
  /** When withheld misses began to block the job. */
  #releasedMs: number | undefined;
  /** How long after that the handler went on without them. */
  #overrunMs: number | undefined;
  #wakesAtOnce = false;

  /** @param endsMs When the handler times out. Undefined in a loop over jobs(), where nothing is withheld. */
  constructor(env: AttemptEnv, store: StallStore, endsMs: number | undefined) {
    this.#store = store;
    this.#env = env;
    this.#endsMs = endsMs;
  }

  /** The group of a wait that begins now. */
  currentGroup(): WaitGroup {
    if (this.#group !== undefined) return this.#group;
    const group: WaitGroup = new WaitGroup(() => this.#onAwaited(group));
    this.#group = group;
    void Promise.resolve().then(() => {
      this.#group = undefined;
    });
    return this.#group;
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /** Whether the job cannot continue without an answer, even if the handler catches the error that says so. */
  get isBlocked(): boolean {
    return this.#openMisses.length > 0;
  }

  get #openMisses(): readonly Miss[] {
    return this.#misses.filter((miss) => this.#isOpen(miss));
  }

  /** A miss does not count if an alternative in the same Promise.any() or Promise.race() has an answer. */
  #isOpen({ races }: Miss): boolean {
    const isWon = (race: unknown): boolean => this.#answered.some((wait) => wait.races.has(race));
    return ![...races].some(isWon);
  }

  isMiss(error: unknown): boolean {
    return this.#misses.some((miss) => miss.error === error);
  }

  async step<T>(run: () => Promise<T>): Promise<T> {
    this.#noteOverrun();
    const refusal = this.#openMisses[0]?.error ?? this.#closed;
    if (refusal !== undefined) throw refusal;
    const watched = run().catch((error: unknown) => {
      this.#stepFailed(error);
      throw error;
    });
    return await this.#track(watched);
  }

  waitFor(wait: Wait, lookUp: () => Promise<WaitResult>): Promise<unknown> {
    if (this.#closed !== undefined) return Promise.reject(this.#closed);
    return this.#track(this.#answer(wait, lookUp())).then(({ result }) => result);
  }

  /** Refuses further calls. Resolves when those that have begun have ended. */
  async close(): Promise<void> {
    this.#closed ??= new LogError('NOT_HELD', 'This attempt of the job is over.');
    this.#stallTimer?.cancel();
    // If the job waits, these answers and deadlines wake it too, because their race may be undecided.
    for (const withheld of this.#withheld) this.#release(withheld);
    await Promise.allSettled(this.#running);
  }

  /** Like close(), for a handler that is out of time. Resolves once a step that awaits a withheld miss has ended. */
  async timeOut(): Promise<void> {
    const hasWithheld = this.#withheld.size > 0;
    void this.close();
    if (hasWithheld) await handlerReaction();
  }

  /**
   * Must be called as soon as the handler ends.
   * @returns a function that gives the outcome once the running calls have ended.
   */
  outcomeAfter(end: HandlerEnd): () => Outcome {
    const thrown = end.kind === 'failed' ? causesOf(end.error) : [];
    if (thrown.some((error) => this.#stepErrors.includes(error))) return () => end;
    // A handler that throws a miss needs that answer, even if an alternative has one.
    const open = this.#openMisses;
    const needsAll = this.#misses.some((miss) => thrown.includes(miss.error) && !open.includes(miss));
    if (!needsAll && open.length === 0) return () => end;
    if (!thrown.some((error) => this.isMiss(error))) this.#noteOverrun();
    if (this.#overrunMs !== undefined && this.#closed === undefined) {
      void tracked(this.#running, this.#raiseStallLimit(STALL_MS + this.#overrunMs));
    }
    return () => {
      const misses = needsAll ? this.#misses : [...open, ...this.#openMisses];
      // The step that failed may be the one that asks for the answer.
      return this.#hiddenFailure ?? { ...waitingFor(misses), ...(this.#wakesAtOnce && { dueMs: 0 }) };
    };
  }

  #noteOverrun(): void {
    if (this.#releasedMs !== undefined) this.#overrunMs ??= this.#env.clock.monotonicMs() - this.#releasedMs;
  }

  /** The limit at least doubles, so a handler that catches the error soon stops raising it. */
  async #raiseStallLimit(neededMs: number): Promise<void> {
    const stallMs = Math.ceil(STALL_MARGIN * neededMs);
    let remedy = 'Do not catch the error of a wait. After a nested Promise.race(), move slow work into a step.';
    try {
      if (stallMs >= 2 * this.#stallMs) {
        await this.#store.storeStall(stallMs);
        this.#wakesAtOnce = true;
        return;
      }
    } catch (error) {
      remedy += ` The steps of the job cannot be written: ${String(error)}`;
    }
    this.#env.warn(`logdrive: A job still ${reasonOf(this.#misses)}, although its handler went on. ${remedy}`);
  }

  get #stallMs(): number {
    return this.#store.stallMs ?? STALL_MS;
  }

  /** @returns the answer, or the promise of a withheld miss, which no longer counts as running. */
  async #answer(wait: Wait, lookup: Promise<WaitResult>): Promise<{ readonly result: unknown }> {
    const { group, races } = wait;
    const earlierErrors = this.#stepErrors.length;
    const answer = await tracked(this.#lookups, lookup);
    if (answer.isOver) {
      this.#answered.push(wait);
      group.markOver(races);
      if (!this.#enclosing.has(group)) this.#enclosing.set(group, new Set(this.#running));
      return { result: answer.value };
    }
    // Answers come before misses, so that Promise.race() does not depend on which read is faster.
    await Promise.allSettled(this.#lookups);
    const error = new LogError('NOT_HELD', `The job ${reasonOf([wait])}: this attempt is over.`);
    const miss = { ...wait, dueMs: answer.dueMs, error };
    if (this.#endsMs !== undefined && this.#closed === undefined && group.mayContinue && this.#isOpen(miss)) {
      const result = new Promise((_, reject) =>
        this.#withheld.add({ miss, earlierErrors, release: () => reject(error) }),
      );
      return { result };
    }
    this.#misses.push(miss);
    this.#keepFailureSince(earlierErrors);
    throw error;
  }

  /** The outcome must not depend on whether a step fails just before a wait throws or just after. */
  #keepFailureSince(earlierErrors: number): void {
    if (this.#stepErrors.length > earlierErrors && this.isBlocked) {
      this.#hiddenFailure ??= { kind: 'failed', error: this.#stepErrors[earlierErrors] };
    }
  }

  #track<T>(call: Promise<T>): Promise<T> {
    const restartTimer = (): void => this.#restartStallTimer();
    tracked(this.#running, call).then(restartTimer, restartTimer);
    return call;
  }

  #onAwaited(group: WaitGroup): void {
    const enclosing = this.#enclosing.get(group);
    if (enclosing === undefined) return;
    const { size } = enclosing;
    for (const call of this.#running) enclosing.add(call);
    if (enclosing.size > size) this.#restartStallTimer();
  }

  #restartStallTimer(): void {
    this.#stallTimer?.cancel();
    if (this.#withheld.size === 0) return;
    const { clock, timers } = this.#env;
    // The job must begin to wait before its handler times out.
    const stallMs = Math.min(this.#stallMs, Math.max(0, this.#endsMs! - clock.monotonicMs()) / 2);
    this.#stallTimer = timers.after(stallMs, () => void this.#releaseStalled());
  }

  async #releaseStalled(): Promise<void> {
    const running = [...this.#running];
    const stalled = [...this.#withheld].filter(({ miss }) =>
      running.every((call) => this.#enclosing.get(miss.group)!.has(call)),
    );
    for (const withheld of stalled) {
      this.#release(withheld);
      this.#keepFailureSince(withheld.earlierErrors);
    }
    if (stalled.length === 0) return;
    await handlerReaction();
    this.#releasedMs ??= this.#env.clock.monotonicMs();
  }

  #release(withheld: Withheld): void {
    this.#withheld.delete(withheld);
    this.#misses.push(withheld.miss);
    withheld.release();
  }

  #stepFailed(error: unknown): void {
    const isOwn = (cause: unknown): boolean => this.isMiss(cause) || (cause !== undefined && cause === this.#closed);
    if (causesOf(error).some(isOwn)) return;
    this.#stepErrors.push(error);
    if (this.isBlocked || this.#closed !== undefined) this.#hiddenFailure ??= { kind: 'failed', error };
  }
}

/** Lets a handler react to an error. The next event-loop tick would be too late: its other work may end before it. */
async function handlerReaction(): Promise<void> {
  for (let left = REACTION_MICROTASKS; left > 0; left -= 1) await Promise.resolve();
}

function waitingFor(misses: readonly Miss[]): Waiting {
  const dueMs = misses.reduce((first, miss) => Math.min(first, miss.dueMs ?? first), Number.POSITIVE_INFINITY);
  return { kind: 'waiting', reason: reasonOf(misses), dueMs };
}

/** Nodes take each quoted name after "waits for" as that of an answer, so sleeps are named only if there is none. */
function reasonOf(waits: readonly Wait[]): string {
  const names = waits.filter(({ kind }) => kind === 'wait').map(({ name }) => name);
  return names.length > 0 ? waitingReasonOf([...new Set(names)].sort()) : `sleeps in ${JSON.stringify(waits[0]!.name)}`;
}

/** Keeps the promise in the set until it settles. */
function tracked<T>(set: Set<Promise<unknown>>, promise: Promise<T>): Promise<T> {
  const remove = (): void => void set.delete(promise);
  set.add(promise);
  promise.then(remove, remove);
  return promise;
}

/** A thrown value, with what it wraps as `cause` or in the `errors` of an AggregateError. */
function causesOf(thrown: unknown, depth = CAUSES_MAX): readonly unknown[] {
  if (typeof thrown !== 'object' || thrown === null || depth === 0) return [thrown];
  try {
    const { cause, errors } = thrown as { readonly cause?: unknown; readonly errors?: unknown };
    const wrapped: readonly unknown[] = Array.isArray(errors) ? errors : cause === undefined ? [] : [cause];
    return [thrown, ...wrapped.flatMap((each) => causesOf(each, depth - 1))];
  } catch {
    // A revoked Proxy, or a getter that throws, hides what it wraps.
    return [thrown];
  }
}
