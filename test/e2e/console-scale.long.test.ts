/** The console with 1,000 topics and 100,000 dead jobs. Needs `npm run build`. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Client, connect, Reject, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { HANG_MS } from '../support/real-time.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { openConsole, STEP_MS } from './support/console.ts';
import { LiveCluster } from './support/live-cluster.ts';

const executablePath = findChromium();
const TOPICS = 1_000;
const DEAD_JOBS = 100_000;
/** A round reads the details of the 100 topics on the screen and of 20 others, every ten seconds. */
const REQUESTS_PER_SECOND_MAX = 16;
/** A whole list of topics or dead jobs in each round would take several times as much. */
const BYTES_PER_SECOND_MAX = 12_000;
/** Every request of a screen is repeated within this time. */
const WATCH_MS = 60_000;

describe.skipIf(executablePath === undefined)('the console of a large cluster', () => {
  let cluster: LiveCluster;
  let client: Client;
  let browser: Browser;

  beforeAll(async () => {
    cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory' });
    client = await connect(cluster.urls);
    browser = await launchChromium(executablePath!);
    const { admin } = client;
    for (let at = 0; at < TOPICS; at++) await admin.createTopic({ name: `topic-${at}` });
    await admin.ensureQueue({ topic: 'topic-0', name: 'work' });
    const jobs = client.topic('topic-0', utf8);
    for (let first = 0; first < DEAD_JOBS; first += 1_000)
      await jobs.appendBatch(Array.from({ length: 1_000 }, (_, at) => ({ value: at % 2 ? 'timeout' : 'no address' })));
    const worker = jobs
      .queue('work')
      .work(({ value }) => Promise.reject(new Reject(value)), { concurrency: 1_000, onFailed: () => undefined });
    await eventually(async () => (await deadJobs()) === DEAD_JOBS, { what: 'the dead jobs', timeoutMs: HANG_MS });
    await worker.drain();
  }, HANG_MS);

  afterAll(async () => {
    await browser?.close();
    await client?.close();
    await cluster?.stop();
  }, STEP_MS);

  async function deadJobs(): Promise<number> {
    return (await client.admin.describeQueue('topic-0', 'work')).partitions[0]!.dead;
  }

  async function open(path: string): Promise<Page> {
    const { page, expectSafe } = await openConsole(browser, `${cluster.httpUrl('n1')}/console/#/${path}`);
    onTestFinished(() => expectSafe().finally(() => page.context().close()), STEP_MS);
    return page;
  }

  test('polls at a rate that does not depend on the size of its lists', async () => {
    const watch = async (path: string, ready: string): Promise<void> => {
      const page = await open(path);
      let requests = 0;
      let bytes = 0;
      page.on('websocket', (socket) => {
        socket.on('framesent', () => requests++);
        socket.on('framereceived', ({ payload }) => (bytes += payload.length));
      });
      await page.reload();
      await page.getByText(ready).first().waitFor();
      // The list of topics first reads the size of every topic once.
      if (path === 'topics') await eventually(() => requests > TOPICS, { what: 'the sizes', timeoutMs: HANG_MS });
      const before = { requests, bytes, ms: performance.now() };
      await sleep(WATCH_MS);
      // A stall only lowers the rates.
      const seconds = (performance.now() - before.ms) / 1_000;
      expect((requests - before.requests) / seconds, path).toBeLessThan(REQUESTS_PER_SECOND_MAX);
      expect((bytes - before.bytes) / seconds, path).toBeLessThan(BYTES_PER_SECOND_MAX);
      expect(await page.locator('tbody tr').count()).toBeLessThanOrEqual(100);
    };
    await Promise.all([
      ...['', 'topics', 'queues'].map((path) => watch(path, 'topic-0')),
      watch('nodes', 'Drain'),
      watch('queues/topic-0/work', 'Retry all'),
    ]);
  });

  test('finds one topic among all', async () => {
    const page = await open('topics');
    await page.getByRole('button', { name: 'Show more (901 left)' }).waitFor();
    await page.getByLabel('Filter').fill('topic-999');
    await page.getByRole('link', { name: 'topic-999' }).click();
    await page.getByText('No records to show.').waitFor();
  });

  test('shows the errors of the newest dead jobs, and counts and drops all of them', async () => {
    const page = await open('queues/topic-0/work');
    const dialog = page.getByRole('dialog');
    await page.getByRole('button', { name: 'timeout 50 jobs of the first 100' }).click();
    await page.getByRole('button', { name: 'Drop all' }).click();
    await dialog.getByText('It leaves out 90,000 jobs whose error is no longer listed.').waitFor();
    await dialog.getByRole('button', { name: 'Cancel' }).click();
    await page.getByRole('button', { name: 'All errors' }).click();
    await page.getByRole('button', { name: 'Drop all' }).click();
    await dialog.getByText('This drops 100,000 dead jobs.').waitFor();
    await dialog.getByRole('button', { name: 'Drop all' }).click();
    await page.getByText('Dropped 100,000 dead jobs.').waitFor({ timeout: 0 });
    expect(await deadJobs()).toBe(0);
  });
});
