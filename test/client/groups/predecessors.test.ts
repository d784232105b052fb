/** A consumer that waits for a dead predecessor says so, and one that is merely spare does not. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { startTopic } from '../support/grown-topic.ts';

const WARNING = /^logdrive: Group "billing" waits up to \d+ s for the partitions of "accounts".*drain\(\).*instance/;

test.each([1, 4])('a restarted consumer of %i partitions explains its wait once, after five seconds', async (count) => {
  const { broker, open, warnings } = await startTopic(count, 3);
  const first = broker.client();
  await open(first).subscribe({ group: 'billing' }).started();
  await sleep(300);
  await first.close();
  const second = open().subscribe({ group: 'billing' });
  await sleep(4_900);
  expect(warnings()).toEqual([]);
  await sleep(40_000);
  expect(warnings()).toEqual([expect.stringMatching(WARNING)]);
  expect(second.partitions).toHaveLength(count);
});

test.each([0, 3_000, 9_000])('a spare consumer that joins after %i ms stays silent', async (delayMs) => {
  const { open, warnings } = await startTopic(1, 3);
  await open().subscribe({ group: 'billing' }).started();
  await sleep(delayMs);
  const spare = open().subscribe({ group: 'billing' });
  await sleep(40_000);
  expect([spare.partitions, warnings()]).toEqual([[], []]);
});

test('a consumer that sends plain heartbeats instead of long polls is not taken for dead', async () => {
  const { admin, open, warnings } = await startTopic();
  const heartbeat = { group: 'billing', consumer: 'curl', topics: ['accounts'] };
  await admin.run('syncConsumer', { ...heartbeat, waitMs: 1_000 });
  await admin.run('syncConsumer', heartbeat);
  open().subscribe({ group: 'billing' });
  await sleep(10_000);
  expect(warnings()).toEqual([]);
});
