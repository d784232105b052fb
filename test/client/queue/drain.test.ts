/** The ways in which programs call drain() while they have jobs. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Client, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

/** Longer than drain() waits for an abandoned job. */
const LONG_JOB_MS = 9_000;

/** @returns a function that fires, ahead of time, the pending timers of clients whose delay is at most `ms`. */
function watchTimers(): (ms: number) => Promise<void> {
  const { after } = nodePlatform.timers;
  const pending = new Map<() => void, number>();
  const spy = vi.spyOn(nodePlatform.timers, 'after').mockImplementation((delayMs, fn) => {
    const cancel = (): void => {
      pending.delete(fire);
      timer.cancel();
    };
    const fire = (): void => {
      cancel();
      fn();
    };
    const timer = after(delayMs, fire);
    pending.set(fire, delayMs);
    return { cancel };
  });
  onTestFinished(() => spy.mockRestore());
  const { admin } = connect();
  const roundTrip = (): Promise<unknown> => admin.ensureTopic({ name: 'round-trip' });
  return async (ms) => {
    await roundTrip();
    for (const [fire, delayMs] of [...pending]) if (delayMs <= ms && pending.has(fire)) fire();
    await roundTrip();
  };
}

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
  const elapse = watchTimers();
  const { client, queue } = await queueOf('break');
  for await (const _ of queue.jobs()) break;
  await Promise.all([client.drain(), elapse(LONG_JOB_MS)]);
  expect(await countsOf(connect().admin, 'break')).toEqual({ held: 0, waiting: 1 });
});

test('after a break, it waits for jobs that run in the background', async () => {
  const elapse = watchTimers();
  const { client, queue } = await queueOf('background');
  await client.topic('background', utf8).append({ value: 'pen' });
  const running: { ack(): Promise<void> }[] = [];
  for await (const job of queue.jobs()) if (running.push(job) === 2) break;
  const drained = client.drain();
  await elapse(LONG_JOB_MS);
  await Promise.all([drained, ...running.map((job) => job.ack())]);
  expect(await countsOf(connect().admin, 'background')).toEqual({ held: 0, waiting: 0 });
});

test('awaited inside the loop, it ends after timeoutMs', async () => {
  const { client, queue } = await queueOf('inside');
  for await (const job of queue.jobs()) {
    await client.drain({ timeoutMs: 100 });
    expect(job.signal.aborted).toBe(true);
  }
  expect(await countsOf(connect().admin, 'inside')).toEqual({ held: 0, waiting: 1 });
});

test('it waits for a job that the loop is working on', async () => {
  const elapse = watchTimers();
  const { client, queue } = await queueOf('working');
  let drained: Promise<void> | undefined;
  for await (const job of queue.jobs()) {
    // Like a shutdown function that the loop starts with its last job, or a signal handler.
    drained = (async () => await client.drain())();
    await elapse(2 * LONG_JOB_MS);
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
