/** Replaces the timers and clocks of the process with those of a virtual event loop. */
import { AsyncResource } from 'node:async_hooks';
import type { Abortable } from 'node:events';
import timers from 'node:timers';
import promises from 'node:timers/promises';
import type { Task, VirtualEventLoop } from './event-loop.ts';

/** The wall-clock time at which each test file starts. */
const START_MS = Date.UTC(2026, 0, 15, 8);

type Callback = (...args: unknown[]) => void;

/** A timer or an immediate. It fires even after `unref()`, because vitest keeps the process alive. */
class Handle {
  readonly #schedule: () => Task;
  #task: Task;
  #isCleared = false;

  constructor(schedule: () => Task) {
    this.#schedule = schedule;
    this.#task = schedule();
  }

  refresh(): this {
    this.#task.run = undefined;
    if (!this.#isCleared) this.#task = this.#schedule();
    return this;
  }

  close(): void {
    this.#task.run = undefined;
    this.#isCleared = true;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}

export function replaceTimers(loop: VirtualEventLoop): void {
  const replaced = {
    setTimeout: (fn: Callback, ms = 0, ...args: unknown[]) => new Handle(() => loop.after(ms, inContext(fn, args))),
    setImmediate: (fn: Callback, ...args: unknown[]) => new Handle(() => loop.soon(inContext(fn, args))),
    setInterval(fn: Callback, ms = 0, ...args: unknown[]): Handle {
      const handle = replaced.setTimeout(() => {
        handle.refresh();
        fn(...args);
      }, ms);
      return handle;
    },
    clearTimeout: clearing(clearTimeout),
    clearInterval: clearing(clearInterval),
    clearImmediate: clearing(clearImmediate),
  };
  Object.assign(globalThis, replaced);
  Object.assign(timers, replaced);
  Object.assign(promises, {
    setTimeout: (ms = 0, value?: unknown, options?: Abortable) => wait((run) => loop.after(ms, run), value, options),
    setImmediate: (value?: unknown, options?: Abortable) => wait((run) => loop.soon(run), value, options),
  });
  AbortSignal.timeout = (ms) => {
    const controller = new AbortController();
    loop.after(ms, () => controller.abort(new DOMException('The operation timed out', 'TimeoutError')));
    return controller.signal;
  };

  performance.now = () => loop.nowMs;
  Date.now = () => START_MS + Math.floor(loop.nowMs);
  globalThis.Date = new Proxy(Date, {
    construct: (real, args, target) => Reflect.construct(real, args.length > 0 ? args : [Date.now()], target),
  });
}

/** Keeps the caller's `AsyncLocalStorage` context, as real timers do. Tracing depends on it. */
function inContext(fn: Callback, args: unknown[]): () => void {
  const resource = new AsyncResource('VirtualTimer');
  return () => resource.runInAsyncScope(fn, undefined, ...args);
}

/** Node.js and vitest still have real timers to clear. */
function clearing<T>(clearReal: (handle: T) => void): (handle: T | Handle) => void {
  return (handle) => (handle instanceof Handle ? handle.close() : clearReal(handle));
}

function wait<T>(schedule: (run: () => void) => Task, value: T, { signal }: Abortable = {}): Promise<T> {
  return new Promise((resolve, reject) => {
    const task = schedule(() => {
      signal?.removeEventListener('abort', abort);
      resolve(value);
    });
    const abort = (): void => {
      task.run = undefined;
      const error = new Error('The operation was aborted', { cause: signal?.reason });
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }));
    };
    if (signal?.aborted) abort();
    else signal?.addEventListener('abort', abort, { once: true });
  });
}
