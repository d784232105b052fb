/** The screens of records, groups and jobs during an incident, in a real browser. Needs `npm run build`. */
import { readFile } from 'node:fs/promises';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Client, type JobState, Reject, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { expectUsable, openConsole, STEP_MS } from './support/console.ts';

const executablePath = findChromium();
const DESKTOP = { width: 1_280, height: 800 };
const PHONE = { width: 390, height: 800 };
const LONG = 'of_the_european_billing_department_before_the_migration';
const HOUR_MS = 3_600_000;

describe.skipIf(executablePath === undefined)('the screens of the console', () => {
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

  async function open(path: string): Promise<Page> {
    const host = /127\.0\.0\.1:\d+/.exec(broker.url!)![0];
    const { page, expectSafe } = await openConsole(browser, `http://${host}/console/#/${path}`, DESKTOP);
    onTestFinished(() => expectSafe().finally(() => page.context().close()), STEP_MS);
    return page;
  }

  const go = (page: Page, path: string) => page.evaluate(`location.hash = ${JSON.stringify(`/${path}`)}`);
  const button = (within: Page | Locator, name: string): Locator => within.getByRole('button', { name, exact: true });
  const column = (page: Page, at: number) => page.locator(`tbody td:nth-child(${at})`).allTextContents();
  const until = (what: string, check: () => Promise<boolean>) => eventually(check, { what, timeoutMs: STEP_MS });

  /** Checks the screen on a phone and on a desktop. */
  async function look(page: Page): Promise<void> {
    for (const size of [PHONE, DESKTOP]) {
      await page.setViewportSize(size);
      await expectUsable(page);
    }
  }

  /** Appends records whose values are their `partition/offset`. */
  async function fill(topic: string, partition: number, count: number): Promise<void> {
    const { offset } = await client.topic(topic).tail(partition);
    const records = Array.from({ length: count }, (_, at) => ({ partition, value: `${partition}/${offset + at}` }));
    await client.topic(topic, utf8).appendBatch(records);
  }

  const positionsOf = async (group: string) =>
    (await client.admin.describeGroup(group)).partitions.map(({ next }) => next);

  async function queueOf(topic: string, settings: object = {}) {
    await client.admin.createTopic({ name: topic });
    await client.admin.ensureQueue({ topic, name: 'work', ...settings });
    const jobs = client.topic(topic, utf8);
    const reaches = (id: string, state: JobState | 'completed') =>
      until(`the ${state} job`, async () => (await client.admin.getJob(topic, 'work', id)).state === state);
    return { jobs, queue: jobs.queue('work'), reaches };
  }

  test('skips exactly the bad record of a group, once its consumer has stopped', async () => {
    const [topic, group] = [`orders_${LONG}`, `billing_${LONG}`];
    await client.admin.createTopic({ name: topic, partitions: 3 });
    for (const partition of [0, 1, 2]) await fill(topic, partition, 50);
    const handled: string[] = [];
    const consume = () => {
      const subscription = client.topic(topic, utf8).subscribe({ group, from: 'earliest', sessionMs: 6_000 });
      void subscription.run(
        ({ records: [record] }) => {
          if (record!.value === '2/42') throw new Error('no such account');
          handled.push(record!.value);
        },
        { maxRecords: 1, reportMessages: true },
      );
      onTestFinished(() => subscription.drain());
      return subscription;
    };
    const stuck = consume();
    await until('the good records', async () => `${await positionsOf(group).catch(() => '')}` === '50,50,42');
    const page = await open(`groups/${group}`);
    const [card, dialog] = [page.getByRole('region', { name: 'Failing partitions' }), page.getByRole('dialog')];
    await button(card, 'Skip one record').click();
    await dialog.getByText('Stop all consumers of the group').waitFor();
    await dialog.getByText('keeps its positions in its own database').waitFor();
    expect(await button(dialog, 'Skip one record').isDisabled()).toBe(true);
    await look(page);
    await button(dialog, 'Cancel').click();
    await page.getByText('Stop the group’s consumers first.').waitFor();

    await stuck.drain();
    await card.getByText(/before its consumer stopped, attempt \d+ at offset 42 failed/).waitFor();
    await look(page);
    await button(card, 'Skip one record').click();
    await dialog.getByText('the position moves from 42 to 43').waitFor();
    await button(dialog, 'Skip one record').click();
    await page.getByText('Skipped record 2/42').waitFor();
    await card.waitFor({ state: 'detached' });
    expect(await positionsOf(group)).toEqual([50, 50, 43]);
    await consume().caughtUp();
    expect([handled.length, new Set(handled).size]).toEqual([149, 149]);
  });

  test('previews a reset with its counts, and moves neither other partitions nor a changed position', async () => {
    await client.admin.createTopic({ name: 'resets', partitions: 2 });
    for (const partition of [0, 1]) await fill('resets', partition, 100);
    const saveAt = (partition: number, next: number) =>
      client.admin.savePositions('resetting', [{ topic: 'resets', partition, next }]);
    await Promise.all([saveAt(0, 100), saveAt(1, 42)]);
    const page = await open('groups/resetting');
    const dialog = page.getByRole('dialog');
    const preview = async (to: string, expected: string): Promise<void> => {
      await dialog.getByLabel('To:').fill(to);
      await button(dialog, 'Preview').click();
      await dialog.getByText(expected).waitFor();
    };
    await button(page, 'Reset positions in resets').click();
    await preview(' ', 'Enter earliest, latest, an offset or a time.');
    await preview('43', 'An offset belongs to one partition');
    await preview('earliest', 'skips 0 records, and handles 142 records again');
    await dialog.getByRole('combobox').selectOption('1');
    await preview('43', 'skips 1 record, and handles 0 records again');
    await button(dialog, 'Reset positions in resets').click();
    await page.getByText('Moved 1 position in resets.').waitFor();
    expect(await positionsOf('resetting')).toEqual([100, 43]);

    await button(page, 'Skip one record').click();
    await dialog.getByText('the position moves from 43 to 44').waitFor();
    await saveAt(1, 60);
    await button(dialog, 'Skip one record').click();
    await dialog.getByText('Nothing was changed.').waitFor();
    expect(await positionsOf('resetting')).toEqual([100, 60]);
  });

  test('searches all partitions from their starts, also after a link to an offset', async () => {
    await client.admin.createTopic({ name: 'searched', partitions: 3 });
    for (const partition of [0, 1, 2]) await fill('searched', partition, 50);
    const page = await open('topics/searched/records?partition=2&from=42');
    await page.getByLabel('Filter').fill('1/7');
    await button(page, 'Search all partitions').click();
    await page.getByText('Searched all 150 records, 1 matching').waitFor();
  });

  test('returns to the previous page after appends, shows a clicked row, and saves a counted range', async () => {
    await client.admin.createTopic({ name: 'paged' });
    await fill('paged', 0, 300);
    const page = await open('topics/paged');
    const startsAt = (offset: number) => button(page.locator('tbody tr').first(), `${offset}`).waitFor();
    await startsAt(299);
    await button(page, 'Older').click();
    await startsAt(199);
    await fill('paged', 0, 150);
    for (const offset of [299, 399, 449]) {
      await button(page, 'Newer').click();
      await startsAt(offset);
    }
    await button(page, 'Live').waitFor();
    await button(page, 'Older').click();
    await startsAt(349);

    const dialog = page.getByRole('dialog');
    const saved = async (records: number): Promise<readonly number[]> => {
      await dialog.getByText(`The range has ${records} records.`).waitFor();
      const [download] = await Promise.all([page.waitForEvent('download'), button(dialog, 'Save').click()]);
      await page.getByText(`Saved ${records} records as paged.ndjson.`).waitFor();
      const lines = (await readFile(await download.path(), 'utf8')).trimEnd().split('\n');
      return lines.map((line) => JSON.parse(line).offset);
    };
    const offsets = (first: number, length: number) => Array.from({ length }, (_, at) => first + at);
    await button(page, 'Save as NDJSON').click();
    expect(await saved(450)).toEqual(offsets(0, 450));
    await button(page, 'Save as NDJSON').click();
    await dialog.getByLabel('Range').selectOption('page');
    expect(await saved(200)).toEqual(offsets(250, 200));
    await button(page, 'Save as NDJSON').click();
    await dialog.getByLabel('Range').selectOption('between');
    await dialog.getByLabel('First offset').fill('10');
    await dialog.getByLabel('Last offset').fill('19');
    await look(page);
    expect(await saved(10)).toEqual(offsets(10, 10));

    await page.setViewportSize({ ...PHONE, height: 500 });
    await page.getByRole('cell', { name: '0/347' }).click();
    const heading = page.getByRole('heading', { name: 'Record 347' });
    await until('the scroll', async () => (await heading.boundingBox())!.y < 480);
  });

  test('finds a job by its name, its key or both', async () => {
    const { jobs } = await queueOf(`mails_${LONG}`);
    const { id } = await jobs.enqueue({ name: `welcome_${LONG}`, key: 'ann', value: '{}' });
    await jobs.enqueue({ name: 'ann', value: '{}' });
    const path = `queues/mails_${LONG}/work`;
    const page = await open(path);
    const find = async (text: string, key: string, expected: string): Promise<readonly string[]> => {
      await page.getByLabel('Job ID, name or key').fill(text);
      await page.getByLabel('With the key').fill(key);
      await button(page, 'Find').click();
      await page.getByText(expected).waitFor();
      return (await column(page, 3)).sort();
    };
    const both = `welcome_${LONG} (key ann)`;
    expect(await find(`welcome_${LONG} `, '', 'Found 1 job with the name or key')).toEqual([both]);
    expect(await find('ann', '', 'Found 2 jobs')).toEqual(['ann', both]);
    await look(page);
    expect(await find(`welcome_${LONG}`, 'bob', 'Found 0 jobs')).toEqual([]);
    await go(page, `${path}?name=welcome_${LONG}`);
    await page.getByText('Found 1 job').waitFor();
    await go(page, `${path}?name=welcome_${LONG}&key=ann`);
    await page.getByRole('heading', { name: `Job ${id}` }).waitFor();
    await page.getByRole('heading', { name: 'Details' }).waitFor();
    expect(await page.locator('main').textContent()).not.toContain('logdrive-options');
  });

  test('lists streams by prefix, and says when a stream is missing, closed or deleted', async () => {
    await client.admin.createTopic({ name: 'chats', partitions: 2, streams: true });
    const streamOf = (name: string) => client.topic('chats', utf8).stream(name);
    for (const name of ['room-1', 'room-2', 'user-1']) await streamOf(name).append('hello');
    const page = await open('topics/chats/streams');
    await page.getByRole('link', { name: 'user-1' }).waitFor();
    await page.getByLabel('Stream name').fill('ro');
    await until('the list', async () => `${(await column(page, 1)).sort()}` === 'room-1,room-2');
    await page.getByRole('link', { name: 'room-1' }).click();
    await button(page, 'Live').waitFor();
    await streamOf('room-1').close();
    await page.getByText('This stream is closed.').waitFor();
    await streamOf('room-1').delete();
    await page.getByText('This stream was deleted.').waitFor();
    await page.getByText('No records to show.').waitFor();
    await go(page, 'topics/chats/records?stream=nobody');
    await page.getByText('No stream has this name.').waitFor();
    expect(await button(page, 'Live').count()).toBe(0);
  });

  test('counts the offsets of a compacted topic, tells delayed records apart, and jumps with arrow keys', async () => {
    await client.admin.createTopic({ name: 'prices', compaction: {} });
    const prices = client.topic('prices', utf8);
    await prices.appendBatch(Array.from({ length: 30 }, () => ({ key: 'tea', value: '1' })));
    const later = () => prices.appendLater({ key: 'tea', value: '2' }, { afterMs: HOUR_MS });
    const ids = [(await later()).id, (await later()).id];
    const page = await open('topics');
    await page.getByRole('row', { name: /^prices .* 30 offsets/ }).waitFor();
    await go(page, 'topics/prices/later');
    for (const id of ids) await page.getByRole('cell', { name: id }).waitFor();
    await look(page);
    await page.keyboard.press('/');
    await page.getByLabel('Name contains').fill('prices');
    await page.getByRole('button', { name: 'prices topic' }).waitFor();
    await page.keyboard.press('ArrowDown');
    expect(await page.locator(':focus').textContent()).toBe('prices topic');
  });

  test('refuses a retention in the words of its form', async () => {
    await client.admin.createTopic({ name: 'limited' });
    const page = await open('topics/limited/settings');
    await button(page, 'Change retention').click();
    await page.getByLabel('Hours').fill('0');
    await button(page, 'Preview').click();
    await page.getByText('The value of 0 hours is too small.').waitFor();
  });

  test('sorts postponed jobs by due time, and offers to run a job whose sleep has ended', async () => {
    const { jobs, queue, reaches } = await queueOf('naps', { steps: true, backoffMs: [8_000], maxDeliveries: 1_000 });
    const last = await jobs.enqueue({ value: 'late', afterMs: 2 * HOUR_MS });
    const first = await jobs.enqueue({ value: 'soon', afterMs: HOUR_MS });
    await Promise.all([reaches(last.id, 'postponed'), reaches(first.id, 'postponed')]);
    const page = await open('queues/naps/work?state=postponed');
    await page.getByRole('link', { name: first.id }).waitFor();
    expect(await column(page, 1)).toEqual([first.id, last.id]);

    const { id } = await jobs.enqueue({ value: 'nap' });
    const worker = queue.work(
      async (job) => {
        await job.sleep('nap', 1);
        throw new Error('awake');
      },
      { onFailed: () => undefined },
    );
    onTestFinished(() => worker.drain());
    await go(page, `queues/naps/work/${id}`);
    await page.getByText('Sleep “nap” ended').waitFor();
    await button(page, 'Run now').waitFor();
  });

  test('keeps the buttons of a dead job in view, clears its filter after a retry, and shows that retry', async () => {
    const { jobs, queue, reaches } = await queueOf('hooks');
    const error = `POST https://example.com/${LONG}/${LONG}`;
    const { id } = await jobs.enqueue({ name: LONG, key: LONG, value: '{}' });
    const failing = queue.work(() => Promise.reject(new Reject(error)), { onFailed: () => undefined });
    await reaches(id, 'dead');
    await failing.drain();
    const page = await open('queues/hooks/work?state=dead');
    const dialog = page.getByRole('dialog');
    await expectInView(page.getByRole('link', { name: id }), button(page, 'Drop'));
    await look(page);
    await page.getByRole('button', { name: 'example.com' }).click();
    await button(page, 'Retry all').click();
    await dialog.getByText('This delivers 1 dead job').waitFor();
    await button(dialog, 'Retry all').click();
    await button(page, 'All errors').click();
    await page.getByText('There are no dead jobs.').waitFor();

    await go(page, `queues/hooks/work/${id}`);
    await page.getByText('Retried', { exact: true }).waitFor();
    expect(await page.locator('.timeline').textContent()).toMatch(/Attempt 1 failed.*Dead-lettered.*Retried/s);
    await button(page, 'Drop').click();
    await dialog.getByText('This drops 1 waiting job').waitFor();
    const finish = Promise.withResolvers<void>();
    const worker = queue.work(() => finish.promise);
    onTestFinished(() => {
      finish.resolve();
      return worker.drain();
    });
    await reaches(id, 'running');
    await button(dialog, 'Drop').click();
    await page.getByText('is no longer waiting. It is running now.').waitFor();
  });

  test('keeps the name and the buttons of a stored schedule in view', async () => {
    await client.admin.createTopic({ name: `reports_${LONG}` });
    const timing = { cron: '0 4 * * 1-5', timeZone: 'America/Argentina/Buenos_Aires' };
    await client.admin.storeSchedule(`nightly_${LONG}`, timing, { topic: `reports_${LONG}`, value: 'x' });
    const page = await open('schedules');
    await expectInView(page.getByRole('cell', { name: `nightly_${LONG}` }), button(page, 'Delete'));
    await look(page);
  });
});

async function expectInView(...elements: readonly Locator[]): Promise<void> {
  for (const element of elements) {
    const { x, width } = (await element.boundingBox())!;
    expect(x).toBeGreaterThanOrEqual(0);
    expect(x + width).toBeLessThanOrEqual(DESKTOP.width);
  }
}
