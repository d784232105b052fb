/** The part of a back end that names its queue, opens it, waits on it and closes it. */

import { EventEmitter } from 'node:events';
import type { StreamReadRaw } from 'bullmq';
import * as bullmq from 'bullmq';
import { sleep } from '../base/sleep.ts';
import { connectionClosed, unsupported } from './errors.ts';
import type { EventEntry } from './events.ts';
import { topicOf } from './names.ts';
import { numberOf } from './numbers.ts';
import type { BackendOptions } from './options.ts';
import { persist, RETRY_MS } from './outages.ts';
import type { Session } from './session.ts';
import type { Store } from './store.ts';
import { type Next, NO_JOB, Taker } from './taker.ts';
import { timers } from './timing.ts';

export class Lifecycle extends EventEmitter {
  readonly minimumBlockTimeout = 0.001;
  readonly keys: Record<string, string> = {};
  readonly qualifiedName: string;
  closing: Promise<void> | undefined;
  protected readonly options: BackendOptions;
  readonly #session: Session;
  readonly #topic: string;
  readonly #readsEvents: boolean;
  readonly #disconnection = new AbortController();
  readonly #calls = new Set<Promise<unknown>>();
  readonly #report = (error: unknown): void => void this.emit('error', error);
  #ready: Promise<void> | undefined;
  #taker: Taker | undefined;
  #isInterrupted = false;
  #firstEventId = '0';
  #eventPages: AsyncGenerator<EventEntry[], never> | undefined;

  constructor(session: Session, name: string, options: BackendOptions, readsEvents: boolean) {
    super();
    const prefix = options.prefix ?? 'bull';
    this.qualifiedName = `${prefix}:${name}`;
    this.options = options;
    this.#session = session;
    this.#topic = topicOf(prefix, name);
    this.#readsEvents = readsEvents;
    session.join(this.#topic, this.#report);
    this.waitUntilReady().catch((error) => this.closing ?? this.#report(error));
  }

  /** Waits for a cluster that is unreachable, and emits each failed attempt as an error. */
  waitUntilReady(): Promise<void> {
    const open = async (): Promise<void> => {
      const { events, expiry } = await this.#store();
      const maxLen = numberOf(this.options.streams?.events?.maxLen);
      if (maxLen !== undefined && !this.options.skipMetasUpdate) await expiry.keepEvents(maxLen);
      if (this.#readsEvents) this.#firstEventId = await events.lastId();
    };
    this.#ready ??= persist(this.#disconnection.signal, open, this.#report).catch((error) => {
      this.#ready = undefined;
      throw error;
    });
    return this.#ready;
  }

  close(force = false): Promise<void> {
    this.closing ??= this.#close(force);
    return this.closing;
  }

  /** Applications call this in place of close() to let their process end. */
  disconnect(): Promise<void> {
    return this.close(true);
  }

  async disconnectBlocking(): Promise<void> {
    this.#isInterrupted = true;
    this.#taker?.interrupt();
  }

  async reconnectBlocking(): Promise<void> {
    if (this.closing) return;
    this.#isInterrupted = false;
    this.#taker?.resume();
  }

  /** The objects of a process share their connections, so those have no names. */
  async setName(): Promise<void> {}

  /** Tools probe for this property, so only awaiting it fails. */
  get client(): Promise<never> {
    const refusal = Promise.reject(unsupported('access to the Redis client'));
    refusal.catch(() => undefined);
    return refusal;
  }

  toKey(type: string): string {
    return `${this.qualifiedName}:${type}`;
  }

  clientName(suffix = ''): string {
    return this.#topic + suffix;
  }

  async moveToActive(token: string): Promise<Next> {
    try {
      return (await this.keepingLocks(this.#takerOf(await this.#store())?.next(token, true))) ?? NO_JOB;
    } catch (error) {
      // BullMQ repeats a failed call at once.
      await sleep(timers, RETRY_MS, this.#disconnection.signal);
      if (this.closing) return NO_JOB;
      throw error;
    }
  }

  async waitForJob(seconds: number): Promise<null> {
    if (this.closing) throw connectionClosed();
    // Only a running worker waits. BullMQ does not reconnect one that has resumed before its pause was complete.
    void this.reconnectBlocking();
    await this.#takerOf(await this.#store())?.wait(seconds * 1000);
    return null;
  }

  async moveStalledJobsToWait(): Promise<string[]> {
    return this.#taker?.takeStalled() ?? [];
  }

  async readEvents(id: string): Promise<StreamReadRaw> {
    const { signal } = this.#disconnection;
    try {
      await this.waitUntilReady();
      this.#eventPages ??= (await this.#store()).events.pages(id === '$' ? this.#firstEventId : id, signal);
      return [[this.#topic, (await this.#eventPages.next()).value]];
    } catch (error) {
      this.#eventPages = undefined;
      throw signal.aborted ? connectionClosed() : error;
    }
  }

  /** Keeps the locks of a worker during a call that its main loop waits for. */
  protected async keepingLocks<T>(call: T | Promise<T>): Promise<T> {
    const renewals = this.#taker?.renewLocks();
    try {
      return await call;
    } finally {
      renewals?.cancel();
    }
  }

  /** close() leaves the application's own Redis client open, so an object that was given one still works afterward. */
  protected withStore<T>(use: (opening: Promise<Store>) => Promise<T>): Promise<T> {
    if (!this.closing || !bullmq.isRedisInstance(this.options.connection)) return use(this.#store());
    const guest = (error: unknown): void => this.#report(error);
    this.#session.join(this.#topic, guest);
    return use(this.#store()).finally(() => this.#session.leave(this.#topic, guest));
  }

  #store(): Promise<Store> {
    return this.#session.store(this.#topic);
  }

  /** Runs a call that close() waits for. */
  protected run<T>(work: (store: Store) => T | Promise<T>): Promise<T> {
    const call = this.withStore((opening) => opening.then(work)).finally(() => this.#calls.delete(call));
    this.#calls.add(call);
    return call;
  }

  /**
   * Takes a worker's next job together with a settlement, which a failure here must not fail.
   * @returns undefined if it could not look, because NO_JOB makes BullMQ emit `drained`.
   */
  protected async takeNext(store: Store, token: string): Promise<Next | undefined> {
    try {
      const next = await this.#takerOf(store)?.next(token, false);
      return next === NO_JOB && this.#isInterrupted ? undefined : next;
    } catch (error) {
      this.#report(error);
      return undefined;
    }
  }

  #takerOf(store: Store): Taker | undefined {
    if (this.#isInterrupted) return undefined;
    this.#taker ??= new Taker(store, this.options);
    return this.#taker;
  }

  async #close(force: boolean): Promise<void> {
    this.#disconnection.abort();
    await this.disconnectBlocking();
    try {
      if (!force) await Promise.allSettled(this.#calls);
      await this.#taker?.close();
    } finally {
      await this.#session.leave(this.#topic, this.#report);
    }
    this.emit('close');
  }
}
