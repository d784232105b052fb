/**
 * The history of each topic as the applications have it: what survived each move, and what the current cluster has
 * committed since. It checks the first part of P26: a copy is a prefix of its source, up to the recovery point.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import type { SimClient } from '../clients/client-world.ts';
import { type Committed, type CommittedPartition, EMPTY } from './committed-records.ts';
import type { Region } from './region.ts';
import type { World } from './world.ts';

/** The marks that hide the earlier records of their stream. */
const REMOVING: readonly number[] = [MARKS.delete, MARKS.trim, MARKS.clear];

export interface TopicRules {
  readonly name: string;
  readonly isCompacted?: boolean;
  /** Nodes append to it on their own, so it can have new records right after a promotion. */
  readonly isFedByNodes?: boolean;
}

interface Inherited extends Committed {
  /** It was removed before it could be copied. */
  readonly isAbsent?: boolean;
}

interface Prefix {
  readonly records: readonly Inherited[];
  /** The first offset at which the clusters may differ. */
  readonly fork: number;
}

interface ReadPartition {
  readonly records: ReadonlyMap<number, { readonly key: string | undefined; readonly value: string }>;
  readonly tail: number;
}

export class Lineage {
  readonly #world: World;
  readonly #prefixes = new Map<string, readonly Prefix[]>();
  #region: Region;

  constructor(world: World, region: Region) {
    this.#world = world;
    this.#region = region;
  }

  /** The records of all partitions, including those that were trimmed or compacted. */
  recordsOf(topic: string): readonly Committed[] {
    return this.partitionsOf(topic).flatMap(({ records }) => records);
  }

  partitionsOf(topic: string): readonly CommittedPartition[] {
    return this.#region.partitionsOf(topic).map((own, partition) => {
      const { records = [], fork = 0 } = this.#prefixes.get(topic)?.[partition] ?? {};
      return { ...own, records: [...records, ...own.records.filter(({ offset }) => offset >= fork)] };
    });
  }

  /**
   * Compares what a client reads in the region with the history, which then continues there.
   * @returns by topic, the records that only the previous region has.
   */
  async moveTo(
    region: Region,
    topics: readonly TopicRules[],
    recoveryMs: number,
  ): Promise<ReadonlyMap<string, readonly Committed[]>> {
    const lost = new Map<string, readonly Committed[]>();
    for (const topic of topics) {
      const { name } = topic;
      const copies = await this.#world.command(region, 'read', (it) => readTopic(it, name));
      const sources = this.partitionsOf(name);
      if (copies.length > sources.length)
        this.#world.anomalies.add('other-settings', `${name} has ${copies.length} partitions, not ${sources.length}`);
      const prefixes = sources.map((source, at) => this.#compare(topic, source, copies[at], recoveryMs));
      this.#prefixes.set(name, prefixes);
      lost.set(
        name,
        sources.flatMap(({ records }, at) => records.filter(({ offset }) => offset >= prefixes[at]!.fork)),
      );
    }
    this.#region = region;
    return lost;
  }

  #compare(topic: TopicRules, source: CommittedPartition, copy: ReadPartition | undefined, recoveryMs: number): Prefix {
    const { anomalies } = this.#world;
    const { records: copied, tail } = copy ?? { ...EMPTY, records: new Map() };
    const originals = new Map(source.records.map((record) => [record.offset, record]));
    const [foreign] =
      [...copied].find(([offset, { key, value }]) => {
        const original = originals.get(offset);
        return original?.key !== key || original?.value !== value;
      }) ?? [];
    if (foreign !== undefined && topic.isFedByNodes !== true) {
      const shown = JSON.stringify(copied.get(foreign)).slice(0, 100);
      anomalies.add('foreign-record', `${topic.name} has ${shown} at offset ${foreign}, and its source never had`);
    }
    const fork = topic.isFedByNodes === true ? (foreign ?? tail) : tail;
    const records: Inherited[] = [];
    for (const record of source.records) {
      const place = `${topic.name}/${record.partition}@${record.offset}`;
      if (record.offset >= fork) {
        const earlyMs = recoveryMs - record.atMs;
        if (earlyMs > 0) anomalies.add('lost-write', `${place} is lost, ${earlyMs} ms before the recovery point`);
        continue;
      }
      const isAbsent = !copied.has(record.offset);
      if (isAbsent && !mayBeAbsent(topic, source, record)) anomalies.add('hole', `${place} is missing below the tail`);
      records.push({ ...record, isAbsent });
    }
    return { records, fork };
  }
}

/** Whether the source may have removed the record, or does not show it to readers. */
function mayBeAbsent({ isCompacted }: TopicRules, source: CommittedPartition, record: Inherited): boolean {
  if (record.isAbsent === true || record.offset < source.earliest || record.mark !== MARKS.none) return true;
  const later = source.records.filter(({ key, offset }) => key === record.key && offset > record.offset);
  if (isCompacted === true) return later.length > 0 || record.value === '';
  return later.some(({ mark }) => REMOVING.includes(mark));
}

async function readTopic({ sdk }: SimClient, name: string): Promise<readonly ReadPartition[]> {
  const topic = sdk.topic(name, utf8);
  const partitions: ReadPartition[] = [];
  for (const { partition } of (await sdk.admin.describeTopic(name)).partitions) {
    const { earliest, offset: tail } = await topic.tail(partition);
    const records = new Map<number, { readonly key: string | undefined; readonly value: string }>();
    for (let offset = earliest; offset < tail; ) {
      const page = await topic.read({ partition, from: { offset }, level: 'linearizable' });
      for (const { offset: at, key, value } of page.records) if (at < tail) records.set(at, { key, value });
      offset = page.nextOffset;
    }
    partitions.push({ records, tail });
  }
  return partitions;
}
