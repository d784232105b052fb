/** One partition has no leader, because its only replica is on a node that is down. The others continue. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const RECORDS = 5;
const PARTITIONS = [0, 1, 2];

let broker: TestBroker;
let client: Client;

beforeEach(async () => {
  broker = await testBroker({ nodes: 3 });
  client = broker.client();
  await client.admin.createTopic({ name: 'orders', partitions: PARTITIONS.length, replicas: 1 });
  await client.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  const orders = client.topic('orders', utf8);
  for (const partition of PARTITIONS) {
    for (let at = 0; at < RECORDS; at++) await orders.append({ value: `${partition}-${at}`, partition });
  }
  await broker.kill('leader', 'orders');
});

afterEach(() => broker.stop());

test('a subscription to the tail delivers the others, and ends once the partition is back', async () => {
  const values: string[] = [];
  const subscription = client.topic('orders', utf8).subscribe({ from: { last: 3 }, to: 'tail' });
  const reading = (async () => {
    for await (const { value } of subscription) values.push(value);
  })();
  await eventually(async () => values.length === 6, { what: 'the records of two partitions' });
  expect(values.filter((value) => value.startsWith('0'))).toEqual([]);
  await broker.restart();
  await reading;
  expect(values.sort()).toEqual(PARTITIONS.flatMap((partition) => [2, 3, 4].map((at) => `${partition}-${at}`)));
});

test('a worker has the jobs of the others, and ends soon', async () => {
  const done: string[] = [];
  const worker = client
    .topic('orders', utf8)
    .queue('mails')
    .work(({ value }) => void done.push(value));
  await eventually(async () => done.length === 2 * RECORDS, { what: 'the jobs of two partitions' });
  const sinceMs = performance.now();
  await worker.drain();
  expect(performance.now() - sinceMs).toBeLessThan(5_000);
});

test('people see and change the jobs of the others, and get to know which partition is missing', async () => {
  const { admin } = client;
  const names = { code: 'NO_LEADER', message: expect.stringContaining('Partition 0 of topic "orders" has no leader') };
  const seen: number[] = [];
  const listing = (async () => {
    for await (const { partition } of admin.listJobs('orders', 'mails')) seen.push(partition);
  })();
  await expect(listing).rejects.toMatchObject(names);
  expect(seen).toEqual([1, 2].flatMap((partition) => Array.from({ length: RECORDS }, () => partition)));
  await expect(admin.dropJobs('orders', 'mails', { state: 'waiting' })).rejects.toMatchObject({
    ...names,
    outcome: 'unknown',
    message: expect.stringMatching(
      /^At least 10 of the jobs were changed.* Partition 0 of topic "orders" has no leader/,
    ),
  });
  const { partitions } = await admin.describeQueue('orders', 'mails', { partial: true });
  expect(partitions.map(({ lag }) => lag)).toEqual([0, 0]);
  await expect(admin.redriveQueue('orders', 'mails')).rejects.toMatchObject(names);
});

test('a queue can be created, unless it needs the tail or may meet the state of a deleted one', async () => {
  const { admin } = client;
  const refused = { code: 'NO_LEADER' };
  await expect(admin.ensureQueue({ topic: 'orders', name: 'audit', from: 'latest' })).rejects.toMatchObject(refused);
  expect(await admin.ensureQueue({ topic: 'orders', name: 'audit' })).toMatchObject({ missing: [{ partition: 0 }] });
  await admin.deleteQueue('orders', 'mails');
  await expect(admin.ensureQueue({ topic: 'orders', name: 'mails' })).rejects.toMatchObject(refused);
  await broker.restart();
  const { partitions } = await admin.describeQueue('orders', 'audit');
  expect(partitions.map(({ lag }) => lag)).toEqual(PARTITIONS.map(() => RECORDS));
});

test('a list of groups is not taken for complete while some of them cannot be reached', async () => {
  await client.admin.savePositions('billing', [{ topic: 'orders', partition: 1, next: 1 }]);
  // The first one is down already.
  await broker.kill('leader');
  const listing = (async () => {
    for await (const _ of client.admin.listGroups());
  })();
  await expect(listing).rejects.toMatchObject({ code: 'NO_LEADER', outcome: 'none' });
});
