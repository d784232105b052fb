/**
 * Consume, transform and append exactly once. Each input partition has one output stream, and each output record names
 * the cursor after its page of input, so one atomic append stores both the results and the position. `ifVersion`
 * rejects the append if another process was faster. Retention must keep the output longer than the input.
 */
import { connect, json } from 'logdrive/client';

/** Returns the etag of the output stream, and the input position that belongs to it. */
async function checkpoint(output) {
  const { state, etag } = await output.fold((_, { source }) => source, 'earliest', { complete: false });
  return { from: state, etag };
}

/** Processes a partition up to its tail. `transform` may run twice for a record, but only one result is stored. */
export async function transformPartition(input, partition, output, transform) {
  let { from, etag } = await checkpoint(output);
  for (;;) {
    const { records, cursor } = await input.read({ partition, from, maxRecords: 100 });
    if (records.length === 0) return;
    const results = records.map(({ value }) => ({ source: cursor, result: transform(value) }));
    const ack = await output.appendBatch(results, { ifVersion: etag }).catch((error) => {
      if (error.code !== 'VERSION_CONFLICT') throw error;
    });
    // After a conflict, or an ack without an etag, only the stream knows its etag.
    if (ack?.etag === undefined) ({ from, etag } = await checkpoint(output));
    else [from, etag] = [cursor, ack.etag];
  }
}

if (process.argv[1] === import.meta.filename) {
  const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
  await client.admin.ensureTopic({ name: 'invoices', streams: true, retention: { maxAgeMs: 30 * 86_400_000 } });
  const orders = client.topic('orders', json()); // producer.mjs fills this topic
  for (const partition of (await client.admin.describeTopic('orders')).partitions.keys()) {
    const invoices = client.topic('invoices', json()).stream(`orders/${partition}`);
    await transformPartition(orders, partition, invoices, ({ id, total }) => ({ order: id, due: total }));
  }
  console.log('every order has one invoice');
  await client.close();
}
