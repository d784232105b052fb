// Adds jobs of several kinds and changes a scheduler, until it is killed. It prints each job that was acknowledged.
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue } from 'bullmq';

const queue = new Queue('mails', { connection: { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) } });
const report = (error) => console.log(`error ${error.message}`);
queue.on('error', report);

async function addJobs(kind, optionsOf) {
  for (let count = 0; ; count += 1) {
    const mail = `${kind}-${process.pid}-${count}`;
    await queue.add(kind, { mail }, optionsOf(mail)).then(() => console.log(`added ${mail}`), report);
    await sleep(200);
  }
}

async function changeScheduler() {
  for (let count = 0; ; count += 1) {
    await queue.upsertJobScheduler('changing', { every: 1_000 + (count % 2), startDate: Date.now() + 500 }).catch(report);
    await sleep(20);
  }
}

// Only the first producer does this, because a later upsert could revive a scheduler that has ended.
if (process.env.IS_FIRST) {
  await queue.upsertJobScheduler('interval', { every: 300 }, { opts: { removeOnComplete: true } });
  await queue.upsertJobScheduler('cron', { pattern: '* * * * * *' });
  await queue.upsertJobScheduler('changing', { every: 1_000 });
}
await Promise.all([
  addJobs('kept', () => ({})),
  addJobs('named', (jobId) => ({ jobId, removeOnComplete: true })),
  addJobs('delayed', () => ({ delay: 500, removeOnComplete: 10 })),
  addJobs('retried', () => ({ attempts: 100, backoff: 100 })),
  addJobs('deduplicated', (id) => ({ deduplication: { id } })),
  changeScheduler(),
]);
