/** Two regions whose stores can fail, and a topic `t` that was idle for long enough to leave the disks entirely. */
import { setTimeout as sleep } from 'node:timers/promises';
import { StoreError } from '../../../src/base/store.ts';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { MemoryObjects } from '../../support/memory-store.ts';
import { Region, until } from '../../tools/mirror/support.ts';
import { Archives, untilEvicted } from './copies.ts';

export const FAULTS = ['hangs', 'refuses', 'is full', 'has lost its objects'] as const;
export type Fault = (typeof FAULTS)[number];
export const PARTITIONS: readonly number[] = [0, 1];
/** The tail of each partition. */
export const RECORDS = 6;

export class Outage implements AsyncDisposable {
  /** What is wrong with the stores of both regions. */
  fault: Fault | undefined;
  /** How long each request to those stores takes. */
  latencyMs = 0;
  eu!: Region;
  us!: Region;
  readonly #folders = new Map<string, MemoryObjects>();
  #isOver = false;

  /** The groups `midway` and `done` have stopped, and there were elections since. Nothing is archived yet. */
  static async start(): Promise<Outage> {
    const outage = new Outage();
    const folders = outage.#folders;
    new Archives((clusterId) => {
      if (!folders.has(clusterId)) folders.set(clusterId, new MemoryObjects());
      return folders.get(clusterId)!.through(async ({ kind, name }, effect) => {
        if (outage.latencyMs > 0) await sleep(outage.latencyMs);
        while (outage.fault === 'hangs' && !outage.#isOver) await sleep(1_000);
        if (outage.fault === 'refuses') throw new StoreError('refused', 'access is denied');
        if (outage.fault === 'is full' && kind === 'create') throw new StoreError('refused', 'the quota is exceeded');
        const isLost = outage.fault === 'has lost its objects' && kind === 'read' && name.endsWith('.records');
        if (isLost) throw new StoreError('missing', `${name} does not exist`);
        return effect();
      });
    });
    outage.eu = await Region.start((options) => testBroker({ ...options, nodes: 3 }));
    outage.us = await Region.start();
    await outage.eu.admin.createTopic({ name: 't', partitions: PARTITIONS.length });
    await outage.append(RECORDS / 2);
    await outage.consume('midway', RECORDS);
    await outage.append(RECORDS / 2);
    await outage.consume('done', 2 * RECORDS);
    await outage.elect();
    return outage;
  }

  /** Appends this many records to each partition. */
  async append(count: number, value = 'record'): Promise<void> {
    for (const partition of PARTITIONS) {
      await this.eu.client.topic('t', utf8).appendBatch(Array.from({ length: count }, () => ({ value, partition })));
    }
  }

  /** Reads this many records in a group, and saves its positions. @returns their offsets. */
  async consume(group: string, count: number): Promise<readonly number[]> {
    const offsets: number[] = [];
    const subscription = this.eu.client.topic('t').subscribe({ group, from: 'earliest' });
    const running = subscription.run(({ records }) => void offsets.push(...records.map(({ offset }) => offset)));
    await Promise.race([running, until(`the records of group ${group}`, () => offsets.length >= count)]);
    await subscription.drain();
    await running;
    return offsets;
  }

  /** Evicts every record. The restarts afterward begin new terms, and empty the caches. */
  async evict(): Promise<void> {
    await this.eu.admin.setArchive('t', { localMs: 1 });
    await untilEvicted(this.eu.client, RECORDS);
    await sleep(3_000);
    await this.elect();
  }

  /** Flips one bit in the records of each object. */
  alterObjects(): void {
    for (const { objects } of this.#folders.values()) {
      for (const [name, bytes] of objects) if (name.endsWith('.records')) bytes[20]! ^= 1;
    }
  }

  async elect(): Promise<void> {
    const { broker, admin } = this.eu;
    for (const { id } of (await admin.cluster()).nodes) {
      await broker.kill(id);
      await broker.restart();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await this.eu[Symbol.asyncDispose]();
    await this.us[Symbol.asyncDispose]();
  }
}
