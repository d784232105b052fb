/** Finds the history streams of a batch. They hold the outcomes of jobs, which workers must not change. */
import { hasPlainRecords, isHistoryStream, visitKeys } from '../../protocol/index.ts';

/** Part of the name of every history stream. */
const INFIX = '/~';

/** Returns the first history stream of a batch. Unlike streamsIn(), it tolerates records without a stream. */
export function historyStreamIn(batch: Uint8Array): string | undefined {
  // No partition accepts a batch whose records are not plain.
  if (!Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength).includes(INFIX) || !hasPlainRecords(batch)) {
    return undefined;
  }
  const names: string[] = [];
  visitKeys(batch, ({ key }) => void names.push(Buffer.from(key ?? []).toString()));
  return names.find(isHistoryStream);
}
