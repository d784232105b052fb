/**
 * Finds out how a handler combines its waits. A handler that returns normally after a Promise.race() looks the same
 * from outside as one that has swallowed the rejection of a Promise.all(). The difference is in the calls of then():
 * race() and any() pass one resolve function to all their promises, and all() passes only one reject function to all.
 *
 * What becomes of a combined promise is invisible. But arguments are evaluated first, so an all() inside a race is
 * called just before that race, and its async stack trace ends with that of the race. Such a race is decided if its
 * only wait or all its calls of all() are over, or if the handler gets past it before any wait has thrown.
 *
 * Add no further heuristic here. If another case matters, offer an explicit combinator instead.
 */

/** The resolve functions of the combinators that one wait takes part in. It also identifies that wait. */
export type Races = Set<unknown>;

/** The waits that were passed to one combinator. */
type Members = Set<Races>;

interface Race {
  readonly waits: Members;
  /** The calls of all() since the previous race. Once a wait is over, only those that are members of this one. */
  alls: readonly Members[];
  /** Whether the handler has continued after a member was over, and before any wait threw. */
  isPassed: boolean;
}

/** The stack frame of a built-in combinator, in V8, Bun or Safari. */
const COMBINATOR_FRAME = /\b(all|any|race)(?: \((?:<anonymous>|native|unknown)|@\[native code\])/;
/** Enough stack frames to reach the caller of then(). */
const FRAMES = 8;
/** Enough stack frames for a whole chain of async functions. */
const ASYNC_FRAMES = 200;

/** Waits that began together, before the handler yielded. */
export class WaitGroup {
  /** The calls of all() by their reject function, and the races by their resolve function. */
  readonly #alls = new Map<unknown, Members>();
  readonly #races = new Map<unknown, Race>();
  /** The function that each combinator has passed to the then() of its first wait. */
  readonly #resolvers = new Map<Members, unknown>();
  readonly #allsSinceRace: Members[] = [];
  readonly #over: Members = new Set();
  #hasYielded = false;
  #hasThrown = false;

  constructor() {
    void Promise.resolve().then(() => {
      this.#hasYielded = true;
    });
  }

  get hasYielded(): boolean {
    return this.#hasYielded;
  }

  /** Records each combinator that the promise of a wait, or one derived from it by then(), takes part in. */
  watch<T>(promise: Promise<T>, wait: Races): Promise<T> {
    return watchThen(promise, (resolve, reject) => {
      wait.add(resolve);
      if (!this.#hasYielded) this.#membersOf(resolve, reject)?.add(wait);
    });
  }

  #membersOf(resolve: unknown, reject: unknown): Members | undefined {
    const known = this.#races.get(resolve)?.waits ?? this.#alls.get(reject);
    if (known !== undefined) return known;
    const kind = callingCombinator();
    if (kind === undefined) return undefined;
    const waits: Members = new Set();
    this.#resolvers.set(waits, resolve);
    if (kind === 'all') {
      this.#alls.set(reject, waits);
      this.#allsSinceRace.push(waits);
    } else this.#races.set(resolve, { waits, alls: this.#allsSinceRace.splice(0), isPassed: false });
    return waits;
  }

  markOver(wait: Races): void {
    if (this.#over.size === 0) for (const race of this.#races.values()) this.#removeUnrelated(race);
    this.#over.add(wait);
  }

  /** Ends within the microtasks that it queues, and so before the result of any wait reaches a combinator. */
  #removeUnrelated(race: Race): void {
    for (const all of race.alls) {
      let raceTrace: readonly string[] = [];
      traceAwaiters(this.#resolvers.get(race.waits), (trace) => {
        raceTrace = trace;
      });
      traceAwaiters(this.#resolvers.get(all), (trace) => {
        // Without evidence, a race is taken to have an all() only if it has no second wait to race against.
        if (!(leadsInto(trace, raceTrace) ?? race.waits.size === 1))
          race.alls = race.alls.filter((other) => other !== all);
      });
    }
  }

  markThrown(): void {
    this.#hasThrown = true;
  }

  /** Notes that the handler begins another step or wait. */
  markProgress(): void {
    if (this.#hasThrown) return;
    for (const race of this.#races.values()) {
      race.isPassed ||= this.#isAnyOver(race.waits) || race.alls.some((all) => this.#isAllOver(all));
    }
  }

  /** Whether the wait belongs to a decided race that contains an all(). */
  hasLostNestedRace(wait: Races): boolean {
    return [...this.#races.values()].some(({ waits, alls, isPassed }) => {
      if (alls.length === 0 || ![waits, ...alls].some((members) => members.has(wait))) return false;
      // The calls of all() may be nested in each other, so one that is over proves nothing by itself.
      return isPassed || (waits.size === 1 && (this.#isAnyOver(waits) || alls.every((all) => this.#isAllOver(all))));
    });
  }

  #isAnyOver(waits: Members): boolean {
    return [...waits].some((wait) => this.#over.has(wait));
  }

  #isAllOver(waits: Members): boolean {
    return [...waits].every((wait) => this.#over.has(wait));
  }
}

/** Calls `onRace` if the promise, or one derived from it by then(), is passed to Promise.race() or Promise.any(). */
export function watchForRace<T>(promise: Promise<T>, onRace: () => void): Promise<T> {
  return watchThen(promise, () => {
    if ((callingCombinator() ?? 'all') !== 'all') onRace();
  });
}

/** Reports the calls of then() that built-in functions make on the promise, or on one derived from it. */
function watchThen<T>(promise: Promise<T>, onCall: (resolve: unknown, reject: unknown) => void): Promise<T> {
  const then = (onValue?: (value: T) => unknown, onError?: (error: unknown) => unknown): Promise<unknown> => {
    if (isBuiltIn(onValue)) onCall(onValue, onError);
    return watchThen(Promise.prototype.then.call(promise, onValue, onError), onCall);
  };
  // An own `then` property would turn off the fast paths of V8 for all promises of the process.
  return Object.setPrototypeOf(promise, Object.assign(Object.create(Promise.prototype), { then }));
}

/** Only the stack tells a race from an all() if it has a single wait among its members. */
function callingCombinator(): string | undefined {
  return COMBINATOR_FRAME.exec(stackTrace(FRAMES))?.[1];
}

/** Reports the stack of a callback that is chained to a combinator, but never settles it. V8 adds what awaits that. */
function traceAwaiters(resolve: unknown, onTrace: (frames: readonly string[]) => void): void {
  const probe = (): Promise<never> => {
    // An any() appears in the traces of its members, but not in its own.
    onTrace(
      stackTrace(ASYNC_FRAMES)
        .split('\n')
        .filter((frame) => !frame.includes('Promise.any (index')),
    );
    return new Promise(() => undefined);
  };
  void Promise.resolve()
    .then(probe)
    .then(resolve as () => void);
}

/** Compares the traces of an all() and a race. @returns undefined if neither shows anything that awaits it. */
function leadsInto(all: readonly string[], race: readonly string[]): boolean | undefined {
  const own = all.findIndex((frame) => frame.includes('Promise.all (index'));
  if (own < 0) return undefined;
  const [afterAll, afterRace] = [all.slice(own + 1).join('\n'), race.slice(own).join('\n')];
  if (afterRace !== '') return afterAll.endsWith(afterRace);
  return afterAll === '' ? undefined : false;
}

function stackTrace(frames: number): string {
  // The application may have turned stack traces off, or have frozen Error.
  const limit: unknown = Reflect.get(Error, 'stackTraceLimit');
  Reflect.set(Error, 'stackTraceLimit', frames);
  const error = new Error();
  Reflect.set(Error, 'stackTraceLimit', limit);
  return String(error.stack);
}

/**
 * Resolve functions are anonymous and native. A callback that the application passes to several promises is no race.
 */
function isBuiltIn(callback: unknown): boolean {
  return typeof callback === 'function' && callback.name === '' && /\{\s*\[native code\]\s*\}$/.test(String(callback));
}
