// Serves Bull Board for a queue with a job in each state, and prints its URL.
const { createBullBoard } = require('@bull-board/api');
const { BullMQAdapter } = require('@bull-board/api/bullMQAdapter');
const { ExpressAdapter } = require('@bull-board/express');
const { Queue, Worker } = require('bullmq');
const express = require('express');

const HOUR_MS = 3_600_000;
const connection = { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) };

async function main() {
  const queue = new Queue('mails', { connection });
  const worker = new Worker('mails', null, { connection, lockDuration: HOUR_MS / 2 });
  const begin = async (name) => {
    await queue.add(name, { to: `${name}@example.com` });
    return await worker.getNextJob('token');
  };
  const welcome = await begin('welcome');
  await welcome.log('handed to the relay');
  await welcome.moveToCompleted('receipt 7', 'token', false);
  await (await begin('invoice')).moveToFailed(new Error('mailbox is full'), 'token', false);
  await begin('newsletter');
  await queue.add('reminder', {}, { delay: HOUR_MS });
  await queue.add('survey', {}, { priority: 5 });
  await queue.add('coupon', {});

  const serverAdapter = new ExpressAdapter();
  createBullBoard({ queues: [new BullMQAdapter(queue)], serverAdapter });
  const server = express()
    .use(serverAdapter.getRouter())
    .listen(0, '127.0.0.1', () => console.log(`http://127.0.0.1:${server.address().port}`));
}

void main();
