/**
 * Tracks the calls of drain(), pause() and stop(). Each call waits for all running work, even if that work awaits the
 * call. If the wait takes long, a warning names its cause.
 */
import { shown } from '../../protocol/index.ts';
import type { Platform } from '../connection/platform.ts';
import { DrainLimits, type DrainOptions, drainOptionsOf, type Ending } from './ending.ts';

export interface Shutdown {
  /** The method that the application has called. */
  readonly name: string;
  /** Settles when the shutdown is complete. */
  readonly ended: Promise<void>;
  /** Describes what it waits for now. */
  readonly waitsFor: () => string;
  /** Whether a failure may be an unhandled rejection of this call. Default: never. */
  mustBeHandled?(): boolean;
}

interface LimitedShutdown extends Omit<Shutdown, 'name'> {
  /** Applies time limits to the work in flight. */
  limit(ending: Ending): void;
}

/** After this time, a call says what it waits for. */
const NOTICE_MS = 10_000;

export class ShutdownWaits {
  readonly #platform: Pick<Platform, 'timers' | 'warn'>;
  /** The shutdowns that have said what they wait for. */
  readonly #noticed = new WeakSet<Promise<void>>();

  constructor(platform: Pick<Platform, 'timers' | 'warn'>) {
    this.#platform = platform;
  }

  /** Serves the drain() of a worker or subscription. */
  drain(subject: string, argument: DrainOptions | undefined, shutdown: LimitedShutdown): Promise<void> {
    const { timeoutMs = Number.POSITIVE_INFINITY } = drainOptionsOf(argument);
    const isValid = typeof timeoutMs === 'number' && timeoutMs >= 0;
    // An invalid value must not fail the application's shutdown.
    if (!isValid) this.#platform.warn(`logdrive: drain() ignores timeoutMs ${shown(timeoutMs)}: pass milliseconds.`);
    if (!isValid || timeoutMs === Number.POSITIVE_INFINITY) return this.wait({ ...shutdown, name: 'drain()' });
    const limits = new DrainLimits(this.#platform.timers, subject);
    shutdown.limit(limits);
    const ended = new Promise<void>((resolve, reject) => {
      limits.add(timeoutMs, reject);
      shutdown.ended.then(resolve, reject);
    }).finally(() => limits.cancel());
    return this.wait({ name: 'drain()', ended, waitsFor: shutdown.waitsFor });
  }

  /** Returns the promise for the application. */
  wait(shutdown: Shutdown): Promise<void> {
    const notice = this.#platform.timers.every(NOTICE_MS, () => {
      notice.cancel();
      this.#notify(shutdown);
    });
    const result: Promise<void> = shutdown.ended.then(
      () => notice.cancel(),
      (error: unknown) => {
        notice.cancel();
        if (shutdown.mustBeHandled?.() !== true) result.catch(() => undefined);
        throw error;
      },
    );
    return result;
  }

  #notify({ name, ended, waitsFor }: Shutdown): void {
    if (this.#noticed.has(ended)) return;
    this.#noticed.add(ended);
    const rule = 'If a handler or loop awaits this call, remove that await: the call waits for running work.';
    this.#platform.warn(`logdrive: ${name} has waited ${NOTICE_MS / 1_000} s for ${waitsFor()}. ${rule}`);
  }
}
