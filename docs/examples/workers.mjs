/** Bills orders, together with all other processes that run this program. Start and stop them as you like. */
import { connect, json } from 'logdrive/client';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
await client.admin.ensureTopic({ name: 'orders', partitions: 2, retention: { maxAgeMs: 7 * 86_400_000 } });
const orders = client.topic('orders', json()).subscribe({ group: 'billing' });

// Lets the running orders finish. The positions are saved, and the other workers take over at once.
for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => client.drain({ timeoutMs: 8_000 }));

// One order at a time from each of two partitions. If bill() throws, its order comes again after a backoff.
await orders.run(
  async ({ partition, records: [{ offset, value }], signal }) => {
    await bill(value, signal);
    console.log(partition, offset, value);
  },
  { concurrency: 2, maxRecords: 1 },
);

/** Stands for a request to another system: fetch(url, { method: 'POST', body, signal }) */
async function bill(_order, signal) {
  signal.throwIfAborted();
}
