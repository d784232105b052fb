// A NestJS application that prints what it has observed. It applies decorators as calls, and so needs no compiler.
import { setTimeout as sleep } from 'node:timers/promises';
import { BullModule, getQueueToken, OnQueueEvent, OnWorkerEvent, Processor, QueueEventsHost, QueueEventsListener, WorkerHost } from '@nestjs/bullmq';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';

const seen = { failures: [], progress: [], digests: 0, slow: 'waiting' };

class Mailer extends WorkerHost {
  async process(job) {
    if (job.name === 'digest') seen.digests += 1;
    if (job.name === 'slow') {
      seen.slow = 'started';
      await sleep(300);
      seen.slow = 'finished';
    }
    if (job.name !== 'welcome') return undefined;
    if (job.attemptsMade === 0) throw new Error('busy');
    await job.updateProgress(50);
    return `sent to ${job.data.to}`;
  }

  onFailed(job, error) {
    seen.failures.push(`${job.name}: ${error.message}`);
  }
}

class MailEvents extends QueueEventsHost {
  onProgress({ data }) {
    seen.progress.push(data);
  }
}

class AppModule {}

function decorate({ prototype }, method, decorator) {
  decorator(prototype, method, Object.getOwnPropertyDescriptor(prototype, method));
}

decorate(Mailer, 'onFailed', OnWorkerEvent('failed'));
decorate(MailEvents, 'onProgress', OnQueueEvent('progress'));
Processor('mails', { concurrency: 2, lockDuration: 1_800_000 })(Mailer);
QueueEventsListener('mails')(MailEvents);
Module({
  imports: [
    BullModule.forRoot({ connection: { host: '127.0.0.1', port: Number(process.env.REDIS_PORT) } }),
    BullModule.registerQueue({ name: 'mails', defaultJobOptions: { attempts: 2, backoff: 50 } }),
  ],
  providers: [Mailer, MailEvents],
})(AppModule);

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error', 'warn'] });
const [queue, { queueEvents }] = [app.get(getQueueToken('mails')), app.get(MailEvents)];
await queueEvents.waitUntilReady();
const job = await queue.add('welcome', { to: 'ann' });
seen.result = await job.waitUntilFinished(queueEvents);
seen.state = await job.getState();
await queue.upsertJobScheduler('digest', { every: 200, limit: 2 });
while (seen.digests < 2 || seen.progress.length === 0) await sleep(20);
await queue.add('slow', {});
while (seen.slow === 'waiting') await sleep(20);
await app.close();
console.log(JSON.stringify(seen));
