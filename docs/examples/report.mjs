/** Adds up the orders since its last run. The cluster keeps the position under the name "report". */
import { randomUUID } from 'node:crypto';
import { connect, json } from 'logdrive/client';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const saved = await client.admin.describeGroup('report').catch((error) => {
  if (error.code === 'GROUP_NOT_FOUND') return { partitions: [] }; // the first run
  throw error;
});
const from = Object.fromEntries(saved.partitions.map(({ partition, next }) => [partition, next]));

const orders = client.topic('orders', json()).subscribe({ from, to: 'tail' });
let [count, total] = [0, 0];
for await (const { value } of orders) {
  count += 1;
  total += value.total;
}

// Refused with POSITION_MOVED if another run was faster, so no order is reported twice. Without a note of its own,
// a run that ends at the same positions as the faster one would count as its retry, and succeed.
const note = randomUUID();
const positions = [...orders.position].map(([partition, next]) => {
  return { topic: 'orders', partition, next, note, ifWas: from[partition] ?? null };
});
await client.admin.savePositions('report', positions);
console.log(`${count} new orders, ${total.toFixed(2)} in total`);
await client.close();
