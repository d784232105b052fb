/**
 * The stock of some articles, in a topic whose partition count grows while it is written. Late readers rebuild that
 * state from the first record: each must first get the acknowledged versions of a key in order, and end with the last
 * one, also if a crash has made it repeat some.
 *
 * Every key has one writer, which names the partition count, and no growth waives the order of keys. Nothing is trimmed
 * or compacted. The limits in docs/limits/topics.md therefore do not apply, and nothing is exempt.
 */
import type { Client, SubscribeOptions } from '../../../src/client/index.ts';
import { json } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { SESSION_MS, type Work } from '../groups/members.ts';
import { none, settle } from '../queues/settling.ts';
import type { Anomalies } from '../workloads/anomalies.ts';

export const STOCK_TOPIC = 'stock';
export const STOCK_PARTITIONS_MAX = 8;
/** The number of concurrent writes, and the keys that each of them takes turns on. */
const LANES = 3;
const KEYS_PER_LANE = 3;
const HANDLING_MS_MAX = 10;

export interface Rebuild {
  /** The name of the subscription or the group. */
  readonly reader: string;
  readonly isGroup: boolean;
  /** The versions that were handled, in order. A group repeats some after a crash. */
  readonly versions: number[];
}

export class Stock {
  readonly #anomalies: Anomalies;
  /** The key of each acknowledged version. The versions of one key are sent in ascending order, one at a time. */
  readonly #acked = new Map<number, string>();
  #sent = 0;
  #readers = 0;

  constructor(anomalies: Anomalies) {
    this.#anomalies = anomalies;
  }

  async write(it: SimClient, isDone: () => boolean): Promise<void> {
    const topic = it.sdk.topic(STOCK_TOPIC, json<number>());
    const writeLane = async (lane: number): Promise<void> => {
      for (; !isDone(); await it.sleep(it.random.below(300))) {
        const key = `article ${lane}.${it.random.below(KEYS_PER_LANE)}`;
        const version = this.#sent++;
        it.countOperation();
        if (await topic.append({ key, value: version }).catch(none)) this.#acked.set(version, key);
      }
    };
    await Promise.all(Array.from({ length: LANES }, (_, lane) => writeLane(lane)));
  }

  /** Forgets the versions that a move to another cluster has lost. */
  keepOnly(surviving: ReadonlySet<number>): void {
    for (const version of this.#acked.keys()) if (!surviving.has(version)) this.#acked.delete(version);
  }

  newRebuild(kind: 'subscription' | 'group'): Rebuild {
    return { reader: `stock-${kind}-${this.#readers++}`, isGroup: kind === 'group', versions: [] };
  }

  /** Follows the topic from its first record, as a member of the rebuild's group or without a group. */
  follow(it: SimClient, rebuild: Rebuild, sdk: Client = it.sdk): Work {
    const stopping = new AbortController();
    const group = rebuild.isGroup && { group: rebuild.reader, sessionMs: SESSION_MS };
    const options = { from: 'earliest', signal: stopping.signal, ...group } as const;
    return { run: () => read(it, sdk, rebuild, options).catch(none), drain: () => stopping.abort() };
  }

  /** Rebuilds the state with a subscription up to the tail, and with a new group of two. No writer may be running. */
  async rebuildAll(it: SimClient): Promise<void> {
    const alone = this.newRebuild('subscription');
    await read(it, it.sdk, alone, { from: 'earliest', to: 'tail' });
    this.check(alone);
    const group = this.newRebuild('group');
    const clients = [it.connect(it.world.cluster), it.connect(it.world.cluster)];
    const members = clients.map((sdk) => this.follow(it, group, sdk));
    const running = members.map((member) => member.run());
    await settle(it, () => this.workLeftFor(it, group));
    for (const member of members) member.drain();
    await Promise.all(running);
    await Promise.all(clients.map((sdk) => sdk.close().catch(none)));
    this.check(group);
  }

  /** A group has finished only when it has saved its last positions, because it may be repeating records. */
  async workLeftFor({ sdk }: SimClient, { reader, isGroup, versions }: Rebuild): Promise<string | undefined> {
    const handled = new Set(versions);
    const lacking = [...this.#acked.keys()].find((version) => !handled.has(version));
    if (lacking !== undefined) return `${reader} has not handled version ${lacking}`;
    if (!isGroup) return undefined;
    const group = await sdk.admin.describeGroup(reader).catch(none);
    return group?.partitions.every(({ lag }) => lag === 0) ? undefined : `${reader} has not saved its last positions`;
  }

  check({ reader, versions, isGroup }: Rebuild): void {
    const acked = versions.filter((version) => this.#acked.has(version));
    const hasRepeats = new Set(acked).size < acked.length;
    if (hasRepeats && !isGroup) this.#anomalies.add('reordered', `${reader} got a version twice`);
    const latest = new Map<string, number>();
    for (const version of new Set(acked)) {
      const key = this.#acked.get(version)!;
      const before = latest.get(key) ?? -1;
      if (before > version)
        this.#anomalies.add('reordered', `${reader} got version ${version} of ${key} after ${before}`);
      latest.set(key, version);
    }
    const state = this.#stateAfter(acked);
    for (const [key, last] of this.#stateAfter(this.#acked.keys())) {
      if (state.get(key) === last) continue;
      this.#anomalies.add(
        'wrong-state',
        `${reader} ends with version ${state.get(key)} of ${key}, and not with ${last}`,
      );
    }
  }

  #stateAfter(versions: Iterable<number>): ReadonlyMap<string, number> {
    return new Map(Array.from(versions, (version) => [this.#acked.get(version)!, version]));
  }
}

async function read(it: SimClient, sdk: Client, { versions }: Rebuild, options: SubscribeOptions): Promise<void> {
  for await (const { value, partition, offset } of sdk.topic(STOCK_TOPIC, json<number>()).subscribe(options)) {
    versions.push(value);
    if (partition > 0 && offset === 0) it.count('added partition replayed');
    await it.sleep(it.random.below(HANDLING_MS_MAX));
  }
}
