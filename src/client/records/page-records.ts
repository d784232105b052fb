/** Decodes a page of readBatches() for the console, which needs both its records and the size of its batches. */

import type { BatchReadResult } from '../topic/topic.ts';
import { bytes } from './codec.ts';
import { decodeNew, decodeRecord, inOrder } from './decode.ts';
import type { LogRecord } from './record.ts';

export function recordsOfPage(page: BatchReadResult): Promise<readonly LogRecord<Uint8Array>[]> {
  const { topic, partition, batches, nextOffset: endOffset } = page;
  return inOrder(
    batches.flatMap((batch) =>
      decodeNew(batch, { endOffset }).map((record) => decodeRecord(record, batch, topic, partition, bytes)),
    ),
  );
}
