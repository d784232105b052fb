/** A parent job that fans out and collects results: a shipment has each item packed by a child job. */
import { connect } from 'logdrive/client';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
// Children have their own queue, so that waiting parents cannot occupy all of their workers.
const shipments = await client.queue('shipments');
const parcels = await client.queue('parcels');

const WEIGHTS = { table: 20, chair: 5, lamp: 2 };

parcels.work(({ value: item }) => {
  console.log(`packed the ${item}`);
  return WEIGHTS[item];
});

async function ship(job) {
  const weights = await Promise.all(
    job.value.map(async (item, index) => {
      // A retry of the parent finds its children by name. With keepNameMs, it also finds those that have finished.
      const { id } = await parcels.enqueue({ name: `${job.id}~${index}`, keepNameMs: 86_400_000, value: item });
      return await parcels.result(id, { signal: job.signal }); // throws if the child is dead
    }),
  );
  if (job.deliveries === 1) throw new Error('the carrier is busy'); // demonstrates such a retry
  return { count: weights.length, kg: weights.reduce((sum, weight) => sum + weight, 0) };
}

shipments.work(ship, { onFailed: (_job, error) => console.log(`will retry: ${error.message}`) });

const { id } = await shipments.enqueue({ value: ['table', 'chair', 'lamp'] });
const { count, kg } = await shipments.result(id);
console.log(`shipped ${count} parcels, ${kg} kg`);
await client.drain();
