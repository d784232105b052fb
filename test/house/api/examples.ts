/** The examples of the API reference. The body of each function is copied into the page, so the compiler checks it. */
import { type Client, connect, json, type Topic } from '../../../src/client/index.ts';
import { createBroker } from '../../../src/index.ts';

interface Order {
  readonly total: number;
}

declare function charge(order: Order): Promise<string>;
declare function sendReport(): Promise<void>;

export async function connecting(): Promise<void> {
  const client = await connect('127.0.0.1:4437');
  await client.admin.ensureTopic({ name: 'orders' });
  const orders = client.topic('orders', json<Order>());
  await orders.append({ value: { total: 30 } });
  await client.close();
}

export async function appending(orders: Topic<Order, string>): Promise<void> {
  const { partition, offset } = await orders.append({ key: 'ann', value: { total: 30 } });
  console.log(`durable at ${partition}/${offset}`);
  await orders.appendLater({ key: 'bob', value: { total: 12 } }, { afterMs: 60_000 });
}

export async function reading(orders: Topic<Order, string>): Promise<void> {
  for await (const record of orders.subscribe({ group: 'billing' })) {
    console.log(record.offset, record.value.total);
  }
}

export async function working(client: Client, orders: Topic<Order, string>): Promise<void> {
  await client.admin.ensureQueue({ topic: 'orders', name: 'payments', steps: true });
  orders.queue('payments').work(async (job) => {
    const receipt = await job.step('charge', () => charge(job.value));
    console.log(receipt);
  });
}

export async function streaming(client: Client): Promise<void> {
  await client.admin.ensureTopic({ name: 'carts', streams: true });
  const cart = client.topic('carts', json<string>()).stream('ann');
  await cart.append('tea');
  for await (const record of cart.read()) console.log(record.value);
}

export async function coordinating(client: Client): Promise<void> {
  await client.schedule('report', { cron: '0 6 * * *' }, sendReport);
}

export async function redriving(client: Client): Promise<void> {
  for await (const job of client.admin.listJobs('orders', 'payments', { state: 'dead' })) console.log(job);
  await client.admin.redriveQueue('orders', 'payments', { error: 'timeout' });
}

export async function embedding(): Promise<void> {
  const broker = await createBroker({ dataDir: './data', listen: false });
  await broker.ready();
  await broker.client().admin.ensureTopic({ name: 'orders' });
  await broker.stop();
}
