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
  /** Each cluster removes settled records on its own. The application checks that their jobs are done. */
  readonly removesSettled?: boolean;
  /** Nodes append to it on their own, so it can have new records right after a promotion. */
  readonly isFedByNodes?: boolean;
  /** Nodes delete and relocate its streams right after a promotion, so only its log shows what has arrived. */
  readonly isReclaimed?: boolean;
}

interface Prefix {
  readonly records: readonly Committed[];
  /** The first offset at which the clusters may differ. */
  readonly fork: number;
}

interface ReadPartition {
  readonly records: ReadonlyMap<number, { readonly key: string | undefined; readonly value: string }>;
  readonly earliest: number;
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
      const logs = region.partitionsOf(name);
      const prefixes = sources.map((source, at) =>
        this.#compare(topic, source, copies[at], logs[at] ?? EMPTY, recoveryMs),
      );
      this.#prefixes.set(name, prefixes);
      lost.set(
        name,
        sources.flatMap(({ records }, at) => records.filter(({ offset }) => offset >= prefixes[at]!.fork)),
      );
    }
    this.#region = region;
    return lost;
  }

  #compare(
    topic: TopicRules,
    source: CommittedPartition,
    copy: ReadPartition | undefined,
    log: CommittedPartition,
    recoveryMs: number,
  ): Prefix {
    const { anomalies } = this.#world;
    const { records: read, earliest, tail } = copy ?? { ...EMPTY, records: new Map() };
    const arrived = log.records.filter(({ offset }) => offset < tail);
    const copied = topic.isReclaimed === true ? new Map(arrived.map((record) => [record.offset, record])) : read;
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
    const records: Committed[] = [];
    const logged = new Set(log.records.map(({ offset }) => offset));
    for (const record of source.records) {
      const { partition, offset, atMs } = record;
      const place = `${topic.name}/${partition}@${offset}`;
      const earlyMs = record.isAbsent === true ? 0 : recoveryMs - atMs;
      // Readers see no markers.
      const isAbsent = !(record.mark === MARKS.none ? copied : logged).has(offset);
      if (offset < fork) records.push({ ...record, isAbsent });
      if (offset < fork && !isAbsent) continue;
      const removers = removersOf(topic, source, record);
      const isReplaced = removers.some((each) => each.offset < fork && (logged.has(each.offset) || each.value === ''));
      if (offset >= fork) {
        if (earlyMs > 0) anomalies.add('lost-write', `${place} is lost, ${earlyMs} ms before the recovery point`);
      } else if (!isReplaced && !mayBeAbsent(topic, source, record, earliest)) {
        if (removers.length === 0) anomalies.add('hole', `${place} is missing below the tail`);
        else if (earlyMs > 0) anomalies.add('lost-write', `${place} is missing, and so is what has replaced it`);
      }
    }
    const undone = source.trims.find(({ before, atMs }) => atMs < recoveryMs && before > earliest);
    if (undone !== undefined)
      anomalies.add('undone-trim', `${topic.name} begins at ${earliest}, not at ${undone.before}`);
    return { records, fork };
  }
}

/** The later records because of which the source may have removed one. */
function removersOf({ isCompacted }: TopicRules, source: CommittedPartition, record: Committed): readonly Committed[] {
  const later = source.records.filter(({ key, offset }) => key === record.key && offset > record.offset);
  return isCompacted === true ? later : later.filter(({ mark }) => REMOVING.includes(mark));
}

/** Whether a record may be gone although no later one replaces it. @param earliest The first offset of the copy. */
function mayBeAbsent(topic: TopicRules, source: CommittedPartition, record: Committed, earliest: number): boolean {
  if (record.isAbsent === true || record.offset < source.earliest || record.mark !== MARKS.none) return true;
  return topic.isCompacted === true ? record.value === '' : topic.removesSettled === true && record.offset < earliest;
}

async function readTopic({ sdk }: SimClient, name: string): Promise<readonly ReadPartition[]> {
  const topic = sdk.topic(name, utf8);
  const partitions: ReadPartition[] = [];
  for (const { partition } of (await sdk.admin.describeTopic(name)).partitions) {
    const { earliest, offset: tail } = await topic.tail(partition);
    const records = new Map<number, { readonly key: string | undefined; readonly value: string }>();
    for (let offset = earliest; offset < tail;) {
      const page = await topic.read({ partition, from: { offset }, markers: false });
      for (const { offset: at, key, value } of page.records) if (at < tail) records.set(at, { key, value });
      offset = page.nextOffset;
    }
    partitions.push({ records, earliest, tail });
  }
  return partitions;
}
