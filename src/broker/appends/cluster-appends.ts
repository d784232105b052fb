/** Counts the records that reach a topic without a client's append, so that the usual metrics and charts show them. */
import type { Metrics } from '../../base/metrics.ts';
import type { AppendRequest, AppendResult, Caller } from '../api.ts';
import type { Context } from '../feature.ts';

const FACE = { face: 'cluster' } as const;

/** Appends a batch for a feature, and counts it for its topic and for the node. */
export async function appendCounted(
  { produce, usages, metrics }: Pick<Context, 'produce' | 'usages' | 'metrics'>,
  request: AppendRequest,
  caller: Caller,
): Promise<AppendResult> {
  const result = await produce.append(request, caller);
  if (countForTopic(usages, request, result)) countForNode(metrics, result.recordCount, request.batch.byteLength);
  return result;
}

/** @returns whether the request has added records. */
export function countForTopic(usages: Context['usages'], request: AppendRequest, result: AppendResult): boolean {
  const isAdded = !result.isDuplicate && request.isFence !== true;
  if (isAdded) usages.onAppended(result.topicId, result.recordCount, request.batch.byteLength);
  return isAdded;
}

export function countForNode(metrics: Metrics, records: number, bytes: number): void {
  metrics.add('logdrive_append_records_total', records, FACE);
  metrics.add('logdrive_append_bytes_total', bytes, FACE);
}
