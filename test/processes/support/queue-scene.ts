/** A topic with a work queue on real nodes: appends records, starts workers, and reports what became of both. */
import { type Client, connect, type QueueSpec, utf8 } from '../../../src/client/index.ts';
import { DEAD_LETTER_HEADER, type DeadLetter } from '../../../src/protocol/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { type Fate, type Outcome, outcomeOf, type WorkerOptions, WorkerProcess } from './queue-workers.ts';
import { refillUntilBusy } from './refill.ts';
import type { TestCluster } from './test-cluster.ts';

export interface QueueReport extends Outcome {
  /** Errors with which workers ended. */
  readonly failures: readonly string[];
}

export class QueueScene implements AsyncDisposable {
  readonly runs: WorkerProcess[] = [];
  /** By partition/offset. */
  readonly appended: Map<string, Fate> = new Map();
  readonly #keyOfRecord = new Map<string, string>();
  readonly client: Client;
  readonly name: string;
  /** The number of distinct keys; undefined if each record has its own. */
  readonly #keys: number | undefined;
  readonly #holdMs: number;
  readonly #cluster: TestCluster;

  private constructor(cluster: TestCluster, name: string, client: Client, holdMs: number, keys: number | undefined) {
    this.#cluster = cluster;
    this.name = name;
    this.client = client;
    this.#holdMs = holdMs;
    this.#keys = keys;
  }

  /** @param name Of the topic, and of the queue. */
  static async create(
    cluster: TestCluster,
    name: string,
    partitions: number,
    spec: Partial<QueueSpec> = {},
    keys?: number,
  ): Promise<QueueScene> {
    const client = await connect(cluster.servers, { connectTimeoutMs: HANG_MS, requestTimeoutMs: HANG_MS });
    await client.admin.ensureTopic({ name, partitions });
    const { holdMs = 3_000 } = spec;
    await client.admin.ensureQueue({ topic: name, name, holdMs, backoffMs: [20], maxDeliveries: 6, ...spec });
    return new QueueScene(cluster, name, client, holdMs, keys);
  }

  start(options: Partial<WorkerOptions> = {}): WorkerProcess {
    const fields = { servers: this.#cluster.servers, topic: this.name, holdMs: this.#holdMs, ...options };
    const run = new WorkerProcess(this.#cluster.dir, `${this.name}-${this.runs.length}`, fields);
    this.runs.push(run);
    return run;
  }

  /** @param fateOf By the number of the record. */
  async append(count: number, fateOf: (at: number) => Fate = () => 'ack'): Promise<void> {
    const producer = this.client.topic(this.name, utf8).producer();
    const fates = Array.from({ length: count }, (_, at) => fateOf(at));
    const acks = await Promise.all(fates.map((value, at) => producer.send({ key: this.#keyOf(at), value })));
    await producer.close();
    for (const [at, { partition, offset }] of acks.entries()) {
      this.appended.set(`${partition}/${offset}`, fates[at]!);
      this.#keyOfRecord.set(`${partition}/${offset}`, this.#keyOf(at));
    }
  }

  #keyOf(at: number): string {
    return `${this.#keys === undefined ? at : at % this.#keys}`;
  }

  /** Records that a worker had after a later one of the same key. */
  disordered(): readonly string[] {
    const deliveries = this.runs
      .flatMap((run) => run.deliveries)
      .filter((delivery) => !delivery.isLate)
      .sort((a, b) => a.atUs - b.atUs);
    const newest = new Map<string, number>();
    return deliveries.flatMap(({ record }) => {
      const [key, offset] = [this.#keyOfRecord.get(record)!, Number(record.split('/')[1])];
      const isDisordered = offset < (newest.get(key) ?? 0);
      newest.set(key, Math.max(offset, newest.get(key) ?? 0));
      return isDisordered ? [record] : [];
    });
  }

  /** Waits until so many workers ask for jobs. Otherwise the first ones may finish all before the last has started. */
  async started(workers: number): Promise<void> {
    const haveStarted = async (): Promise<boolean> =>
      (await this.client.admin.describeQueue(this.name, this.name)).workers >= workers;
    await eventually(haveStarted, { what: `${workers} workers of ${this.name} to start`, timeoutMs: 40_000 });
  }

  /** Waits until the worker has begun some more jobs. If the others have finished them all, it appends more. */
  async busy(run: WorkerProcess, jobs = 50): Promise<void> {
    const target = run.look().deliveries.length + jobs;
    await refillUntilBusy({
      what: `a worker of ${this.name} to work`,
      isBusy: () => run.look().deliveries.length >= target,
      isDrained: () => this.isSettled(),
      refill: () => this.append(jobs * this.runs.length),
    });
  }

  /** Waits until each record is settled, and ends the workers. */
  async finish(): Promise<QueueReport> {
    // A busy machine settles some hundred records a second.
    const timeoutMs = 30_000 + 5 * this.appended.size;
    await eventually(() => this.isSettled(), { what: 'all records to be settled', timeoutMs });
    await Promise.all(this.runs.map((run) => run.stop()));
    return {
      ...outcomeOf(this.runs, this.appended, await this.#deadLetters()),
      failures: this.runs.flatMap(({ failure }) => failure ?? []),
    };
  }

  async isSettled(): Promise<boolean> {
    const { partitions } = await this.client.admin.describeQueue(this.name, this.name);
    return partitions.every(({ held, waiting, leaving, lag }) => held + waiting + leaving + lag === 0);
  }

  /** partition/offset of the record that each was. */
  async #deadLetters(): Promise<readonly string[]> {
    const records: string[] = [];
    for await (const { headers } of this.client.topic(`${this.name}.dead`).subscribe({ to: 'tail' })) {
      const { value } = headers.find(({ key }) => key === DEAD_LETTER_HEADER)!;
      const { origin } = JSON.parse(new TextDecoder().decode(value)) as DeadLetter;
      records.push(origin.split('-').slice(1).join('/'));
    }
    return records;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.runs.map((run) => run.kill()));
    await this.client.close();
  }
}
