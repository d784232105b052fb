/** Work that recurs with each job or schedule run stays out of the audit and the log. Nothing else does. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { type Client, json, utf8 } from '../../../src/client/index.ts';
import { SCHEDULES_TOPIC } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

interface Shop {
  readonly broker: TestBroker;
  readonly client: Client;
  /** The events since the setup. */
  audited(): Promise<readonly string[]>;
}

async function shop(history = false): Promise<Shop> {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.setUser({ name: 'root', admin: true });
  await client.admin.ensureTopic({ name: 'orders' });
  await client.admin.ensureTopic({ name: 'chats', streams: true });
  await client.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, history, maxDeliveries: 1 });
  await broker.advance(2_000);
  const audit = client.topic('.audit', json<{ action: string; on: { stream?: string } }>());
  const { offset } = await audit.tail();
  const audited = async (): Promise<readonly string[]> => {
    await broker.advance(2_000);
    const { records } = await audit.read({ from: { offset } });
    return records.map(({ value: { action, on } }) => `${action} ${on.stream ?? ''}`.trim());
  };
  return { broker, client, audited };
}

test('workers delete the steps and answers of completed jobs without a trace, and each answer is audited', async () => {
  const { broker, client, audited } = await shop();
  const orders = client.topic('orders', utf8);
  const queue = orders.queue('ship');
  queue.work(async (job) => {
    await job.step('charge', () => true);
    await job.waitFor('approval');
  });
  for (let at = 0; at < 5; at++) await queue.answer((await orders.enqueue({ value: 'chair' })).id, 'approval', true);
  await broker.idle();
  expect(await audited()).toEqual(Array(5).fill('answerJob'));
  expect(await client.admin.run('listStreams', { topic: 'orders.steps' })).toMatchObject({ streams: [] });
});

test.each(['waiting', 'running', 'dead', 'in the history'])(
  'deleting the steps of a job that is %s is audited',
  async (state) => {
    const { broker, client, audited } = await shop(state === 'in the history');
    const orders = client.topic('orders', utf8);
    const { id } = await orders.enqueue({ value: 'chair' });
    const steps = client.topic('orders.steps', utf8).stream(`ship/${id}`);
    await steps.append('{}');
    if (state !== 'waiting') {
      orders.queue('ship').work(
        async ({ signal }) => {
          if (state === 'dead') throw new Error('out of stock');
          if (state === 'running') await new Promise((resolve) => signal.addEventListener('abort', resolve));
        },
        { onFailed: () => undefined },
      );
    }
    await broker.advance(1_000);
    await steps.delete();
    expect(await audited()).toEqual([`deleteStream ship/${id}`]);
  },
);

test('a stream that only resembles the steps of a completed job is audited', async () => {
  const { broker, client, audited } = await shop();
  const orders = client.topic('orders', utf8);
  const { id } = await orders.enqueue({ value: 'chair' });
  orders.queue('ship').work(() => undefined);
  await broker.idle();
  const streams = [
    client.topic('chats', utf8).stream(`ship/${id}`),
    ...[`other/${id}`, `ship/${id}99`, 'ship/notes'].map((name) => client.topic('orders.steps', utf8).stream(name)),
  ];
  for (const stream of streams) {
    await stream.append('{}');
    await stream.delete();
  }
  expect(await audited()).toEqual(streams.map(({ name }) => `deleteStream ${name}`));
});

test('releasing its own lock is routine for a caller, but breaking the lock of another is audited', async () => {
  const { broker, client, audited } = await shop();
  const claim = { lock: 'printer', owner: 'me' };
  await client.admin.run('acquireLock', claim);
  await client.admin.run('releaseLock', claim);
  expect(await audited()).toEqual([]);
  await client.admin.run('acquireLock', claim);
  await broker.client().admin.run('releaseLock', claim);
  expect(await audited()).toEqual(['releaseLock']);
});

test('the holds of a backup are counted instead of being audited for each topic', async () => {
  const { broker, client, audited } = await shop();
  for (const leaseMs of [60_000, 0]) {
    for (const topic of ['orders', 'chats']) await client.admin.run('holdRetention', { topic, holder: 1, leaseMs });
  }
  expect(await audited()).toEqual(['holdRetention']);
  await broker.advance(60_000);
  expect(await audited()).toEqual(['holdRetention', 'holdRetention']);
});

test("trimming a schedule's old states is routine, but removing its current state is audited", async () => {
  const { broker, client, audited } = await shop();
  const schedule = await client.schedule('report', { everyMs: 1_000 }, () => undefined);
  await broker.advance(70_000, { stepwise: true });
  await schedule.stop();
  const target = { topic: SCHEDULES_TOPIC, stream: 'report' };
  const { records, version } = await client.admin.run('describeStream', target);
  expect(records).toBeLessThan(version);
  expect(await audited()).toEqual([]);
  await client.admin.run('trimStream', { ...target, before: version + 1 });
  expect(await audited()).toEqual(['trimStream report']);
});
