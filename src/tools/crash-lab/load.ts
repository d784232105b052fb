/**
 * The clients of the lab: producers with several records in flight, HTTP clients that post to random nodes, a
 * subscriber, a reader that uses one node after the other, and a client that requests the tail. All calls and results
 * are recorded in one history.
 *
 * A value consists of the name of its record and filler that is derived from the name, so that damaged values are
 * detected.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect, LogError, type Subscription } from '../../client/index.ts';
import { eventually, within } from './eventually.ts';
import { type Outcome, Recorder, type Sighting } from './history/index.ts';
import type { NodeProcess } from './node-process.ts';
import type { Prng } from './prng.ts';

/** Maximum number of unacknowledged records of one producer. */
const PIPELINE = 24;
/** Records per call of the client that appends batches. */
const BATCH_RECORDS = 40;
const POSTERS = 4;
const FILLER_BYTES_MAX = 400;
const PAUSE_MS = 20;
const REQUEST_TIMEOUT_MS = 20_000;
const LIMIT = 1_000;

export interface LoadOptions {
  readonly servers: readonly string[];
  readonly nodes: readonly NodeProcess[];
  readonly topic: string;
  readonly random: Prng;
  /** After this number of records the clients write slowly, because the history is kept in memory. */
  readonly recordsMax: number;
}

export class Load {
  readonly history: Recorder = new Recorder();
  acked = 0;
  /** Number of failures by error code. */
  readonly failures: Map<string, number> = new Map();
  /** Next offset of the subscriber. */
  delivered = 0;
  readonly #options: LoadOptions;
  readonly #partition: string;
  readonly #clients: Client[] = [];
  #probes = 0;
  #isWriting = true;
  #isSlowedDown = false;
  #isReading = true;
  #subscription: Subscription<Uint8Array> | undefined;
  #writers: readonly Promise<void>[] = [];
  #readers: readonly Promise<void>[] = [];

  constructor(options: LoadOptions) {
    this.#options = options;
    this.#partition = `${options.topic}/0`;
  }

