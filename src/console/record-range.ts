/**
 * Reads a range of records forward, and merges its partitions by append time.
 *
 * Invariant: a record is returned only while every other partition holds its next record, has ended, or is named in
 * `failures`. Records with equal times come in the order that record-history.ts reverses.
 */

import { Semaphore } from '../base/semaphore.ts';
import { LogError, type StartAt, type Topic, type TopicInfo } from '../client/browser.ts';
import { recordsOfPage } from '../client/records/page-records.ts';
import {
  appendTimeOf,
  copyOf,
  endsReading,
  NO_LEADER,
  PAGE_BYTES,
  PAGE_RECORDS,
  type Page,
  type Place,
  sizeOf,
} from './record-history.ts';
import type { Entry } from './record-text.ts';

const READ_BYTES = 512 * 1024;
/** How much all partitions together read ahead. Each one holds at least one record. */
const HELD_BYTES = 64 * 1024 * 1024;
const READS_AT_ONCE = 8;
/** How long a read waits for a replica that is behind. */
const BEHIND_MS = 5_000;

type Partition = TopicInfo['partitions'][number];

/** The offsets of one partition, from `from` up to but not including `to`. */
export interface Span {
  readonly partition: number;
  readonly from: number;
  readonly to: number;
}

export interface Range {
  readonly spans: readonly Span[];
  /** The partitions that have no span, each with its reason. */
  readonly failures: ReadonlyMap<number, string>;
}

/** The position of a range's start or end in each partition. Undefined leaves the partition out. */
export type Bound = StartAt | ((partition: number) => number | undefined);

/** Finds the retained offsets from one bound up to but not including another. */
export async function rangeOf(
  topic: Topic<Uint8Array>,
  partitions: readonly Partition[],
  bounds: readonly [from: Bound, to: Bound],
  signal: AbortSignal,
): Promise<Range> {
  const failures = new Map<number, string>();
  const spans = await mapInTurns(partitions, async (info): Promise<readonly Span[]> => {
    const { partition, state } = info;
    const [from, to] =
      state === 'unknown' ? [] : await Promise.all(bounds.map((one) => locate(topic, info, one, signal)));
    if (from !== undefined && to !== undefined) return [{ partition, from, to }];
    failures.set(partition, NO_LEADER);
    return [];
  });
  return { spans: spans.flat(), failures };
}

async function locate(
  topic: Topic<Uint8Array>,
  { partition, earliest, tail }: Partition,
  bound: Bound,
  signal: AbortSignal,
): Promise<number | undefined> {
  const retained = (offset: number | undefined): number | undefined =>
    offset === undefined ? undefined : Math.max(earliest, Math.min(offset, tail));
  if (bound === 'earliest') return earliest;
  if (bound === 'latest') return tail;
  if (typeof bound === 'function') return retained(bound(partition));
  if ('offset' in bound) return retained(bound.offset);
  const first = { maxBytes: 1, maxRecords: 1, markers: true, level: 'any', onMissedDeletions: 'ignore' } as const;
  const { records, nextOffset } = await topic.read({ partition, from: bound, ...first, signal });
  return retained(records[0]?.offset ?? nextOffset);
}

/** The number of offsets in some spans. Compaction and the markers of streams leave fewer records. */
export function offsetsIn(spans: readonly Span[]): number {
  return spans.reduce((sum, { from, to }) => sum + Math.max(0, to - from), 0);
}

interface Source {
  /** The offsets that have not been read. */
  unread: Span;
  /** The records that were read and not returned, newest first. */
  held: Entry[];
}

export class RangeReader {
  /** The partitions that could not be read to their end, each with its reason. */
  readonly failures: Map<number, string>;
  /** Whether retention has deleted records of the range before they were read. */
  isOvertaken = false;
  readonly #topic: Topic<Uint8Array>;
  readonly #sources: readonly Source[];

  constructor(topic: Topic<Uint8Array>, { spans, failures }: Range) {
    this.#topic = topic;
    this.#sources = spans.map((unread) => ({ unread, held: [] }));
    this.failures = new Map(failures);
  }

