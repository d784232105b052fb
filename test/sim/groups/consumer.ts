/** A consumer in a group, as applications use it. */
import type { GroupSubscribeOptions, GroupSubscription } from '../../../src/client/consumer/subscription.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { RecordBatch } from '../../../src/client/records/decode.ts';
import type { LogRecord } from '../../../src/client/records/record.ts';
import { LogError } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import type { GroupOracle } from './group-oracle.ts';
import type { Work } from './members.ts';

export interface ConsumerParts {
  readonly it: SimClient;
  readonly oracle: GroupOracle;
  readonly group: string;
  readonly topic: string;
  readonly sideTopic: string;
  readonly instance: string | undefined;
  readonly sessionMs: number;
}

/** Time to handle a record, at most: a few take longer than it takes to give a partition up. */
const WORK_MS = [10, 10, 10, 10, 10, 10, 10, 200] as const;
/** Shorter than many faults. */
const HURRIED_MS = 100;
const WAYS = ['records', 'batches', 'run'] as const;

export class Consumer implements Work {
  readonly #parts: ConsumerParts;
  #subscription: GroupSubscription<string, string> | undefined;
  #isDraining = false;

  constructor(parts: ConsumerParts) {
    this.#parts = parts;
  }

  async run(): Promise<void> {
    const { it, oracle, group, topic, instance, sessionMs } = this.#parts;
    const { random, sdk } = it;
    const revokeMs = random.pick([HURRIED_MS, 60_000]);
    const member = { group, sessionMs, revokeMs, ...(instance !== undefined && { instance }) };
    const subscription = sdk.topic(topic, utf8).subscribe({
      ...member,
      saveMs: random.pick([50, 300, 1_000]),
      onGained: (partitions) => {
        for (const partition of partitions) {
          oracle.gained(consumer, partition);
          const signal = subscription.signalOf(partition);
          signal.addEventListener('abort', () => oracle.lost(consumer, partition));
        }
      },
    });
    const { consumer } = subscription;
    this.#subscription = subscription;
    // The first request is issued in a microtask.
    await Promise.resolve();
    oracle.started(consumer, revokeMs === HURRIED_MS, it.process.scheduler);
    void this.#watch(consumer);
    if (this.#isDraining) this.drain();
    if (random.chance(0.5)) void this.#visitSideTopic(member, subscription);
    try {
      await this.#read(subscription);
    } catch (error) {
      ignore(error);
      const { owner, partition } = (error as LogError).details;
      // Otherwise the last save failed.
      if (owner !== undefined && partition === undefined) oracle.replaced(consumer, owner);
    }
  }

  async #read(subscription: GroupSubscription<string, string>): Promise<void> {
    const { random } = this.#parts.it;
    const way = random.pick(WAYS);
    const size = { maxRecords: random.pick([1, 3, 1_000]), waitMs: random.pick([0, 100]) };
    if (way === 'records') for await (const record of subscription) await this.#handle(subscription, [record]);
    else if (way === 'batches') {
      for await (const { records } of subscription.batches(size)) await this.#handle(subscription, records);
    } else {
      const handle = async ({ records }: RecordBatch<string, string>): Promise<void> => {
        if (random.chance(0.1)) throw new Error('The batch has failed.');
        await this.#handle(subscription, records);
      };
      await subscription.run(handle, { ...size, concurrency: random.pick([1, 2, 10_000]) });
    }
  }

  /** The records count as handled when this returns. */
  async #handle(subscription: GroupSubscription<string, string>, records: readonly LogRecord<string, string>[]) {
    const { it, oracle } = this.#parts;
    const { random } = it;
    const { partition } = records[0]!;
    const signal = subscription.signalOf(partition);
    if (random.chance(0.02)) {
      subscription.pause(partition);
      void it.sleep(random.below(500)).then(() => subscription.resume(partition));
    }
    await it.sleep(random.below(random.pick(WORK_MS)));
    if (random.chance(0.02)) await subscription.save().catch(ignore);
    if (!signal.aborted) for (const { offset } of records) oracle.handled(subscription.consumer, partition, offset);
  }

  /** Joins and leaves a second topic while the first subscription runs. */
  async #visitSideTopic(member: GroupSubscribeOptions, main: GroupSubscription<string, string>): Promise<void> {
    const { it, sideTopic } = this.#parts;
    await it.sleep(it.random.below(500));
    if (this.#isDraining || main.partitions.length === 0 || it.sdk.state === 'closed') return;
    const side = it.sdk.topic(sideTopic).subscribe(member);
    await it.sleep(it.random.below(1_500));
    // The process closes its client when the first subscription has ended.
    await side.drain().catch((error) => it.sdk.state === 'closed' || ignore(error));
  }

  drain(): void {
    this.#isDraining = true;
    const subscription = this.#subscription;
    subscription?.drain().then(() => this.#parts.oracle.drained(subscription.consumer), ignore);
  }

  async #watch(consumer: string): Promise<void> {
    const { it, oracle } = this.#parts;
    for await (const { kind } of it.sdk.events()) if (kind === 'unsaved') oracle.unsaved(consumer);
  }
}

/** No node answered in time, or another consumer has the partitions or the instance. @throws any other error. */
function ignore(error: unknown): void {
  if (!LogError.is(error) || (!error.retriable && error.code !== 'CONSUMER_FENCED')) throw error;
}
