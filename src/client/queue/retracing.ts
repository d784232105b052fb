/**
 * The run in which a step throws gets the step's own error. Later runs get a stored copy, which lacks the application's
 * class, and so can send the handler into another branch. A run that has asked a copy for its class, or for a member
 * that it lacks, must therefore repeat the calls of the earlier runs before it does anything new.
 *
 * Other runs are free to differ, because a deployment may add and remove steps.
 */
import { Reject } from './job.ts';

export class Retracing {
  readonly #earlierCalls: () => ReadonlySet<string>;
  readonly #calls = new Set<string>();
  /** The first step whose copy may have misled the handler. */
  #doubted: string | undefined;

  /** @param earlierCalls The steps and waits that earlier runs are known to have called, by keyOfCall(). */
  constructor(earlierCalls: () => ReadonlySet<string>) {
    this.#earlierCalls = earlierCalls;
  }

  /** Notes a call. @returns whether it is new, while this run still has to repeat others. */
  isPremature(call: string): boolean {
    this.#calls.add(call);
    return this.#doubted !== undefined && !this.#earlierCalls().has(call) && this.#skipped() !== undefined;
  }

  /** @param copies The partial copy of what a step has thrown, followed by its causes. */
  watch(step: string, copies: readonly unknown[]): void {
    const doubt = (): void => {
      this.#doubted ??= step;
    };
    // What the handler does with any other thrown value is invisible.
    if (!(copies[0] instanceof Error)) doubt();
    for (const copy of copies) if (copy instanceof Error) watchPrototype(copy, doubt);
  }

  /** The error for a run that may have been misled, and has skipped a call so far. */
  refusal(): Reject | undefined {
    const skipped = this.#doubted === undefined ? undefined : this.#skipped();
    if (skipped === undefined) return undefined;
    return new Reject(
      `The handler has got a stored copy of the error of step ${JSON.stringify(this.#doubted)}, and has skipped the ` +
        `${skipped} of an earlier attempt. The copy lacks the class and the methods of the error, so test error.name ` +
        'or error.code instead of using instanceof. Then redrive the job.',
    );
  }

  #skipped(): string | undefined {
    return [...this.#earlierCalls()].find((call) => !this.#calls.has(call));
  }
}

/** Reports each `instanceof`, and each read of a member that the error does not have. */
function watchPrototype(error: Error, onUse: () => void): void {
  const traps: ProxyHandler<object> = {
    getPrototypeOf(target) {
      onUse();
      return Reflect.getPrototypeOf(target);
    },
    get(target, name, receiver) {
      if (name === 'constructor' || !(name in target)) onUse();
      return Reflect.get(target, name, receiver);
    },
  };
  Object.setPrototypeOf(error, new Proxy(Object.create(Object.getPrototypeOf(error)), traps));
}
