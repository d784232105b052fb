/**
 * Clients that write while nodes are killed: each is an idempotent producer with several records in flight. They record
 * all results in one history, and read everything back at the end.
 */

import { type Client, connect, LogError } from '../../../src/client/index.ts';
import { Recorder } from '../../../src/tools/crash-lab/history/index.ts';
import { HANG_MS } from '../../support/real-time.ts';
import type { TestNode } from './test-node.ts';

/** Maximum number of records in flight for each writer. */
const PIPELINE = 16;
/** Between two records of a writer: nodes that start need the processor as well. */
const PAUSE_MS = 1;

export interface ReadRecord {
  readonly offset: number;
  readonly value: string;
}

export interface LoadOptions {
  readonly servers: string;
  readonly topic: string;
  readonly writers?: number;
}

export class Load {
  readonly history: Recorder = new Recorder();
  /** The number of acknowledged records. */
  acked = 0;
  /** The codes of all errors. */
  readonly errors: string[] = [];
  readonly #options: LoadOptions;
  #isStopping = false;
  #writers: readonly Promise<void>[] = [];
  #waiting: { readonly count: number; readonly resolve: () => void }[] = [];

  constructor(options: LoadOptions) {
    this.#options = options;
  }

  get topic(): string {
    return this.#options.topic;
  }

  start(): void {
    const { writers = 3 } = this.#options;
    this.#writers = Array.from({ length: writers }, (_, at) => this.#write(`w${at}`));
  }

  /** Resolves when this many more records are acknowledged. */
  async moreAcks(count: number): Promise<void> {
    const target = this.acked + count;
    await new Promise<void>((resolve) => {
      this.#waiting.push({ count: target, resolve });
    });
  }

  /** Ends the writers; resolves when each has its last result. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#writers);
  }

  async #write(writer: string): Promise<void> {
    const client = await connect(this.#options.servers.split(','), {
      connectTimeoutMs: HANG_MS,
      requestTimeoutMs: HANG_MS,
    });
    const producer = client.topic(this.#options.topic).producer();
    const inFlight = new Set<Promise<void>>();
    for (let n = 0; !this.#isStopping; n++) {
      const sending = this.#send(producer, writer, n);
      inFlight.add(sending);
      void sending.then(() => inFlight.delete(sending));
      if (inFlight.size >= PIPELINE) await Promise.race(inFlight);
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    }
    await Promise.all(inFlight);
    await client.close();
  }

  async #send(
    producer: ReturnType<ReturnType<Client['topic']>['producer']>,
    writer: string,
    order: number,
  ): Promise<void> {
    const value = `${writer}-${order}`;
    const partition = partitionOf(this.#options.topic);
    const op = this.history.begin({ kind: 'append', client: writer, partition, values: [value], order });
    try {
      const ack = await producer.send({ value: Buffer.from(value) });
      this.history.end(op, { kind: 'acked', offset: ack.offset ?? null });
      this.acked++;
      this.#wake();
    } catch (error) {
      if (!LogError.is(error)) throw error;
      this.errors.push(error.code);
      this.history.end(op, { kind: 'failed', outcome: error.outcome, code: error.code });
      // After an unknown result the application decides what to do; this writer stops.
      this.#isStopping = true;
    }
  }

  #wake(): void {
    for (const waiting of this.#waiting) if (this.acked >= waiting.count) waiting.resolve();
    this.#waiting = this.#waiting.filter((waiting) => this.acked < waiting.count);
  }
}

/** The name of a topic's only partition in histories. */
export function partitionOf(topic: string): string {
  return `${topic}/0`;
}

interface RecordsAnswer {
  readonly records: readonly { readonly offset: number; readonly value: string }[];
  readonly nextOffset: number;
  readonly tail: number;
}

/** All records of partition 0 from one node; with level 'linearizable', every record acknowledged before. */
export async function readAll(
  node: TestNode,
  topic: string,
  level: 'any' | 'linearizable' = 'any',
): Promise<ReadRecord[]> {
  const records: ReadRecord[] = [];
  for (let offset = 0; ;) {
    const query = `offset=${offset}&limit=10000&level=${level}`;
    const answer = (await node.get(`/v1/topics/${topic}/records?${query}`)) as RecordsAnswer;
    records.push(...answer.records.map((record) => ({ offset: record.offset, value: record.value })));
    if (answer.records.length === 0 || answer.nextOffset >= answer.tail) return records;
    offset = answer.nextOffset;
  }
}
