/** Refunds in steps. A large one waits for a person. Kill this program at any moment, and start it again. */
import { connect, json } from 'logdrive/client';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
await client.admin.ensureTopic({ name: 'refunds', partitions: 2, retention: { maxAgeMs: 7 * 86_400_000 } });
await client.admin.ensureTopic({ name: 'refunds.dead', retention: { maxAgeMs: 30 * 86_400_000 } });
await client.admin.ensureQueue({ topic: 'refunds', name: 'pay', steps: true });
const refunds = client.topic('refunds', json());

const worker = refunds.queue('pay').work(async (job) => {
  const { order, amount } = job.value;
  if (amount > 100) {
    const command = `npx logdrive queue answer refunds pay ${job.id} approval true`;
    await job.step('ask', () => console.log(`order ${order} waits for ${command}`));
    if ((await job.waitFor('approval')) !== true) return;
  }
  const receipt = await job.step('pay', (key) => pay(amount, key));
  await job.step('mail', () => console.log(`order ${order}: ${receipt}`));
});

/** In place of a payment provider, which pays once for each key. */
async function pay(amount, key) {
  return `${amount} euros are paid, key ${key}`;
}

process.once('SIGINT', () => client.drain({ timeoutMs: 8_000 }));
await refunds.appendBatch([20, 500].map((amount, at) => ({ key: 'shop', value: { order: at + 1, amount } })));
await worker.closed;
