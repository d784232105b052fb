/**
 * Finds out how a handler combines its waits. A handler that returns normally after a Promise.race() looks the same
 * from outside as one that has swallowed the rejection of a Promise.all(). The difference is in the calls of then():
 * race() and any() pass one resolve function to all their promises, and all() passes only one reject function to all.
 * What becomes of the combined promise is invisible.
 */

/** The resolve functions of the combinators that one wait takes part in. It also identifies that wait. */
export type Races = Set<unknown>;

interface Combinator {
  readonly waits: Set<Races>;
  readonly resolvers: Set<unknown>;
}

/** Waits that began together, before the handler yielded. */
export class WaitGroup {
  /** The combinators by their reject function. */
  readonly #combinators = new Map<unknown, Combinator>();
  readonly #over = new Set<Races>();
  #mayContinue: boolean | undefined;
  readonly #onAwaited: () => void;

  /** @param onAwaited Called when the handler awaits, or calls then() on, a wait that is not over. */
  constructor(onAwaited: () => void) {
    this.#onAwaited = onAwaited;
  }

  /** Records each combinator that the promise of a wait, or one derived from it by then(), takes part in. */
  watch<T>(promise: Promise<T>, races: Races): Promise<T> {
    const then = (onValue?: (value: T) => unknown, onError?: (error: unknown) => unknown): Promise<unknown> => {
      if (isBuiltIn(onValue)) {
        const { waits = new Set<Races>(), resolvers = new Set() } = this.#combinators.get(onError) ?? {};
        this.#combinators.set(onError, { waits: waits.add(races), resolvers: resolvers.add(onValue) });
        races.add(onValue);
      }
      return this.watch(Promise.prototype.then.call(promise, onValue, onError), races);
    };
    // `await` bypasses then(), but both read the promise's constructor.
    const get = (): PromiseConstructor => {
      if (!this.#over.has(races)) this.#onAwaited();
      return Promise;
    };
    const prototype: object = Object.create(Promise.prototype, { constructor: { get } });
    // An own `then` property would turn off the fast paths of V8 for all promises of the process.
    return Object.setPrototypeOf(promise, Object.assign(prototype, { then }));
  }

  markOver(wait: Races): void {
    this.#over.add(wait);
    this.#mayContinue = undefined;
  }

  /** Whether the handler may get past the group: a wait is over that is not just part of an incomplete all(). */
  get mayContinue(): boolean {
    if (this.#mayContinue !== undefined) return this.#mayContinue;
    const alls = [...this.#combinators.values()].filter(isAll).map(({ waits }) => [...waits]);
    const inAll = new Set(alls.flat());
    this.#mayContinue =
      alls.some((waits) => waits.every((wait) => this.#over.has(wait))) ||
      [...this.#over].some((wait) => !inAll.has(wait) || wait.size > 1);
    return this.#mayContinue;
  }
}

function isAll({ resolvers }: Combinator): boolean {
  return resolvers.size > 1;
}

/**
 * Resolve functions are anonymous and native. A callback that the application passes to several promises is no race.
 */
function isBuiltIn(callback: unknown): boolean {
  return typeof callback === 'function' && callback.name === '' && /\{\s*\[native code\]\s*\}$/.test(String(callback));
}
