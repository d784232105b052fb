/**
 * A BullMQ application that runs each load which its parent sends, and responds when it has seen all jobs complete. Its
 * argument is the port of Redis. It knows nothing of logdrive, which `--import` puts in that place.
 */
import { Queue, QueueEvents, Worker } from 'bullmq';

export interface Load {
  readonly name: string;
  readonly jobs: number;
  /** The number of loops that add jobs. */
  readonly producers: number;
  /** The jobs of one addBulk(), or 1 for add(). */
  readonly batch: number;
  readonly concurrency: number;
  /** Whether a producer waits for the completion of each job, so that nothing can be batched. */
  readonly awaitsJobs?: boolean;
}

const connection = { host: '127.0.0.1', port: Number(process.argv[2]) };
const data = { to: 'ann@example.com', text: 'x'.repeat(100) };

async function run({ jobs, producers, batch, concurrency, awaitsJobs = false }: Load): Promise<void> {
  const queue = new Queue('mails', { connection, defaultJobOptions: { removeOnComplete: true } });
  const events = new QueueEvents('mails', { connection });
  await events.waitUntilReady();
  const worker = new Worker('mails', async () => 'sent', { connection, concurrency });
  await worker.waitUntilReady();
  let [added, completed] = [0, 0];
  let onDrained: (() => void) | undefined;
  events.on('completed', () => {
    completed += 1;
    if (completed === added) onDrained?.();
  });
  const drained = (): Promise<void> =>
    new Promise((resolve) => {
      onDrained = resolve;
      if (completed === added) resolve();
    });
  const produce = async (): Promise<void> => {
    while (added < jobs) {
      const length = Math.min(batch, jobs - added);
      added += length;
      await (batch === 1
        ? queue.add('send', data)
        : queue.addBulk(Array.from({ length }, () => ({ name: 'send', data }))));
      if (awaitsJobs) await drained();
    }
  };
  await Promise.all(Array.from({ length: producers }, produce));
  await drained();
  await Promise.all([worker.close(), events.close(), queue.close()]);
}

process.on('message', (load: Load) => void run(load).then(() => process.send!('done')));
process.on('disconnect', () => process.exit());
