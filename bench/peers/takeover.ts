/**
 * A consumer group of one client library. Each partition gets records in a short interval; one more consumer joins and
 * is then killed. All times come from the records that the consumers receive, so that they mean the same for every
 * library.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Cleanup } from '../cleanup.ts';
import { ClientProcess } from './client-process.ts';
import type { ClientSpec } from './peer.ts';
import type { PeersDir } from './peers-dir.ts';

const PARTITIONS = 12;
/** The number of consumers besides the one that joins and is killed. */
const CONSUMERS = 3;
/** The interval between two records of a partition. */
const PAUSE_MS = 50;
/** The partitions are divided when each one was read by the same consumer for this time. */
const STEADY_MS = 1_500;
const TIMEOUT_MS = 60_000;
const POLL_MS = 100;

/** A record that arrived at a consumer. Times are in ms since the epoch, which all processes share. */
export interface Delivery {
  readonly partition: number;
  readonly consumer: number;
  readonly atMs: number;
}

export interface Takeover {
  /** The time from the join until every partition is read by its new consumer. */
  readonly joinedMs: number;
  /** The longest time without a record of a partition because of the join. */
  readonly pausedMs: number;
  /** The time from SIGKILL until every partition is read again. */
  readonly killedMs: number;
}

export interface GroupParts {
  readonly cleanup: Cleanup;
  readonly tools: PeersDir;
  readonly spec: ClientSpec;
  /** Creates the topic and appends the records. */
  readonly producer: ClientProcess;
  readonly topic: string;
  readonly sessionMs: number;
}

export class TakeoverGroup {
  readonly #parts: GroupParts;
  readonly #consumers: ClientProcess[] = [];

  constructor(parts: GroupParts) {
    this.#parts = parts;
  }

  /** The consumers that stay join the group. */
  async open(): Promise<void> {
    const { producer, topic } = this.#parts;
    await producer.call('createTopic', { topic, partitions: PARTITIONS });
    while (this.#consumers.length < CONSUMERS) this.#consumers.push(await this.#connect());
    await Promise.all(this.#consumers.map((consumer) => this.#join(consumer)));
  }

  async measure(): Promise<Takeover> {
    const { producer, topic } = this.#parts;
    await producer.call('startBeat', { topic, partitions: PARTITIONS, pauseMs: PAUSE_MS });
    await this.#divided(this.#consumers, Date.now());
    const one = await this.#connect();
    const joinMs = Date.now();
    const [joined] = await Promise.all([this.#divided([...this.#consumers, one], joinMs), this.#join(one)]);
    const killMs = Date.now();
    await one.kill();
    const killed = await this.#divided(this.#consumers, killMs);
    await producer.call('stopBeat', {});
    return {
      joinedMs: untilMovedMs(joined, joinMs),
      pausedMs: longestPauseMs(joined, joinMs),
      killedMs: untilMovedMs(killed, killMs),
    };
  }

  async #connect(): Promise<ClientProcess> {
    const { cleanup, tools, spec } = this.#parts;
    const process = new ClientProcess(cleanup, spec.label);
    await process.call('open', { driver: spec.driver, settings: spec.settings, peersDir: tools.path });
    return process;
  }

  async #join(consumer: ClientProcess): Promise<void> {
    const { topic, sessionMs } = this.#parts;
    await consumer.call('joinGroup', { topic, group: topic, sessionMs });
  }

  /** Waits until the consumers have divided the partitions. @returns what they received since then. */
  async #divided(consumers: readonly ClientProcess[], sinceMs: number): Promise<readonly Delivery[]> {
    for (;;) {
      const nowMs = Date.now();
      const received = await Promise.all(consumers.map((consumer) => consumer.call('deliveries', { sinceMs })));
      const deliveries = received.flatMap((own, consumer) =>
        own.map(([partition, atMs]) => ({ partition, consumer, atMs })),
      );
      if (nowMs - sinceMs >= STEADY_MS) {
        const recent = deliveries.filter(({ atMs }) => atMs >= nowMs - STEADY_MS);
        const owners = new Set(recent.map(({ partition, consumer }) => `${partition}/${consumer}`));
        const isRead = new Set(recent.map(({ partition }) => partition)).size === PARTITIONS;
        const isShared = new Set(recent.map(({ consumer }) => consumer)).size === consumers.length;
        if (isRead && isShared && owners.size === PARTITIONS) return deliveries;
      }
      if (nowMs - sinceMs > TIMEOUT_MS) {
        throw new Error(`${consumers.length} consumers did not divide the partitions within ${TIMEOUT_MS} ms`);
      }
      await delay(POLL_MS);
    }
  }
}

/** The time until every partition that moved was read by the consumer that kept it. */
export function untilMovedMs(deliveries: readonly Delivery[], sinceMs: number): number {
  const moved = byPartition(deliveries).map((own) => {
    const before = own.findLastIndex(({ consumer }) => consumer !== own.at(-1)!.consumer);
    return own[before + 1]!.atMs;
  });
  return Math.max(...moved) - sinceMs;
}

export function longestPauseMs(deliveries: readonly Delivery[], sinceMs: number): number {
  const pauses = byPartition(deliveries).flatMap((own) =>
    own.map(({ atMs }, at) => atMs - (own[at - 1]?.atMs ?? sinceMs)),
  );
  return Math.max(...pauses);
}

function byPartition(deliveries: readonly Delivery[]): readonly Delivery[][] {
  const partitions = new Map<number, Delivery[]>();
  for (const delivery of [...deliveries].sort((a, b) => a.atMs - b.atMs)) {
    const own = partitions.get(delivery.partition) ?? [];
    own.push(delivery);
    partitions.set(delivery.partition, own);
  }
  return [...partitions.values()];
}
