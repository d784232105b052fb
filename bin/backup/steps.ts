/** Ends the saved steps of jobs before the first deletion that the saved state may not account for. */
import type { Client } from '../../src/client/index.ts';
import { LogError, readBatchHeader } from '../../src/protocol/index.ts';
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
  for (let offset = from; offset < to; ) {
    const read = await readFrom(client.topic(topic), partition, offset);
    if (isTrimmed(read)) offset = read.details.earliest;
    else if (LogError.is(read)) throw read;
    else {
      const deletion = read.batches.find(({ bytes }) => deletesStream(bytes));
      if (deletion !== undefined) return Math.min(to, readBatchHeader(deletion.bytes).baseOffset);
      offset = read.nextOffset;
    }
  }
  return to;
}
