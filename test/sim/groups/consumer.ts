/** A consumer in a group, as applications use it. */
import type { GroupSubscription } from '../../../src/client/consumer/subscription.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import { LogError } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import type { SimCluster } from '../world/cluster.ts';
import type { GroupOracle } from './group-oracle.ts';
import type { Work } from './members.ts';

export interface ConsumerParts {
  readonly it: SimClient;
  readonly oracle: GroupOracle;
  readonly group: string;
  readonly topic: string;
  readonly instance: string | undefined;
  readonly sessionMs: number;
  /** The feature level at which the cluster started. */
  readonly initialLevel: number;
}

/** Time to handle a record, at most: a few take longer than it takes to give a partition up. */
const WORK_MS = [10, 10, 10, 10, 10, 10, 10, 200] as const;
/** Shorter than many faults. */
const HURRIED_MS = 100;

export class Consumer implements Work {
  readonly #parts: ConsumerParts;
  #subscription: GroupSubscription<string, string> | undefined;
  #isDraining = false;

  constructor(parts: ConsumerParts) {
    this.#parts = parts;
  }

  async run(): Promise<void> {
    const { it, oracle, group, topic, instance, sessionMs, initialLevel } = this.#parts;
    const { random, sdk } = it;
    const revokeMs = random.pick([HURRIED_MS, 60_000]);
    const levelAtStart = Math.max(initialLevel, featureLevelOf(it.world.cluster));
    let hasGained = false;
    const subscription = sdk.topic(topic, utf8).subscribe({
      group,
      sessionMs,
      revokeMs,
      saveMs: random.pick([50, 300, 1_000]),
      ...(instance !== undefined && { instance }),
      onGained: (partitions) => {
        hasGained = true;
        for (const partition of partitions) {
          oracle.gained(consumer, partition);
          const signal = subscription.signalOf(partition);
          signal.addEventListener('abort', () => oracle.lost(consumer, partition));
        }
      },
    });
    const { consumer } = subscription;
    this.#subscription = subscription;
    oracle.started(consumer, revokeMs === HURRIED_MS, it.process.scheduler);
    void this.#watch(consumer);
    if (this.#isDraining) this.drain();
    try {
      for await (const { partition, offset } of subscription) {
        const signal = subscription.signalOf(partition);
        await it.sleep(random.below(random.pick(WORK_MS)));
        if (random.chance(0.02)) await subscription.save().catch(ignore);
        // A record is handled when the loop asks for the next one.
        if (!signal.aborted) oracle.handled(consumer, partition, offset);
      }
    } catch (error) {
      // In an upgraded cluster, the first group raises the level, which needs every node. The slot gets a new consumer.
      if (!hasGained && isLevelBlocked(error, levelAtStart)) return;
      ignore(error);
      const { owner, partition } = (error as LogError).details;
      // Otherwise the last save failed.
      if (owner !== undefined && partition === undefined) oracle.replaced(consumer, owner);
    }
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

/** The highest feature level that a running node has applied. */
function featureLevelOf({ nodes }: SimCluster): number {
  return Math.max(0, ...[...nodes.values()].map(({ broker }) => broker?.api.cluster().featureLevel ?? 0));
}

/** Whether a feature level above `reached` was refused because a node was unreachable or held the level. */
function isLevelBlocked(error: unknown, reached: number): boolean {
  if (!LogError.is(error) || error.code !== 'UNSUPPORTED') return false;
  const needed = /feature level (\d+) .* (cannot be reached|holds the level)/.exec(error.message)?.[1];
  return needed !== undefined && Number(needed) > reached;
}

/** No node answered in time, or another consumer has the partitions or the instance. @throws any other error. */
function ignore(error: unknown): void {
  if (!LogError.is(error) || (!error.retriable && error.code !== 'CONSUMER_FENCED')) throw error;
}
