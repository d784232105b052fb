/** Three brokers on virtual time, with small segments, a store in memory, and the archived topic `t`. */
import type { BrokerOptions } from '../../../src/api/index.ts';
import { type ArchiveSettings, decodeRecords } from '../../../src/protocol/index.ts';
import { append } from '../../broker/support/records.ts';
import { SimCluster } from '../../broker/support/sim-cluster.ts';
import { type Link, MemoryObjects } from '../../support/memory-store.ts';

export const NODES: string[] = ['n1', 'n2', 'n3'];
export const SEGMENT_BYTES: number = 16 * 1024;
export const DELETE_AFTER_MS = 6_000;

export class ArchivedCluster {
  readonly store: MemoryObjects = new MemoryObjects();
  /** How each node reaches the store. A test may change it at any time. */
  linkOf: (id: string) => Link = () => async (_, effect) => effect();
  readonly cluster: SimCluster;
  /** The acknowledged values of `t`, by offset. */
  readonly values: string[] = [];

  constructor(options: Partial<BrokerOptions> = {}) {
    const archive = (id: string) => ({
      open: () => this.store.through((request, effect) => this.linkOf(id)(request, effect)),
      requestsMax: 4,
      cacheBytes: 1024 * 1024,
      deleteAfterMs: DELETE_AFTER_MS,
    });
    this.cluster = new SimCluster(NODES, { segmentBytes: SEGMENT_BYTES, ...options }, { archive });
  }

  async start(archive: ArchiveSettings = { localMs: 1 }): Promise<this> {
    const { cluster } = this;
    await cluster.startAll();
    await cluster.ready();
    const retention = { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined };
    await cluster.wait(cluster.broker('n1').run('createTopic', { name: 't', partitions: 1, retention, archive }));
    return this;
  }

  /** Appends about this many segments of records. */
  async fill(segments: number, on = 'n1'): Promise<void> {
    for (let left = segments * 4; left > 0; left--) {
      const value = String(this.values.length).padEnd(SEGMENT_BYTES / 4, '.');
      await append(this.cluster, on, value);
      this.values.push(value);
    }
  }

  /** Reads the values of `t` from an offset to the tail. */
  async read(on: string, from = 0): Promise<string[]> {
    const values: string[] = [];
    for (let offset = from; ;) {
      const start = { kind: 'offset', offset } as const;
      const request = {
        topic: { name: 't' },
        partition: 0,
        start,
        bytesMax: 1 << 20,
        waitMs: 0,
        level: 'any',
      } as const;
      const { batches, nextOffset } = await this.cluster.wait(this.cluster.broker(on).read(request));
      if (nextOffset === offset) return values;
      for (const batch of batches) {
        for (const { value } of decodeRecords(batch, offset)) values.push(Buffer.from(value!).toString());
      }
      offset = nextOffset;
    }
  }
}
