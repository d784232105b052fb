/**
 * Collects the promises that the callbacks of forEach() return, for an array and for the arrays that its methods derive
 * from it. They all remain plain arrays: the added methods are not enumerable, so cloning and comparing ignore them.
 */
import { finishedWork } from '../callbacks/returned-work.ts';

/** The methods that return a new array. */
const DERIVING_METHODS = 'concat filter flat flatMap map slice splice toReversed toSorted toSpliced with'.split(' ');

/** Calls a handler, and waits for its work, including the callbacks that it has passed to forEach() of `records`. */
export async function finishedWith(records: readonly unknown[], handle: () => unknown): Promise<void> {
  const callbacks = new ForEachWatch(records);
  try {
    await finishedWork(handle());
    await callbacks.completion();
  } finally {
    callbacks.close();
  }
}

export class ForEachWatch {
  readonly #started: Promise<unknown>[] = [];
  readonly #methods: PropertyDescriptorMap = {};
  #isClosed = false;

  constructor(array: readonly unknown[]) {
    const watch = this;
    this.#define('forEach', function (callback, thisArg) {
      Array.prototype.forEach.call(this, (...args) =>
        watch.#note(Reflect.apply(callback as () => unknown, thisArg, args)),
      );
    });
    for (const name of DERIVING_METHODS) {
      this.#define(name, function (...args) {
        return watch.#watched(Reflect.apply(Reflect.get(Array.prototype, name), this, args));
      });
    }
    this.#watched(array);
  }

  get hasStarted(): boolean {
    return this.#started.length > 0;
  }

  /** Waits for the callbacks, including those that start meanwhile. @throws the first error of a callback. */
  async completion(): Promise<void> {
    while (this.#started.length > 0) await Promise.all(this.#started.splice(0));
    this.close();
  }

  /** Ends the watch, so that the arrays behave like any others. */
  close(): void {
    this.#isClosed = true;
    this.#started.length = 0;
  }

  #define(name: string, value: (this: unknown[], ...args: unknown[]) => unknown): void {
    this.#methods[name] = { value, configurable: true, writable: true };
  }

  #watched(array: readonly unknown[]): readonly unknown[] {
    return this.#isClosed ? array : Object.defineProperties(array, this.#methods);
  }

  #note(result: unknown): void {
    if (this.#isClosed || typeof Object(result).then !== 'function') return;
    const started = Promise.resolve(result);
    // completion() throws this error, unless another one has failed the batch first.
    started.catch(() => undefined);
    this.#started.push(started);
  }
}
