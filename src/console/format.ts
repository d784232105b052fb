/** Formats numbers, sizes and times. */

import { formatDuration, formatSize } from '../base/format.ts';
import type { TopicInfo } from '../client/browser.ts';

const UNITS = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];

/** Formats an integer. It avoids Intl, which takes a browser longer to load than the rest of the page. */
export function count(value: number): string {
  return value.toFixed(0).replace(/\B(?=(\d{3})+$)/g, ',');
}

/** Formats a count with its unit in the singular or plural. */
export function counted(value: number, unit: string): string {
  return `${count(value)} ${unit}${value === 1 ? '' : 's'}`;
}

/** Names the first ten of some partitions, and counts the others. */
export function partitionList(partitions: readonly number[]): string {
  const more = partitions.length > 10 ? ` and ${partitions.length - 10} more` : '';
  return `partition${partitions.length === 1 ? '' : 's'} ${partitions.slice(0, 10).join(', ')}${more}`;
}

/** Formats a number with three significant digits. */
export function short(value: number): string {
  // Smaller values would be printed with an exponent.
  const rounded = Math.abs(value) < 1e-6 ? 0 : Number(value.toPrecision(3));
  return Math.abs(rounded) < 1_000 ? String(rounded) : count(rounded);
}

/** Quotes an empty or blank name, which would otherwise be invisible and unclickable. */
export function visible(name: string): string {
  return name.trim() === '' ? `“${name}”` : name;
}

export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Replaces the control characters that change the direction of the following text with visible escapes. */
export function escapeBidi(text: string): string {
  return text.replace(/[\u202a-\u202e\u2066-\u2069]/g, (control) => `\\u${control.charCodeAt(0).toString(16)}`);
}

/** False if recordsIn() would miss partitions. A list of topics has only the offsets of one node's replicas. */
export function hasAllOffsets({ partitions }: TopicInfo): boolean {
  return partitions.every(({ state }) => state === 'ok');
}

/** The number of retained offsets of a topic. A compacted topic has fewer records. */
export function recordsIn({ partitions }: TopicInfo): number {
  return partitions.reduce((sum, { earliest, tail }) => sum + tail - earliest, 0);
}

/** Rounds a measured size. A setting takes formatSize(), which is exact. */
export function size(bytes: number): string {
  const power = bytes < 1 ? 0 : Math.min(UNITS.length - 1, Math.floor(Math.log10(bytes) / 3));
  return `${short(bytes / 1_000 ** power)} ${UNITS[power]}`;
}

export function rate(bytesPerSecond: number): string {
  return `${size(bytesPerSecond)}/s`;
}

/** Rounds a measured duration. A setting takes formatDuration(), which is exact. */
export function duration(ms: number): string {
  const seconds = ms / 1_000;
  if (seconds < 1) return `${short(ms)} ms`;
  if (seconds < 120) return `${count(seconds)} s`;
  if (seconds < 3_600) return `${count(seconds / 60)} min`;
  if (seconds < 172_800) return `${short(seconds / 3_600)} h`;
  return `${count(seconds / 86_400)} days`;
}

/** The format is created at its first use, because a browser is slow to load Intl. */
let offsetFormat: Intl.DateTimeFormat | undefined;

const two = (value: number, digits = 2): string => String(value).padStart(digits, '0');

/** Formats a time of day in the browser's time zone. */
export function time(ms: number): string {
  const at = new Date(ms);
  return `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}.${two(at.getMilliseconds(), 3)}`;
}

export function dateTime(ms: number): string {
  const at = new Date(ms);
  return `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${time(ms).slice(0, 8)}`;
}

/** Formats a time with its offset from UTC, which differs from today's after a clock change. */
export function zonedTime(ms: number): string {
  const at = new Date(ms);
  if (Number.isNaN(at.getTime())) return `${ms} ms`;
  offsetFormat ??= new Intl.DateTimeFormat('en', { timeZoneName: 'longOffset' });
  return `${dateTime(ms)} ${offsetFormat.formatToParts(at).find(({ type }) => type === 'timeZoneName')!.value}`;
}

/** Formats a time, with its date unless that is today. */
export function timeOrDate(ms: number): string {
  return dateTime(ms).slice(0, 10) === dateTime(Date.now()).slice(0, 10) ? time(ms) : dateTime(ms).slice(2);
}

/** Describes the retention of a topic. */
export function kept({ retention, compaction }: Pick<TopicInfo, 'retention' | 'compaction'>): string {
  const { maxAgeMs, maxBytes, maxRecords, settled, streamIdleMs, trimDeleted } = retention;
  const parts = [
    ...(compaction == null ? [] : ['latest record per key']),
    ...(settled === true ? ['until settled by all queues'] : []),
    ...(maxAgeMs == null ? [] : [formatDuration(maxAgeMs)]),
    ...(maxBytes == null ? [] : [`${formatSize(maxBytes)} per partition`]),
    ...(maxRecords == null ? [] : [`${count(maxRecords)} records per partition`]),
    ...(streamIdleMs == null ? [] : [`streams until idle for ${formatDuration(streamIdleMs)}`]),
    ...(trimDeleted === true ? ['deleted streams are trimmed'] : []),
  ];
  return parts.length === 0 ? 'unlimited' : parts.join(', ');
}
