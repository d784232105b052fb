/** Two clusters within the test's process, mirrors between them, and clients that die at a chosen step. */

import { expect } from 'vitest';
import type { Platform } from '../../../src/client/connection/platform.ts';
import { type Client, createClient, LogError, nodePlatform, type TopicInfo, utf8 } from '../../../src/client/index.ts';
import { RESTORE_CLIENT_ID } from '../../../src/protocol/restores.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { runMirror } from '../../../src/tools/mirror/mirror.ts';
import { type Promoted, promote } from '../../../src/tools/mirror/promotion.ts';
import type { Lags } from '../../../src/tools/mirror/session.ts';
import { MirrorState, stateRows } from '../../../src/tools/mirror/state.ts';
import { readStatus, type StatusRow } from '../../../src/tools/mirror/status.ts';
import { INTERVALS, type Intervals, type MirrorEnv } from '../../../src/tools/mirror/timing.ts';
import { eventually } from '../../support/eventually.ts';

export const HOUR_MS = 3_600_000;
const WAIT_MS = 40_000;

/** Tests request the rounds of state that they need. */
export const QUICK: Intervals = {
  ...INTERVALS,
  pollMs: 10,
  firstStateMs: 40,
  stateMs: 15_000,
  partitionRetryMs: 50,
  topicRetryMs: 50,
  decisionRetryMs: 100,
};

export class Region implements AsyncDisposable {
  readonly broker: TestBroker;
  readonly client: Client;
  /** The warnings of its promotions. */
  readonly warnings: string[] = [];
  /** Whether a promotion has said that it waits for its lock. */
  hasWaited = false;

  constructor(broker: TestBroker) {
    this.broker = broker;
    this.client = this.connect();
  }

  static async start(start: typeof testBroker = testBroker): Promise<Region> {
    return new Region(await start({ listen: true }));
  }

  get url(): string {
    return this.broker.url!;
  }

  get admin(): Client['admin'] {
    return this.client.admin;
  }

  connect(requestTimeoutMs: number = WAIT_MS, platform: Platform = nodePlatform): Client {
    // Tests also restore into a region.
    return createClient(platform, this.url, { requestTimeoutMs, clientId: RESTORE_CLIENT_ID });
  }

  async append(topic: string, ...values: readonly string[]): Promise<void> {
    for (const value of values) await this.client.topic(topic, utf8).append({ value, partition: 0 });
  }

  /** @returns its id. */
  async appendLater(topic: string, value: string): Promise<string> {
    return (await this.client.topic(topic, utf8).appendLater({ value }, { afterMs: 1_000 * HOUR_MS })).id;
  }

  async values(topic: string): Promise<readonly string[]> {
    const found: string[] = [];
    const { earliest, offset: tail } = await this.client.topic(topic).tail(0);
    for (let offset = earliest; offset < tail;) {
      const page = await this.client.topic(topic, utf8).read({ partition: 0, from: { offset } });
      found.push(...page.records.map(({ value }) => value));
      offset = page.nextOffset;
    }
    return found;
  }

  async delayedIds(topic: string): Promise<readonly string[]> {
    // The first list on a new leader can exceed its time limit on a busy machine.
    const rows = await until('the delayed records', () => listOf(this.admin.listLater(topic)));
    return rows.map(({ id }) => id).sort();
  }

  async queues(topic: string): Promise<readonly string[]> {
    return (await listOf(this.admin.listQueues(topic))).map(({ name }) => name).sort();
  }

  /** Acquires and releases a lock. @returns its fencing token. */
  async lockToken(): Promise<number> {
    const lock = await this.client.lock('nightly');
    await lock.release();
    return lock.token;
  }

  /** Acknowledges the next jobs of a queue. @returns their values. */
  async work(topic: string, queue: string, count: number): Promise<readonly string[]> {
    const values: string[] = [];
    for await (const job of this.client.topic(topic, utf8).queue(queue).jobs()) {
      await job.ack();
      if (values.push(job.value) === count) break;
    }
    return values;
  }

