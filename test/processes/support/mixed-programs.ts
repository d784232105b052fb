/** A program that uses appends, reads, queues, a group, delayed records and the overview, and never retries a call. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type * as today from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HANG_MS } from '../../support/real-time.ts';

export type Library = Pick<typeof today, 'connect' | 'utf8'>;

export const PATIENT: today.ConnectOptions = { connectTimeoutMs: HANG_MS, requestTimeoutMs: HANG_MS };
export const DAY_MS = 86_400_000;

const PARTITIONS = 3;
/** Nodes that start need the processor too. */
const PAUSE_MS = 20;

/** The values that a topic must deliver, and those that it has delivered. */
export class Ledger {
  readonly sent: Set<string> = new Set();
  readonly received: Set<string> = new Set();
}

export interface Ledgers {
  readonly events: Ledger;
  readonly jobs: Ledger;
}

export async function createTopics({ admin }: today.Client): Promise<void> {
  await admin.ensureTopic({ name: 'events', partitions: PARTITIONS });
  await admin.ensureTopic({ name: 'jobs', partitions: PARTITIONS, streams: true });
  await admin.ensureQueue({ topic: 'jobs', name: 'work' });
}

export class MixedProgram {
  readonly failures: string[] = [];
  readonly #name: string;
  readonly #client: today.Client;
  readonly #ledgers: Ledgers;
  readonly #events: today.Topic<string, string>;
  readonly #jobs: today.Topic<string, string>;
  readonly #loops: readonly Promise<void>[];
  #rounds = 0;
  #isStopping = false;

  constructor(name: string, client: today.Client, { utf8 }: Library, ledgers: Ledgers) {
    this.#name = name;
    this.#client = client;
    this.#ledgers = ledgers;
    this.#events = client.topic('events', utf8);
    this.#jobs = client.topic('jobs', utf8);
    const worker = this.#jobs.queue('work').work(({ value }) => void ledgers.jobs.received.add(value));
    this.#loops = [this.#write(), this.#note('the group', this.#consume()), this.#note('the worker', worker.closed)];
  }

  /** Resolves when a whole round of calls has begun and ended. */
  async nextRound(): Promise<void> {
    const target = this.#rounds + 2;
    await eventually(() => this.#rounds >= target, { what: `a round of ${this.#name}` });
  }

  async stopWriting(): Promise<void> {
    this.#isStopping = true;
    await this.#loops[0];
  }

  async close(): Promise<void> {
    await this.#client.drain();
    await Promise.all(this.#loops);
  }

  async #consume(): Promise<void> {
    for await (const { value } of this.#events.subscribe({ group: 'audit', from: 'earliest' })) {
      this.#ledgers.events.received.add(value);
    }
  }

  async #write(): Promise<void> {
    for (; !this.#isStopping; this.#rounds++) {
      const value = `${this.#name} ${this.#rounds}`;
      await Promise.all([
        this.#note('an append and its read', this.#appendAndRead(value)),
        this.#note('a delayed record', this.#delay(`delayed ${value}`)),
        this.#note('a job', this.#enqueue(value)),
        this.#note('a named job', this.#enqueueNamed(`named ${value}`)),
        this.#note('the overview', this.#client.admin.overview()),
      ]);
      await sleep(PAUSE_MS);
    }
  }

  async #appendAndRead(value: string): Promise<void> {
    const partition = this.#rounds % PARTITIONS;
    const { offset } = await this.#events.append({ value, partition });
    this.#ledgers.events.sent.add(value);
    const { records } = await this.#events.read({ partition, from: { offset: offset! }, level: 'linearizable' });
    expect(records[0]).toMatchObject({ value });
  }

  async #delay(value: string): Promise<void> {
    await this.#events.appendLater({ key: value, value }, { afterMs: 100 });
    this.#ledgers.events.sent.add(value);
  }

  async #enqueue(value: string): Promise<void> {
    await this.#jobs.enqueue({ key: value, value });
    this.#ledgers.jobs.sent.add(value);
  }

  async #enqueueNamed(name: string): Promise<void> {
    const { id } = await this.#jobs.enqueue({ name, value: name, afterMs: DAY_MS });
    expect(await this.#jobs.enqueue({ name, value: `repeated ${name}` })).toEqual({ id, isNew: false });
    await this.#client.admin.runJob('jobs', 'work', id);
    this.#ledgers.jobs.sent.add(name);
  }

  async #note(what: string, call: Promise<unknown>): Promise<void> {
    await call.catch((error: unknown) => this.failures.push(`${this.#name}, ${what}: ${error}`));
  }
}
