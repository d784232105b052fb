/**
 * The items of work queues. A queue has one for its settings, one for each partition, and one for the open and dead
 * jobs in each span of offsets, so that a mirror rewrites only what has changed. If its `deadLetters` was changed, it
 * also has one for each other topic with letters of its jobs.
 *
 * A partition's item says which records were dispatched, and a dispatched record that is in no span counts as settled.
 * So the spans are written first: an old partition item with new spans repeats jobs, but never skips one.
 * A span that has lost its last job is deleted only later. An ordered queue must not repeat that job after its
 * successors, so its partition item lists the spans that count.
 * A span repeats its dropped offsets, because a job that has left it would otherwise read as completed.
 */

import {
  type ExportedJob,
  type FinishedJobs,
  type JobExport,
  PENDING_HISTORY_MAX,
  type QueueSettings,
  type Timeline,
} from '../../protocol/index.ts';
import type { StateItem } from './items.ts';
import { covers, unpackRanges } from './packed-ranges.ts';
import type { SavedQueue, TopicState } from './summary.ts';

export const QUEUES = 'queues';
/** The key of the item that stands for `retention.settled`. No queue can have this name. */
export const SETTLED_KEY = '/settled';

const SPAN_OFFSETS = 1_024;

interface SettingsValue {
  readonly kind: 'settings';
  readonly settings: QueueSettings;
  /** The history of the dead-letter topic, which tells whether another topic has the same letters. */
  readonly letters?: readonly Timeline[] | undefined;
}

interface LettersValue {
  readonly kind: 'letters';
  readonly queue: string;
  /** A topic that may have dead letters of the queue, and whose history the item of its settings lacks. */
  readonly deadLetters: string;
  /** The history of that topic. It is absent if the caller could not see the topic. */
  readonly letters: readonly Timeline[] | undefined;
}

export interface PartitionValue {
  readonly kind: 'partition';
  readonly queue: string;
  readonly partition: number;
  /** All records before this offset are settled. */
  readonly firstOpen: number;
  /** The exact state. It is absent in a summary, which tools before 0.12.0 could store. */
  readonly exact?: Pick<
    JobExport,
    | 'dispatched'
    | 'originalPartitions'
    | 'unscannedBelow'
    | 'orderBarrier'
    | 'orderCuts'
    | 'replaced'
    | 'dropped'
    | 'unknownBelow'
    | 'finished'
  >;
  /** Continues `exact.dispatched`, in texts of packed-ranges.ts. */
  readonly moreDispatched?: readonly string[] | undefined;
  /** The numbers of the spans in the same export, as a text of packed-ranges.ts. Only an ordered queue has it. */
  readonly spans?: string | undefined;
  /** In a summary, the offsets of the dead jobs. If they are unknown, every dead letter stands for one. */
  readonly dead?: readonly number[] | undefined;
}

/** Open and dead jobs of one partition of a queue. If a later span has the same job, an import takes that one. */
export interface Span {
  readonly queue: string;
  readonly partition: number;
  readonly jobs: readonly ExportedJob[];
}

type Drops = Pick<JobExport, 'dropped' | 'unknownBelow'>;

interface SpanValue extends Span, Drops {
  readonly kind: 'span';
  /** `readyMs` of the jobs, by offset. The items in `jobs` lack that field. */
  readonly readyMs?: Readonly<Record<number, number>>;
}

export type QueueValue = SettingsValue | LettersValue | PartitionValue | SpanValue | { readonly kind: 'settled' };

/** A queue as its items describe it. */
export interface ExportedQueue {
  readonly settings: QueueSettings;
  /** The history of each topic that may have dead letters of the queue, if it is known. */
  readonly letters: ReadonlyMap<string, readonly Timeline[] | undefined>;
  /** The partitions by number. One that could not be exported is absent. */
  readonly partitions: ReadonlyMap<number, PartitionValue & { readonly jobs: readonly ExportedJob[] }>;
}

export function settingsItem(topic: string, value: Omit<SettingsValue, 'kind'>): StateItem<QueueValue> {
  return {
    feature: QUEUES,
    topic,
    key: encodeURIComponent(value.settings.name),
    value: { kind: 'settings', ...value },
  };
}

export function isSettingsItem({ feature, key }: Pick<StateItem, 'feature' | 'key'>): boolean {
  return feature === QUEUES && !key.includes('/');
}

