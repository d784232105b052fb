/** Refunds in steps. A large one waits for a person. Kill this program at any moment, and start it again. */
import { connect } from 'logdrive/client';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const refunds = await client.queue('refunds');

const worker = refunds.work(async (job) => {
  const { order, amount } = job.value;
  if (amount > 100) {
    const command = `npx logdrive queue answer refunds refunds ${job.id} approval true`;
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
await refunds.enqueue([20, 500].map((amount, at) => ({ key: 'shop', value: { order: at + 1, amount } })));
await worker.closed;
