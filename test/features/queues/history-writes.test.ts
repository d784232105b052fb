// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

test('a busy queue writes its history in few batches, and serves results meanwhile', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'mails' });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send', history: true });
  const queue = client.topic('mails', utf8).queue('send');
  queue.work(({ value }) => value, { concurrency: 50 });
  const startMs = Date.now();
  for (let round = 0; round < 25; round++) {
    const [first] = await queue.enqueue(Array.from({ length: 50 }, () => ({ value: `${round}` })));
    expect(await queue.result(first!.id)).toBe(`${round}`);
    await sleep(20);
  }
  const busyMs = Date.now() - startMs;
  await sleep(1_000);
  const { batches, tail } = await client.topic('mails.steps').readBatches();
  expect(tail).toBe(1_250);
  expect(batches.length).toBeLessThanOrEqual(3 + busyMs / 200);
});
