/** A webhook as the handler of a work queue, on a real broker in memory. */
// @module-tag slow
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { json, utf8 } from '../../../src/client/index.ts';
import { webhook } from '../../../src/client/webhook/index.ts';
import { createBroker } from '../../../src/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

let broker: TestBroker;
const requests: string[] = [];
const server = createServer(async (request, response) => {
  let body = '';
  for await (const chunk of request.setEncoding('utf8')) body += chunk;
  requests.push(`${request.headers['webhook-id']} ${body}`);
  if (request.url === '/silent') return;
  // Each record is refused once.
  const isFirst = requests.filter((line) => line.endsWith(` ${body}`)).length === 1;
  response.writeHead(isFirst ? 503 : 200).end();
});

beforeAll(async () => {
  broker = await testBroker();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
});
afterAll(async () => {
  server.close();
  await broker.stop();
});

test('a webhook sends each record of a queue until the receiver has it', async () => {
  const client = broker.client();
  const { id } = await client.admin.createTopic({ name: 'orders' });
  await client.admin.ensureQueue({ topic: 'orders', name: 'crm', backoffMs: [10] });
  const orders = client.topic('orders', json<{ readonly id: number }>());
  // JavaScript cannot represent these numbers.
  const values = [1, 2, 3].map((last) => `{"id":123456789012345678${last}}`);
  for (const value of values) await client.topic('orders', utf8).append({ value });
  const { port } = server.address() as AddressInfo;
  const secrets = [`whsec_${Buffer.alloc(24).toString('base64')}`];
  const send = webhook({ url: `http://127.0.0.1:${port}/`, secrets, allow: ['127.0.0.1'] });
  const worker = orders.queue('crm').work(send);
  await eventually(() => requests.length === 6, { what: 'two requests for each record' });
  await worker.drain();
  const lines = [0, 1, 2].map((offset) => `${client.cluster.id}-${id}-0-${offset} ${values[offset]}`);
  expect(requests.toSorted()).toEqual([...lines, ...lines].toSorted());
  const { partitions } = await client.admin.describeQueue('orders', 'crm');
  expect(partitions).toMatchObject([{ held: 0, waiting: 0, leaving: 0, lag: 0 }]);
  await client.close();
});

test.each([
  { path: 'silent', state: 'waiting', title: 'that a drain interrupts is sent again' },
  { path: 'quick', state: 'completed', title: 'does not count as a reader of the signal' },
])('a webhook $title', async ({ path, state }) => {
  const [client, queue] = [broker.client(), await broker.client().queue(path)];
  const { id } = await queue.enqueue({ value: path });
  // The receiver accepts a body that it has seen before.
  const seen = requests.push(`earlier ${path}`);
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${path}`;
  const send = webhook({ url, secrets: [`whsec_${Buffer.alloc(24).toString('base64')}`], allow: ['127.0.0.1'] });
  (await client.queue(path)).work((job) => send(job).then(() => sleep(400)));
  await eventually(() => requests.length > seen, { what: 'the request' });
  await client.drain({ timeoutMs: 100 });
  expect(await queue.getJob(id)).toMatchObject({ state });
});

test('events of two clusters have different ids, also if the client is older than its cluster', async () => {
  const ids: string[] = [];
  for (let at = 0; at < 2; at++) {
    const other = await createBroker({ storage: 'memory', listen: false, log: { level: 'silent' } });
    const client = other.client();
    await client.admin.ensureTopic({ name: 'orders' });
    await client.admin.ensureQueue({ topic: 'orders', name: 'crm' });
    await client.topic('orders', json()).append({ value: 1 });
    for await (const job of client.topic('orders').queue('crm').jobs()) {
      expect(job.eventId).toBe(`${client.cluster.id}-${job.id}`);
      ids.push(job.eventId);
      await job.ack();
      break;
    }
    expect(client.cluster.id).toMatch(/^[0-9a-f]{32}$/);
    await other.stop();
  }
  expect(new Set(ids).size).toBe(2);
});
