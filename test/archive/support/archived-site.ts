/** Two whole nodes on virtual time. One has the only replicas of the archived topic `cold`, and of the topic `hot`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { StoreError } from '../../../src/base/store.ts';
import { SharedCluster } from '../../server/kafka/shared-port/cluster.ts';
import { batchOf, produce, searchRequest } from '../../server/kafka/support/requests.ts';
import { eventually } from '../../support/eventually.ts';
import { MemoryObjects } from '../../support/memory-store.ts';

export const RECORDS = 40;
export const VALUE_BYTES = 70_000;
export const LATENCY_MS = 50;
/** Each segment has two blocks of two records. */
const SEGMENT_BYTES = 4 * VALUE_BYTES;

/** The timestamps are unordered. */
export const timestampOf = (offset: number): number => 1_000 + 10 * offset + ((offset * 7) % 5) * 25;
export const valueAt = (offset: number): string => String(offset).padEnd(VALUE_BYTES, '.');

export const VALUES: readonly string[] = Array.from({ length: RECORDS }, (_, offset) => valueAt(offset));

/** Reads as many values as each partition of `cold` has. */
export async function firstValues(records: AsyncIterable<{ readonly value: string }>): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of records) if (values.push(value) === RECORDS) break;
  return values;
}

export class ArchivedSite {
  readonly objects: MemoryObjects = new MemoryObjects();
  cluster!: SharedCluster;
  /** The node with the replicas, and the other one. */
  nodes!: { readonly replica: string; readonly other: string };
  /** How the store answers reads. */
  mode: 'up' | 'failing' | 'hanging' = 'up';
  gets = 0;
  running = 0;

  /** Each partition of `cold` has RECORDS records, and most of them have left the disk. */
  static async start(partitions = 1): Promise<ArchivedSite> {
    const site = new ArchivedSite();
    const store = site.objects.through(async ({ kind, name }, effect) => {
      if (kind === 'read' && name.endsWith('.records')) await site.#delay();
      return effect();
    });
    const limits = {
      batchBytesMax: 2 * VALUE_BYTES,
      recordBytesMax: VALUE_BYTES + 1_000,
      readBytesMax: 32 * 1024 * 1024,
    };
    const cluster = await SharedCluster.start(2, { wal: { segmentBytes: SEGMENT_BYTES }, limits }, store);
    const [replica, other] = cluster.ids as [string, string];
    Object.assign(site, { cluster, nodes: { replica, other } });
    const { admin } = cluster.client;
    await admin.createTopic({ name: 'cold', partitions, replicas: 1, archive: { localMs: 1 } });
    await admin.createTopic({ name: 'hot', partitions: 1, replicas: 1 });
    for (const topic of ['cold', 'hot']) {
      for (const { partition, replicas } of (await admin.describeTopic(topic)).partitions) {
        if (replicas[0] !== replica) await admin.moveReplica(topic, partition, { from: other, to: replica });
        await eventually(
          async () => `${(await admin.describeTopic(topic)).partitions[partition]!.replicas}` === replica,
          { what: 'the move' },
        );
      }
    }
    const wire = cluster.connect(replica);
    for (let partition = 0; partition < partitions; partition++) {
      for (let at = 0; at < RECORDS; at++) {
        const batch = batchOf([{ value: valueAt(at), timestampMs: timestampOf(at) }]);
        expect(await produce(wire, 'cold', batch, partition)).toMatchObject({ errorCode: 0, baseOffset: at });
      }
    }
    await sleep(10_000);
    expect(await site.listOffset(replica, -4)).toBeGreaterThanOrEqual(RECORDS / 2);
    site.gets = 0;
    return site;
  }

  /** Sends Kafka's ListOffsets for partition 0 of `cold`. */
  async listOffset(node: string, timeMs: number): Promise<number> {
    const wire = this.cluster.connect(node);
    const [found] = (await wire.ask('ListOffsets', searchRequest('cold', timeMs))).topics[0].partitions;
    wire.close();
    expect(found.errorCode).toBe(0);
    return found.offset;
  }

  async #delay(): Promise<void> {
    this.gets += 1;
    this.running += 1;
    do await sleep(LATENCY_MS);
    while (this.mode === 'hanging' && this.cluster.servers.size > 0);
    this.running -= 1;
    if (this.mode === 'failing') throw new StoreError('unavailable', 'memory/ is away');
  }
}
