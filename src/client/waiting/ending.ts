/** How a client shuts down gracefully: see Client.drain(). */
import type { TimerHandle, Timers } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';
import { closedError } from '../connection/operation.ts';

export interface DrainOptions {
  /** How long running work may take. Then its signal aborts, and other processes take it over. Default: no limit. */
  readonly timeoutMs?: number;
}

/** The time that work has to stop after its signal has aborted. Then other processes take it over. */
export const LAST_WORK_MS = 500;
/** The time for the requests that remain to be sent after that. */
const LAST_REQUESTS_MS = 1_000;

/** Limits for work that takes longer than the application wants to wait. They never abort without a time limit. */
export interface Ending {
  /** Aborts when the work in flight must stop. */
  readonly stop: AbortSignal;
  /** Aborts when work that has not stopped is handed over to other processes. */
  readonly over: AbortSignal;
  /** Whether the application has set a time limit so far. */
  readonly hasLimit: () => boolean;
}

/** The time limits that calls of drain() have set. The earliest one applies. */
export class DrainLimits implements Ending {
  readonly #timers: Timers;
  readonly #subject: string;
  readonly #stop = new AbortController();
  readonly #over = new AbortController();
  readonly #handles: TimerHandle[] = [];
  readonly stop: AbortSignal = this.#stop.signal;
  readonly over: AbortSignal = this.#over.signal;
  readonly hasLimit = (): boolean => this.#handles.length > 0;

  /** @param subject What is drained, such as `client`. */
  constructor(timers: Timers, subject: string) {
    this.#timers = timers;
    this.#subject = subject;
  }

  /** @param onLate Called when the time for the last requests is over too. */
  add(timeoutMs: number, onLate: (error: LogError) => void): void {
    const late = (): void => onLate(new LogError('TIMEOUT', `drain() did not finish within ${timeoutMs} ms.`));
    this.#handles.push(
      this.#timers.after(timeoutMs, () => this.#stop.abort(closedError(this.#subject))),
      this.#timers.after(timeoutMs + LAST_WORK_MS, () => this.#over.abort()),
      this.#timers.after(timeoutMs + LAST_WORK_MS + LAST_REQUESTS_MS, late),
    );
  }

  cancel(): void {
    for (const handle of this.#handles) handle.cancel();
  }
}

/** A drain() that is registered as a listener gets the name of a signal, an exit code, an event or an error. */
export function drainOptionsOf(argument: DrainOptions | undefined): DrainOptions {
  return argument && Object.prototype.toString.call(argument) === '[object Object]' ? argument : {};
}

/** Tells the client's call of drain() from one of the application. */
export function isEnding(value: unknown): value is Ending {
  return typeof (value as Partial<Ending> | null | undefined)?.hasLimit === 'function';
}
