/** A pipeline that is switched to another cluster, promoted there, or restored from a backup. */
// @module-tag slow

import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { type Client, nodePlatform, utf8 } from '../../../src/client/index.ts';
import { Groups } from '../../../src/features/groups/index.ts';
import { Publisher } from '../../../src/features/transactions/publisher.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { logdriveOk } from '../../support/command.ts';
import { Scene } from '../../tools/backup/support/scene.ts';
import { copy, intercepted, Mirror, QUICK, Region, until, withoutRecords } from '../../tools/mirror/support.ts';

const TOPICS = ['orders', 'invoices', 'mails'];
const ORDERS = Array.from({ length: 20 }, (_, at) => `order ${at}`);

afterEach(() => vi.restoreAllMocks());

function threeNodes(): Promise<Region> {
  return Region.start((options) => testBroker({ ...options, nodes: 3 }));
}

async function createOrders(region: Region): Promise<void> {
  for (const name of TOPICS) await region.admin.createTopic({ name });
  await region.append('orders', ...ORDERS);
}

/** Delays every second part, so that a commit is half published most of the time. */
function slowDownCommits(): void {
  const { publish } = Publisher.prototype;
  let count = 0;
  vi.spyOn(Publisher.prototype, 'publish').mockImplementation(async function (this: Publisher, ...parameters) {
    count += 1;
    if (count % 2 === 0) await sleep(1_000);
    return await publish.apply(this, parameters);
  });
}

/** Runs the pipeline, one order at a time, until it is disposed or a demotion ends it. */
function bill(region: Region): AsyncDisposable {
  const client = region.connect(3_000);
  const subscription = client.topic('orders', utf8).subscribe({ group: 'billing', from: 'earliest' });
  const outputs = [client.topic('invoices', utf8), client.topic('mails', utf8)];
  const running = subscription
    .run(
      ({ records, append }) => {
        for (const { value } of records) for (const topic of outputs) append({ topic, value });
      },
      { exactlyOnce: true, maxRecords: 1 },
    )
    .catch((error: Error) => expect(error.message).toMatch(/demoted|closed/));
  return {
    async [Symbol.asyncDispose]() {
      await client.close();
      await running;
      // A mirror cannot import the positions of a group that has consumers.
      for (const { consumer } of (await region.admin.describeGroup('billing')).consumers)
        await region.admin.run('removeConsumer', { group: 'billing', consumer });
    },
  };
}

async function positionIn({ admin }: Region): Promise<number> {
  return (await admin.describeGroup('billing')).partitions[0]?.next ?? 0;
}

async function finishIn(region: Region, count = ORDERS.length): Promise<void> {
  vi.restoreAllMocks();
  await using _pipeline = bill(region);
  await until('the last order', async () => (await positionIn(region)) === count);
}

/** Switches while the pipeline runs, and demotes one topic before the others. */
async function move(from: Region, to: Region, first: string): Promise<void> {
  const source: Client = intercepted(from.client, async (_, [operation, fields], call) => {
    if (operation === 'setDemotion' && (fields as { topic: string }).topic !== first) await sleep(300);
    return await call();
  });
  await using mirror = new Mirror(from, to);
  await mirror.round(...TOPICS);
  const { length } = await from.values('invoices');
  await using _pipeline = bill(from);
  await until('a commit', async () => (await from.values('invoices')).length > length);
  const sides = { source, target: to.client, topics: ['*'], timeoutMs: 30_000 };
  await switchOver({ env: nodePlatform, intervals: QUICK, ...sides, log: () => undefined, warn: expect.unreachable });
  const done = ORDERS.slice(0, await positionIn(to));
  expect(done.length).toBeLessThan(ORDERS.length);
  expect([await to.values('invoices'), await to.values('mails')]).toEqual([done, done]);
}

test('a switch and a failback tear no transaction, whether the input or a target is demoted first', async () => {
  await using eu = await threeNodes();
  await using us = await threeNodes();
  await createOrders(eu);
  slowDownCommits();
  await move(eu, us, 'orders');
  await move(us, eu, 'mails');
  await finishIn(eu);
  expect([await eu.values('invoices'), await eu.values('mails')]).toEqual([ORDERS, ORDERS]);
});

test('a rewind to the recovery point replaces the lost output of a group that has stored no targets', async () => {
  // Commits stored no targets below feature level 15.
  const { hold } = Groups.prototype;
  // This is no spy, because finishIn() restores those.
  Groups.prototype.hold = function (this: Groups, id, claim) {
    return hold.call(this, id, claim, []);
  };
  onTestFinished(() => {
    Groups.prototype.hold = hold;
  });
  await using eu = await Region.start();
  await using us = await Region.start();
  await createOrders(eu);
  await finishIn(eu);
  await copy(eu, us, TOPICS);
  const all = [...ORDERS, 'late order'];
  await eu.append('orders', 'late order');
  await finishIn(eu, all.length);
  await copy(eu, us, ['orders', 'invoices'], { source: withoutRecords('mails', () => true) });
  const targets = (await us.status()).filter(({ topic }) => topic !== 'orders');
  const time = Math.min(...targets.map(({ recoveryPointMs }) => recoveryPointMs!));
  await us.promote();
  expect([await positionIn(us), await us.values('mails')]).toEqual([all.length, ORDERS]);

  // The group had no lag at the recovery point.
  await logdriveOk(['group', 'reset', 'billing', '-t', 'orders', '--to', new Date(time).toISOString(), '-s', us.url]);
  await finishIn(us, all.length);
  for (const topic of ['invoices', 'mails']) expect([...new Set(await us.values(topic))]).toEqual(all);
});

test('a backup holds no aborted record, and a restored pipeline repeats a torn commit but loses no output', async () => {
  await using scene = await Scene.start();
  await using eu = await threeNodes();
  await using us = await threeNodes();
  await createOrders(eu);
  const zombie = { group: 'billing', consumer: 'zombie', topic: 'orders', partition: 0, grant: 1, from: 0, next: 1 };
  const aborted = eu.admin.run('commitBatch', { ...zombie, records: [{ topic: 'mails', value: 'never committed' }] });
  await expect(aborted).rejects.toMatchObject({ code: 'CONSUMER_FENCED' });
  slowDownCommits();
  await using _pipeline = bill(eu);
  await until('a torn commit', async () => (await eu.values('invoices')).length === 2);
  await scene.save('backup', { client: eu.client });
  const file = readFileSync(scene.pathOf('backup'));
  expect([file.includes('order 1'), file.includes('never committed')]).toEqual([true, false]);

  await scene.restore('backup', { client: us.client });
  await finishIn(us);
  expect([await us.values('invoices'), await us.values('mails')]).toEqual([ORDERS.toSpliced(1, 0, ORDERS[1]!), ORDERS]);
});
