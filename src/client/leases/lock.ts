/**
 * A lock that one process holds at a time. If no request of the owner is answered within the session timeout, another
 * process may get the lock, and the owner's signal aborts a little earlier. A paused process does not notice in time:
 * storage that compares fencing tokens refuses its late writes.
 */

// The declarations need AsyncDisposable, which the ES2022 library lacks.
/// <reference lib="esnext.disposable" preserve="true" />
import type { TimerHandle } from '../../base/env.ts';
import { wait } from '../../base/waits.ts';
import { LogError, nameProblem, SESSION_MS_DEFAULT, SESSION_MS_MAX, SESSION_MS_MIN } from '../../protocol/index.ts';
import { onAbort } from '../connection/on-abort.ts';
import { abortedError, closedError } from '../connection/operation.ts';
import { checkOptions, integer, type Settings } from '../connection/options.ts';
import type { Platform } from '../connection/platform.ts';
import { asLogError, type RequestOptions, type Requests } from '../connection/requests.ts';
import { LAST_WORK_MS } from '../waiting/ending.ts';
import { memberName, REQUESTS_PER_SESSION, Session } from './session.ts';

export interface LockOptions {
  /** The session timeout: after this long without a heartbeat, another process gets the lock. Default: 30000. */
  readonly sessionMs?: number;
  /** Aborting it ends the wait, or aborts the `signal` of the acquired lock. */
  readonly signal?: AbortSignal | undefined;
}

/** A distributed lock that this process holds. */
export interface Lock extends AsyncDisposable {
  readonly name: string;
  /** A fencing token that increases with each owner, so that storage can refuse the writes of earlier owners. */
  readonly token: number;
  /** Aborted when the lock is lost, or may be soon. */
  readonly signal: AbortSignal;
  /** Releases the lock. It is safe to call after the lock was lost or the client was closed. */
  release(): Promise<void>;
}

export interface LockHost {
  readonly platform: Platform;
  readonly settings: Pick<Settings, 'clientId'>;
  readonly requests: Requests;
  /** The locks that this client holds or waits for. */
  readonly locks: Set<OpenLock>;
}

export interface OpenLock {
  readonly isOwned: boolean;
  /** Asks the work under the lock to stop, then releases the lock to the next in line. */
  drain(): Promise<void>;
}

/** Resolves when this process has the lock. */
export async function acquireLock(host: LockHost, name: string, options: LockOptions): Promise<Lock> {
  checkOptions('lock()', options, { sessionMs: true, signal: true });
  const problem = nameProblem('lock', name);
  if (problem !== undefined) throw new LogError('INVALID', problem);
  const sessionMs = integer('sessionMs', options.sessionMs ?? SESSION_MS_DEFAULT, SESSION_MS_MIN, SESSION_MS_MAX);
  const { signal } = options;
  if (signal?.aborted === true) throw abortedError(signal, 'none');
  const lock = new SessionLock(host, name, sessionMs);
  const offSignal = signal && onAbort(signal, () => lock.abort(abortedError(signal, 'none')));
  host.locks.add(lock);
  try {
    await lock.acquire();
  } catch (error) {
    offSignal?.();
    // The request may still be queued. The release spares others the wait for its session to expire, unless it fails.
    const why: unknown = lock.signal.aborted ? lock.signal.reason : error;
    await lock.release().catch(() => undefined);
    throw why;
  }
  lock.signal.addEventListener('abort', () => offSignal?.(), { once: true });
  return lock;
}

class SessionLock implements Lock, OpenLock {
  readonly name: string;
  token = 0;
  readonly #host: LockHost;
  readonly #sessionMs: number;
  /** The owner's name, unique to each lock() call, so that a late release frees nothing else. */
  readonly #owner: string;
  readonly #lost = new AbortController();
  readonly #session: Session;
  /** The next request, after one that failed. */
  #retry: TimerHandle | undefined;
  /** The owner can rely on the lock. */
  #isOwned = false;
  #released: Promise<void> | undefined;
  #onRelease: () => void = () => undefined;

