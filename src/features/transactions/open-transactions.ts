/** What the leader of a home knows about Kafka's open transactions beyond its log: timeouts and tails. */

import type { Context } from '../../broker/feature.ts';
import { RunningTime } from '../../broker/nodes/running-time.ts';
import { LogError } from '../../protocol/index.ts';
import type { Home } from './home.ts';
import { type Command, isSame, type Producer, type Writer } from './machine/index.ts';

interface Opening {
  readonly opened: number;
  /** The running time from which the timeout counts. */
  sinceMs: number;
  /** The tail of each target at the transaction's first batch for it. */
  readonly tails: Map<number, Promise<number>>;
}

export class OpenTransactions {
  readonly #context: Context;
  readonly #home: Home;
  readonly #time: RunningTime;
  /** By transactional id. A new leader restarts their timeouts. */
  readonly #openings = new Map<string, Opening>();

  constructor(context: Context, home: Home) {
    this.#context = context;
    this.#home = home;
    this.#time = new RunningTime(context.env.clock);
  }

  /** @returns the commands that abort the overdue transactions. */
  tick(): readonly Command[] {
    this.#time.tick();
    const { all, open } = this.#home.machine.producers;
    for (const id of this.#openings.keys()) if (all.get(id)?.phase !== 'open') this.#openings.delete(id);
    return [...open]
      .filter((producer) => this.#time.nowMs - this.#openingOf(producer)!.sinceMs > producer.timeoutMs)
      .map(({ id, opened }) => ({ kind: 'expire', id, opened }));
  }

  /** Returns the producer if this writer has an open transaction. */
  of(writer: Writer): Producer | undefined {
    const producer = this.#home.machine.producers.all.get(writer.id);
    return producer?.phase === 'open' && isSame(producer, writer) ? producer : undefined;
  }

  /** A transaction must not time out while the cluster makes its commit wait. */
  restartTimeout(producer: Producer): void {
    this.#openingOf(producer)!.sinceMs = this.#time.nowMs;
  }

  /**
   * Returns the lowest offset that the open transaction can get in a target. The tail is linearizable, because a
   * follower or a deposed leader may lack the writer's previous transaction.
   */
  async tailOf(writer: Writer, target: number): Promise<number | undefined> {
    const opening = this.#openingOf(writer);
    if (opening === undefined) return undefined;
    const { tails } = opening;
    if (!tails.has(target)) tails.set(target, this.#readTail(target));
    try {
      const tail = await tails.get(target);
      // After the commit, the tail may include the transaction itself.
      return this.#openingOf(writer) === opening ? tail : undefined;
    } catch (error) {
      tails.delete(target);
      throw error;
    }
  }

  async #readTail(target: number): Promise<number> {
    const { host, fetch } = this.#context;
    const topic = host.catalog.topicOfGroup(target);
    if (topic === undefined) throw new LogError('NOT_YET', "The transaction's coordinator does not know the topic.");
    const { partition } = host.catalog.partitionOf(target)!;
    const caller = { name: 'transactions', address: '', protocol: 'in-process', inflightBytes: 0 } as const;
    return (await fetch.tail({ id: topic.id }, partition, caller)).tail;
  }

  #openingOf(writer: Writer): Opening | undefined {
    const opened = this.of(writer)?.opened;
    if (opened === undefined) return undefined;
    if (this.#openings.get(writer.id)?.opened !== opened)
      this.#openings.set(writer.id, { opened, sinceMs: this.#time.nowMs, tails: new Map() });
    return this.#openings.get(writer.id);
  }
}
