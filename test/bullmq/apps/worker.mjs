// Prints each job that it has done. It never finishes its first mail if HANGS is set, so that a kill interrupts one.
import { writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'bullmq';

const connection = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) };
const print = (line) => writeSync(1, `${line}\n`);
let hangs = Boolean(process.env.HANGS);

async function send({ name, data: { mail }, attemptsMade }) {
  if (mail === undefined) return print(`${name} ran`);
  if (name === 'retried' && attemptsMade === 0) throw new Error('busy');
  if (hangs) {
    hangs = false;
    print(`hanging ${mail}`);
    await new Promise(() => undefined);
  }
  await sleep(20);
  return print(`sent ${mail}`);
}

const worker = new Worker('mails', send, { connection, concurrency: 10, lockDuration: 4_000, maxStalledCount: 1_000 });
worker.on('error', (error) => print(`error ${error.message}`));