  promote(topics: readonly string[] = ['*'], target: Client = this.client): Promise<readonly Promoted[]> {
    const warn = (line: string): void => {
      if (line.startsWith('Another promotion')) this.hasWaited = true;
      else this.warnings.push(line);
    };
    return promote({ env: nodePlatform, target, topics, warn });
  }

  /** @param aheadMs How much later than now the status is read. */
  status(aheadMs = 0): Promise<readonly StatusRow[]> {
    const clock = { ...nodePlatform.clock, nowMs: () => nodePlatform.clock.nowMs() + aheadMs };
    return readStatus({ env: { ...nodePlatform, clock }, intervals: QUICK, target: this.client, topics: ['*'] });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
    await this.broker.stop();
  }
}

export interface MirrorOptions {
  readonly discarded?: readonly string[];
  readonly topics?: readonly string[];
  readonly requestTimeoutMs?: number;
  readonly stateMs?: number;
  /** A test that waits for seconds saves most of its work with a longer interval. */
  readonly pollMs?: number;
  readonly topicRetryMs?: number;
  readonly env?: MirrorEnv;
  /** The platform of the mirror's client for the target. */
  readonly platform?: Platform;
  /** Replace the mirror's clients. */
  source?(client: Client): Client;
  target?(client: Client): Client;
}

export class Mirror implements AsyncDisposable {
  log = '';
  lags: Lags | undefined;
  readonly #from: Region;
  readonly #to: Region;
  readonly #clients: readonly Client[];
  readonly #stop = new AbortController();
  readonly #running: Promise<void>;

  constructor(from: Region, to: Region, options: MirrorOptions = {}) {
    const { discarded = [], topics = ['*'], requestTimeoutMs } = options;
    const { stateMs = QUICK.stateMs, pollMs = QUICK.pollMs, topicRetryMs = QUICK.topicRetryMs } = options;
    const [source, target] = [from.connect(requestTimeoutMs), to.connect(WAIT_MS, options.platform)];
    this.#from = from;
    this.#to = to;
    this.#clients = [source, target];
    const parts = {
      env: options.env ?? nodePlatform,
      intervals: { ...QUICK, stateMs, pollMs, topicRetryMs },
      source: options.source?.(source) ?? source,
      target: options.target?.(target) ?? target,
      sourceName: 'source',
      topics,
      discarded: new Set(discarded),
      log: (line: string) => {
        this.log += `${line}\n`;
      },
      onSession: (lags: Lags | undefined) => {
        this.lags = lags;
      },
    };
    this.#running = runMirror(parts, this.#stop.signal);
  }

  /** The lag of the records of each topic that is being copied. */
  lag(): ReadonlyMap<string, number> {
    return this.lags?.recordLag() ?? new Map();
  }

