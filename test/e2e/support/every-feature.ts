/**
 * An application that uses every feature with replicated state. begin() leaves acknowledged, unfinished work in each
 * feature. finish() completes that work, and checks the results of all rounds so far.
 */
import { expect } from 'vitest';
import { type Client, connect, type Lock, type Outbox, type Prepared, utf8 } from '../../../src/client/index.ts';
import { connectTo, joinAlone } from '../../server/kafka/support/connect.ts';
import { commit, committed } from '../../server/kafka/support/requests.ts';
import type { Wire } from '../../server/kafka/support/wire.ts';
import { eventually } from '../../support/eventually.ts';
import type { ResizableCluster } from './resizable-cluster.ts';

/** The groups are spread over the partitions of the coordinator. */
const GROUPS = Array.from({ length: 16 }, (_, at) => `group-${at}`);
const TOPICS = ['orders', 'invoices', 'reminders', 'receipts', 'digests'];
const DELAY_MS = 2_000;
const WAIT = { timeoutMs: 30_000, pollMs: 200 };

interface Round {
  readonly name: string;
  readonly lock: Lock;
  readonly prepared: Prepared;
  readonly jobId: string;
  readonly badJobId: string;
}

export class EveryFeature implements AsyncDisposable {
  readonly client: Client;
  readonly #cluster: ResizableCluster;
  readonly #outbox: Outbox;
  readonly #rounds: Round[] = [];
  /** The effects of handlers, in their order. */
  readonly #charged: string[] = [];
  readonly #shipped = new Set<string>();
  readonly #consumed = new Set<string>();
  readonly #dueTimes = new Set<number>();
  readonly #errors: unknown[] = [];

  private constructor(cluster: ResizableCluster, client: Client) {
    this.#cluster = cluster;
    this.client = client;
    this.#outbox = client.outbox('checkout', { check: () => 'rollback', checkAfterMs: 3_600_000 });
  }

  /** Creates all topics with the default number of replicas, and starts the consumers and workers. */
  static async start(cluster: ResizableCluster): Promise<EveryFeature> {
    const application = new EveryFeature(cluster, await connect(cluster.servers));
    await application.#start();
    return application;
  }

  async #start(): Promise<void> {
    const { client } = this;
    for (const name of TOPICS) await client.admin.createTopic({ name });
    const [orders, invoices] = [client.topic('orders', utf8), client.topic('invoices', utf8)];
    const jobs = await client.queue<string>('jobs', { maxDeliveries: 2, backoffMs: [DELAY_MS] });
    const tasks = [
      orders.subscribe({ group: 'reporting' }).run(({ records }) => {
        for (const { value } of records) this.#consumed.add(value);
      }),
      orders.subscribe({ group: 'billing' }).run(
        ({ records, append }) => {
          for (const { value } of records) append({ topic: invoices, value });
        },
        { exactlyOnce: true },
      ),
      jobs.work(
        async (job) => {
          if (job.value.startsWith('bad')) throw new Error('declined');
          await job.step('charge', () => this.#charged.push(job.value));
          await job.waitFor('approval');
          this.#shipped.add(job.value);
        },
        { onFailed: () => undefined },
      ).closed,
    ];
    for (const task of tasks) task.catch((error: unknown) => this.#errors.push(error));
    await client.schedule('tick', { everyMs: DELAY_MS, missed: 'all' }, ({ dueMs }) => void this.#dueTimes.add(dueMs));
  }

  async begin(): Promise<void> {
    const { client } = this;
    const name = `round ${this.#rounds.length}`;
    await client.topic('orders', utf8).append({ value: name });
    const next = this.#rounds.length + 1;
    for (const group of GROUPS) await client.admin.savePositions(group, [{ topic: 'orders', partition: 0, next }]);
    await this.#asKafkaCoordinator(async (wire) => {
      const member = await joinAlone(wire, 'kafka', 'orders');
      expect(await commit(wire, member, 'orders', next)).toBe(0);
      expect(await wire.ask('LeaveGroup', member, 1)).toMatchObject({ errorCode: 0 });
    });
    const jobs = await client.queue<string>('jobs');
    const { id: jobId } = await jobs.enqueue({ value: name });
    await eventually(async () => (await jobs.getJob(jobId)).waitsFor?.kind === 'answer', {
      what: 'the first step',
      ...WAIT,
    });
    const { id: badJobId } = await jobs.enqueue({ value: `bad ${name}` });
    await eventually(async () => (await jobs.getJob(badJobId)).attempts?.length === 1, { what: 'a failure', ...WAIT });
    const lock = await client.lock('leader');
    const prepared = await this.#outbox.prepare({ topic: 'receipts', value: name });
    await client.topic('reminders', utf8).appendLater({ value: name }, { afterMs: DELAY_MS });
    const twice = { everyMs: DELAY_MS, maxRuns: 2, missed: 'all' } as const;
    await client.admin.storeSchedule(`digest-${this.#rounds.length}`, twice, { topic: 'digests', value: name });
    this.#rounds.push({ name, lock, prepared, jobId, badJobId });
  }

