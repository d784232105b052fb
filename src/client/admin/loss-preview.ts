/**
 * Counts the records that a change of retention or compaction gives up, for the prompts of the command line and the
 * console. Whatever cannot be counted is reported as unknown, never as nothing.
 */

import { countOf, formatBytes, groupDigits } from '../../base/format.ts';
import {
  amountKept,
  type CompactionChange,
  LogError,
  TOMBSTONE_RETENTION_MS_DEFAULT,
  type TopicInfo,
} from '../../protocol/index.ts';
import type { Client } from '../client.ts';
import type { RetentionSpec } from './topic-spec.ts';

export interface Loss {
  /** Complete sentences. */
  readonly lines: readonly string[];
  /** Whether it is certain that the change deletes no stored record now. */
  readonly isHarmless: boolean;
}

interface PreviewOptions {
  /** The time from which ages are measured. */
  readonly nowMs: number;
  readonly signal?: AbortSignal;
}

type Partition = TopicInfo['partitions'][number];

/** How much one preview may download. */
const SCAN_BYTES_MAX = 256e6;
/** What a record counts beyond its key and value, which also bounds the number of remembered keys. */
const RECORD_BYTES = 250;
const HARMLESS: Loss = { lines: ['No stored record is deleted by this change now.'], isHarmless: true };

/** @param topic The result of describeTopic(). */
export async function previewRetention(
  client: Client,
  topic: TopicInfo,
  next: RetentionSpec,
  options: PreviewOptions,
): Promise<Loss> {
  const { retention: now } = topic;
  const lowered = (name: 'maxAgeMs' | 'maxRecords' | 'maxBytes' | 'streamIdleMs'): number | undefined =>
    amountKept(next[name]) < amountKept(now[name]) ? next[name] : undefined;
  const maxBytes = lowered('maxBytes');
  const idleMs = lowered('streamIdleMs');
  return await orUnknown(async () => {
    const lines = [
      ...(await beyondLimits(client, topic, lowered('maxAgeMs'), lowered('maxRecords'), options)),
      ...(maxBytes === undefined ? [] : beyondSize(topic, maxBytes)),
      ...(idleMs === undefined ? [] : await idleStreams(client, topic, idleMs, options)),
    ];
    if (next.settled === true && now.settled !== true) {
      lines.push(`Of the ${countOf(storedIn(topic), 'record')}, all that every queue has settled will be deleted.`);
    }
    if (lines.length > 0 && topic.compaction !== undefined && maxBytes !== undefined) {
      lines.push('The limit on size also deletes the latest record of a key.');
    }
    return lines;
  });
}

/** @param topic The result of describeTopic(). */
export async function previewCompaction(
  client: Client,
  topic: TopicInfo,
  change: CompactionChange,
  { nowMs, signal }: PreviewOptions,
): Promise<Loss> {
  const lagBeforeMs = topic.compactionOptions?.minLagMs ?? 0;
  const lagMs = change.minLagMs === undefined ? lagBeforeMs : (change.minLagMs ?? 0);
  const tombstoneMs = topic.compaction?.tombstoneRetentionMs;
  const { tombstoneRetentionMs: nextTombstoneMs = tombstoneMs } = change;
  return await orUnknown(async () => {
    const lines: string[] = [];
    if (tombstoneMs === undefined || lagMs < lagBeforeMs) {
      // Without a lag, the count does not depend on this machine's clock.
      const untilMs = lagMs === 0 ? Number.POSITIVE_INFINITY : nowMs - lagMs;
      let replaced = 0;
      const stored = await scan(client, topic, signal, (_, earlier) => {
        if (earlier !== undefined && earlier.timeMs <= untilMs) replaced += 1;
      });
      const part = `${groupDigits(replaced)} of ${countOf(stored, 'record')}`;
      if (replaced > 0) lines.push(`${part} will be deleted, because a later record has the same key.`);
    }
    if (tombstoneMs !== undefined && (nextTombstoneMs ?? TOMBSTONE_RETENTION_MS_DEFAULT) < tombstoneMs) {
      lines.push('Tombstones may be deleted sooner. A reader that falls further behind than that misses deletions.');
    }
    return lines;
  });
}

async function orUnknown(count: () => Promise<readonly string[]>): Promise<Loss> {
  try {
    const lines = await count();
    return lines.length === 0 ? HARMLESS : { lines, isHarmless: false };
  } catch (error) {
    if (!LogError.is(error)) throw error;
    return {
      lines: [`This change may delete records, and their number is unknown. ${error.message}`],
      isHarmless: false,
    };
  }
}