  async requestRound(): Promise<{ readonly state: MirrorState; readonly request: number }> {
    const { clusterId } = await this.#from.admin.cluster();
    const state = new MirrorState(stateRows(this.#to.client), clusterId!);
    return { state, request: await state.requestRound() };
  }

  /** Resolves when a complete round of state that began after the call has been reported for the topics. */
  async round(...topics: readonly string[]): Promise<void> {
    const { state, request } = await this.requestRound();
    const isAnswered = async (): Promise<boolean> => {
      await state.rows.refresh();
      if (topics.every((topic) => (state.reportOf(topic)?.answered ?? -1) >= request)) return true;
      throw new Error(`the mirror has logged: ${this.log}`);
    };
    await until('a round of state', isAnswered);
  }

  async logged(text: string): Promise<void> {
    await until(`"${text}" in the log`, () => expect(this.log).toContain(text) ?? true);
  }

  /** The values of the last --discard-from that the mirror has asked for. */
  async flags(): Promise<readonly string[]> {
    await this.logged('--discard-from');
    return [...this.log.matchAll(/--discard-from (\S+)/g)].at(-1)![1]!.split(',');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stop.abort();
    await this.#clients[0]!.close();
    await this.#running;
    await this.#clients[1]!.close();
  }
}

/** Runs a mirror for one complete round. */
export async function copy(
  from: Region,
  to: Region,
  topics: readonly string[],
  options?: MirrorOptions,
): Promise<void> {
  await using mirror = new Mirror(from, to, options);
  await mirror.round(...topics);
}

export function until<T>(
  what: string,
  check: () => Promise<T | undefined | false> | T | undefined | false,
): Promise<T> {
  return eventually(check, { what, timeoutMs: WAIT_MS });
}

export async function listOf<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

type Interceptor = (method: string, words: readonly unknown[], call: () => Promise<unknown>) => Promise<unknown>;

/** Passes the asynchronous calls of `admin`, topics and appenders to `intercept`. A topic's name is the first word. */
export function intercepted(client: Client, intercept: Interceptor): Client {
  const wrap = <T extends object>(object: T, ...first: readonly unknown[]): T =>
    new Proxy(object, {
      get(_, name: string) {
        const member: unknown = Reflect.get(object, name);
        if (typeof member !== 'function') return member;
        if (/^(list|stream$|close$)/.test(name)) return member.bind(object);
        const call = (...words: unknown[]) => intercept(name, [...first, ...words], () => member.apply(object, words));
        if (name !== 'batchAppender') return call;
        return async (...words: unknown[]) => wrap((await call(...words)) as object, ...first);
      },
    });
  return new Proxy(client, {
    get(_, name: string) {
      if (name === 'admin') return wrap(client.admin);
      if (name === 'topic') return (topic: string) => wrap(client.topic(topic), topic);
      const member: unknown = Reflect.get(client, name);
      return typeof member === 'function' ? member.bind(client) : member;
    },
  });
}

/** A source client that cannot read the records of a topic while `isBlocked` returns true. */
export function withoutRecords(topic: string, isBlocked: () => boolean): (client: Client) => Client {
  return (client) =>
    intercepted(client, (method, [name], call) => {
      const fails = method === 'readBatches' && name === topic && isBlocked();
      return fails ? Promise.reject(new LogError('TIMEOUT', 'The link is too slow.')) : call();
    });
}

/** A client that may not demote topics, as if it lacked the permission `manage`. */
export function withoutDemotions(client: Client): Client {
  return intercepted(client, (_, [operation], call) =>
    operation === 'findPrepared' || operation === 'setDemotion' ? Promise.reject(new LogError('FORBIDDEN')) : call(),
  );
}

/** A client whose plain lists of topics come from a node that has not learned of one topic yet. */
export function withLaggingCatalog(client: Client, unknown: string): Client {
  async function* listTopics(): AsyncGenerator<TopicInfo> {
    for await (const topic of client.admin.listTopics()) if (topic.name !== unknown) yield topic;
  }
  return replaced(client, 'admin', replaced(client.admin, 'listTopics', listTopics));
}

function replaced<T extends object, Name extends keyof T>(object: T, name: Name, value: T[Name]): T {
  return new Proxy(object, {
    get(_, key) {
      const member: unknown = key === name ? value : Reflect.get(object, key);
      return typeof member === 'function' ? member.bind(object) : member;
    },
  });
}

/** Makes a client fail like a killed process: its last change takes effect, but is never answered. */
export class Death {
  hasHappened = false;
  #left: number;

  constructor(changes: number) {
    this.#left = changes;
  }

  readonly of = (client: Client): Client =>
    intercepted(client, async (method, words, call) => {
      const isChange = /^(set|create|delete|cancel|discard|append|promote|save|import)/.test(
        method === 'run' ? String(words[0]) : method,
      );
      if (!this.hasHappened) {
        const result = await call();
        if (isChange && --this.#left === 0) this.hasHappened = true;
        if (!this.hasHappened) return result;
      }
      throw new LogError('CLOSED', 'The process was killed.');
    });
}
