/** Copies a backlog to another topic with run(): exactly once, or with an append and a save for each batch. */
import { randomUUID } from 'node:crypto';
import type { Client, RunningBatch } from '../../src/client/index.ts';
import type { Backlog, Meter } from './meter.ts';

const STORED_BATCH_RECORDS = 1_000;

export interface CopyOptions {
  readonly target: string;
  readonly maxRecords: number;
  readonly exactlyOnce: boolean;
}

export async function fillInBatches(client: Client, backlog: Backlog, values: readonly Uint8Array[]): Promise<void> {
  for (let first = 0; first < backlog.records; first += STORED_BATCH_RECORDS) {
    const length = Math.min(STORED_BATCH_RECORDS, backlog.records - first);
    const records = Array.from({ length }, (_, at) => ({ value: values[(first + at) % values.length]! }));
    await client.topic(backlog.topic).appendBatch(records);
  }
}

/** Ends when the time is over or the backlog is copied. @throws unless the target has got each record once. */
export async function copy(client: Client, { topic }: Backlog, meter: Meter, options: CopyOptions): Promise<void> {
  const { maxRecords, exactlyOnce } = options;
  const target = client.topic(options.target);
  const stop = new AbortController();
  const subscription = client.topic(topic).subscribe({ group: randomUUID(), signal: stop.signal });
  let dueTail = (await target.tail()).offset;
  let failure: unknown;

  // Both sides count at the start of a batch, which follows the commit of the previous one.
  function count({ partition, offset, records }: RunningBatch<Uint8Array>): void {
    dueTail += records.length;
    try {
      if (meter.count(partition, offset, records.length) === 'continue') return;
      meter.stop();
    } catch (error) {
      // run() would repeat the batch forever.
      failure ??= error;
    }
    stop.abort();
  }

  if (exactlyOnce) {
    await subscription.run(
      (batch) => {
        count(batch);
        for (const { value } of batch.records) batch.append({ topic: target, value });
      },
      { maxRecords, exactlyOnce },
    );
  } else {
    await subscription.run(
      async (batch) => {
        count(batch);
        await target.appendBatch(batch.records.map(({ value }) => ({ value })));
        await subscription.save({ [batch.partition]: batch.nextOffset });
      },
      { maxRecords },
    );
  }
  if (failure !== undefined) throw failure;
  const { offset: tail } = await target.tail();
  if (tail !== dueTail) throw new Error(`${target.name} has ${tail} records instead of ${dueTail}`);
}
