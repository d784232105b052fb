/** A topic with a consumer group on real nodes: appends records, starts consumers, and reports what became of both. */
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { type ConsumerOptions, ConsumerProcess, type Outcome, outcomeOf } from './group-consumers.ts';
import { refillUntilBusy } from './refill.ts';
import type { TestCluster } from './test-cluster.ts';
import type { TestNode } from './test-node.ts';

/** A consumer counts as working when it has handled this many records. */
const BUSY_RECORDS = 50;

export interface GroupReport extends Outcome {
  /** Records behind the saved positions, when all consumers have ended. */
  readonly lag: number;
  /** Errors with which consumers ended. */
  readonly failures: readonly string[];
}

export class GroupScene implements AsyncDisposable {
  readonly name: string;
  readonly runs: ConsumerProcess[] = [];
  /** partition/offset of each record. */
  readonly appended: string[] = [];
  readonly #cluster: TestCluster;
  readonly #client: Client;

  private constructor(cluster: TestCluster, name: string, client: Client) {
    this.#cluster = cluster;
    this.name = name;
    this.#client = client;
  }

  /** @param name Of the topic, and of the group. */
  static async create(cluster: TestCluster, name: string, partitions: number): Promise<GroupScene> {
    const client = await connect(cluster.servers, { connectTimeoutMs: HANG_MS, requestTimeoutMs: HANG_MS });
    await client.admin.ensureTopic({ name, partitions });
    return new GroupScene(cluster, name, client);
  }

  start(options: Partial<ConsumerOptions> = {}): ConsumerProcess {
    const fields = { servers: this.#cluster.servers, topic: this.name, group: this.name, ...options };
    const run = new ConsumerProcess(this.#cluster.dir, `${this.name}-${this.runs.length}`, fields);
    this.runs.push(run);
    return run;
  }

  async append(count: number): Promise<void> {
    const producer = this.#client.topic(this.name, utf8).producer();
    const records = Array.from({ length: count }, (_, at) => ({ key: `${at}`, value: 'x' }));
    const acks = await Promise.all(records.map((record) => producer.send(record)));
    await producer.close();
    this.appended.push(...acks.map(({ partition, offset }) => `${partition}/${offset}`));
  }

  /** Waits until the consumers have this many partitions each, in the order in which they were started. */
  async divided(...counts: readonly number[]): Promise<void> {
    await eventually(() => counts.every((count, at) => this.runs[at]!.look().partitions.size === count), {
      what: `the consumers of ${this.name} to have ${counts} partitions`,
    });
  }

  /** Appends records, and waits until the consumer has handled some. */
  async feed(run: ConsumerProcess, count: number): Promise<void> {
    const target = run.look().handled.length + BUSY_RECORDS;
    const handled = (): string[] => this.runs.flatMap((each) => each.look().handled.map(({ record }) => record));
    await this.append(count);
    await refillUntilBusy({
      what: `a consumer of ${this.name} to work`,
      isBusy: () => run.look().handled.length >= target,
      isDrained: () => new Set(handled()).size >= this.appended.length,
      refill: () => this.append(BUSY_RECORDS * this.runs.length),
    });
  }

  /** Waits until all positions are saved. A consumer whose short session has just ended cannot save when it stops. */
  async saved(): Promise<void> {
    await eventually(async () => (await this.#lag()) === 0, {
      what: 'all positions to be saved',
      timeoutMs: 45_000,
      pollMs: 100,
    });
  }

  /** Waits until each record was handled, and ends the consumers. */
  async finish(): Promise<GroupReport> {
    const missing = new Set(this.appended);
    await eventually(
      () => {
        for (const run of this.runs) for (const { record } of run.look().handled) missing.delete(record);
        return missing.size === 0;
      },
      { what: 'all records to be handled', timeoutMs: 30_000 },
    ).catch(() => undefined);
    await Promise.all(this.runs.map((run) => run.stop()));
    return {
      ...outcomeOf(this.runs, this.appended),
      lag: await this.#lag(),
      failures: this.runs.flatMap(({ failure }) => failure ?? []),
    };
  }

  /** Waits until every partition reports its lag: it is unknown while the partition elects a leader. */
  async #lag(): Promise<number> {
    const { lag } = await eventually(
      async () => {
        const { partitions } = await this.#client.admin.describeGroup(this.name);
        const lag = partitions.reduce((sum, row) => sum + (row.lag ?? Number.NaN), 0);
        return Number.isNaN(lag) ? undefined : { lag };
      },
      { what: `a saved position and a leader for each partition of ${this.name}`, timeoutMs: 30_000 },
    );
    return lag;
  }

  /** The node that coordinates the group: only this one reports its lag. */
  async coordinator(): Promise<TestNode> {
    return eventually(
      async () => {
        for (const node of this.#cluster.nodes) {
          const metrics = await fetch(`http://${node.address}/metrics`).then((answer) => answer.text());
          if (metrics.includes(`logdrive_group_lag_records{group="${this.name}"`)) return node;
        }
        return undefined;
      },
      { what: `the coordinator of ${this.name}` },
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.runs.map((run) => run.kill()));
    await this.#client.close();
  }
}
