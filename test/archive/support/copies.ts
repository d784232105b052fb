/** Test brokers with small segments, whose archives are folders of one store in memory. */
import { onTestFinished, vi } from 'vitest';
import { Broker } from '../../../src/api/index.ts';
import { type Store, StoreError } from '../../../src/base/store.ts';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { ignoring } from '../../../src/tools/copy/refusal.ts';
import { MemoryDisk } from '../../../storage/index.ts';
import { eventually } from '../../support/eventually.ts';
import { MemoryObjects } from '../../support/memory-store.ts';
import { SEGMENT_BYTES } from './cluster.ts';

export class Archives {
  /** The clusters that start from now on have a store. */
  hasStore = true;
  /** The clusters whose requests fail. */
  readonly away: Set<string> = new Set();
  readonly #folders = new Map<string, MemoryObjects>();

  /** @param open Replaces the store in memory. */
  constructor(open?: (clusterId: string) => Store) {
    const { start } = Broker;
    const space = {
      warnBelowBytes: 0,
      warnBelowPercent: 0,
      rejectBelowBytes: 4 * SEGMENT_BYTES,
      rejectBelowPercent: 100,
    };
    const limits = { requestsMax: 4, cacheBytes: 1024 * 1024, deleteAfterMs: 3_600_000 };
    const archive = { ...limits, open: open ?? ((clusterId: string) => this.open(clusterId)) };
    const spy = vi.spyOn(Broker, 'start').mockImplementation((options, dependencies, ...rest) => {
      const small = { ...options, segmentBytes: SEGMENT_BYTES, space };
      return start(small, { ...dependencies, archive: this.hasStore ? archive : undefined }, ...rest);
    });
    onTestFinished(() => spy.mockRestore());
  }

  folderOf(clusterId: string): MemoryObjects {
    if (!this.#folders.has(clusterId)) this.#folders.set(clusterId, new MemoryObjects());
    return this.#folders.get(clusterId)!;
  }

  open(clusterId: string): Store {
    return this.folderOf(clusterId).through(async (_, effect) => {
      if (this.away.has(clusterId)) throw new StoreError('unavailable', 'the store is away');
      return effect();
    });
  }

  /** The names of the objects with records, by partition and offset. */
  namesOf(clusterId: string): string[] {
    return [...this.folderOf(clusterId).objects.keys()].filter((name) => name.endsWith('.records')).sort();
  }
}

/** From now on, every disk has this size, and holds only the segments that `t` has in the client's cluster. */
export function limitDisks({ admin }: Client, totalBytes: number): void {
  const spy = vi.spyOn(MemoryDisk.prototype, 'space').mockImplementation(async () => {
    const topic = await admin.describeTopic('t').catch(ignoring('TOPIC_NOT_FOUND', 'CLOSED'));
    const usedBytes = topic?.partitions.reduce((sum, { diskBytes = 0 }) => sum + diskBytes, 0) ?? 0;
    return { totalBytes, freeBytes: Math.max(0, totalBytes - usedBytes) };
  });
  onTestFinished(() => spy.mockRestore());
}

export async function idOf({ admin }: Client): Promise<string> {
  return (await admin.cluster()).clusterId!;
}

/** Appends about this many segments to each partition of `t`, in batches of two records, and waits for the uploads. */
export async function fill(client: Client, segments: number): Promise<void> {
  for (const { partition, tail } of (await client.admin.describeTopic('t')).partitions) {
    const recordAt = (offset: number) => ({
      value: `${partition}/${offset}`.padEnd(SEGMENT_BYTES / 8, '.'),
      partition,
    });
    for (let offset = tail; offset < tail + segments * 8; offset += 2) {
      await client.topic('t', utf8).appendBatch([recordAt(offset), recordAt(offset + 1)]);
    }
  }
  const isUploaded = async (): Promise<boolean> =>
    (await client.admin.describeTopic('t')).partitions.every(({ tail, archived }) => archived!.nextOffset >= tail - 10);
  await eventually(isUploaded, { what: 'the uploads' });
}

/** The offset, timestamp and label of each record, by partition. */
export async function recordsIn(client: Client, topic = 't'): Promise<string[][]> {
  const all: string[][] = [];
  for (const { partition, earliest, tail } of (await client.admin.describeTopic(topic)).partitions) {
    all.push([]);
    for (let offset = earliest; offset < tail;) {
      const page = await client.topic(topic, utf8).read({ partition, from: { offset } });
      all[partition]!.push(...page.records.map((one) => `${one.offset} ${one.timestamp} ${one.value.split('.')[0]}`));
      offset = page.nextOffset;
    }
  }
  return all;
}

export async function untilEvicted({ admin }: Client, below: number): Promise<void> {
  const isEvicted = async (): Promise<boolean> =>
    (await admin.describeTopic('t')).partitions.every(({ archived }) => archived!.firstLocalOffset >= below);
  await eventually(isEvicted, { what: 'the eviction' });
}
