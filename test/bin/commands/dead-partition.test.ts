/** Commands while one partition has no leader, because its only replica is on a node that is down. */
// @module-tag slow
import { existsSync } from 'node:fs';
import { copyFile, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { type Finished, logdrive, logdriveOk } from '../../support/command.ts';

const TOPIC = 'orders';
const RECORDS = 5;

let directory: string;
let broker: TestBroker;
let client: Client;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'logdrive-test-'));
  broker = await testBroker({ nodes: 3, listen: true });
  client = broker.client();
  await client.admin.createTopic({ name: TOPIC, partitions: 3, replicas: 1 });
  await client.admin.ensureQueue({ topic: TOPIC, name: 'mails' });
  const topic = client.topic(TOPIC, utf8);
  for (const partition of [0, 1, 2]) {
    for (let at = 0; at < RECORDS; at++) await topic.append({ value: `${partition}-${at}`, partition });
  }
});

afterEach(async () => {
  await broker.stop();
  await rm(directory, { recursive: true });
});

function run(...words: readonly string[]): Promise<Finished> {
  return logdrive([...words, '-s', broker.url!, '--timeout', '3s']);
}

/** Settles the first `count` jobs of each partition. */
async function settle(count: number): Promise<void> {
  const left = new Map([0, 1, 2].map((partition) => [partition, count]));
  for await (const job of client
    .topic(TOPIC, utf8)
    .queue('mails')
    .jobs({ inHand: 3 * RECORDS })) {
    if (job.offset < count) {
      await job.ack();
      left.set(job.partition, left.get(job.partition)! - 1);
    }
    if ([...left.values()].every((open) => open === 0)) return;
  }
}

async function restored(file: string): Promise<{ readonly firstOpen: readonly number[]; readonly records: number }> {
  await using target = await testBroker({ listen: true });
  await logdriveOk(['snapshot', 'restore', file, '-s', target.url!]);
  const { admin } = target.client();
  const { partitions } = await admin.describeQueue(TOPIC, 'mails');
  const { partitions: logs } = await admin.describeTopic(TOPIC);
  return {
    firstOpen: partitions.map((partition) => partition.firstOpen),
    records: logs.reduce((sum, { tail }) => sum + tail, 0),
  };
}

test('a backup names what is missing; --resume adds it, or ends without it if there is no majority', async () => {
  await settle(2);
  await broker.kill('leader', TOPIC);
  const [file, other] = [join(directory, 'backup'), join(directory, 'other')];
  const first = await run('snapshot', 'save', file);
  expect(first.code).toBe(5);
  expect(first.stderr).toContain('not saved completely: orders/0.');
  expect(first.stderr).toContain('not saved completely: orders: work queues.');
  expect(existsSync(file)).toBe(false);

  await copyFile(`${file}.partial`, `${other}.partial`);
  const saved = await run('snapshot', 'save', other, '--resume', '--without-majority');
  expect([saved.code, saved.stderr]).toEqual([0, expect.stringContaining('orders/0: only offsets [0, 0) are saved')]);
  expect(saved.stderr).toContain('work queues are not saved completely');
  expect(await restored(other)).toEqual({ firstOpen: [0, 2, 2], records: 2 * RECORDS });

  await broker.restart();
  expect((await run('snapshot', 'save', file, '--resume')).code).toBe(0);
  expect(await restored(file)).toEqual({ firstOpen: [2, 2, 2], records: 3 * RECORDS });
});

test('a backup without a majority saves the records, although it cannot list the delayed ones', async () => {
  await client.admin.createTopic({ name: 'timers' });
  const timers = client.topic('timers', utf8);
  await timers.append({ value: 'now' });
  await timers.appendLater({ value: 'later' }, { afterMs: 3_600_000 });
  await broker.advance(1_000);
  for (const node of ['n2', 'n3']) await broker.kill(node);
  const file = join(directory, 'backup');
  const saved = await run('snapshot', 'save', file, '--topic', 'timers', '--without-majority');
  expect([saved.code, saved.stderr]).toEqual([0, expect.stringContaining('delayed records are not saved')]);
  await using target = await testBroker({ listen: true });
  await logdriveOk(['snapshot', 'restore', file, '-s', target.url!]);
  expect(await target.client().admin.describeTopic('timers')).toMatchObject({ partitions: [{ tail: 1 }] });
});

test('group reset moves what can be reached, and names the others', async () => {
  await client.admin.savePositions(
    'billing',
    [1, 2, 3].map((next, partition) => ({ topic: TOPIC, partition, next })),
  );
  await broker.kill('leader', TOPIC);
  const { code, stdout, stderr } = await run(
    ...['group', 'reset', 'billing', '--topic', TOPIC, '--to', 'earliest', '--output', 'json'],
  );
  expect([code, stderr]).toEqual([5, expect.stringContaining('partition 0 keeps its position')]);
  expect(JSON.parse(stdout.toString())).toMatchObject({
    partitions: [{ partition: 1 }, { partition: 2 }],
    missing: [{ partition: 0 }],
  });
  const { partitions } = await client.admin.describeGroup('billing');
  expect(partitions.map(({ next }) => next)).toEqual([1, 0, 0]);
});

test('queue set names a partition that has not applied the change', async () => {
  await broker.kill('leader', TOPIC);
  const words = ['queue', 'set', TOPIC, 'mails', '--paused', '--output', 'table'];
  const { code, stdout, stderr } = await logdrive([...words, '-s', broker.url!, '--timeout', '30s']);
  expect([code, stdout.toString()]).toEqual([0, expect.stringContaining('paused')]);
  expect(stderr).toContain('partition 0 applies the change later');
});
