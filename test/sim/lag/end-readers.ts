/**
 * Readers that ask each node for the end of the log, and their oracles. `latest` delivers no record that was
 * acknowledged before the call, and a subscription with `to: 'tail'` delivers every such record. Kafka's high watermark
 * is at most a moment old. Nothing is exempt, because a node without a leader must not name an end.
 */
import type { Client } from '../../../src/client/client.ts';
import type { SubscribeOptions } from '../../../src/client/consumer/subscription.ts';
import { fetchRequest } from '../../server/kafka/support/requests.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { Violation } from '../invariants/view.ts';
import { KafkaClient } from '../kafka/kafka-client.ts';
import { clientOf, type LaggingTopic } from './lagging-topic.ts';

/** The time that stands for the end of the log in Kafka's ListOffsets. */
const KAFKA_LATEST = -1;
/** A subscription with `to: 'tail'` begins at most this many records before the last acknowledged one. */
const READ_BACK_MAX = 20;
/** A follower is far behind after a second of lag, and its leader needs some time to tell it. */
const WATERMARK_AGE_MS = 2_500;

/** What was true when a reader called a node. */
interface Call {
  readonly node: string;
  readonly atMs: number;
  readonly ackedEnd: number;
  /** The node's replica lacked an acknowledged record. */
  readonly isLagging: boolean;
}

export class EndReaders {
  readonly #it: SimClient;
  readonly #topic: LaggingTopic;
  readonly #isDone: () => boolean;

  constructor(it: SimClient, topic: LaggingTopic, isDone: () => boolean) {
    this.#it = it;
    this.#topic = topic;
    this.#isDone = isDone;
  }

  /** @param paceMs Average time between two calls of a reader. */
  async run(paceMs: number): Promise<void> {
    await Promise.all([...this.#it.world.cluster.nodes.keys()].map((node) => this.#readThrough(node, paceMs)));
  }

  async #readThrough(node: string, paceMs: number): Promise<void> {
    const it = this.#it;
    const client = clientOf(it, [node]);
    const kafka = new KafkaClient(it, 'kafka-shared');
    const repeat = async (read: (call: Call) => Promise<void>): Promise<void> => {
      while (!this.#isDone() && !this.#isGone(node)) {
        it.countOperation();
        await read(this.#begin(node));
        await it.sleep(it.random.below(2 * paceMs));
      }
    };
    await Promise.all([
      repeat((call) => this.#subscribeAtLatest(client, call)),
      repeat((call) => this.#readAtLatest(client, call)),
      repeat((call) => this.#listLatest(kafka, call)),
      repeat((call) => this.#readToTail(client, call)),
      repeat((call) => this.#fetchHighWatermark(kafka, call)),
    ]);
    kafka.close();
    await client.close();
  }

  async #subscribeAtLatest(client: Client, call: Call): Promise<void> {
    const { subscription, close } = this.#subscribe(client, { from: 'latest' }, this.#isDone);
    const first = async (): Promise<void> => {
      await subscription.started();
      for await (const { offset } of subscription) return this.#checkLatest('a subscription', call, offset);
    };
    await orUndefined(first());
    await close();
  }

  async #readAtLatest(client: Client, call: Call): Promise<void> {
    const level = this.#it.random.pick([{}, { level: 'any' } as const]);
    const page = await orUndefined(client.topic(this.#topic.name).read({ from: 'latest', ...level }));
    if (page !== undefined) this.#checkLatest('a read', call, page.records[0]?.offset ?? page.nextOffset);
  }

  async #listLatest(kafka: KafkaClient, call: Call): Promise<void> {
    const topics = [{ name: this.#topic.name, partitions: [{ partitionIndex: 0, timestamp: KAFKA_LATEST }] }];
    const found = (await kafka.ask(call.node, 'ListOffsets', { replicaId: -1, topics }))?.topics[0].partitions[0];
    if (found?.errorCode === 0) this.#checkLatest('a Kafka consumer', call, found.offset);
  }

  #checkLatest(who: string, { node, atMs, ackedEnd, isLagging }: Call, offset: number): void {
    if (isLagging) this.#it.count('latest checked on a lagging follower');
    if (offset >= ackedEnd) return;
    const what = `${who} at 'latest' on ${node} began at offset ${offset}`;
    throw new Violation(`old-latest in ${this.#topic.name}: ${what}, but ${ackedEnd - 1} was acknowledged by ${atMs}`);
  }

  async #readToTail(client: Client, { node, atMs, ackedEnd, isLagging }: Call): Promise<void> {
    let next = Math.max(0, ackedEnd - 1 - this.#it.random.below(READ_BACK_MAX));
    const isGone = (): boolean => this.#isGone(node);
    const { subscription, close } = this.#subscribe(client, { from: { offset: next }, to: 'tail' }, isGone);
    const readAll = async (): Promise<boolean> => {
      for await (const { offset } of subscription) if (offset === next) next += 1;
      return !isGone();
    };
    const hasEnded = await orUndefined(readAll());
    await close();
    if (hasEnded !== true) return;
    if (isLagging) this.#it.count('tail checked on a lagging follower');
    if (next >= ackedEnd) return;
    const what = `a subscription to 'tail' on ${node} ended without offset ${next}`;
    throw new Violation(`early-tail in ${this.#topic.name}: ${what}, but ${ackedEnd - 1} was acknowledged by ${atMs}`);
  }

  /** A Kafka consumer takes the high watermark for the end of the log. */
  async #fetchHighWatermark(kafka: KafkaClient, call: Call): Promise<void> {
    const { node, atMs, ackedEnd } = call;
    const { name } = this.#topic;
    await this.#it.sleep(WATERMARK_AGE_MS);
    const request = { ...fetchRequest(name, 0), maxBytes: 1 };
    const found = (await kafka.ask(node, 'Fetch', request))?.responses[0]?.partitions[0];
    if (found?.errorCode !== 0 || found.highWatermark === -1) return;
    this.#it.count('high watermark checked');
    if (found.highWatermark >= ackedEnd) return;
    const what = `${node} reported the high watermark ${found.highWatermark}`;
    throw new Violation(`old-watermark in ${name}: ${what}, but ${ackedEnd - 1} was acknowledged by ${atMs}`);
  }

  /** The subscription is closed when the reader gives up, which ends its loop. */
  #subscribe(client: Client, options: SubscribeOptions, givesUp: () => boolean) {
    const subscription = client.topic(this.#topic.name).subscribe(options);
    let isClosed = false;
    const close = (): Promise<void> => {
      isClosed = true;
      return subscription.close();
    };
    void this.#it.waitFor(() => isClosed || givesUp(), Number.POSITIVE_INFINITY).then(close);
    return { subscription, close };
  }

  #isGone(node: string): boolean {
    return !this.#it.world.cluster.nodes.has(node);
  }

  #begin(node: string): Call {
    const { ackedEnd } = this.#topic;
    const isLagging = (this.#topic.replicaOn(node)?.reads.tail ?? ackedEnd) < ackedEnd;
    return { node, atMs: this.#it.process.scheduler.nowMs, ackedEnd, isLagging };
  }
}
