/** Runs the examples of docs/work-queues.md, docs/queue-reference.md and docs/webhooks.md against a broker. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { json, nodePlatform, Reject, type Topic, utf8 } from '../../../src/client/index.ts';
import { Breakers } from '../../../src/client/webhook/breaker.ts';
import { webhookIn } from '../../../src/client/webhook/handler.ts';
import type { WebhookOptions } from '../../../src/client/webhook/options.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { examplesOf, runExample } from '../support/document-examples.ts';

const EXAMPLES = ['docs/work-queues.md', 'docs/queue-reference.md', 'docs/webhooks.md'].flatMap(examplesOf);

interface Order {
  readonly id: number;
  readonly mail?: string;
}

let broker: TestBroker;
let orders: Topic<Order, string>;
/** Ids of the orders that an example handled. */
let handled: number[];

beforeEach(async () => {
  broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders', partitions: 3 });
  await client.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  orders = client.topic('orders', json());
  for (let id = 0; id < 6; id++) await orders.append({ value: id === 3 ? { id } : { id, mail: `${id}@example.com` } });
  handled = [];
});

afterEach(() => broker.stop());

const isHandled = (ids: readonly number[]) => async (): Promise<boolean> => {
  expect(handled.length).toBeLessThanOrEqual(ids.length);
  return [...handled].sort().join() === ids.join();
};

/** Runs an example that leaves a worker running. */
async function example(at: number, scope: Readonly<Record<string, unknown>>, ids: readonly number[]): Promise<void> {
  const sendMail = async ({ id }: Order): Promise<void> => void handled.push(id);
  const running = runExample(EXAMPLES[at]!.code, { sendMail, queue: orders.queue('mails'), ...scope });
  await eventually(isHandled(ids), { what: `the orders ${ids}` });
  await running;
}

