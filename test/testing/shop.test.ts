/** An hour in a shop: a handler with a typing error, a partner that is down, a deployment, and people who clean up. */
// @module-tag slow
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, test } from 'vitest';
import { type Client, json, Reject } from '../../src/client/index.ts';
import { webhook } from '../../src/client/webhook/index.ts';
import type { JobInfo, JobState } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const MINUTE = 60_000;
const ORDERS = 20;

interface Order {
  readonly number: number;
  readonly mail: string;
}

test('each order has its mail and its webhook in the end, once', async () => {
  let isUp = false;
  const received: string[] = [];
  const partner = createServer((request, response) => {
    if (isUp) received.push(String(request.headers['webhook-id']));
    response.writeHead(isUp ? 204 : 503).end();
  });
  await new Promise<void>((resolve) => partner.listen(0, '127.0.0.1', resolve));
  const url = `http://127.0.0.1:${(partner.address() as AddressInfo).port}/`;
  const send = webhook({ url, secrets: [`whsec_${Buffer.alloc(24).toString('base64')}`], allow: ['127.0.0.1'] });

  await using broker = await testBroker({ nodes: 3 });
  const people = broker.client();
  const { admin } = people;
  await admin.ensureTopic({ name: 'orders', partitions: 2 });
  for (const name of ['mails', 'partner']) await admin.ensureQueue({ topic: 'orders', name, maxDeliveries: 100 });
  const jobs = async (queue: string, state: JobState): Promise<readonly JobInfo[]> => {
    const found: JobInfo[] = [];
    for await (const job of admin.listJobs('orders', queue, { state })) found.push(job);
    return found;
  };
  const mails: number[] = [];
  const release = (hasError: boolean): Client => {
    const client = broker.client();
    const orders = client.topic('orders', json<Order>());
    const quiet = { onFailed: () => undefined };
    orders.queue('mails').work(({ value: { number, mail } }) => {
      if (hasError) throw new TypeError('order.adress is undefined');
      if (mail === '') throw new Reject('no address');
      mails.push(number);
    }, quiet);
    orders.queue('partner').work(send, quiet);
    return client;
  };

  const first = release(true);
  for (let number = 0; number < ORDERS; number += 1) {
    const mail = number === 7 ? '' : 'a@example.com';
    await people.topic('orders', json<Order>()).append({ key: `${number % 3}`, value: { number, mail } });
  }
  const haveFailed = async (): Promise<boolean> => (await jobs('mails', 'postponed')).length === ORDERS;
  await eventually(haveFailed, { what: 'all mails to fail' });
  const [{ job: cancelled }] = (await jobs('mails', 'postponed')) as [JobInfo];
  expect(await admin.dropJobs('orders', 'mails', { job: cancelled })).toBe(1);
  for (let minutes = 0; minutes < 30; minutes += 5) await broker.advance(5 * MINUTE);
  await admin.setQueue('orders', 'mails', { maxDeliveries: 2 });
  const areDead = async (): Promise<boolean> => {
    await broker.advance(5 * MINUTE);
    return (await jobs('mails', 'dead')).length === ORDERS - 1;
  };
  await eventually(areDead, { what: 'people to permit fewer attempts' });

  const second = release(false);
  await first.drain({ timeoutMs: 8_000 });
  const broken = (await jobs('mails', 'dead')).filter(({ error }) => error?.includes('adress')).map(({ job }) => job);
  expect(await admin.redriveQueue('orders', 'mails', { jobs: broken })).toBe(ORDERS - 1);
  await eventually(() => mails.length === ORDERS - 2, { what: 'the mails' });
  expect(new Set(mails).size).toBe(ORDERS - 2);
  const isRejected = async (): Promise<boolean> => (await jobs('mails', 'dead')).length === 1;
  await eventually(isRejected, { what: 'the order without an address to be dead' });
  expect(await admin.dropJobs('orders', 'mails', { state: 'dead', error: 'no address' })).toBe(1);

  isUp = true;
  const isReached = async (): Promise<boolean> => {
    await broker.advance(MINUTE);
    return received.length >= ORDERS;
  };
  await eventually(isReached, { what: 'the partner to have all', timeoutMs: 60_000 });
  expect([received.length, new Set(received).size]).toEqual([ORDERS, ORDERS]);
  await second.drain();
  partner.close();
});

test('a consumer group that nobody uses any more expires', async () => {
  await using broker = await testBroker({ nodes: 3 });
  const client = broker.client();
  await client.admin.ensureTopic({ name: 'orders' });
  await client.topic('orders', json()).append({ value: 1 });
  for await (const _ of client.topic('orders').subscribe({ group: 'preview', expiresAfterMs: 10 * MINUTE })) break;
  const isThere = (): Promise<boolean> =>
    client.admin.describeGroup('preview').then(
      () => true,
      () => false,
    );
  await broker.advance(9 * MINUTE);
  expect(await isThere()).toBe(true);
  await broker.advance(2 * MINUTE);
  await eventually(async () => !(await isThere()), { what: 'the group to expire' });
});