  /** The offsets that have not been returned. */
  get rest(): readonly Span[] {
    return this.#sources.map(({ unread, held }) => ({ ...unread, from: held.at(-1)?.offset ?? unread.from }));
  }

  /** Returns the next records, or none at the end of the range. */
  async next(max: number, signal: AbortSignal): Promise<readonly Entry[]> {
    const isDue = (source: Source): boolean =>
      source.held.length === 0 && !this.failures.has(source.unread.partition) && offsetsIn([source.unread]) > 0;
    await mapInTurns(this.#sources.filter(isDue), async (source) => {
      while (isDue(source)) await this.#read(source, signal);
    });
    const records: Entry[] = [];
    while (records.length < max) {
      const oldest = this.#oldest();
      if (oldest === undefined) break;
      records.push(oldest.held.pop()!);
      if (isDue(oldest)) break;
    }
    return records;
  }

  #oldest(): Source | undefined {
    let oldest: Source | undefined;
    for (const source of this.#sources) {
      const record = source.held.at(-1);
      if (record && (oldest === undefined || appendTimeOf(record) <= appendTimeOf(oldest.held.at(-1)!)))
        oldest = source;
    }
    return oldest;
  }

  async #read(source: Source, signal: AbortSignal): Promise<void> {
    const { partition, from, to } = source.unread;
    const share = Math.ceil(HELD_BYTES / this.#sources.length);
    try {
      const span = { partition, from: { offset: from }, to: { offset: to } };
      const how = { maxBytes: Math.min(READ_BYTES, share), level: 'any', waitMs: BEHIND_MS, signal } as const;
      const page = await this.#topic.readBatches({ ...span, ...how });
      if (page.nextOffset === from) throw new LogError('NOT_YET', 'Its replica is behind.');
      const records = await recordsOfPage(page);
      let kept = 0;
      for (let bytes = 0; kept < records.length && bytes < share; kept++) bytes += sizeOf(records[kept]!);
      source.held = (kept < records.length ? records.slice(0, kept).map(copyOf) : records).toReversed();
      source.unread = { ...source.unread, from: records[kept]?.offset ?? page.nextOffset };
    } catch (error) {
      if (!LogError.is(error) || endsReading(error)) throw error;
      const retained = error.code === 'TRIMMED' ? (error.details.earliest ?? 0) : 0;
      if (retained > from) {
        this.isOvertaken = true;
        source.unread = { ...source.unread, from: retained };
      } else this.failures.set(partition, error.message);
    }
  }
}

export interface LaterPage extends Page {
  /** Where the page ends. Undefined if it has reached the tail of every partition that it could read. */
  readonly newer: readonly Place[] | undefined;
}

/** Reads the page that follows some places, so that turning forward skips no record. */
export async function readPageAfter(
  topic: Topic<Uint8Array>,
  partitions: readonly Partition[],
  places: readonly Place[],
  signal: AbortSignal,
): Promise<LaterPage> {
  const startOf = (partition: number): number | undefined => places.find((one) => one.partition === partition)?.before;
  const reader = new RangeReader(topic, await rangeOf(topic, partitions, [startOf, 'latest'], signal));
  const records: Entry[] = [];
  for (let bytes = 0; records.length < PAGE_RECORDS && bytes < PAGE_BYTES;) {
    const [record] = await reader.next(1, signal);
    if (record === undefined) break;
    records.push(copyOf(record));
    bytes += sizeOf(record);
  }
  const { rest, failures } = reader;
  const ends = new Map(rest.map(({ partition, from }) => [partition, from]));
  const newer = places.map((place) => ({
    ...place,
    before: ends.get(place.partition) ?? place.before,
    timeMs: Number.MAX_SAFE_INTEGER,
  }));
  const hasMore = offsetsIn(rest.filter(({ partition }) => !failures.has(partition))) > 0;
  return { records, older: places, newer: hasMore ? newer : undefined, failures, isPartial: false };
}

function mapInTurns<Item, T>(items: readonly Item[], read: (item: Item) => Promise<T>): Promise<T[]> {
  const slots = new Semaphore(READS_AT_ONCE);
  return Promise.all(items.map((item) => slots.run(() => read(item))));
}
