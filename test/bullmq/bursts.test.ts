/** How idle BullMQ workers share a burst of jobs, over a network with a delay. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { distantClient, listeningBroker } from '../client/support/distant.ts';
import { Application } from './scenarios/application.ts';

test.for([[18], [1, 17], [2, 16], [3, 15]].map((parts) => ({ parts })))(
  'three workers share a burst that arrives as $parts',
  async ({ parts }) => {
    const broker = await listeningBroker();
    await using near = new Application('mails', () => createBackendFactory(broker.client()));
    await using distant = new Application('mails', () => createBackendFactory(distantClient(broker, 20).client));
    const started = [0, 0, 0];
    for (const at of started.keys()) {
      const process = async (): Promise<void> => {
        started[at]! += 1;
        await sleep(1_000);
      };
      distant.worker(process, { concurrency: 20 });
    }
    await sleep(2_000);
    for (const length of parts) await near.queue.addBulk(Array.from({ length }, () => ({ name: 'mail', data: {} })));
    await sleep(200);
    expect(started).toEqual([6, 6, 6]);
  },
);

test('three workers that start together share the waiting jobs', async () => {
  const broker = await listeningBroker();
  await using app = new Application('mails', () => createBackendFactory(broker.client()));
  await app.queue.addBulk(Array.from({ length: 18 }, () => ({ name: 'mail', data: {} })));
  const started = [0, 0, 0];
  for (const at of started.keys()) app.worker(() => sleep(5_000, started[at]!++), { concurrency: 20 });
  await sleep(2_000);
  expect(Math.min(...started)).toBeGreaterThanOrEqual(3);
});
