/**
 * Finds out which steps and waits a combinator no longer needs. The language specifies what each combinator passes to
 * the then() of its members: race() and any() pass the same resolve function to all, and race() and all() pass the same
 * reject function. Once one member has called such a function, the combinator ignores the other members.
 *
 * What becomes of the combined promise is invisible, and so is an `await`. Add no guess about either.
 */

/** One step or wait, with the functions that combinators have passed to its promise. */
export interface Member {
  readonly kind: 'step' | 'wait';
  readonly resolvers: unknown[];
  readonly rejecters: unknown[];
}

type Callback = (value: never) => unknown;

export class Races {
  readonly #counts: () => boolean;
  readonly #called = new Set<unknown>();
  readonly #resolversOfWaits = new Set<unknown>();

  /** @param counts Whether a combinator that settles now counts as decided. */
  constructor(counts: () => boolean) {
    this.#counts = counts;
  }

  /** Begins a call, and records each combinator that its promise, or one derived from it by then(), takes part in. */
  watch(kind: Member['kind'], begin: (member: Member) => Promise<unknown>): Promise<unknown> {
    const member: Member = { kind, resolvers: [], rejecters: [] };
    return this.#watched(begin(member), member);
  }

  /** Whether another member has decided a combinator of this one. Must be called before this one settles. */
  hasLost({ resolvers, rejecters }: Member): boolean {
    return [...resolvers, ...rejecters].some((callback) => this.#called.has(callback));
  }

  /** Whether the member is in one race() or any() with a wait. */
  racesWait({ resolvers }: Member): boolean {
    return resolvers.some((resolve) => this.#resolversOfWaits.has(resolve));
  }

  #watched(promise: Promise<unknown>, member: Member): Promise<unknown> {
    const then = (onValue: unknown, onError: unknown): Promise<unknown> => {
      if (member.kind === 'wait' && isBuiltIn(onValue)) this.#resolversOfWaits.add(onValue);
      const callbacks = [this.#recorded(onValue, member.resolvers), this.#recorded(onError, member.rejecters)];
      return this.#watched(Reflect.apply(Promise.prototype.then, promise, callbacks), member);
    };
    // An own `then` property would turn off the fast paths of V8 for all promises of the process.
    return Object.setPrototypeOf(promise, Object.assign(Object.create(Promise.prototype), { then }));
  }

  #recorded(callback: unknown, list: unknown[]): unknown {
    if (!isBuiltIn(callback)) return callback;
    list.push(callback);
    return (value: never): unknown => {
      if (this.#counts()) this.#called.add(callback);
      return callback(value);
    };
  }
}

/**
 * Resolve functions are anonymous and native. A callback that the application passes to several promises is no race.
 */
function isBuiltIn(callback: unknown): callback is Callback {
  return typeof callback === 'function' && callback.name === '' && /\{\s*\[native code\]\s*\}$/.test(String(callback));
}
