/** The leader's side of partition-transfer.ts. */
import { base64Of } from '../../../../base/record-json.ts';
import { expectLeading } from '../../../../broker/leaders/leader-requests.ts';
import { type AnswerOf, type CallOf, WithBytes } from '../../../../cluster/index.ts';
import { mirrorOf } from '../../../../machines/index.ts';
import { crc32c } from '../../../../partition/index.ts';
import { LogError, readBatchHeader, splitBatches, verifyBatch } from '../../../../protocol/index.ts';
import { thinBatch } from '../../../../protocol/thin-batch.ts';
import type { QueueCalls } from '../../calls.ts';
import type { QueueContext } from '../../context.ts';
import type { PartitionLeader } from '../partition-leader.ts';

/** The number of parcels in one list. */
const LISTED_MAX = 10_000;

export async function admissionPage(
  { admission, ends, log }: PartitionLeader,
  from: number,
): Promise<AnswerOf<'export-admission', QueueCalls>> {
  const head = from === 0 ? await admission.exportHead() : undefined;
  // A deposed leader may lack names.
  await expectLeading(log);
  const { pages, next } = admission.exportPages(from);
  const spans = pages.map(({ first, bytes }) => ({ first, bytes: base64Of(bytes) }));
  const listed = from === 0 ? ends.list() : [];
  return { page: { head: head && base64Of(head), spans, next, ...(listed.length > 0 && { ends: listed }) } };
}

export async function storeAdmission(
  context: QueueContext,
  leader: PartitionLeader,
  { head, spans, ends }: CallOf<'import-admission', QueueCalls>['admission'],
): Promise<object> {
  expectImporting(context, leader);
  if (head !== undefined) await leader.admission.importHead(Buffer.from(head, 'base64'));
  else if (spans.length === 0 && ends === undefined) await leader.admission.importWithoutHead();
  if (spans.length > 0) await leader.admission.importPages(spans.map(({ bytes }) => Buffer.from(bytes, 'base64')));
  for (const end of ends ?? []) await leader.ends.import(end);
  return {};
}

export async function parcelPage(
  { carrier, machine, log }: PartitionLeader,
  { parcelsFrom, withBatches }: CallOf<'export-parcels', QueueCalls>,
): Promise<WithBytes<AnswerOf<'export-parcels', QueueCalls>>> {
  if (withBatches === true) {
    const parcel = await carrier.exportParcel(parcelsFrom - 1);
    return new WithBytes({ ids: parcel === undefined ? [] : [parcel.id] }, parcel?.batches ?? []);
  }
  // A deposed leader may lack parcels.
  await expectLeading(log);
  const listed = machine.carried.parcels.filter(({ id }) => id >= parcelsFrom).slice(0, LISTED_MAX);
  return new WithBytes({ ids: listed.map(({ id }) => id) }, []);
}

export async function storeParcel(context: QueueContext, leader: PartitionLeader, bytes: Uint8Array): Promise<object> {
  expectImporting(context, leader);
  const batches = [...splitBatches(bytes)];
  for (const batch of batches) verifyBatch(batch, crc32c);
  // New jobs reuse the offsets from the tail on, and must not get the records of lost ones.
  const { tail } = leader.log.reads;
  const kept = batches.map((batch) => {
    const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
    return baseOffset + lastOffsetDelta < tail ? batch : thinBatch(batch, ({ offset }) => offset < tail, crc32c);
  });
  await leader.carrier.importParcel(kept.filter(({ length }) => length > 0));
  return {};
}

/**
 * The sender has checked this too, but its request may be overtaken by the promotion.
 * @throws LogError NOT_YET, because it may also be this node's catalog that lags.
 */
function expectImporting({ host }: QueueContext, { groupId }: PartitionLeader): void {
  const topic = host.catalog.topicOfGroup(groupId);
  if (topic !== undefined && mirrorOf(topic) !== undefined) return;
  throw new LogError('NOT_YET', 'The leader of the partition does not know its topic as a copy.');
}