describe('the manual of queues', () => {
  test('begins with a worker that runs until a signal', async () => {
    let stop = (): void => undefined;
    const process = {
      once: (_: string, listener: () => void): void => {
        stop = listener;
      },
    };
    const running = example(0, { connect: () => broker.client(), process, mail: { id: 7 } }, [7]);
    await eventually(isHandled([7]), { what: 'the mail' });
    stop();
    await running;
  });

  test('shows how to treat the records of each key apart', async () => {
    const client = broker.client();
    await runExample(EXAMPLES[5]!.code, { client });
    const billing = await client.queue<Order>('billing');
    for (const id of [1, 2, 3]) await billing.enqueue({ key: 'a', value: { id } });
    const worker = billing.work(async ({ key, value }) => {
      await new Promise((resolve) => setTimeout(resolve, 5 - value.id));
      if (key === 'a') handled.push(value.id);
    });
    await eventually(() => handled.length === 3, { what: 'the jobs of a key' });
    expect(handled).toEqual([1, 2, 3]);
    expect(await client.admin.describeQueue('reports', 'reports')).toMatchObject({ perKey: 2 });
    await worker.drain();
  });

  test('shows a handler that stops for its signal', async () => {
    const queue = await broker.client().queue('batches');
    await queue.enqueue({ value: { mails: [{ id: 7 }, { id: 8 }] } });
    const work: typeof queue.work = (handler) => queue.work(handler, { timeoutMs: 100 });
    const sendMail = async ({ id }: Order): Promise<void> => {
      if (handled.push(id) === 1) await new Promise((resolve) => setTimeout(resolve, 200));
    };
    await example(3, { queue: { work }, sendMail }, [7, 7, 8]);
    expect(handled).toEqual([7, 7, 8]);
  });

  test('shows how to reject a job', async () => {
    await example(1, { Reject }, [0, 1, 2, 4, 5]);
    const letters = broker.client().topic('orders.dead', utf8);
    await eventually(async () => (await letters.tail()).offset === 1, { what: 'the dead letter' });
  });

  test('shows a queue that repeats only crashed jobs', async () => {
    const client = broker.client();
    await runExample(EXAMPLES[2]!.code, { client });
    expect(await client.admin.describeQueue('exports', 'exports')).toMatchObject({ maxDeliveries: 1, maxCrashes: 3 });
  });

  test('shows a loop of your own', async () => {
    const end = new AbortController();
    const acked = async (): Promise<boolean> => {
      const { partitions } = await broker.client().admin.describeQueue('orders', 'mails');
      return partitions.every(({ held, lag }) => held + lag === 0);
    };
    const running = example(7, { signal: end.signal, isBusy: () => false }, []);
    await eventually(acked, { what: 'the end of all jobs' });
    end.abort();
    await running;
  });

  test('shows manual takes', async () => {
    const queue = await broker.client().queue('manual');
    const { id } = await queue.enqueue({ value: 1 });
    await runExample(EXAMPLES[8]!.code, { queue });
    expect(await queue.getJob(id)).toMatchObject({ state: 'completed' });
  });

  test('shows the calls of an admin page', async () => {
    const client = broker.client();
    const exports = await client.queue('exports');
    await exports.enqueue(Array.from({ length: 260 }, (_, value) => ({ value })));
    exports.work(() => 'done');
    await eventually(async () => (await exports.counts()).completed === 260, { what: 'the end of all jobs' });
    const lines: unknown[][] = [];
    const console = { log: (...line: unknown[]) => lines.push(line) };
    await runExample(EXAMPLES[10]!.code, { client, console });
    expect(lines.shift()).toEqual(['Jobs 200 to 249 of 260']);
    expect(lines.map(([, , result]) => result)).toEqual(Array(50).fill('done'));
    await runExample(`${EXAMPLES[11]!.code} console.log(completed.length);`, { exports, console });
    expect(lines.at(-1)).toEqual([24 * 60]);
  });

  test('shows a job that overtakes another', async () => {
    const client = broker.client();
    await client.admin.createTopic({ name: 'single' });
    await client.admin.ensureQueue({ topic: 'single', name: 'mails' });
    const single = client.topic('single', json<Order>());
    await single.append({ value: { id: 0 } });
    await runExample(EXAMPLES[6]!.code, { orders: single, order: { id: 1 } });
    single.queue('mails').work(({ value }) => void handled.push(value.id), { concurrency: 1 });
    await eventually(() => handled.length === 2, { what: 'both jobs' });
    expect(handled).toEqual([1, 0]);
  });

  test('shows one worker for two priorities', async () => {
    const client = broker.client();
    for (const [id, name] of ['urgent', 'bulk'].entries()) await (await client.queue(name)).enqueue({ value: { id } });
    const handler = ({ value }: { readonly value: Order }): void => void handled.push(value.id);
    await example(9, { client, handler }, [0, 1]);
  });

  test('shows how to have the effect of a record once', async () => {
    const tables: Record<string, unknown[]> = { handled: [], mails: [] };
    const insert = (table: string, row: unknown): void => void tables[table]!.push(row);
    const insertIfAbsent = (table: string, row: unknown): boolean => {
      if (tables[table]!.includes(row)) return false;
      insert(table, row);
      return true;
    };
    const database = { transaction: (work: () => void) => work(), insert, insertIfAbsent };
    await example(4, { database }, []);
    await eventually(() => tables.mails!.length === 6, { what: 'all mails' });
  });

  test('shows a redrive by the beginning of an error', async () => {
    const worker = orders
      .queue('mails')
      .work((job) => job.reject(job.value.id === 3 ? `no address for ${job.value.id}` : 'bounced'));
    await broker.idle();
    await worker.drain();
    const client = broker.client();
    await runExample(EXAMPLES[12]!.code, { client });
    const dead = await Array.fromAsync(client.admin.listJobs('orders', 'mails', { state: 'dead' }));
    expect(dead.map(({ error }) => error)).toEqual(Array(5).fill('bounced'));
  });

  test('shows a webhook', async () => {
    const dialled = new Set<string>();
    const network = {
      resolve: async () => ['1.1.1.1'],
      dial: async ({ host }: { readonly host: string }) => {
        dialled.add(host);
        throw new Error('recorded');
      },
    };
    const webhook = (options: WebhookOptions) =>
      webhookIn({ ...nodePlatform, network, breakers: new Breakers(nodePlatform) }, options);
    await example(13, { webhook, secret: `whsec_${Buffer.alloc(24).toString('base64')}` }, []);
    await eventually(() => dialled.has('crm.example'), { what: 'a request' });
  });

  test('has no other examples', () => {
    expect(EXAMPLES).toHaveLength(14);
  });
});
