/** Fills a backlog in logdrive, and reads it in new groups. */
import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client, RunOptions } from '../../src/client/index.ts';
import { forEachBelow } from '../peers/pace.ts';
import type { Backlog, Meter } from './meter.ts';

/** Each producer has five batches in flight. */
const PRODUCERS = 40;

/** Each record becomes a stored batch of its own. */
export async function fill(client: Client, backlog: Backlog, values: readonly Uint8Array[]): Promise<void> {
  const { topic, partitions, records } = backlog;
  // Concurrent calls of append() would be merged into batches.
  const producers = Array.from({ length: PRODUCERS }, () => client.topic(topic).producer({ maxBatchRecords: 1 }));
  await forEachBelow(partitions * records, 5 * PRODUCERS, (n, lane) =>
    producers[lane % PRODUCERS]!.send({ partition: n % partitions, value: values[n % values.length]! }),
  );
  await Promise.all(producers.map((producer) => producer.close()));
}

/** Reads with run(), whose handler takes `callMs`. */
export async function readWithRun(
  client: Client,
  { topic }: Backlog,
  meter: Meter,
  { callMs, ...options }: RunOptions & { readonly callMs: number },
): Promise<void> {
  const stop = new AbortController();
  const subscription = client.topic(topic).subscribe({ group: randomUUID(), signal: stop.signal });
  let failure: unknown;
  await subscription.run(async ({ partition, offset, records }) => {
    if (callMs > 0) await delay(callMs);
    try {
      const next = meter.count(partition, offset, records.length);
      if (next === 'rewind') subscription.seek('earliest', partition);
      if (next === 'stop') stop.abort();
    } catch (error) {
      // run() would repeat the batch forever.
      failure ??= error;
      stop.abort();
    }
  }, options);
  if (failure !== undefined) throw failure;
}

/** Reads the stored batches in a loop, which takes `callMs` for each and then saves its position. */
export async function readInLoop(client: Client, { topic }: Backlog, meter: Meter, callMs: number): Promise<void> {
  const subscription = client.topic(topic).subscribe({ group: randomUUID(), saveMs: false });
  for await (const { partition, offset, records, nextOffset } of subscription.batches()) {
    if (records.length !== 1) throw new Error(`${topic} has a stored batch of ${records.length} records`);
    await delay(callMs);
    await subscription.save({ [partition]: nextOffset });
    const next = meter.count(partition, offset, records.length);
    if (next === 'rewind') subscription.seek('earliest', partition);
    if (next === 'stop') break;
  }
}
