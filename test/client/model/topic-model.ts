/** A topic as the manual describes it. Every change goes to both the model and the broker. */
import { expect } from 'vitest';
import { type Client, type StartAt, type Topic, utf8 } from '../../../src/client/index.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import type { TestBroker } from '../../../src/testing/index.ts';
import type { Prng } from '../../../src/tools/crash-lab/prng.ts';

export const TOPIC = 'orders';
export const PARKED = 'parked';
const DAY_MS = 86_400_000;

export interface Entry {
  readonly key?: string;
  /** The stored value. It is empty in a tombstone or marker. */
  readonly text: string;
  readonly isUndecodable?: boolean;
  readonly marker?: string;
  appendTime?: number;
  /** Whether a later record or marker lets compaction or erasing remove it. */
  isObsolete?: boolean;
}

interface Partition {
  /** By offset. They include those of an append that is in flight. */
  readonly entries: Entry[];
  acknowledged: number;
  /** The entries below this offset are old enough for retention, compaction and erasing. */
  oldBelow: number;
  token: string | undefined;
}

export class TopicModel {
  readonly partitions: Partition[] = [];
  readonly kind: 'plain' | 'compacted' | 'streams';
  readonly hasRetention: boolean;
  readonly #random: Prng;
  readonly #broker: TestBroker;
  readonly #client: Client;
  readonly #topic: Topic<string, string>;
  /** Only this partition gets records in most appends. */
  readonly #busy: number | undefined;
  readonly #undecodableShare: number;
  readonly #streams = new Map<number, { readonly name: string; readonly offsets: number[] }>();
  #count = 0;

  constructor(random: Prng, broker: TestBroker) {
    this.#random = random;
    this.#broker = broker;
    this.#client = broker.client();
    this.#topic = this.#client.topic(TOPIC, utf8);
    this.kind = random.pick(['plain', 'compacted', 'streams'] as const);
    this.hasRetention = this.kind !== 'compacted' && random.chance(0.4);
    this.#grow(1 + random.below(4));
    this.#busy = random.chance(0.5) ? random.below(this.partitions.length) : undefined;
    this.#undecodableShare = random.pick([0, 0, 0.3]);
  }

