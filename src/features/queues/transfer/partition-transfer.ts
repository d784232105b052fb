/**
 * The operations that export and import what the queues of a partition share: the options and names of its jobs, the
 * records of its carried jobs, and the ends of its deleted queues. The partition's leader does the work. They need no
 * queue.
 */

import { expectCopy } from '../../../broker/copies/mirrored-topic.ts';
import { REQUEST_MS } from '../../../broker/leaders/leader-requests.ts';
import { expectNoArchive } from '../../../broker/topics/archive-checks.ts';
import {
  type AdmissionExport,
  type AdmissionSpan,
  EXPORT_CHUNK_BYTES,
  type FieldsOf,
  integerOf,
  LogError,
  nameProblem,
  objectOf,
  type ParcelExport,
  QUEUES_PER_TOPIC_MAX,
  type QueueEnd,
} from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';

const BASE64 = /^[A-Za-z0-9+/]+={0,2}$/;

export async function exportAdmission(
  context: QueueContext,
  { topic, partition, from = 0 }: FieldsOf<'exportAdmission'>,
): Promise<AdmissionExport> {
  const groupId = sourceOf(context, topic, partition);
  const call = { groupId, admissionFrom: from };
  return (await context.ask(groupId, 'export-admission', call, deadlineOf(context))).head.page;
}

export async function importAdmission(context: QueueContext, fields: FieldsOf<'importAdmission'>): Promise<object> {
  const { routes, topics, ask } = context;
  const { topic: name, partition, hasJobOptions } = fields;
  const head = fields.head === undefined ? undefined : checkedBase64(fields.head, 'head');
  const spans = (fields.spans ?? []).map(checkedSpan);
  const ends = fields.ends && checkedEnds(fields.ends);
  const hasState = head !== undefined || spans.length > 0 || ends !== undefined;
  if (hasState && partition === undefined) throw new LogError('INVALID', 'head, spans and ends need a partition.');
  const groupId = partition === undefined ? undefined : targetOf(context, name, partition);
  if (routes.topic({ name }).hasJobOptions !== true && hasJobOptions === true) {
    await topics.change({ kind: 'use-job-options', name });
    expectNoArchive(routes.topic({ name }), 'jobs with options');
  }
  if (groupId === undefined) return {};
  await ask(groupId, 'import-admission', { groupId, admission: { head, spans, ends } }, deadlineOf(context));
  return {};
}

export async function exportParcels(context: QueueContext, fields: FieldsOf<'exportParcels'>): Promise<ParcelExport> {
  const { topic, partition, from = 0, batches: withBatches, batchFrom } = fields;
  if (batchFrom !== undefined && withBatches !== true) throw new LogError('INVALID', 'batchFrom needs batches.');
  const groupId = sourceOf(context, topic, partition);
  const call = { groupId, parcelsFrom: from, withBatches };
  const { head, bytes } = await context.ask(groupId, 'export-parcels', call, deadlineOf(context));
  const chunk = batchFrom === undefined ? bytes : bytes.subarray(batchFrom, batchFrom + EXPORT_CHUNK_BYTES);
  const batches = withBatches === true ? Buffer.from(chunk).toString('base64') : undefined;
  const size = batchFrom === undefined ? {} : { bytes: bytes.length };
  return { parcels: head.ids.map((id) => ({ id, batches, ...size })) };
}

export async function importParcel(context: QueueContext, fields: FieldsOf<'importParcel'>): Promise<object> {
  const bytes = [Buffer.from(checkedBase64(fields.batches, 'batches'), 'base64')];
  const groupId = targetOf(context, fields.topic, fields.partition);
  await context.ask(groupId, 'import-parcel', { groupId, isParcel: true }, deadlineOf(context), { bytes });
  return {};
}

/** @returns the Raft group of a partition. */
function sourceOf({ routes }: QueueContext, name: string, partition: number): number {
  return routes.partition({ name }, partition).partition.groupId;
}

/** @returns the Raft group of a partition. @throws LogError FORBIDDEN unless its topic is a copy. */
function targetOf({ routes }: QueueContext, name: string, number: number): number {
  const { topic, partition } = routes.partition({ name }, number);
  expectCopy(topic, { topicId: topic.id, mirrorEpoch: undefined });
  return partition.groupId;
}

function deadlineOf({ env }: QueueContext): number {
  return env.clock.monotonicMs() + REQUEST_MS;
}

function checkedSpan(given: object): AdmissionSpan {
  const { first, bytes } = objectOf(given, ['first', 'bytes'], 'each of spans');
  return { first: integerOf(first, 'first', 0), bytes: checkedBase64(bytes, 'bytes') };
}

function checkedEnds(given: readonly object[]): readonly QueueEnd[] {
  if (given.length > QUEUES_PER_TOPIC_MAX) {
    throw new LogError('INVALID', `ends has at most ${QUEUES_PER_TOPIC_MAX} items, not ${given.length}.`);
  }
  return given.map((end) => {
    const { queue, next } = objectOf(end, ['queue', 'next'], 'each of ends');
    const problem = typeof queue === 'string' ? nameProblem('queue', queue) : 'Each of ends needs the name of a queue.';
    if (problem !== undefined) throw new LogError('INVALID', problem);
    return { queue: queue as string, next: integerOf(next, 'next', 0) };
  });
}

function checkedBase64(value: unknown, name: string): string {
  if (typeof value === 'string' && BASE64.test(value)) return value;
  throw new LogError('INVALID', `${name} must be a string in base64, as an export has it.`);
}
