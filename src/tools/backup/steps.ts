/** Ends the saved steps of jobs before the first deletion that the saved state may not account for. */
import type { Client } from '../../client/index.ts';
import { decodeRecords, hasPlainRecords, LogError, markerOf, readBatchHeader } from '../../protocol/index.ts';
import { mayHaveMarkers } from '../../protocol/marker-search.ts';
import { isTrimmed, readFrom } from '../copy/read-batches.ts';
import { deletesStream } from '../copy/steps.ts';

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

/** Whether a stream is deleted or relocated in `from` to `to`, which allows the source to erase its records. */
export async function hasRemoval(
  client: Client,
  topic: string,
  partition: number,
  from: number,
  to: number,
): Promise<boolean> {
  for await (const batch of batchesIn(client, topic, partition, from, to)) {
    const records = mayHaveMarkers(batch) && hasPlainRecords(batch) ? decodeRecords(batch, from) : [];
    if (records.map(markerOf).some((marker) => marker === 'delete' || marker === 'trim')) return true;
  }
  return false;
}

/** Skips trimmed records. The last read may reach beyond `to`. */
async function* batchesIn(
  client: Client,
  topic: string,
  partition: number,
  from: number,
  to: number,
): AsyncGenerator<Uint8Array> {
  for (let offset = from; offset < to;) {
    const read = await readFrom(client.topic(topic), partition, offset);
    if (isTrimmed(read)) offset = read.details.earliest;
    else if (LogError.is(read)) throw read;
    else {
      for (const { bytes } of read.batches) yield bytes;
      offset = read.nextOffset;
    }
  }
}
