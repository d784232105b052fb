/**
 * One attempt of a job that uses steps or answers. It tracks the calls that have begun, so that the job stays with its
 * worker until they have ended, and it decides how the attempt ends.
 */
import { LogError, type WaitEvent, waitingReasonOf } from '../../protocol/index.ts';
import type { Failures } from '../failures.ts';
import { type Races, WaitGroup } from './races.ts';
import type { WaitResult } from './waits.ts';

export type Outcome =
  | { readonly kind: 'done'; readonly result: unknown }
  | { readonly kind: 'failed'; readonly error: unknown }
  | Waiting;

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

/** How deep a thrown value is searched for the error of a waitFor(). */
const CAUSES_MAX = 8;
const WAIT_RULES =
  'Do not catch the error of a wait. Pass waits directly to Promise.race(), not through async functions or steps. For ' +
  'several answers and a deadline, use Promise.all() of waits with timeoutMs.';

export class Attempt {
  readonly #failures: Pick<Failures, 'warn'>;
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
  #hasRefusedStep = false;

  constructor(failures: Pick<Failures, 'warn'>) {
    this.#failures = failures;
  }

  /** The group of a wait that begins now. */
  currentGroup(): WaitGroup {
    if (this.#group?.hasYielded !== false) this.#group = new WaitGroup();
    return this.#group;
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /** Whether the job cannot continue without an answer, even if the handler catches the error that says so. */
  get isBlocked(): boolean {
    return this.#openMisses.length > 0;
  }

  /** A miss does not count if an alternative in the same Promise.any() or Promise.race() has an answer. */
  get #openMisses(): readonly Miss[] {
    const isWon = (race: unknown): boolean => this.#answered.some(({ races }) => races.has(race));
    return this.#misses.filter(({ races, group }) => ![...races].some(isWon) && !group.hasLostNestedRace(races));
  }

  isMiss(error: unknown): boolean {
    return this.#misses.some((miss) => miss.error === error);
  }

  async step<T>(run: () => Promise<T>): Promise<T> {
    const refusal = this.#openMisses[0]?.error ?? this.#closed;
    this.#hasRefusedStep ||= refusal !== undefined;
    if (refusal !== undefined) throw refusal;
    this.#answered.at(-1)?.group.markProgress();
    const watched = run().catch((error: unknown) => {
      this.#stepFailed(error);
      throw error;
    });
    return await tracked(this.#running, watched);
  }

  waitFor(wait: Wait, lookUp: () => Promise<WaitResult>): Promise<unknown> {
    if (this.#closed !== undefined) return Promise.reject(this.#closed);
    this.#answered.at(-1)?.group.markProgress();
    return tracked(this.#running, this.#answer(wait, lookUp()));
  }

  /** Refuses further calls. Resolves when those that have begun have ended. */
  async close(): Promise<void> {
    this.#closed ??= new LogError('NOT_HELD', 'This attempt of the job is over.');
    await Promise.allSettled(this.#running);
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
    const hasContinued = this.#hasRefusedStep || !thrown.some((error) => this.isMiss(error));
    const isLoserThrown = this.#misses.some(
      (miss) => thrown.includes(miss.error) && miss.group.hasLostNestedRace(miss.races),
    );
    if (isLoserThrown || hasContinued) {
      const reason = reasonOf(needsAll ? this.#misses : open);
      this.#failures.warn(`A job still ${reason}, although its handler went on. ${WAIT_RULES}`);
    }
    return () => {
      const misses = needsAll ? this.#misses : [...open, ...this.#openMisses];
      // The step that failed may be the one that asks for the answer.
      return this.#hiddenFailure ?? waitingFor(misses);
    };
  }

  async #answer(wait: Wait, lookup: Promise<WaitResult>): Promise<unknown> {
    const earlierErrors = this.#stepErrors.length;
    const answer = await tracked(this.#lookups, lookup);
    if (answer.isOver) {
      this.#answered.push(wait);
      wait.group.markOver(wait.races);
      return answer.value;
    }
    // Answers come before misses, so that Promise.race() does not depend on which read is faster.
    await Promise.allSettled(this.#lookups);
    const error = new LogError('NOT_HELD', `The job ${reasonOf([wait])}: this attempt is over.`);
    this.#misses.push({ ...wait, dueMs: answer.dueMs, error });
    wait.group.markThrown();
    // The outcome must not depend on whether a step fails just before the lookup ends or just after.
    if (this.isBlocked && this.#stepErrors.length > earlierErrors) {
      this.#hiddenFailure ??= { kind: 'failed', error: this.#stepErrors[earlierErrors] };
    }
    throw error;
  }

  #stepFailed(error: unknown): void {
    const isOwn = (cause: unknown): boolean => this.isMiss(cause) || (cause !== undefined && cause === this.#closed);
    if (causesOf(error).some(isOwn)) return;
    this.#stepErrors.push(error);
    if (this.isBlocked || this.#closed !== undefined) this.#hiddenFailure ??= { kind: 'failed', error };
  }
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
