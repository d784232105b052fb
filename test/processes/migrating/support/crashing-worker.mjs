/** A worker that prints a line when it has a job, and never finishes that job. */
import { createRequire } from 'node:module';

const [system, address, name] = process.argv.slice(2);

function hang() {
  console.log('started');
  return new Promise(() => undefined);
}

if (system === 'bullmq') {
  const { Queue, Worker } = createRequire(import.meta.url)(process.env.BULLMQ_PACKAGE);
  const connection = JSON.parse(address);
  // A worker that looks for stalled jobs could find its own after a stall of the machine. So it looks only if it must.
  const skipStalledCheck = (await new Queue(name, { connection }).getActiveCount()) === 0;
  new Worker(name, hang, { connection, lockDuration: 300, stalledInterval: 100, skipStalledCheck });
} else {
  const { connect } = await import('logdrive/client');
  const client = await connect(address);
  const worker = (await client.queue(name)).work(() => {
    // If a stall of the machine ends the lease, this worker must not get the job again.
    void worker.pause();
    return hang();
  });
}
