import { type Client, utf8 } from '../../../src/client/index.ts';

/**
 * Creates the topic `orders` with these jobs, and the queue `mails` as the import of an old backup leaves it. The queue
 * has not scanned its dead letters, so its export may lack dead jobs.
 */
export async function createUnscannedJobs(client: Client, values: readonly string[]): Promise<void> {
  const { admin } = client;
  const queue = { topic: 'orders', queue: 'mails' };
  await admin.createTopic({ name: 'orders' });
  await client.topic('orders', utf8).appendBatch(values.map((value) => ({ value })));
  await admin.run('createQueue', { ...queue, paused: true, originalPartitions: 1 });
  await admin.run('importJobs', { ...queue, partition: 0, unscannedBelow: values.length });
  await admin.run('setQueue', { ...queue, paused: false });
}
