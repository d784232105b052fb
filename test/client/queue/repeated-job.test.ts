/** The warning about jobs that skip the steps of an earlier queue. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type Job, utf8 } from '../../../src/client/index.ts';
import { ClientStream } from '../../../src/client/stream/stream.ts';
import { historyStreamOf, ORIGIN_HEADER, STREAM_NAME_BYTES_MAX } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const QUEUE = { topic: 'orders', name: 'ship', steps: true, history: true } as const;

async function setUp() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const client = broker.client();
  const orders = client.topic('orders', utf8);
  await client.admin.createTopic({ name: 'orders' });
  await client.admin.ensureQueue(QUEUE);
  await orders.appendBatch([{ value: 'a' }, { value: 'b' }]);
  const charged: string[] = [];
  return {
    admin: client.admin,
    orders,
    charged,
    warnings: () => write.mock.calls.map(([line]) => String(line)).filter((line) => line.includes('skips its steps')),
    async work(afterStep: (job: Job<string, string>) => unknown = () => undefined): Promise<void> {
      const handler = async (job: Job<string, string>): Promise<void> => {
        await job.step('charge', () => charged.push(job.value));
        await afterStep(job);
      };
      const worker = orders.queue('ship').work(handler, { concurrency: 2, onFailed: () => undefined });
      await sleep(2_000);
      await worker.drain();
    },
  };
}

test.each([true, false])('a recreated queue warns once that its jobs skip steps, with history %s', async (history) => {
  const { admin, charged, warnings, work } = await setUp();
  await work((job) => job.sleep('cool down', 100));
  expect(warnings()).toEqual([]);
  await admin.deleteQueue('orders', 'ship');
  await admin.ensureQueue({ ...QUEUE, history });
  await work((job) => job.sleep('cool down', 100));
  expect(charged.toSorted()).toEqual(['a', 'b']);
  expect(warnings()).toEqual([expect.stringMatching(/earlier queue "ship" of topic "orders".*a new name/)]);
});

test('it runs the steps again if the completed jobs were removed first', async () => {
  const { admin, charged, warnings, work } = await setUp();
  await work();
  await admin.removeCompletedJobs('orders', 'ship', { all: true });
  await admin.deleteQueue('orders', 'ship');
  await admin.ensureQueue(QUEUE);
  await work();
  expect([charged.toSorted(), warnings()]).toEqual([['a', 'a', 'b', 'b'], []]);
});

test('a redriven job resumes without a warning', async () => {
  const { admin, charged, warnings, work } = await setUp();
  await work((job) => job.reject('no address'));
  expect(await admin.redriveQueue('orders', 'ship')).toBe(2);
  await work();
  expect([charged.toSorted(), warnings()]).toEqual([['a', 'b'], []]);
});

test('a job whose id is too long for a history causes no unhandled rejection', async () => {
  const { admin, orders, charged, work } = await setUp();
  const unhandled: unknown[] = [];
  const note = (error: unknown): void => void unhandled.push(error);
  process.on('unhandledRejection', note);
  onTestFinished(() => void process.off('unhandledRejection', note));
  const id = '1-0-'.padEnd(STREAM_NAME_BYTES_MAX - 'ship/'.length, '1');
  await orders.append({ value: 'c', headers: { [ORIGIN_HEADER]: id } });
  await work((job) => job.reject('no address'));
  await admin.redriveQueue('orders', 'ship');
  await work();
  expect([charged.toSorted(), unhandled]).toEqual([['a', 'b', 'c'], []]);
});

test('a slow check neither delays the job nor takes its completion for an earlier one', async () => {
  const { admin, warnings, work } = await setUp();
  const histories = new Set<string>();
  await work((job) => {
    histories.add(historyStreamOf(job.queue, job.id));
    return job.reject('no address');
  });
  await admin.redriveQueue('orders', 'ship');
  const { read } = ClientStream.prototype;
  const events: string[] = [];
  using spy = vi.spyOn(ClientStream.prototype, 'read');
  spy.mockImplementation(function (this: typeof ClientStream.prototype, options) {
    const records = read.call(this, options);
    if (!histories.has(this.name)) return records;
    async function* slowly() {
      await sleep(1_000);
      events.push('check');
      yield* records;
    }
    return Object.assign(slowly(), { cursor: undefined });
  });
  await work(() => events.push('job'));
  expect([events, warnings()]).toEqual([['job', 'job', 'check'], []]);
});