  async finish(): Promise<void> {
    const { client } = this;
    const { lock, prepared, jobId, badJobId } = this.#rounds.at(-1)!;
    const names = this.#rounds.map(({ name }) => name);
    const startedMs = Date.now();
    await prepared.commit();
    const jobs = await client.queue('jobs');
    await jobs.answer(jobId, 'approval', true);

    await expect(client.lock('leader', { signal: AbortSignal.timeout(1_000) })).rejects.toMatchObject({
      code: 'ABORTED',
    });
    expect(lock.signal.aborted).toBe(false);
    expect(lock.token).toBeGreaterThan(this.#rounds.at(-2)?.lock.token ?? -1);
    await lock.release();

    for (const topic of ['orders', 'invoices', 'reminders', 'receipts']) await this.#expectValues(topic, names);
    await this.#expectValues(
      'digests',
      names.flatMap((name) => [name, name]),
    );
    await this.#expectValues(
      'jobs.dead',
      names.map((name) => JSON.stringify(`bad ${name}`)),
    );
    const hasCaughtUp = (): boolean => [this.#shipped, this.#consumed].every(({ size }) => size === names.length);
    await eventually(hasCaughtUp, { what: 'the worker and the consumer', ...WAIT });
    expect(this.#charged).toEqual(names);
    expect((await jobs.getJob(badJobId)).attempts?.[0]).toMatchObject({ error: { message: 'declined' } });

    for (const group of GROUPS) {
      expect((await client.admin.describeGroup(group)).partitions).toMatchObject([{ next: names.length }]);
    }
    const position = await this.#asKafkaCoordinator((wire) => committed(wire, 'kafka', 'orders'));
    expect(position).toMatchObject({ committedOffset: names.length });

    await eventually(() => Math.max(...this.#dueTimes) > startedMs, { what: 'a scheduled run', ...WAIT });
    const dueTimes = [...this.#dueTimes];
    expect(dueTimes).toEqual(dueTimes.map((_, at) => dueTimes[0]! + at * DELAY_MS));
    expect(this.#errors).toEqual([]);
  }

  /** Waits only for the number of records, and then compares them once. */
  async #expectValues(name: string, expected: readonly string[]): Promise<void> {
    const topic = this.client.topic(name, utf8);
    const isComplete = async (): Promise<boolean> => (await topic.tail()).offset >= expected.length;
    await eventually(isComplete, { what: `${expected.length} records in ${name}`, ...WAIT });
    const values: string[] = [];
    for await (const { value } of topic.subscribe({ to: 'tail' })) values.push(value);
    expect(values, name).toEqual(expected);
  }

  async #asKafkaCoordinator<T>(use: (wire: Wire) => Promise<T>): Promise<T> {
    const wires = await Promise.all(this.#cluster.brokers.map(({ kafkaAddress }) => connectTo(kafkaAddress!)));
    const find = async (): Promise<Wire | undefined> => {
      const { port } = await wires[0]!.ask('FindCoordinator', { key: 'kafka' }, 3);
      const wire = wires[this.#cluster.brokers.findIndex(({ kafkaAddress }) => kafkaAddress!.endsWith(`:${port}`))];
      const described = await wire?.ask('DescribeGroups', { groups: ['kafka'] });
      return described?.groups[0].errorCode === 0 ? wire : undefined;
    };
    return await use(await eventually(find, { what: "the coordinator of Kafka's group", ...WAIT }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
  }
}