  async start(): Promise<void> {
    const [one, two, batching, subscriber, tailClient] = await Promise.all(
      Array.from({ length: 5 }, () => connect(this.#options.servers, { requestTimeoutMs: REQUEST_TIMEOUT_MS })),
    );
    this.#clients.push(one!, two!, batching!, subscriber!, tailClient!);
    const posters = Array.from({ length: POSTERS }, (_, at) => this.#post(`f${at + 1}`));
    const producers = [this.#produce('p1', one!, 'none'), this.#produce('p2', two!, 'gzip')];
    this.#writers = [...producers, this.#append('b1', batching!), ...posters];
    this.#readers = [this.#subscribe(subscriber!), this.#read(), this.#requestTail(tailClient!)];
    // stopWriting() and stopReading() throw the errors; until then they must not end the process.
    for (const work of [...this.#writers, ...this.#readers]) work.catch(() => undefined);
  }

  async stopWriting(): Promise<void> {
    this.#isWriting = false;
    await Promise.all(this.#writers);
  }

  /** Runs `work` while the clients write slowly. */
  async withSlowWriters<T>(work: () => Promise<T>): Promise<T> {
    this.#isSlowedDown = true;
    try {
      return await work();
    } finally {
      this.#isSlowedDown = false;
    }
  }

  /** Waits until the subscriber has received all records below `tail`, then stops all readers. */
  async stopReading(tail: number, timeoutMs: number): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    while (this.delivered < tail && performance.now() < deadline) await sleep(PAUSE_MS);
    if (this.delivered >= tail) this.history.note({ kind: 'drained', client: 's1', partition: this.#partition });
    this.#isReading = false;
    await this.#subscription?.close();
    await Promise.all(this.#readers);
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  /** Posts one record to a node, without retries. @returns the error code; undefined if it was acknowledged. */
  appendOnce(node: NodeProcess): Promise<string | undefined> {
    this.#probes++;
    return this.#postOne(node, 'o1', `o1-${this.#probes}`);
  }

  async #postOne({ address }: NodeProcess, client: string, value: string): Promise<string | undefined> {
    const { topic } = this.#options;
    const op = this.history.begin({ kind: 'append', client, partition: this.#partition, values: [value] });
    let answer: PostAnswer;
    try {
      const response = await fetch(`http://${address}/v1/topics/${topic}/records?partition=0`, {
        method: 'POST',
        headers: { 'content-type': 'application/octet-stream' },
        body: encode(value),
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      });
      answer = (await response.json()) as PostAnswer;
    } catch {
      // There was no complete response.
      answer = { code: 'CONNECTION', outcome: 'unknown' };
    }
    if ('code' in answer) {
      const { code, outcome } = answer;
      this.history.end(op, { kind: 'failed', outcome, code });
      return code;
    }
    this.#acked(op, answer.offset, 1);
    return undefined;
  }

  /** Stops all clients immediately and ignores their errors. */
  async abandon(): Promise<void> {
    this.#isWriting = false;
    this.#isReading = false;
    await Promise.all(this.#clients.map((client) => client.close().catch(() => undefined)));
    await Promise.allSettled([...this.#writers, ...this.#readers]);
  }

  get #isSlow(): boolean {
    return this.#isSlowedDown || this.acked >= this.#options.recordsMax;
  }

  async #pace(): Promise<void> {
    if (this.#isSlow) await sleep(PAUSE_MS);
  }

  /** Uses one producer until its first failure, then a new one. */
  async #produce(name: string, client: Client, compression: 'none' | 'gzip'): Promise<void> {
    for (let run = 0; this.#isWriting; run++) {
      const id = `${name}.${run}`;
      const producer = client.topic(this.#options.topic).producer({ compression });
      const inFlight = new Set<Promise<void>>();
      let isFailed = false;
      for (let order = 0; this.#isWriting && !isFailed; order++) {
        await this.#pace();
        const value = `${id}-${order}`;
        const append = { kind: 'append', client: id, partition: this.#partition, values: [value], order } as const;
        const op = this.history.begin(append);
        const sending = producer.send({ value: encode(value) }).then(
          ({ offset }) => this.#acked(op, offset, 1),
          (error: unknown) => {
            isFailed = true;
            this.#failed(op, error);
          },
        );
        inFlight.add(sending);
        void sending.finally(() => inFlight.delete(sending));
        if (inFlight.size >= PIPELINE) await Promise.all(inFlight);
      }
      await Promise.all(inFlight);
      await producer.close().catch(() => undefined);
      if (this.#isWriting) await sleep(PAUSE_MS);
    }
  }

  async #append(name: string, client: Client): Promise<void> {
    const topic = client.topic(this.#options.topic);
    for (let call = 0; this.#isWriting; call++) {
      const batchRecords = this.#isSlow ? 1 : BATCH_RECORDS;
      const values = Array.from({ length: batchRecords }, (_, at) => `${name}-${call}-${at}`);
      const op = this.history.begin({ kind: 'append', client: name, partition: this.#partition, values });
      // Batches add many records. The load on the nodes comes from single records.
      await sleep(PAUSE_MS);
      await topic.appendBatch(values.map((value) => ({ value: encode(value) }))).then(
        ({ offset }) => this.#acked(op, offset, values.length),
        (error: unknown) => this.#failed(op, error),
      );
    }
  }

  async #post(name: string): Promise<void> {
    const { nodes, random } = this.#options;
    for (let call = 0; this.#isWriting; call++) {
      await this.#pace();
      const code = await this.#postOne(random.pick(nodes), name, `${name}-${call}`);
      if (code === undefined) continue;
      this.failures.set(code, (this.failures.get(code) ?? 0) + 1);
      await sleep(PAUSE_MS);
    }
  }

  #acked(op: number, offset: number | undefined, records: number): void {
    this.history.end(op, { kind: 'acked', offset: offset ?? null });
    this.acked += records;
  }

  #failed(op: number, error: unknown): void {
    if (!LogError.is(error)) throw error;
    this.failures.set(error.code, (this.failures.get(error.code) ?? 0) + 1);
    this.history.end(op, { kind: 'failed', outcome: error.outcome, code: error.code });
  }

  /** Subscribes, and continues at the same offset after a failure. */
  async #subscribe(client: Client): Promise<void> {
    while (this.#isReading) {
      this.#subscription = client.topic(this.#options.topic).subscribe({ from: { offset: this.delivered } });
      try {
        for await (const batch of this.#subscription.batches()) {
          // Each received batch is recorded as a read that starts now.
          const read = { kind: 'read', client: 's1', partition: this.#partition, from: this.delivered } as const;
          const op = this.history.begin({ ...read, level: 'any' });
          const records = batch.records.map(({ offset, value }) => sighting(offset, value));
          this.history.end(op, { kind: 'records', from: batch.offset, next: batch.nextOffset, records });
          this.delivered = batch.nextOffset;
        }
      } catch (error) {
        if (!LogError.is(error)) throw error;
        this.failures.set(error.code, (this.failures.get(error.code) ?? 0) + 1);
        await sleep(PAUSE_MS);
      }
    }
  }

  /** Reads the log over HTTP, each part from a random node. At the end it continues at a random offset. */
  async #read(): Promise<void> {
    const { nodes, random, topic } = this.#options;
    let from = 0;
    while (this.#isReading) {
      const node = random.pick(nodes);
      const call = { kind: 'read', client: 'h1', partition: this.#partition, from, level: 'any' } as const;
      const op = this.history.begin(call);
      try {
        const answer = await readPart(node, topic, from);
        const { nextOffset: next, earliest, tail } = answer;
        const records = answer.records.map(({ offset, value }) => sighting(offset, Buffer.from(value)));
        this.history.end(op, { kind: 'records', from, next, earliest, tail, records, node: node.id });
        from = next >= tail ? random.below(tail + 1) : next;
      } catch {
        this.history.end(op, { kind: 'failed', outcome: 'none' });
      }
      await sleep(PAUSE_MS);
    }
  }

  async #requestTail(client: Client): Promise<void> {
    const topic = client.topic(this.#options.topic);
    while (this.#isReading) {
      const call = { kind: 'tail', client: 't1', partition: this.#partition, level: 'linearizable' } as const;
      const op = this.history.begin(call);
      try {
        const { earliest, offset } = await topic.tail(0);
        this.history.end(op, { kind: 'tailIs', earliest, tail: offset });
      } catch (error) {
        if (!LogError.is(error)) throw error;
        this.history.end(op, { kind: 'failed', outcome: error.outcome, code: error.code });
      }
      await sleep(PAUSE_MS);
    }
  }
}

type PostAnswer = { readonly offset: number } | { readonly code: string; readonly outcome: Outcome };

interface RecordsAnswer {
  readonly records: readonly { readonly offset: number; readonly value: string }[];
  readonly nextOffset: number;
  readonly earliest: number;
  readonly tail: number;
}

type ReadableNode = Pick<NodeProcess, 'id' | 'get'>;

async function readPart(node: ReadableNode, topic: string, offset: number): Promise<RecordsAnswer> {
  return (await node.get(`/v1/topics/${topic}/records?offset=${offset}&limit=${LIMIT}&level=any`)) as RecordsAnswer;
}

/**
 * Reads and discards the records that a node has now. A read that fails is repeated at its offset.
 * @throws Error if there is no progress for `timeoutMs`.
 */
export async function readThrough(node: ReadableNode, topic: string, timeoutMs: number): Promise<void> {
  let end: number | undefined;
  for (let offset = 0; end === undefined || offset < end;) {
    const limit = { what: `the records of ${node.id} from offset ${offset}`, timeoutMs };
    const { nextOffset, tail } = await eventually(async () => {
      const answer = await within(readPart(node, topic, offset), limit);
      return answer.nextOffset > offset && answer;
    }, limit);
    end ??= tail;
    offset = nextOffset;
  }
}

/** Reads all records of one node. */
export async function readReplica(
  node: NodeProcess,
  topic: string,
): Promise<{ readonly earliest: number; readonly tail: number; readonly records: Sighting[] }> {
  const records: Sighting[] = [];
  const { earliest, tail } = await readPart(node, topic, 0);
  for (let offset = earliest; ;) {
    const answer = await readPart(node, topic, offset);
    for (const record of answer.records) records.push(sighting(record.offset, Buffer.from(record.value)));
    offset = answer.nextOffset;
    if (answer.records.length === 0 || offset >= tail) return { earliest, tail: offset, records };
  }
}

function encode(name: string): Buffer<ArrayBuffer> {
  return Buffer.from(`${name}|${fillerOf(name)}`);
}

function sighting(offset: number, value: Uint8Array): Sighting {
  const text = Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString('latin1');
  const at = text.indexOf('|');
  const name = text.slice(0, Math.max(at, 0));
  return text.slice(at + 1) === fillerOf(name) ? { offset, value: name } : { offset, value: text, isDamaged: true };
}

const FILLER = 'abcdefghijklmnopqrstuvwxyz0123456789'.repeat(Math.ceil((FILLER_BYTES_MAX + 36) / 36));

/** Length and start of the filler depend on the name. */
function fillerOf(name: string): string {
  let hash = 0;
  for (let at = 0; at < name.length; at++) hash = (Math.imul(hash, 31) + name.charCodeAt(at)) >>> 0;
  return FILLER.slice(hash % 36, (hash % 36) + (hash % FILLER_BYTES_MAX));
}