  constructor(host: LockHost, name: string, sessionMs: number) {
    this.#host = host;
    this.name = name;
    this.#sessionMs = sessionMs;
    this.#owner = memberName(host.settings.clientId ?? 'lock', host.platform.random.bytes(12));
    this.#session = new Session(host.platform, () =>
      this.abort(new LogError('CONSUMER_FENCED', `No node confirmed the lock "${name}" in time.`)),
    );
  }

  get isOwned(): boolean {
    return this.#isOwned;
  }

  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** @throws LogError ABORTED, or why the lock cannot be had. */
  async acquire(): Promise<void> {
    while (!this.#isOwned) {
      try {
        const waitMs = this.token === 0 ? this.#stepMs : 0;
        await this.#request(waitMs, { extraMs: waitMs });
      } catch (caught) {
        const error = asLogError(caught);
        if (this.token === 0 || error.code !== 'CONSUMER_FENCED') throw error;
        // The answer took longer than the session, and the next in line has the lock.
        this.token = 0;
      }
    }
    // The first renewal is sent at once, since most of the session may be over.
    this.#keep(0);
  }

  abort(error: LogError): void {
    this.#retry?.cancel();
    this.#session.end();
    this.#lost.abort(error);
    // Nothing is left to release.
    if (error.code === 'CONSUMER_FENCED') this.#host.locks.delete(this);
  }

  release(): Promise<void> {
    this.#released ??= this.#release();
    return this.#released;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  async drain(): Promise<void> {
    const isWorking = this.#isOwned && !this.signal.aborted;
    this.abort(closedError('client'));
    if (isWorking) {
      // Whoever stops at the signal calls release().
      await wait(this.#host.platform.timers, LAST_WORK_MS, (wake) => {
        this.#onRelease = wake;
      });
    }
    await this.release();
  }

  async #release(): Promise<void> {
    this.#onRelease();
    this.#host.locks.delete(this);
    this.abort(new LogError('CLOSED', `The lock "${this.name}" was released.`));
    try {
      await this.#host.requests.run('releaseLock', { lock: this.name, owner: this.#owner });
    } catch (error) {
      // If the client is closed, the lock becomes free when its session expires.
      if (asLogError(error).code !== 'CLOSED') throw error;
    }
  }

  get #stepMs(): number {
    return Math.floor(this.#sessionMs / REQUESTS_PER_SESSION);
  }

  /** Returns when the owner gets or loses the lock, or after `waitMs`. */
  async #request(waitMs: number, limit: Pick<RequestOptions, 'extraMs' | 'timeoutMs'>): Promise<void> {
    const { platform, requests } = this.#host;
    const sentMs = platform.clock.monotonicMs();
    const fields = { lock: this.name, owner: this.#owner, token: this.token, sessionMs: this.#sessionMs, waitMs };
    const { token = 0 } = await requests.run('acquireLock', fields, { ...limit, signal: this.signal });
    if (this.signal.aborted) throw this.signal.reason;
    this.token = token;
    if (token > 0 && this.#session.confirm(sentMs, this.#sessionMs)) this.#isOwned = true;
  }

  /**
   * Renews the session with one long poll always in flight. Timers would not do: browsers throttle them in hidden
   * pages.
   */
  #keep(waitMs: number): void {
    if (this.signal.aborted) return;
    const { clock, timers } = this.#host.platform;
    const sentMs = clock.monotonicMs();
    // The time limit keeps an unresponsive node from using up more than a part of the session.
    this.#request(waitMs, { timeoutMs: waitMs + this.#stepMs }).then(
      () => this.#keep(this.#stepMs),
      (caught: unknown) => {
        const error = asLogError(caught);
        if (!error.retriable) this.abort(error);
        // The next request may still be answered before the session expires.
        else this.#retry = timers.after(Math.max(0, sentMs + this.#stepMs - clock.monotonicMs()), () => this.#keep(0));
      },
    );
  }
}