  async create(): Promise<void> {
    await this.#client.admin.createTopic({ name: PARKED });
    // While the coordinator is being created, the first requests of two processes with one instance can swap.
    await this.#client.admin.savePositions('first', [{ topic: PARKED, partition: 0, next: 0 }]);
    await this.#client.admin.createTopic({
      name: TOPIC,
      partitions: this.partitions.length,
      ...(this.kind === 'compacted' && { compaction: {} }),
      ...(this.kind === 'streams' && { streams: true }),
      ...(this.hasRetention && { retention: { maxAgeMs: DAY_MS } }),
    });
  }

  #grow(count: number): void {
    while (this.partitions.length < count) {
      this.partitions.push({ entries: [], acknowledged: 0, oldBelow: 0, token: undefined });
    }
  }

  /** The offsets below this one may have been trimmed. */
  trimmedBelow(partition: number): number {
    return this.hasRetention ? this.partitions[partition]!.oldBelow : 0;
  }

  /** Whether compaction may have removed a tombstone at this offset or later. */
  mayLackTombstone(partition: number, from: number): boolean {
    const { entries, oldBelow } = this.partitions[partition]!;
    return this.kind === 'compacted' && entries.slice(from, oldBelow).some(({ text }) => text === '');
  }

  /** The lowest offset at which a reader that starts now can begin. */
  lowestStart(start: StartAt, partition: number): number {
    return this.#resolve(start, partition, this.partitions[partition]!.acknowledged);
  }

  /** The highest offset at which a reader that has started by now can begin. */
  highestStart(start: StartAt, partition: number): number {
    const offset = this.#resolve(start, partition, this.partitions[partition]!.entries.length);
    const isFixed = typeof start === 'object' && 'offset' in start;
    return isFixed ? offset : Math.max(offset, this.trimmedBelow(partition));
  }

  #resolve(start: StartAt, partition: number, tail: number): number {
    if (start === 'earliest') return 0;
    if (start === 'latest') return tail;
    if ('offset' in start) return start.offset;
    if ('last' in start) return Math.max(0, tail - start.last);
    const isEarlier = ({ appendTime = Number.POSITIVE_INFINITY }: Entry) => appendTime < Number(start.timestamp);
    return this.partitions[partition]!.entries.filter(isEarlier).length;
  }

  /** A start that is valid in the given partition, or in all. */
  drawStart(partition?: number): StartAt {
    const random = this.#random;
    const chosen = partition === undefined ? this.partitions : [this.partitions[partition]!];
    const offset = random.below(Math.min(...chosen.map(({ acknowledged }) => acknowledged)) + 1);
    return random.pick<StartAt>(['earliest', 'latest', 'latest', { offset }, { last: 3 }, this.drawTime()]);
  }

  drawTime(): { readonly timestamp: number } {
    const times = this.partitions.flatMap(({ entries }) => entries.flatMap(({ appendTime }) => appendTime ?? []));
    return { timestamp: this.#random.pick(times) ?? 1 };
  }

  #drawPartition(): number {
    const any = this.#random.below(this.partitions.length);
    return this.#random.chance(0.8) ? (this.#busy ?? any) : any;
  }

  /** Returns a key that selects the partition. */
  #keyOf(partition: number, prefix: string): string {
    for (let suffix = 0; ; suffix++) {
      const key = `${prefix}-${suffix}`;
      if (partitionOfKey(Buffer.from(key), this.partitions.length) === partition) return key;
    }
  }

  #streamOf(partition: number): { readonly name: string; readonly offsets: number[] } {
    const stream = this.#streams.get(partition) ?? { name: this.#keyOf(partition, `s${this.#count++}`), offsets: [] };
    this.#streams.set(partition, stream);
    return stream;
  }

  #drawEntries(partition: number): Entry[] {
    const random = this.#random;
    const length = random.pick([1, 1, 1, 1, 2, 5, 20, 300]);
    const padding = 'x'.repeat(length <= 5 && random.chance(0.1) ? 30_000 : 0);
    const badAt = random.chance(this.#undecodableShare) ? random.below(length) : -1;
    return Array.from({ length }, (_, at) => {
      const key =
        this.kind === 'streams' ? this.#streamOf(partition).name : this.#keyOf(partition, `k${random.below(8)}`);
      if (at === badAt) return { key, text: '{broken', isUndecodable: true };
      if (this.kind === 'compacted' && random.chance(0.1)) return { key, text: '' };
      return { key, text: JSON.stringify(`${this.#count++}${padding}`) };
    });
  }

  /** Appends in one of the ways of the manual. Those that buffer are only flushed by drain(). */
  async append(): Promise<void> {
    const partition = this.#drawPartition();
    const entries = this.#drawEntries(partition);
    const records = entries.map(({ key, text }) => ({
      key,
      value: text,
      partition,
      ...(text === '' && { isNull: true }),
    }));
    await this.#store(partition, entries, async () => {
      if (this.#random.chance(0.8)) {
        this.partitions[partition]!.token = (await this.#topic.appendBatch(records)).token;
        return;
      }
      const client = this.#broker.client();
      const topic = client.topic(TOPIC, utf8);
      if (this.kind === 'streams') {
        const writer = topic.stream(records[0]!.key!).writer({ lingerMs: 5_000 });
        for (const { value } of records) writer.write(value);
      } else {
        const producer = topic.producer({ lingerMs: 5_000 });
        for (const record of records) producer.enqueue(record);
      }
      await client.drain();
    });
  }

  /** Closes, trims or deletes a stream. */
  async mark(): Promise<void> {
    const partition = this.#drawPartition();
    const { name, offsets = [] } = this.#streams.get(partition) ?? {};
    if (name === undefined || offsets.length === 0) return;
    const marker = this.#random.pick(offsets.length > 1 ? ['close', 'delete', 'trim'] : ['close', 'delete']);
    const removed = marker === 'close' ? [] : offsets.splice(0, marker === 'trim' ? 1 : offsets.length);
    for (const offset of removed) this.partitions[partition]!.entries[offset]!.isObsolete = true;
    if (marker !== 'trim') this.#streams.delete(partition);
    const stream = this.#topic.stream(name);
    // Erasing also removes the markers that a later one has replaced.
    await this.#store(partition, [{ key: name, text: '', marker, isObsolete: marker === 'trim' }], async () => {
      if (marker === 'trim') await stream.trim(offsets[0]!);
      else await (marker === 'close' ? stream.close() : stream.delete());
    });
  }

  async #store(partition: number, added: readonly Entry[], send: () => Promise<void>): Promise<void> {
    const model = this.partitions[partition]!;
    const { entries, acknowledged: offset } = model;
    entries.push(...added);
    const last = new Map(entries.map((entry) => [entry.key, entry]));
    if (this.kind === 'compacted') for (const entry of entries) entry.isObsolete ||= last.get(entry.key) !== entry;
    if (added[0]!.marker === undefined)
      this.#streams.get(partition)?.offsets.push(...added.map((_, at) => offset + at));
    await send();
    const { batches, tail } = await this.#topic.readBatches({ partition, from: { offset }, level: 'linearizable' });
    expect(tail, 'the tail after an append').toBe(entries.length);
    for (const { fromOffset, nextOffset, appendTime } of batches) {
      for (const entry of entries.slice(fromOffset, nextOffset)) entry.appendTime = appendTime!;
    }
    model.acknowledged = entries.length;
  }

  /** Lets retention, compaction and erasing run. */
  async age(): Promise<void> {
    for (const partition of this.partitions) partition.oldBelow = partition.entries.length;
    if (this.hasRetention) this.#streams.clear();
    await this.#broker.advance(2 * DAY_MS);
  }

  async addPartition(): Promise<void> {
    this.#grow(this.partitions.length + 1);
    await this.#client.admin.setPartitions(TOPIC, this.partitions.length, { anyOrder: true });
  }

  /** The origins of the parked records, as `partition/offset`. */
  async parked(): Promise<Set<string>> {
    const origins = new Set<string>();
    for await (const { headers } of this.#client.topic(PARKED).subscribe({ to: 'tail' })) {
      const { partition, offset } = JSON.parse(Buffer.from(headers[0]!.value).toString());
      origins.add(`${partition}/${offset}`);
    }
    return origins;
  }
}
