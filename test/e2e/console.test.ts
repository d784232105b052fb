/** The rules that every screen of the console follows, in Chromium. console.long.test.ts visits every screen. */
// @module-tag slow
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Client, connect, type JobState, Reject, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { MARKUP, openConsole, STEP_MS, type WatchedPage } from './support/console.ts';
import { LiveCluster } from './support/live-cluster.ts';

const executablePath = findChromium();

describe.skipIf(executablePath === undefined)('the console', () => {
  let cluster: LiveCluster;
  let client: Client;
  let browser: Browser;
  let watched: WatchedPage;
  let page: Page;
  let dialog: Locator;
  let outcome: Locator;
  /** What the connection of the page does with the node's responses. */
  let link: { responses: 'pass' | 'hold'; held: (() => void)[]; cut?: () => Promise<void> };

  beforeAll(async () => {
    cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory' });
    client = await connect(cluster.urls);
    browser = await launchChromium(executablePath!);
    watched = await openConsole(browser, `${cluster.httpUrl('n1')}/console/#/topics`);
    page = watched.page;
    dialog = page.getByRole('dialog');
    outcome = page.getByLabel('Outcome', { exact: true });
    link = { responses: 'pass', held: [] };
    await page.routeWebSocket(/\/v1\/ws/, (socket) => {
      const node = socket.connectToServer();
      node.onMessage((message) => {
        if (link.responses === 'pass') socket.send(message);
        else link.held.push(() => socket.send(message));
      });
      link.cut = () => socket.close({ code: 1011 });
    });
    await page.reload();
  }, STEP_MS);

  afterAll(async () => {
    await browser?.close();
    await client?.close();
    await cluster?.stop();
  }, STEP_MS);

  async function show(path: string): Promise<void> {
    onTestFinished(() => watched.expectSafe());
    await page.keyboard.press('Escape');
    await page.mouse.move(0, 0);
    await page.evaluate(`location.hash = ${JSON.stringify(`/${path}`)}`);
  }

  /** Makes the page poll now, as it does when its tab becomes visible. */
  async function poll(): Promise<void> {
    await page.evaluate(`document.dispatchEvent(new Event('visibilitychange', { bubbles: true }))`);
  }

  function button(name: string, within: Locator | Page = page): Locator {
    return within.getByRole('button', { name, exact: true });
  }

  function row(text: string): Locator {
    return page.getByRole('row').filter({ hasText: text });
  }

  async function jobsOf(topic: string, state: JobState): Promise<string[]> {
    return (await Array.fromAsync(client.admin.listJobs(topic, 'work', { state }))).map(({ job }) => job);
  }

  /** Adds one dead job for each error to the queue `work`, and returns all its dead jobs. */
  async function addDeadJobs(name: string, errors: readonly string[]): Promise<string[]> {
    await client.admin.ensureTopic({ name });
    await client.admin.ensureQueue({ topic: name, name: 'work' });
    const total = (await jobsOf(name, 'dead')).length + errors.length;
    const topic = client.topic(name, utf8);
    await topic.appendBatch(errors.map((value) => ({ value })));
    const worker = topic.queue('work').work(({ value }) => Promise.reject(new Reject(value)), { onFailed: () => {} });
    const dead = async () => (await client.admin.describeQueue(name, 'work')).partitions[0]!.dead;
    await eventually(async () => (await dead()) === total, { what: 'the dead jobs', timeoutMs: STEP_MS });
    await worker.drain();
    return await jobsOf(name, 'dead');
  }

  test('keeps each row in its place, so that Enter retries the job that had the focus', async () => {
    const [first, second, third] = await addDeadJobs('rows', ['first', 'second', 'third']);
    await show('queues/rows/work?state=dead');
    await button('Retry', row('second')).focus();
    await client.admin.dropJobs('rows', 'work', { job: third! });
    await poll();
    await page.getByText('Crossed-out rows have left the list.').waitFor();
    expect(await page.locator('tbody tr').nth(1).textContent()).toContain(second);
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').getByText(`This runs job ${second} again.`).waitFor();
    await button('Retry', page.getByRole('dialog')).click();
    await outcome.getByText(`Retried job ${second}.`).waitFor();
    expect([await jobsOf('rows', 'waiting'), await jobsOf('rows', 'dead')]).toEqual([[second], [first]]);
    expect(await page.locator('tbody tr').count()).toBe(1);
  });

  test('keeps a dialog and its text while the list changes, and returns the focus', async () => {
    await client.admin.createTopic({ name: 'asks' });
    await client.admin.ensureQueue({ topic: 'asks', name: 'work', steps: true });
    const asks = client.topic('asks', utf8);
    await asks.appendBatch([{ value: 'a' }, { value: 'b' }]);
    const answers: unknown[] = [];
    const worker = asks.queue('work').work(async (job) => void answers.push(await job.waitFor('approval')));
    onTestFinished(() => worker.drain());
    await eventually(async () => (await jobsOf('asks', 'postponed')).length === 2, { what: 'the waits' });
    const [first, second] = await jobsOf('asks', 'postponed');
    await show('queues/asks/work?state=postponed');
    await button('Answer', row(second!)).click();
    await dialog.getByLabel('Value as JSON').fill('{"account":12345678901234567891,"x":1e999}');
    await asks.queue('work').answer(first!, 'approval', true);
    await poll();
    await page.locator('tbody tr:not(.gone)', { hasText: first! }).waitFor({ state: 'detached' });
    await button('Answer', dialog).click();
    await dialog.getByText('Nothing was changed. The number 1e999 would arrive as null.').waitFor();
    await dialog.getByLabel('Value as JSON').fill('{"account":12345678901234567891}');
    await button('Answer', dialog).click();
    await eventually(() => answers.length === 2, { what: 'the answers', timeoutMs: STEP_MS });
    expect(answers).toEqual([true, { account: 12345678901234567891n }]);
    await dialog.waitFor({ state: 'detached' });

    await button('Delete queue').click();
    await button('Cancel', dialog).click();
    await button('Delete queue').and(page.locator(':focus')).waitFor();
  });

  test('reports that an action changed nothing, or that its outcome is unknown', async () => {
    const [first, second] = await addDeadJobs('outcomes', ['first', 'second']);
    await show('queues/outcomes/work?state=dead');
    await button('Drop', row('first')).click();
    await client.admin.redriveQueue('outcomes', 'work', { job: first! });
    await button('Drop', dialog).click();
    await outcome.getByText(`Nothing was changed. Job ${first} is no longer dead.`).waitFor();

    await button('Drop', row('second')).click();
    await dialog.getByText(second!).waitFor();
    link.responses = 'hold';
    await button('Drop', dialog).click();
    await eventually(async () => (await jobsOf('outcomes', 'dead')).length === 0, { what: 'the drop' });
    await page.keyboard.press('Escape');
    expect(await button('Cancel', dialog).isDisabled()).toBe(true);
    await link.cut!();
    Object.assign(link, { responses: 'pass', held: [] });
    await dialog.getByText('The outcome is unknown').waitFor();
  });

  test('counts what cannot be undone, and affects only that', async () => {
    await addDeadJobs('counts', [...Array(100).fill('db lock timeout'), 'timeout'].reverse().concat('timeout'));
    await show('queues/counts/work?state=dead&reason=timeout');
    await button('Drop all').click();
    await dialog.getByText('This drops 2 dead jobs whose error is “timeout”.').waitFor();
    await addDeadJobs('counts', ['timeout']);
    await button('Drop all', dialog).click();
    await outcome.getByText('Dropped 2 dead jobs.').waitFor();
    expect(await jobsOf('counts', 'dead')).toHaveLength(101);

    await client.admin.createTopic({ name: 'prices', compaction: { minLagMs: 3_600_000 } });
    await client.topic('prices', utf8).appendBatch([...'aaaab'].map((key) => ({ key, value: '1' })));
    await show('topics/prices/settings');
    await button('Change compaction').click();
    await dialog.getByLabel('Minimum compaction lag').fill('');
    await button('Preview', dialog).click();
    await dialog.getByText('3 of 5 records will be deleted').waitFor();
    expect(await button('Change compaction', dialog).isDisabled()).toBe(true);
  });

  test('shows settings exactly', async () => {
    await client.admin.createTopic({ name: 'exact', retention: { maxAgeMs: 60 * 3_600_000, maxBytes: 2 ** 30 } });
    await client.admin.storeSchedule('often', { everyMs: 150_000 }, { topic: 'exact', value: 'x' });
    await show('topics/exact/settings');
    await page.getByText('60h, 1GiB per partition', { exact: true }).waitFor();
    await show('schedules');
    await page.getByText('every 150s').waitFor();
  });

  test('shows the data of users as it is, marks a cut, and follows new records', async () => {
    await client.admin.createTopic({ name: 'orders' });
    const orders = client.topic('orders', utf8);
    const key = `a  ${'k'.repeat(2_000)}end`;
    const headers = [
      { key: 'binary', value: Uint8Array.from({ length: 16 }, (_, at) => 0xf0 + at) },
      { key: 'none', value: new Uint8Array(), isNull: true },
    ];
    await orders.append({ key, value: `book ${MARKUP}`, headers });
    await show('topics/orders');
    const record = page.getByRole('region', { name: 'Record 0' });
    await record.getByText('This is only the start of 2.01 kB.').waitFor();
    await button('Show more', record).click();
    await record.getByText('kend').waitFor();
    const text = await record.innerText();
    for (const part of [key, MARKUP, 'fe ff']) expect(text).toContain(part);
    expect(text).toMatch(/none\s+null/);
    await orders.append({ value: 'pencil' });
    await page.getByText('pencil').waitFor();
  });

  test('does not let a part look like the whole, or stale data look healthy', async () => {
    await client.admin.ensureTopic({ name: 'stale' });
    await client.admin.ensureQueue({ topic: 'stale', name: 'work' });
    await show('queues');
    await page.getByLabel('Filter').fill('no such queue');
    await page.getByText('Nothing matches the filter.').waitFor();

    await show('queues/stale/work?state=dead');
    await page.getByText('There are no dead jobs.').waitFor();
    link.responses = 'hold';
    await poll();
    await page.getByText('Jobs: dead: unknown.').waitFor();
    link.responses = 'pass';
    for (const send of link.held.splice(0)) send();
    await page.getByText('There are no dead jobs.').waitFor();
  });
});
