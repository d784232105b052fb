/** What the users of topics and groups do in the console, in a real browser. Needs `npm run build` and a Chromium. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Client, utf8 } from '../../src/client/index.ts';
import { size } from '../../src/console/format.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { stallCommits } from '../features/transactions/support/stalls.ts';
import { hasReleased, Released } from '../support/released.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { expectUsable, MARKUP, openConsole, STEP_MS } from './support/console.ts';

const executablePath = findChromium();
/** Whether the run writes pictures for docs/console.md. */
const forDocs = process.env.UPDATE_DOCS === '1';
const DESKTOP = { width: 1100, height: 600 };

describe.skipIf(executablePath === undefined)('the console for the users of a log', () => {
  let browser: Browser;
  let broker: TestBroker;
  let client: Client;

  beforeAll(async () => {
    [broker, browser] = await Promise.all([testBroker({ listen: true }), launchChromium(executablePath!)]);
    client = broker.client();
  }, 2 * STEP_MS);

  afterAll(async () => {
    await browser.close();
    await broker.stop();
  }, STEP_MS);

  function portOf({ url }: TestBroker): number {
    return Number(/127\.0\.0\.1:(\d+)/.exec(url!)![1]);
  }

  async function open(path: string, port = portOf(broker)): Promise<Page> {
    const { page, expectSafe } = await openConsole(browser, `http://127.0.0.1:${port}/console/#/${path}`, DESKTOP);
    onTestFinished(async () => {
      try {
        await expectSafe();
      } finally {
        await page.context().close();
      }
    }, STEP_MS);
    return page;
  }

  /** Checks the page on a desktop, and then on a phone in the dark theme. */
  async function look(page: Page, picture?: string): Promise<void> {
    if (forDocs && picture !== undefined) await page.screenshot({ path: `docs/pictures/console-${picture}.png` });
    await page.setViewportSize(DESKTOP);
    await page.emulateMedia({ colorScheme: 'light' });
    await expectUsable(page);
    await page.setViewportSize({ width: 360, height: 740 });
    await page.emulateMedia({ colorScheme: 'dark' });
    await expectUsable(page);
    expect(await page.locator('img, b').count()).toBe(0);
  }

  function column(page: Page, at: number): Promise<string[]> {
    return page.locator(`tbody td:nth-child(${at})`).allTextContents();
  }

  test('opens the records of all partitions, newest first, and turns to older pages', async () => {
    await client.admin.createTopic({ name: 'events', partitions: 3 });
    const events = client.topic('events', utf8);
    const ids: string[] = [];
    const order = (id: number, partition: number) => {
      return { key: `c-${id}`, value: JSON.stringify({ order: 9_000 + id, status: 'paid', total: 41.9 }), partition };
    };
    for (let turn = 0; turn < 60; turn++) {
      const partition = turn % 3;
      const { offset } = await events.appendBatch([0, 1, 2, 3].map((at) => order(4 * turn + at, partition)));
      for (let at = 0; at < 4; at++) ids.unshift(`${partition}/${offset! + at}`);
      // Each batch gets an append time of its own.
      await sleep(3);
    }
    const page = await open('topics/events');
    const expectRows = async (from: number): Promise<void> => {
      await page.locator('tbody tr').first().getByRole('button', { name: ids[from]!, exact: true }).waitFor();
      expect(await column(page, 1)).toEqual(ids.slice(from, from + 100));
    };
    const [older, newer] = [page.getByRole('button', { name: 'Older' }), page.getByRole('button', { name: 'Newer' })];
    await expectRows(0);
    await older.click();
    await expectRows(100);
    await page.getByRole('heading', { name: `Record ${ids[100]!.slice(2)}` }).waitFor();
    await older.click();
    await expectRows(200);
    expect(await older.isDisabled()).toBe(true);
    await newer.click();
    await expectRows(100);
    await newer.click();
    await expectRows(0);
    await events.append(order(240, 2));
    ids.unshift('2/80');
    await expectRows(0);
    await look(page, 'records');

    // Links with an offset and no partition keep their meaning.
    await page.evaluate(`location.hash = '/topics/events/records?from=78'`);
    await page.getByText('Read 2 records').waitFor();
    expect(await page.getByRole('combobox', { name: 'Partition' }).inputValue()).toBe('0');
  });

  test('older pages continue with the records that a live page has evicted', async () => {
    await client.admin.createTopic({ name: 'flood' });
    const flood = client.topic('flood', utf8);
    const page = await open('topics/flood');
    await page.getByText('No records to show.').waitFor();
    for (let at = 0; at < 34; at++) await flood.append({ value: 'x'.repeat(1_000_000) });
    await page.getByText(/Read 34 records.*The last \d+ are kept/).waitFor();
    const oldest = Number((await column(page, 1)).at(-1));
    await page.getByRole('button', { name: 'Older' }).click();
    await page.getByRole('heading', { name: `Record ${oldest - 1}` }).waitFor();
  });

  test('null, an empty value and their names as text look different', async () => {
    await client.admin.createTopic({ name: 'nulls' });
    await client
      .topic('nulls', utf8)
      .appendBatch([
        { value: 'null' },
        { key: '', value: 'empty' },
        { key: 'blank', value: '' },
        { key: 'deleted', value: '', isNull: true },
      ]);
    const page = await open('topics/nulls');
    await page.getByRole('region', { name: 'Record 3' }).locator('.badge').getByText('null').waitFor();
    expect(await column(page, 4)).toEqual(['null', 'empty', 'empty', 'null']);
    const badges = (at: number) => page.locator('tbody tr').nth(at).locator('.badge').allTextContents();
    expect(await Promise.all([0, 1, 2, 3].map(badges))).toEqual([['null'], ['empty'], ['empty'], []]);
    await look(page);
  });

  test('lists topics with their sizes, and sorts them', async () => {
    for (const [name, bytes] of Object.entries({ 'size-a': 30_000, 'size-b': 900_000, 'size-c': 4_000 })) {
      await client.admin.createTopic({ name, partitions: 2 });
      for (const partition of [0, 1]) await client.topic(name).append({ value: new Uint8Array(bytes), partition });
    }
    const page = await open('topics');
    await page.getByLabel('Filter').fill('size-');
    for (const name of ['size-a', 'size-b', 'size-c']) {
      const [first, second] = (await client.admin.describeTopic(name)).partitions;
      const total = size(first!.storedBytes! + second!.storedBytes!);
      await page.getByRole('row', { name }).getByRole('cell', { name: total, exact: true }).waitFor();
    }
    const sortBy = async (name: string, direction: string): Promise<string[]> => {
      await page.getByRole('button', { name, exact: true }).click();
      await page.locator(`th[aria-sort=${direction}]`).getByText(name).waitFor();
      return await column(page, 1);
    };
    expect(await sortBy('Size', 'descending')).toEqual(['size-b', 'size-a', 'size-c']);
    await look(page);
    expect(await sortBy('Size', 'ascending')).toEqual(['size-c', 'size-a', 'size-b']);
    expect(await sortBy('Topic', 'ascending')).toEqual(['size-a', 'size-b', 'size-c']);
  });

  test('lists the groups of a topic with their lag in that topic', async () => {
    for (const name of ['clicks', 'views']) {
      await client.admin.createTopic({ name, partitions: 2 });
      await client.topic(name, utf8).appendBatch(Array.from({ length: 50 }, () => ({ value: 'x', partition: 0 })));
    }
    const at = (topic: string, next: number) => ({ topic, partition: 0, next });
    await client.admin.savePositions('both', [at('clicks', 45), at('views', 0)]);
    await client.admin.savePositions('slow', [at('clicks', 10)]);
    await client.admin.savePositions('other', [at('views', 1)]);
    const page = await open('topics/clicks');
    await page.getByRole('navigation', { name: 'Sections' }).getByRole('link', { name: 'Groups' }).click();
    await page.getByRole('row', { name: /^both 0 1 of 2 partitions 5, oldest/ }).waitFor();
    await page.getByRole('row', { name: /^slow 0 1 of 2 partitions 40, oldest/ }).waitFor();
    await page.getByText('Checking').waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Lag' }).click();
    await page.locator('th[aria-sort]').waitFor();
    expect(await column(page, 1)).toEqual(['slow', 'both']);
    await look(page);
  });

  test('says why groups are stuck, on the overview, the group’s screen and the topic’s tab', async () => {
    for (const name of ['orders', 'invoices']) await client.admin.createTopic({ name, partitions: 2 });
    const orders = client.topic('orders', utf8);
    await orders.appendBatch(['fine', 'poison'].map((value) => ({ value, partition: 1 })));
    await client.admin.savePositions('mailer', [{ topic: 'orders', partition: 1, next: 1 }]);
    const error = Object.assign(new Error(MARKUP), { code: 'ECONNREFUSED' });
    const mailer = orders.subscribe({ group: 'mailer' });
    void mailer.run(() => Promise.reject(error), { reportMessages: true });
    const stall = stallCommits('billing');
    const billing = orders.subscribe({ group: 'billing' });
    void billing.run(({ append }) => append({ topic: 'invoices', value: '' }), { exactlyOnce: true });
    onTestFinished(async () => {
      stall.end();
      await Promise.all([mailer.close(), billing.close()]);
    });

    const page = await open('');
    const failed = page
      .getByRole('listitem')
      .filter({ hasText: /mailer.* partition 1 of orders: attempt \d+ at offset 1 failed with ECONNREFUSED: / })
      .filter({ hasText: MARKUP });
    const stalled = page.getByText(
      /billing.* partition 1 of orders: the commit at offsets 0 to 1 is stalled at topic invoices/,
    );
    await stalled.waitFor();
    await failed.waitFor();
    await look(page);
    await failed.getByRole('link', { name: 'View group' }).click();
    await page.getByRole('region', { name: 'Failing partitions' }).waitFor();
    await failed.waitFor();
    await look(page);
    await page.evaluate(`location.hash = '/topics/orders/groups'`);
    await page.getByRole('row', { name: /billing .*failing/ }).waitFor();
    await stalled.waitFor();
    await failed.waitFor();
    await look(page);
    await failed.getByRole('link', { name: 'View records' }).click();
    await page.getByRole('region', { name: 'Value' }).getByText('poison').waitFor();
  });

  test('shows and changes compaction, and shows what Kafka’s clients have set', async () => {
    await client.admin.createTopic({ name: 'prices', retention: { maxAgeMs: 7 * 86_400_000 } });
    const page = await open('topics/prices/settings');
    const dialog = page.getByRole('dialog');
    await page.getByRole('button', { name: 'Enable compaction' }).click();
    await dialog.getByLabel('Minimum compaction lag').fill('2');
    await dialog.getByRole('button', { name: 'Preview' }).click();
    await dialog.getByText('The retention (7d) also deletes the latest record of a key').waitFor();
    await dialog.getByLabel('to confirm').fill('prices');
    await expectUsable(page);
    await dialog.getByRole('button', { name: 'Enable compaction' }).click();
    await page.getByText('a null value').waitFor();

    await page.getByRole('button', { name: 'Change compaction' }).click();
    await client.admin.setCompaction('prices', { tombstoneRetentionMs: 5_000 });
    await dialog.getByLabel('Minimum compaction lag').fill('');
    await dialog.getByLabel('Maximum compaction lag').fill('3');
    await dialog.getByRole('button', { name: 'Preview' }).click();
    await dialog.getByRole('button', { name: 'Change compaction' }).click();
    await page.getByText('3h', { exact: true }).waitFor();
    const { compaction, compactionOptions } = await client.admin.describeTopic('prices');
    expect({ ...compaction, ...compactionOptions }).toEqual({
      tombstoneRetentionMs: 5_000,
      maxLagMs: 3 * 3_600_000,
      keepsEmpty: true,
    });

    const codec = forDocs ? 'lz4' : MARKUP;
    const settings = { 'max.message.bytes': '50000', 'compression.type': codec };
    await client.admin.run('configureTopic', { topic: 'prices', kafka: { settings } });
    await page.getByRole('row', { name: 'max.message.bytes 50000 applies' }).waitFor();
    await page.getByRole('row', { name: `compression.type ${codec} none, only stored` }).waitFor();
    await look(page, 'settings');
  });

  test('refuses a partition count that is not a multiple', async () => {
    await client.admin.createTopic({ name: 'growing', partitions: 2 });
    await client.topic('growing').append({ value: new Uint8Array(1) });
    const page = await open('topics/growing/settings');
    const dialog = page.getByRole('dialog');
    await page.getByRole('button', { name: 'Add partitions' }).click();
    await dialog.getByLabel('Total partitions').fill('3');
    await dialog.getByRole('button', { name: 'Preview' }).click();
    await dialog.getByRole('button', { name: 'Add partitions' }).click();
    await dialog.getByText('3 is not a multiple of the 2 partitions').waitFor();
    await dialog.getByLabel('Total partitions').fill('4');
    await dialog.getByRole('button', { name: 'Preview' }).click();
    await dialog.getByRole('button', { name: 'Add partitions' }).click();
    await dialog.waitFor({ state: 'detached' });
    expect((await client.admin.describeTopic('growing')).partitions).toHaveLength(4);
  });

  // During an upgrade, a load balancer can take the page from one node and its connection to another.
  test.skipIf(!hasReleased)('works with a node of the previous release', async () => {
    const released = await (await Released.build()).module('logdrive/testing');
    const old = await released.testBroker({ listen: true });
    onTestFinished(() => old.stop());
    const { admin } = old.client();
    await admin.createTopic({ name: 'prices', partitions: 2, compaction: {} });
    const prices = old.client().topic('prices', utf8);
    await prices.append({ key: 'pen', value: '', isNull: true, partition: 1 });
    await admin.savePositions('shop', [{ topic: 'prices', partition: 1, next: 0 }]);
    const balancer = createServer((socket) => {
      socket.once('data', (request) => {
        const node = connect(portOf(request.includes('/v1/ws') ? old : broker), '127.0.0.1');
        node.write(request);
        // The browser ends its connections with a reset.
        pipeline(socket, node, socket, () => node.destroy());
      });
      socket.on('error', () => socket.destroy());
    });
    await once(balancer.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void balancer.close());
    const page = await open('topics', (balancer.address() as AddressInfo).port);
    await page
      .getByRole('row', { name: /^prices .* kB/ })
      .getByRole('link')
      .click();
    await page.getByRole('row', { name: /^1\/0 .* pen null/ }).waitFor();
    await prices.append({ key: 'ink', value: '3', partition: 0 });
    await page.getByRole('row', { name: /^0\/0 .* ink 3/ }).waitFor();
    const tabs = page.getByRole('navigation', { name: 'Sections' });
    await tabs.getByRole('link', { name: 'Groups' }).click();
    await page.getByRole('row', { name: /^shop .* 1, oldest/ }).waitFor();
    await tabs.getByRole('link', { name: 'Settings' }).click();
    await page.getByText('a null or empty value').waitFor();
    expect(await page.getByRole('alert').count()).toBe(0);
  });
});