export function lettersItem(topic: string, value: Omit<LettersValue, 'kind'>): StateItem<QueueValue> {
  const key = `${encodeURIComponent(value.queue)}/letters/${encodeURIComponent(value.deadLetters)}`;
  return { feature: QUEUES, topic, key, value: { kind: 'letters', ...value } };
}

export function partitionItem(topic: string, value: Omit<PartitionValue, 'kind'>): StateItem<QueueValue> {
  const key = `${encodeURIComponent(value.queue)}/${value.partition}`;
  return { feature: QUEUES, topic, key, value: { kind: 'partition', ...value } };
}

export function spanOf({ offset }: Pick<ExportedJob, 'offset'>): number {
  return Math.floor(offset / SPAN_OFFSETS);
}

/** @param jobs All jobs of some spans. */
export function spanItems(
  topic: string,
  { queue, partition, jobs }: Span,
  drops: Drops = {},
): readonly StateItem<QueueValue>[] {
  return Array.from(Map.groupBy(jobs, spanOf), ([span, ofSpan]) => {
    const key = `${encodeURIComponent(queue)}/${partition}/${span}`;
    const times = ofSpan.flatMap(({ offset, readyMs }) => (readyMs === undefined ? [] : [[offset, readyMs] as const]));
    const apart = times.length > 0 && {
      jobs: ofSpan.map(({ readyMs: _, ...job }) => job),
      readyMs: Object.fromEntries(times),
    };
    return {
      feature: QUEUES,
      topic,
      key,
      value: { kind: 'span', queue, partition, jobs: ofSpan, ...apart, ...dropsIn(span, drops) },
    };
  });
}

function dropsIn(span: number, { dropped = [], unknownBelow = 0 }: Drops): Drops {
  const [start, end] = [span * SPAN_OFFSETS, (span + 1) * SPAN_OFFSETS];
  const ranges = dropped
    .filter(({ first, last }) => first < end && last >= start)
    .map(({ first, last }) => ({ first: Math.max(first, start), last: Math.min(last, end - 1) }));
  return {
    ...(ranges.length > 0 && { dropped: ranges }),
    ...(unknownBelow > start && { unknownBelow: Math.min(unknownBelow, end) }),
  };
}

function mergedDrops(all: readonly Drops[]): Drops {
  const dropped = all.flatMap((drops) => drops.dropped ?? []);
  const unknownBelow = all.reduce((max, drops) => Math.max(max, drops.unknownBelow ?? 0), 0);
  return { ...(dropped.length > 0 && { dropped }), ...(unknownBelow > 0 && { unknownBelow }) };
}

/** Whether the item may cover jobs that were dropped. */
export function hasDrops({ feature, value }: StateItem): boolean {
  const given = feature === QUEUES ? (value as QueueValue) : undefined;
  const drops = given?.kind === 'partition' ? given.exact : given?.kind === 'span' ? given : undefined;
  return (drops?.dropped ?? drops?.unknownBelow) !== undefined;
}

/** The history that the item carries, because the steps topic did not have it yet. */
export function pendingHistoryIn({ feature, value }: StateItem): readonly FinishedJobs[] {
  const given = feature === QUEUES ? (value as QueueValue) : undefined;
  return given?.kind === 'partition' ? (given.exact?.finished ?? []) : [];
}

/** A partition cannot write history during a restore or a promotion, so it must be able to hold all rows. */
export function isRestorable(rows: readonly FinishedJobs[]): boolean {
  const bytes = rows.reduce(
    (sum, { result, progress, error }) => sum + Buffer.byteLength(result + progress + error),
    0,
  );
  return rows.length < PENDING_HISTORY_MAX.rows && bytes < PENDING_HISTORY_MAX.bytes;
}

/** Replaces the history in the item of a partition. A summary has no place for it. */
export function withPendingHistory(item: StateItem, finished: readonly FinishedJobs[]): StateItem {
  const value = item.value as PartitionValue;
  return value.exact === undefined ? item : { ...item, value: { ...value, exact: { ...value.exact, finished } } };
}

/** Pauses the queue whose settings the item has, if any. */
export function pausedItem(item: StateItem): StateItem {
  const value = item.feature === QUEUES ? (item.value as QueueValue) : undefined;
  return value?.kind === 'settings'
    ? { ...item, value: { ...value, settings: { ...value.settings, paused: true } } }
    : item;
}

export function settledItem(topic: string): StateItem<QueueValue> {
  return { feature: QUEUES, topic, key: SETTLED_KEY, value: { kind: 'settled' } };
}

