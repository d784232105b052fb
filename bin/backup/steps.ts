/** Ends the saved steps of jobs before the first deletion that the saved state may not account for. */
import type { Client, Tail } from '../../src/client/index.ts';
import {
  type DecodedRecord,
  decodeRecords,
  firstLeftBy,
  hasPlainRecords,
  LogError,
  markerOf,
  readBatchHeader,
} from '../../src/protocol/index.ts';
import { isTrimmed, readFrom } from '../copy/read-batches.ts';
import { deletesStream, mayHaveMarkers } from '../copy/steps.ts';

/** The tails of steps topics before the state of their jobs was exported, by topic. */
export type StepTails = ReadonlyMap<string, readonly number[]>;

/** The offset of the first batch in `from` to `to` that deletes a stream, or `to`. */
export async function firstDeletion(
  client: Client,
  topic: string,
  partition: number,
  from: number,
  to: number,
): Promise<number> {
  for await (const batch of batchesIn(client, topic, partition, from, to)) {
    if (deletesStream(batch)) return Math.min(to, readBatchHeader(batch).baseOffset);
  }
  return to;
}

/** Whether the source has erased a stream that was deleted or relocated from `savedTail` on. */
export async function hasErasedSteps(
  client: Client,
  topic: string,
  partition: number,
  savedTail: number,
  { earliest, offset: tail }: Tail,
): Promise<boolean> {
  const deletedAt = new Map<string, number>();
  for await (const batch of batchesIn(client, topic, partition, savedTail, tail)) {
    for (const record of mayHaveMarkers(batch) && hasPlainRecords(batch) ? decodeRecords(batch, savedTail) : []) {
      const marker = markerOf(record);
      const end = marker === 'delete' ? record.offset : marker === 'trim' ? firstLeftBy(record) : undefined;
      if (end !== undefined && !deletedAt.has(streamOf(record))) deletedAt.set(streamOf(record), end);
    }
  }
  if (deletedAt.size === 0) return false;
  for await (const batch of batchesIn(client, topic, partition, earliest, tail)) {
    for (const record of hasPlainRecords(batch) ? decodeRecords(batch) : []) {
      const stream = streamOf(record);
      if (markerOf(record) !== 'delete' && record.offset < (deletedAt.get(stream) ?? 0)) deletedAt.delete(stream);
    }
    if (deletedAt.size === 0) return false;
  }
  return true;
}

function streamOf({ key }: DecodedRecord): string {
  return key === undefined ? '' : Buffer.from(key).toString('latin1');
}

/** Skips trimmed records. The last read may reach beyond `to`. */
async function* batchesIn(
  client: Client,
  topic: string,
  partition: number,
  from: number,
  to: number,
): AsyncGenerator<Uint8Array> {
  for (let offset = from; offset < to; ) {
    const read = await readFrom(client.topic(topic), partition, offset);
    if (isTrimmed(read)) offset = read.details.earliest;
    else if (LogError.is(read)) throw read;
    else {
      for (const { bytes } of read.batches) yield bytes;
      offset = read.nextOffset;
    }
  }
}
