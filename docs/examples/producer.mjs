/** Appends 1,000 orders. */
import { connect, json } from 'logdrive/client';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
await client.admin.ensureTopic({ name: 'orders', partitions: 2, retention: { maxAgeMs: 7 * 86_400_000 } });
const producer = client.topic('orders', json()).producer();

for (let id = 1; id <= 1000; id++) {
  // Records with the same key go to the same partition, so they stay in order.
  const order = { key: `customer ${id % 10}`, value: { id, total: 9.99 } };
  if (!producer.enqueue(order)) await producer.drained();
}

await producer.flush(); // all are on disk on a majority of the nodes, or this throws
console.log('appended 1000 orders');
await client.close();
