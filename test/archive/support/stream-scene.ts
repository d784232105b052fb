/** An archived topic `t` with streams, and a model of what these streams hold. */
import { expect } from 'vitest';
import type { BrokerOptions } from '../../../src/api/index.ts';
import { StoreError } from '../../../src/base/store.ts';
import {
  type ArchiveSettings,
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  type StreamInfo,
} from '../../../src/protocol/index.ts';
import { findPartitions } from '../../../src/tools/archive/contents.ts';
import { batchesIn } from '../../../src/tools/archive/reader.ts';
import { LOG, WatchedCluster } from './replicas.ts';

export const SPAN = 16;
export const ERASE_MS = 1_000;

interface Appended {
  readonly offset: number;
  readonly value: string;
}

export class StreamScene extends WatchedCluster {
  /** The readable records of each stream. */
  readonly streams: Map<string, Appended[]> = new Map();
  /** The values that were deleted or trimmed. */
  readonly removed: Set<string> = new Set();
  #made = 0;

  constructor(options: Partial<BrokerOptions> = {}) {
    const compactionPeriods = { lookMs: 100, retryMs: 500, reportMs: 200 };
    // Pacing would move this clock to fractions of a millisecond, which no append time can hold.
    const compactionBytesPerSecond = Number.POSITIVE_INFINITY;
    super({ streamSpan: SPAN, eraseMs: ERASE_MS, compactionPeriods, compactionBytesPerSecond, ...options });
  }

  override async start(archive: ArchiveSettings = { localMs: 1 }, retention: object = {}): Promise<this> {
    const { cluster } = this;
    await cluster.startAll();
    await cluster.ready();
    await cluster.wait(cluster.broker('n1').run('createTopic', { name: 't', streams: true, archive, retention }));
    await cluster.until(() => this.running.every((id) => this.replica(id)?.status.hasCaughtUp), 'a leader');
    return this;
  }

  get running(): string[] {
    return [...this.cluster.nodes.keys()].filter((id) => this.cluster.node(id).broker !== undefined);
  }

  override get leader(): string {
    return this.running.find((id) => this.replica(id)?.isReadyLeader)!;
  }

  override run(name: string, fields: object, on: string = this.running[0]!): Promise<object> {
    return super.run(name, fields, on);
  }

  /** Appends one batch, with a record of 1 KiB for each name. */
  async append(names: readonly string[], ifVersion?: number): Promise<void> {
    const values = names.map((name) => `${name} ${this.#made++} `.padEnd(1_024, '.'));
    const records = names.map((name, at) => ({ key: Buffer.from(name), value: Buffer.from(values[at]!) }));
    const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
    const request = { topic: { name: 't' }, partition: 0, batch, producer: undefined, redirect: false, ifVersion };
    const { baseOffset } = await this.cluster.wait(this.cluster.broker(this.running[0]!).append(request));
    for (const [at, name] of names.entries()) {
      this.streams.set(name, [...(this.streams.get(name) ?? []), { offset: baseOffset! + at, value: values[at]! }]);
    }
  }

  /** Appends about this many segments to the stream `bulk`. */
  override async fill(segments: number): Promise<void> {
    for (let left = segments * 4; left > 0; left--) await this.append(Array(4).fill('bulk'));
  }

  /** Deletes a stream, or trims its records below an offset. */
  async remove(stream: string, before?: number): Promise<void> {
    await this.run(before === undefined ? 'deleteStream' : 'trimStream', { stream, ...(before && { before }) });
    const records = this.streams.get(stream)!;
    const kept = records.filter(({ offset }) => before !== undefined && offset >= before);
    for (const record of records) if (!kept.includes(record)) this.removed.add(record.value);
    if (before === undefined) this.streams.delete(stream);
    else this.streams.set(stream, kept);
  }

  describe(stream: string): Promise<StreamInfo> {
    return this.run('describeStream', { stream }) as Promise<StreamInfo>;
  }

  async readStream(stream: string, on: string): Promise<Appended[]> {
    const records: Appended[] = [];
    for (let offset: number | undefined; ; ) {
      const start = offset === undefined ? ({ kind: 'earliest' } as const) : ({ kind: 'offset', offset } as const);
      const request = { topic: { name: 't' }, partition: 0, stream, start, bytesMax: 1 << 20, waitMs: 0 };
      // In an outage, a follower and its leader each wait twice for the store.
      const page = await this.cluster.wait(this.cluster.broker(on).read({ ...request, level: 'linearizable' }), 25_000);
      for (const { offset: at, value } of page.batches.flatMap((batch) => decodeRecords(batch))) {
        if (value.length > 0) records.push({ offset: at, value: Buffer.from(value).toString() });
      }
      if (page.batches.length === 0) return records;
      offset = page.nextOffset;
    }
  }

  /** Compares the records, descriptions and listing of all streams with the model. */
  async expectModel(nodes: readonly string[] = this.running): Promise<void> {
    for (const [stream, records] of this.streams) {
      for (const on of nodes) expect(await this.readStream(stream, on), `${stream} on ${on}`).toEqual(records);
      expect((await this.describe(stream)).records, stream).toBe(records.length);
    }
    const { streams } = (await this.run('listStreams', {})) as { streams: { stream: string }[] };
    expect(streams.map(({ stream }) => stream).sort()).toEqual([...this.streams.keys()].sort());
  }

  /** The names of the objects that have a removed value, as the `archive` commands read them. */
  async holdingRemoved(): Promise<string[]> {
    const store = this.store.through();
    const names = new Set<string>();
    for (const object of (await findPartitions(store)).flatMap(({ objects }) => objects)) {
      for await (const { batch } of batchesIn(store, object, object.firstOffset)) {
        const records = batch.length === 0 ? [] : decodeRecords(batch);
        if (records.some(({ value }) => this.removed.has(Buffer.from(value).toString()))) names.add(object.name);
      }
    }
    return [...names];
  }

  /** Waits until the log records all deletions as erased, and checks the store in that moment. */
  async erased(): Promise<void> {
    const isErased = (): boolean => {
      const { streams, cleaner } = this.replica(this.leader) ?? {};
      return streams !== undefined && streams.nextDeletion(cleaner!.compactedByAll) === undefined;
    };
    await this.cluster.until(isErased, 'the deletions are erased', 60_000);
    expect(await this.holdingRemoved()).toEqual([]);
  }

  /** Restarts nodes together. @param isIndexLost They lose the files of their stream index meanwhile. */
  async restart(ids: readonly string[], isIndexLost = false): Promise<void> {
    for (const id of ids) await this.cluster.crash(id);
    for (const id of ids) {
      const [{ disk }, old] = [this.cluster.node(id), this.replica(id)];
      const files = (await disk.list(LOG)).filter(({ name }) => isIndexLost && name.endsWith('.streams'));
      for (const { name } of files) await disk.remove(`${LOG}/${name}`);
      await this.cluster.start(id);
      await this.cluster.until(() => this.replica(id) !== old, `${id} opens its replica`);
    }
  }

  /** Replaces a node by the new node n4. */
  async replace(node: string): Promise<void> {
    const { cluster } = this;
    cluster.addMachine('n4');
    cluster.network.ids.push('n4');
    await cluster.start('n4', { bootstrap: false });
    await cluster.wait(cluster.broker(this.leader).run('replaceNode', { node, by: 'n4', peerAddress: 'n4:1' }));
  }

  set isStoreAway(isAway: boolean) {
    this.before = () => {
      if (isAway) throw new StoreError('unavailable', 'the store is away');
    };
  }
}
