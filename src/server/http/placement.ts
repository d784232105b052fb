/**
 * Chooses the partitions of a request's records. The appends name the partition count, so a leader refuses them if
 * partitions were added meanwhile. Their records are then placed again, before any later record of the request.
 */
import type { BrokerApi } from '../../api/index.ts';
import type { Env } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import { LogError, type NewRecord, type ProducerTuple, partitionOfKey } from '../../protocol/index.ts';
import { isOutdatedCount } from '../../protocol/refusals.ts';

export interface AppendTarget {
  readonly topic: string;
  /**
   * undefined: each record goes where its key belongs, and to partition 0 without one. `any`: the same, but the records
   * without a key go to one random partition.
   */
  readonly partition: number | 'any' | undefined;
  /** Its sequence counts the records of one partition. */
  readonly producer: ProducerTuple | undefined;
  /** Without `partition`, a record with a key is refused if the topic has several partitions. */
  readonly needsOnePartition?: boolean;
  /** The partition count by which the client has chosen `partition`. Such a client places refused records itself. */
  readonly placedBy?: number | undefined;
  readonly redirect: boolean;
}

interface PlacementParts {
  readonly broker: BrokerApi;
  readonly env: Env;
}

/** How long a request waits for this node's catalog to show the added partitions. */
const CATALOG_WAIT_MS = 3_000;
const POLL_MS = 20;

export class Placement {
  readonly #parts: PlacementParts;
  readonly #target: AppendTarget;
  /** The partition count, or 0 if the request names its partition. */
  #count: number;
  readonly #keyless: number;

  static async of(parts: PlacementParts, target: AppendTarget): Promise<Placement> {
    const count = typeof target.partition === 'number' ? 0 : (await parts.broker.findTopic(target.topic)).partitions;
    return new Placement(parts, target, count);
  }

  private constructor(parts: PlacementParts, target: AppendTarget, count: number) {
    this.#parts = parts;
    this.#target = target;
    this.#count = count;
    this.#keyless = target.partition === 'any' ? Math.floor(parts.env.random.next() * count) : 0;
  }

  /** The count that the appends name. */
  get placedBy(): number | undefined {
    if (this.#mayMove) return this.#count;
    return this.#target.placedBy ?? (this.#count > 0 ? this.#count : undefined);
  }

  /** @throws LogError INVALID */
  partitionOf({ key }: Pick<NewRecord, 'key'>): number {
    const { partition } = this.#target;
    if (typeof partition === 'number') return partition;
    if (key === undefined) return this.#keyless;
    if (this.#target.needsOnePartition === true && this.#count > 1) {
      const { topic } = this.#target;
      const what = `topic "${topic}" has ${this.#count} partitions, and Producer-Seq counts the records of one`;
      const remedy = 'add ?partition=N with the partition of the key, or omit the Producer headers';
      throw new LogError('INVALID', `${what}: ${remedy}`, { details: { topic } });
    }
    return partitionOfKey(key, this.#count);
  }

  /** Whether the records of a failed append are to be placed again, after update(). */
  isOutdatedBy(error: unknown): error is LogError {
    return this.#mayMove && isOutdatedCount(error);
  }

  /** Adopts the count of a refusal. @throws LogError NO_LEADER if this node does not learn of those partitions. */
  async update({ details: { partitions = 0 } }: LogError): Promise<void> {
    const { broker, env } = this.#parts;
    for (let waitedMs = 0; waitedMs < CATALOG_WAIT_MS; waitedMs += POLL_MS) {
      this.#count = (await broker.findTopic(this.#target.topic)).partitions;
      if (this.#count >= partitions) return;
      await sleep(env.timers, POLL_MS);
    }
    throw new LogError('NO_LEADER', `This node does not know all ${partitions} partitions yet: use another node.`);
  }

  /** The sequence number of a producer would be wrong in another partition. */
  get #mayMove(): boolean {
    return this.#count > 0 && this.#target.producer === undefined;
  }
}
