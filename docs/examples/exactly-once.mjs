/**
 * Consume, transform and append exactly once. Each input partition has one output stream, and each output record names
 * the offset of its input, so one atomic append stores both the results and the position. `ifVersion` rejects the append
 * if another process was faster. Retention must keep the output longer than the input.
 */
import { connect, json } from 'logdrive/client';

/** Returns the version of the output stream, and the input position that belongs to that version. */
async function checkpoint(output) {
  const { state, version } = await output.fold((_, { source }) => ({ offset: source + 1 }), 'earliest', { complete: false });
  return { from: state, version };
}

/** Processes a partition up to its tail. `transform` may run twice for a record, but only one result is stored. */
export async function transformPartition(input, partition, output, transform) {
  let { from, version } = await checkpoint(output);
  for (;;) {
    const { records, nextOffset } = await input.read({ partition, from, maxRecords: 100 });
    if (records.length === 0) return;
    const results = records.map(({ offset, value }) => ({ source: offset, result: transform(value) }));
    const ack = await output.appendBatch(results, { ifVersion: version }).catch((error) => {
      if (error.code !== 'VERSION_CONFLICT') throw error;
    });
    // After a conflict, or an ack without an offset, only the stream knows its version.
    if (ack?.offset === undefined) ({ from, version } = await checkpoint(output));
    else [from, version] = [{ offset: nextOffset }, ack.offset];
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
