/** When a worker's events are written. */
// @module-tag slow
import { once } from 'node:events';
import { expect, test } from 'vitest';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { listeningBroker } from '../client/support/distant.ts';
import { Application } from './scenarios/application.ts';

test.for(['completed', 'failed'])('an idle worker reports a %s job without waiting for more events', async (event) => {
  const broker = await listeningBroker();
  await using app = new Application('mails', () => createBackendFactory(broker.client()));
  const events = app.events();
  const worker = app.worker(() => (event === 'failed' ? Promise.reject(new Error('no')) : Promise.resolve()));
  const timeOf = (emitter: NodeJS.EventEmitter) => once(emitter, event).then(() => performance.now());
  const delayOfJob = async () => {
    const [endedMs, seenMs] = await Promise.all([timeOf(worker), timeOf(events), app.queue.add('mail', {})]);
    return seenMs - endedMs;
  };
  await delayOfJob();
  expect(await delayOfJob()).toBeLessThan(2);
});