async function beyondLimits(
  client: Client,
  topic: TopicInfo,
  maxAgeMs: number | undefined,
  maxRecords: number | undefined,
  { nowMs, signal }: PreviewOptions,
): Promise<readonly string[]> {
  if ((maxAgeMs ?? maxRecords) === undefined) return [];
  let stored = storedIn(topic);
  const starts: number[] = [];
  const startOf = async ({ partition, tail }: Partition, from: { timestamp: number } | { last: number }) => {
    const { records } = await client.topic(topic.name).read({ partition, from, maxRecords: 1, ...RAW, signal });
    return Math.min(tail, records[0]?.offset ?? tail);
  };
  for (const partition of topic.partitions) {
    const byAge = maxAgeMs === undefined ? 0 : await startOf(partition, { timestamp: Math.max(0, nowMs - maxAgeMs) });
    const byCount = maxRecords === undefined ? 0 : await startOf(partition, { last: maxRecords });
    starts.push(Math.max(partition.earliest, byAge, byCount));
  }
  let lost = 0;
  let keys = 0;
  if (topic.compaction === undefined) {
    for (const [at, one] of topic.partitions.entries()) lost += starts[at]! - one.earliest;
  } else {
    // The offsets of a compacted topic have holes, so its records are read.
    const losesValue = (state: KeyState | undefined, start: number): number =>
      Number(state !== undefined && !state.isDeleted && state.offset < start);
    stored = await scan(client, topic, signal, (record, earlier) => {
      const start = starts[record.partition]!;
      lost += Number(record.offset < start);
      keys += losesValue(record, start) - losesValue(earlier, start);
    });
  }
  if (lost === 0) return [];
  return [
    `${groupDigits(lost)} of ${countOf(stored, 'record')} are beyond the new limits, and will be deleted as whole segments allow.`,
    ...(keys > 0 ? [`They include the last value of ${countOf(keys, 'key')}.`] : []),
  ];
}

function beyondSize({ partitions, archive }: TopicInfo, maxBytes: number): readonly string[] {
  let excess = 0;
  for (const { partition, storedBytes, archived } of partitions) {
    if (storedBytes === undefined) throw new LogError('NO_LEADER', `Partition ${partition} has not reported its size.`);
    excess += Math.max(0, storedBytes + (archived?.bytes ?? 0) - maxBytes);
  }
  // Records can be both on the disks and in the archive.
  const amount = `${archive === undefined ? 'The' : 'Up to the'} oldest ${formatBytes(excess)}`;
  return excess === 0
    ? []
    : [`${amount} are beyond the new limit on size, and will be deleted even if they are unfinished jobs.`];
}

async function idleStreams(
  { admin }: Client,
  { name, streams }: TopicInfo,
  idleMs: number,
  { nowMs, signal }: PreviewOptions,
): Promise<readonly string[]> {
  if (streams !== true) return [];
  const untilMs = nowMs - idleMs;
  let idle = 0;
  for await (const { writtenAtMs } of admin.listStreams(name, { signal })) if (writtenAtMs <= untilMs) idle += 1;
  return idle === 0 ? [] : [`${countOf(idle, 'idle stream')} will be deleted.`];
}

function storedIn({ partitions }: TopicInfo): number {
  const silent = partitions.find(({ state }) => state !== 'ok');
  if (silent !== undefined) throw new LogError('NO_LEADER', `Partition ${silent.partition} has not answered.`);
  return partitions.reduce((sum, { earliest, tail }) => sum + tail - earliest, 0);
}

const RAW = { markers: true, onMissedDeletions: 'ignore' } as const;

interface KeyState {
  readonly partition: number;
  readonly offset: number;
  readonly timeMs: number;
  readonly isDeleted: boolean;
}

/** Visits each record with the previous one of its key. @returns the number of records. */
async function scan(
  client: Client,
  topic: TopicInfo,
  signal: AbortSignal | undefined,
  visit: (record: KeyState, earlier: KeyState | undefined) => void,
): Promise<number> {
  const offsets = storedIn(topic);
  const keepsEmpty = topic.compactionOptions?.keepsEmpty === true;
  let total = 0;
  let bytes = 0;
  for (const { partition, earliest, tail } of topic.partitions) {
    const latest = new Map<string, KeyState>();
    for (let offset = earliest; offset < tail;) {
      if (bytes > SCAN_BYTES_MAX) {
        throw new LogError(
          'TOO_LARGE',
          `The topic has up to ${countOf(offsets, 'record')}, too many to read for a preview.`,
        );
      }
      const page = await client
        .topic(topic.name)
        .read({ partition, from: { offset }, to: { offset: tail }, ...RAW, signal });
      if (page.nextOffset === offset) throw new LogError('NOT_YET', `Partition ${partition} is behind.`);
      for (const { key, value, isNull, offset, appendTime, timestamp } of page.records) {
        const isDeleted = isNull === true || (!keepsEmpty && value.length === 0);
        const state = { partition, offset, timeMs: appendTime ?? timestamp, isDeleted };
        const name = key?.join();
        visit(state, name === undefined ? undefined : latest.get(name));
        if (name !== undefined) latest.set(name, state);
        bytes += RECORD_BYTES + (name?.length ?? 0) + value.length;
      }
      total += page.records.length;
      offset = page.nextOffset;
    }
  }
  return total;
}
