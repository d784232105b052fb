// Each attempt stores that it has begun the next action of its job, and then performs it. The last action stays.
import { DelayedError, UnrecoverableError, Worker } from 'bullmq';

const connection = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) };
const die = () => process.kill(process.pid, 'SIGKILL');

async function followPlan(job, token) {
  const { plan, begun } = job.data;
  const action = plan[begun];
  if (action === 'return') return `result of ${job.name}`;
  if (action === 'give up') throw new UnrecoverableError(`failure of ${job.name}`);
  await job.updateData({ plan, begun: begun + 1 });
  if (action === 'die') die();
  // This kill interrupts the calls that end the attempt, or those of another job.
  if (action === 'die soon') setTimeout(die, 2);
  if (action !== 'postpone') throw new Error('busy');
  await job.moveToDelayed(Date.now() + 20, token);
  throw new DelayedError();
}

const options = { connection, concurrency: 3, lockDuration: 1_000, stalledInterval: 500, maxStalledCount: 1_000 };
new Worker('mails', followPlan, options).on('error', (error) => console.error(error.message));
