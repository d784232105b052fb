/**
 * Partitions are added to a topic while three clients write to its keys, and a group and an ordered queue read it. The
 * clients take turns on the shared keys, with `append()`, `enqueue()` and a producer. Each also pipelines records of
 * its own keys through that producer. No client is told of the new count.
 *
 * - Neither reader gets a record before the records of its key that were acknowledged before it was sent.
 * - The acknowledged records of a producer's key are first handled in the order of their `send()` calls.
 * - Both readers get every acknowledged record. No record is stored twice, or after a failure with the outcome 'none'.
 */
import type { Producer } from '../../../src/client/producer/producer.ts';
import { json } from '../../../src/client/records/codec.ts';
import { isRefusal, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Violation } from '../invariants/view.ts';
import { none, settleDelayed } from '../queues/settling.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { SESSION_MS } from './members.ts';

const TOPIC = 'moving-keys';
const READER = 'balances';
const QUEUE = { topic: TOPIC, name: READER, order: 'key', holdMs: SESSION_MS, maxDeliveries: 10_000 } as const;
const KEYS = 3;

interface Sent {
  readonly key: string;
  /** The records that must be handled first, if they are acknowledged in the end. */
  readonly after: readonly number[];
  outcome?: 'acked' | 'refused';
  /** Its partition and offset. */
  place?: string;
}

export const MOVING_KEYS: Workload = {
  name: 'moving-keys',
  chance: 0.1,
  create: (context) => {
    const keys = new MovingKeys(context);
    return { prepare: (it) => keys.prepare(it), run: (it) => keys.run(it), check: () => keys.check() };
  },
};

class MovingKeys {
  readonly #context: WorkloadContext;
  readonly #before: number;
  readonly #sent: Sent[] = [];
  /** The order in which each reader has first handled the records. */
  readonly #handled = { group: new Map<number, number>(), queue: new Map<number, number>() };
  #consumer: SimClient | undefined;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#before = context.random.pick([1, 2]);
  }

  /** A group holds back added partitions only if it has read the topic before. */
  async prepare(it: SimClient): Promise<void> {
    const { admin } = it.sdk;
    await retry(it, [], () => admin.ensureTopic({ name: TOPIC, partitions: this.#before }));
    await retry(it, [], () => admin.ensureQueue({ ...QUEUE, deadLetters: false }));
    const consumer = this.#context.newClient('balancer');
    const topic = consumer.sdk.topic(TOPIC, json<number>());
    const subscription = topic.subscribe({ group: READER, from: 'earliest', sessionMs: SESSION_MS });
    const running = subscription.run(
      async ({ records }) => {
        for (const record of records) this.#handle('group', record);
        await consumer.sleep(consumer.random.below(200));
      },
      { maxRecords: 16 },
    );
    running.catch(this.#context.fail);
    this.#consumer = consumer;
    for (let partition = 0; partition < this.#before; partition++) {
      await retry(it, [], () => it.sdk.topic(TOPIC, json<number>()).append({ value: -1, partition }));
    }
    await it.sleep(2_000);
  }

  async run(it: SimClient): Promise<void> {
    const writers = ['a', 'b', 'c'].map((name) => this.#context.newClient(`mover-${name}`));
    const producers = writers.map(({ sdk }) =>
      sdk.topic(TOPIC, json<number>()).producer({ autoResume: true, maxBatchRecords: 3 }),
    );
    const work = (client: SimClient) =>
      client.sdk
        .topic(TOPIC, json<number>())
        .queue(READER)
        .work((job) => this.#handle('queue', job), { concurrency: 8 });
    const workers = [work(it)];
    const writing = Promise.all([
      ...Array.from({ length: KEYS }, (_, key) => this.#takeTurns(it, `shared ${key}`, writers, producers)),
      ...writers.map((writer, at) => this.#pipeline(writer, producers[at]!)),
    ]);
    await it.sleep(it.random.below(4_000));
    await retry(it, [], () => it.sdk.admin.setPartitions(TOPIC, 4));
    // A running worker takes up to a minute to notice new partitions.
    workers.push(work(it));
    await writing;
    await settleDelayed(it, () => this.#unhandled());
    await Promise.all(workers.map((worker) => worker.drain().catch(none)));
    await Promise.all([this.#consumer!, ...writers].map(({ sdk }) => sdk.close().catch(none)));
  }

  check(): void {
    for (const [number, { key, after, outcome, place }] of this.#sent.entries()) {
      if (outcome === 'refused' && place !== undefined) throw new Violation(`refused record ${number} is at ${place}`);
      for (const [reader, turns] of Object.entries(this.#handled)) {
        const isOvertaken = (earlier: number): boolean =>
          this.#sent[earlier]!.outcome === 'acked' && turns.get(earlier)! > turns.get(number)!;
        const overtaken = after.find(isOvertaken);
        if (overtaken === undefined) continue;
        const places = `${place} before record ${overtaken} at ${this.#sent[overtaken]!.place}`;
        throw new Violation(`the ${reader} has handled record ${number} of key "${key}" at ${places}`);
      }
    }
  }

  async #takeTurns(
    it: SimClient,
    key: string,
    writers: SimClient[],
    producers: Producer<number, string>[],
  ): Promise<void> {
    while (!it.world.isOver) {
      const at = it.random.below(writers.length);
      const topic = writers[at]!.sdk.topic(TOPIC, json<number>());
      const call = it.random.pick<(value: number) => Promise<unknown>>([
        (value) => topic.append({ key, value }),
        (value) => topic.enqueue({ key, value }),
        (value) => topic.enqueue([{ key, value }]),
        (value) => producers[at]!.send({ key, value }),
      ]);
      await this.#send(it, key, call);
      await it.sleep(it.random.below(300));
    }
  }

  async #pipeline(it: SimClient, producer: Producer<number, string>): Promise<void> {
    const sending: Promise<void>[] = [];
    while (!it.world.isOver) {
      for (let left = 1 + it.random.below(6); left > 0; left--) {
        const key = `${it.name} ${it.random.below(KEYS)}`;
        sending.push(this.#send(it, key, (value) => producer.send({ key, value })));
      }
      await it.sleep(it.random.below(600));
    }
    await Promise.all(sending);
  }

  async #send(it: SimClient, key: string, call: (value: number) => Promise<unknown>): Promise<void> {
    const after = this.#sent.flatMap((earlier, number) => (earlier.key === key ? number : []));
    const sent: Sent = { key, after };
    it.countOperation();
    try {
      await call(this.#sent.push(sent) - 1);
      sent.outcome = 'acked';
    } catch (error) {
      if (isRefusal(error)) sent.outcome = 'refused';
    }
  }

  #handle(reader: 'group' | 'queue', record: { value: number; partition: number; offset: number }): void {
    const { value: number, partition, offset } = record;
    const sent = this.#sent[number];
    if (sent === undefined) return;
    const place = `${partition}/${offset}`;
    sent.place ??= place;
    if (sent.place !== place) this.#context.fail(new Violation(`record ${number} is at ${sent.place} and ${place}`));
    const turns = this.#handled[reader];
    if (!turns.has(number)) turns.set(number, turns.size);
  }

  #unhandled(): string | undefined {
    for (const [reader, turns] of Object.entries(this.#handled)) {
      const left = this.#sent.findIndex(({ outcome }, number) => outcome === 'acked' && !turns.has(number));
      if (left >= 0) return `the ${reader} has not handled record ${left} of the moving keys`;
    }
    return undefined;
  }
}
