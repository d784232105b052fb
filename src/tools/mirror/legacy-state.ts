/**
 * Reads the state that a mirror of version 0.3.0 stored, and converts it into items.
 *
 *   CLUSTER topic    TOPIC       a summary: progress, queues and dead jobs
 *   CLUSTER later    TOPIC ID    a delayed batch, whose bytes are in the rows `... ID 0`, `... ID 1` and so on
 *   CLUSTER schedule NAME        the last record of a schedule
 */

import { concurrently } from '../copy/concurrently.ts';
import type { SavedDeadJobs, SavedQueue } from '../state/index.ts';
import { delayedItem, itemsOfSummary, type StateItem, scheduleItem } from '../state/index.ts';
import type { Row } from './rows.ts';
import { LEGACY_DELAYED, type MirrorState, type Progress, type Report } from './state.ts';

interface Summary {
  readonly atMs: number;
  readonly progress: readonly Omit<Progress, 'tailAtMs'>[];
  readonly queues: readonly SavedQueue[];
  readonly deadJobs: readonly SavedDeadJobs[];
  readonly removesSettled: boolean;
  readonly isPromoting?: true;
}

const PART_BYTES = 512 * 1024;

function summaryOf(state: MirrorState, topic: string): Summary | undefined {
  const row = state.rows.get([state.clusterId, 'topic', topic]);
  return row === undefined || state.reportOf(topic) !== undefined ? undefined : JSON.parse(row.value.toString());
}

/** The last report about a copy, by a mirror of any version. A report about an earlier copy does not count. */
export function lastReport(state: MirrorState, { name, id }: { name: string; id: number }): Report | undefined {
  const summary = summaryOf(state, name);
  if (summary !== undefined) return reportFrom(summary, id);
  const report = state.reportOf(name);
  return (report?.copyId ?? id) === id ? report : undefined;
}

function reportFrom({ atMs, progress }: Summary, copyId: number | undefined): Report {
  // Version 0.3.0 did not store when its round began, so this is an estimate.
  const stateAtMs = Math.min(atMs, ...progress.map(({ syncedAtMs }) => syncedAtMs ?? atMs));
  return { atMs, copyId, progress: progress.map((partition) => ({ ...partition, tailAtMs: atMs })), stateAtMs };
}

/** Whether a promotion of any version has begun and has not finished. */
export function hasPromotion(state: MirrorState, topic: string): boolean {
  return state.promotionOf(topic) !== undefined || summaryOf(state, topic)?.isPromoting === true;
}

/**
 * Replaces the old rows of a topic by items. The items are written first, so the conversion can be repeated after a
 * failure. Old rows are newer than items, because a mirror of this version converts them before it stores anything.
 */
export async function convertTopic(state: MirrorState, topic: string): Promise<void> {
  const { rows, clusterId } = state;
  const summary = summaryOf(state, topic);
  const delayed = rows.list(clusterId, LEGACY_DELAYED, topic);
  const heads = delayed.filter(({ key }) => key.length === 4);
  const parts = delayed.filter(({ key }) => key.length > 4);
  if (summary !== undefined) {
    const { queues, deadJobs, removesSettled } = summary;
    await state.store(itemsOfSummary(topic, { queues, deadJobs, ...(removesSettled && { removesSettled }) }));
    const copied = summary.progress.map(({ next }) => next ?? 0);
    if (summary.isPromoting === true) await state.setPromotion(topic, copied);
  }
  await state.store(heads.map((head) => delayedFrom(state, head)));
  await rows.write([...heads, ...parts].map(({ key }) => [key, undefined]));
  if (summary !== undefined) await state.writeReports(new Map([[topic, reportFrom(summary, undefined)]]));
}

function delayedFrom({ rows }: MirrorState, { key, value }: Row): StateItem {
  const { partition, dueMs, bytes } = JSON.parse(value.toString()) as Record<'partition' | 'dueMs' | 'bytes', number>;
  const parts = Array.from({ length: Math.ceil(bytes / PART_BYTES) }, (_, at) => rows.get([...key, String(at)])!.value);
  return delayedItem(key[2], { id: key[3]!, partition, dueMs, batch: Buffer.concat(parts).toString('base64') });
}

function scheduleRows({ rows, clusterId }: MirrorState): readonly Row[] {
  return rows.topics().flatMap((name) => rows.list(clusterId, 'schedule', name));
}

export function legacySchedules(state: MirrorState): readonly StateItem[] {
  return scheduleRows(state).map(({ key, value }) => scheduleItem(decodeURIComponent(key[2]), value));
}

/** Converts all old rows of a source cluster. Only the holder of its lock may do that. */
export async function convertAll(state: MirrorState): Promise<void> {
  await concurrently(state.rows.topics(), (topic) => convertTopic(state, topic));
  await state.store(legacySchedules(state));
  await state.rows.write(scheduleRows(state).map(({ key }) => [key, undefined]));
  await state.rows.refresh();
}