export function queueItemsOfSummary(
  topic: string,
  { queues = [], deadJobs = [], removesSettled }: TopicState & { readonly removesSettled?: boolean },
): readonly StateItem<QueueValue>[] {
  const items = queues.flatMap(({ firstOffsets, ...settings }) => {
    const { name: queue } = settings;
    const { offsets } = deadJobs.find((jobs) => jobs.queue === queue) ?? {};
    const partitions = firstOffsets.map((firstOpen, partition) =>
      partitionItem(topic, { queue, partition, firstOpen, dead: offsets?.[partition] }),
    );
    return [...partitions, settingsItem(topic, { settings })];
  });
  return removesSettled === true ? [...items, settledItem(topic)] : items;
}

/** The queues among the items of one topic, by name. */
export function queuesIn(items: readonly StateItem[]): readonly ExportedQueue[] {
  const values = items.filter(({ feature }) => feature === QUEUES).map(({ value }) => value as QueueValue);
  const spans = Map.groupBy(
    values.filter((value) => value.kind === 'span'),
    ({ queue, partition }) => `${queue} ${partition}`,
  );
  const partitions = Map.groupBy(
    values.filter((value) => value.kind === 'partition'),
    ({ queue }) => queue,
  );
  const others = values.filter((value) => value.kind === 'letters');
  const queues = values.filter((value) => value.kind === 'settings');
  return queues
    .sort((a, b) => (a.settings.name < b.settings.name ? -1 : 1))
    .map(({ settings, letters: history }) => {
      const rows = (partitions.get(settings.name) ?? []).map((value) => {
        const own = listedSpans(value, spans.get(`${value.queue} ${value.partition}`) ?? []);
        const jobs = own.flatMap(jobsWithReadyTimes);
        const exact = value.exact && {
          ...value.exact,
          dispatched: value.exact.dispatched.concat(value.moreDispatched?.flatMap(unpackRanges) ?? []),
          ...mergedDrops([value.exact, ...own]),
        };
        return [value.partition, { ...value, ...(exact && { exact }), jobs }] as const;
      });
      const letters = new Map(
        others.filter(({ queue }) => queue === settings.name).map((other) => [other.deadLetters, other.letters]),
      );
      if (settings.deadLetters !== false)
        letters.set(settings.deadLetters, history ?? letters.get(settings.deadLetters));
      return { settings, letters, partitions: new Map(rows) };
    });
}

function listedSpans({ spans: listed }: PartitionValue, all: readonly SpanValue[]): readonly SpanValue[] {
  if (listed === undefined) return all;
  const numbers = unpackRanges(listed);
  return all.filter(({ jobs }) => jobs.some((job) => covers(numbers, spanOf(job))));
}

function jobsWithReadyTimes({ jobs, readyMs: times }: SpanValue): readonly ExportedJob[] {
  return jobs.map((job) => (times?.[job.offset] === undefined ? job : { ...job, readyMs: times[job.offset] }));
}

export function savedQueue({ settings, partitions }: ExportedQueue, count: number): SavedQueue {
  return { ...settings, firstOffsets: Array.from({ length: count }, (_, at) => partitions.get(at)?.firstOpen ?? 0) };
}

export function isSpan({ feature, value }: StateItem): boolean {
  return feature === QUEUES && (value as QueueValue).kind === 'span';
}

/** The partition that a parcel or an item of QUEUES describes. Undefined if it concerns the whole topic. */
export function partitionOfItem({ value }: StateItem): number | undefined {
  return (value as { readonly partition?: number }).partition;
}

export function spansIn(items: readonly StateItem[]): readonly Span[] {
  return items.filter(isSpan).map(({ value }) => value as SpanValue);
}

/** The result includes HIDDEN_TOPIC for a topic that the exporting user may not know. */
export function deadLetterTopicsOf({ feature, value }: StateItem): readonly string[] {
  const given = feature === QUEUES ? (value as QueueValue) : undefined;
  const deadLetters =
    given?.kind === 'letters' ? given.deadLetters : given?.kind === 'settings' && given.settings.deadLetters;
  return deadLetters === false ? [] : [deadLetters];
}

/** Whether a queue has more than a summary of each partition. */
export function isExact({ partitions }: ExportedQueue): boolean {
  return partitions.size > 0 && [...partitions.values()].every(({ exact }) => exact !== undefined);
}
