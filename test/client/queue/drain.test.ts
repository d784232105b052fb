/** The ways in which programs call drain() while they have jobs. */
import { expect, test } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

async function queueOf(topic: string) {
  const client = connect();
  await client.admin.createTopic({ name: topic });
  await client.admin.ensureQueue({ topic, name: 'send', holdMs: 600_000 });
  await client.topic(topic, utf8).append({ value: 'book' });
  return { client, queue: client.topic(topic, utf8).queue('send') };
}

async function countsOf(admin: Client['admin'], topic: string): Promise<object> {
  const { held, waiting } = (await admin.describeQueue(topic, 'send')).partitions[0]!;
  return { held, waiting };
}

test('after a break, it hands back the job that nobody settles', async () => {
  const { client, queue } = await queueOf('break');
  for await (const _ of queue.jobs()) break;
  await client.drain();
  expect(await countsOf(connect().admin, 'break')).toEqual({ held: 0, waiting: 1 });
});

test('awaited inside the loop, it ends', { timeout: 60_000 }, async () => {
  const { client, queue } = await queueOf('inside');
  for await (const job of queue.jobs()) {
    await client.drain();
    expect(job.signal.aborted).toBe(true);
  }
  expect(await countsOf(connect().admin, 'inside')).toEqual({ held: 0, waiting: 1 });
});

test('it waits for a job that the loop is working on', async () => {
  const { client, queue } = await queueOf('working');
  let drained: Promise<void> | undefined;
  for await (const job of queue.jobs()) {
    drained = client.drain();
    await client.admin.describeTopic('working');
    await job.ack();
  }
  await drained;
  expect(await countsOf(connect().admin, 'working')).toEqual({ held: 0, waiting: 0 });
});

test.each([
  ['signal', 'SIGTERM'],
  ['code', 0],
  ['event', new Event('abort')],
  ['error', new Error('failed')],
  ['null', null],
])('as a listener, it ignores its argument: %s', async (topic, argument) => {
  const { client, queue } = await queueOf(topic);
  let handled = 0;
  const worker = queue.work(() => (handled += 1));
  const subscription = client.topic(topic).subscribe({ group: topic });
  await eventually(() => handled === 1, { what: 'the job is handled' });
  for (const each of [worker, subscription, client]) await Reflect.apply(each.drain, each, [argument]);
  expect(await countsOf(connect().admin, topic)).toEqual({ held: 0, waiting: 0 });
});
