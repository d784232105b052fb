/**
 * The options and names of jobs, which the queues of a partition share. A partition has one item for each span of
 * offsets, and a head, which says how far its records are admitted. The target admits the later ones again.
 *
 * The target reconciles these items with queues of any age, so every job gets its options. Only older queues may have a
 * job whose replacement the items no longer show, and would run it. So the items are read before the queues, and
 * replace earlier ones only after the queues have.
 */

import type { AdmissionExport, AdmissionSpan } from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import type { ExportContext, ImportContext } from './feature-state.ts';
import type { ItemId, StateItem } from './items.ts';
import { endsItem } from './queue-ends.ts';
import { QUEUES } from './queue-items.ts';

/** No key of a queue's items begins with a slash. */
const KEY_PREFIX = '/admission/';
/** The size of the spans in one request. */
const REQUEST_CHARS = 512 * 1024;

type AdmissionValue = { readonly kind: 'admission'; readonly partition: number } & (
  | { readonly head: string; readonly span?: undefined }
  | { readonly head?: undefined; readonly span: AdmissionSpan }
);

export function isAdmission({ feature, key }: ItemId): boolean {
  return feature === QUEUES && key.startsWith(KEY_PREFIX);
}

/**
 * Also exports the ends of deleted queues, which come with the first page.
 * @param onFound Called before the first item of options is written, unless the partition has no job options.
 */
export async function exportAdmission(
  { client, write }: ExportContext,
  topic: string,
  partition: number,
  onFound: () => Promise<void>,
): Promise<void> {
  const read = (from?: number): Promise<AdmissionExport> =>
    client.admin.run('exportAdmission', { topic, partition, from });
  const itemOf = (key: string | number, value: AdmissionValue): StateItem => {
    return { feature: QUEUES, topic, key: `${KEY_PREFIX}${partition}/${key}`, value };
  };
  let page = await read();
  // The head of the first page is older than all spans.
  const { head, ends } = page;
  if (ends !== undefined) await write([endsItem(topic, partition, ends)]);
  if (head === undefined) return;
  await onFound();
  for (; ; page = await read(page.next)) {
    await write(page.spans.map((span) => itemOf(span.first, { kind: 'admission', partition, span })));
    if (page.next === undefined) break;
  }
  await write([itemOf('head', { kind: 'admission', partition, head })]);
}

/** A partition without its head had no options at that moment, but its queues and records may be newer. */
export async function importAdmission(
  { client: { admin }, lookups, conditions, tails }: ImportContext,
  topic: string,
  items: readonly StateItem[],
): Promise<void> {
  const values = items.filter(isAdmission).map(({ value }) => value as AdmissionValue);
  const byPartition = Map.groupBy(values, ({ partition }) => partition);
  const { hasJobOptions = false } = await lookups.run('describeTopic', { topic });
  await concurrently([...tails.get(topic)!.keys()], async (partition) => {
    const ofPartition = byPartition.get(partition) ?? [];
    const head = ofPartition.findLast((value) => value.head !== undefined)?.head;
    if (head === undefined && !(hasJobOptions && conditions.has(topic))) return;
    const fields = { topic, partition, ifCopy: conditions.get(topic) };
    await admin.run('importAdmission', { ...fields, head });
    if (head === undefined) return;
    const all = ofPartition.flatMap(({ span }) => span ?? []).sort((a, b) => a.first - b.first);
    for (const spans of requestsOf(all)) await admin.run('importAdmission', { ...fields, spans });
  });
}

function* requestsOf(spans: readonly AdmissionSpan[]): Generator<readonly AdmissionSpan[]> {
  const request: AdmissionSpan[] = [];
  let chars = 0;
  for (const span of spans) {
    if (request.length > 0 && chars + span.bytes.length > REQUEST_CHARS) {
      yield request.splice(0);
      chars = 0;
    }
    request.push(span);
    chars += span.bytes.length;
  }
  if (request.length > 0) yield request;
}
