/** The console together with a store, a mirror, a database, Firefox and the passing of time. Needs `npm run build`. */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Client, connect, Reject, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';
import { HAS_POSTGRES, startPostgres, whileLocked } from '../support/postgres.ts';
import { copy, Region } from '../tools/mirror/support.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { expectUsable, openConsole, STEP_MS } from './support/console.ts';
import { firefoxPage } from './support/firefox.ts';
import { LiveCluster } from './support/live-cluster.ts';

const executablePath = findChromium();
const HOUR_MS = 3_600_000;

const consoleOf = (url: string | undefined): string => `http://${/127\.0\.0\.1:\d+/.exec(url!)![0]}/console/`;
const button = (within: Page | Locator, name: string): Locator => within.getByRole('button', { name, exact: true });

async function start(): Promise<{ readonly broker: TestBroker; readonly client: Client; readonly url: string }> {
  const broker = await testBroker({ listen: true });
  onTestFinished(() => broker.stop());
  return { broker, client: broker.client(), url: consoleOf(broker.url) };
}

async function valuesOf(client: Client, topic: string): Promise<readonly string[]> {
  return await Array.fromAsync(client.topic(topic, utf8).subscribe({ to: 'tail' }), ({ value }) => value);
}

test('Firefox downloads a range of records', async (context) => {
  const { client, url } = await start();
  await client.admin.createTopic({ name: 'orders' });
  const values = Array.from({ length: 2_500 }, (_, at) => `order ${at} für 5 €`);
  await client.topic('orders', utf8).appendBatch(values.map((value) => ({ value })));
  const page = await firefoxPage(context, `${url}#/topics/orders`);
  await page.click('Save as NDJSON');
  await page.click('Save');
  // Firefox creates an empty file first, and replaces it with the complete one.
  const read = async () => (await readFile(join(page.downloads, 'orders.ndjson'), 'utf8')) || undefined;
  const lines = (await eventually(read, { what: 'the download', timeoutMs: STEP_MS })).trimEnd().split('\n');
  expect(lines.map((line) => JSON.parse(line).value)).toEqual(values);
});

describe.skipIf(executablePath === undefined)('the console', () => {
  let browser: Browser;

  beforeAll(async () => {
    browser = await launchChromium(executablePath!);
  }, STEP_MS);
  afterAll(() => browser?.close(), STEP_MS);

  async function open(url: string): Promise<Page> {
    const { page, expectSafe } = await openConsole(browser, url);
    onTestFinished(() => expectSafe().finally(() => page.context().close()), STEP_MS);
    return page;
  }

  test('ends the session of an open page after 12 hours, and returns to its screen after a login', async () => {
    const { broker, client, url } = await start();
    await client.admin.setUser({ name: 'ann', admin: true });
    const { token } = await client.admin.createToken('ann');
    const page = await open(`${url}#token=${token}`);
    await page.getByRole('link', { name: 'Topics' }).click();
    await broker.advance(11.5 * HOUR_MS);
    await client.admin.createTopic({ name: 'late' });
    await page.getByRole('link', { name: 'late' }).waitFor();
    await broker.advance(HOUR_MS / 2);
    await page.getByLabel('Token').waitFor();
    expect(await page.getByRole('alert').textContent()).toMatch(/expired|not valid/);
    expect(await page.evaluate('sessionStorage.length')).toBe(0);
    await page.getByLabel('Token').fill(token);
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'late' }).waitFor();
  });

  test('shows an archived topic, and reads the records that have left the disk', async () => {
    const store = await mkdtemp(join(tmpdir(), 'logdrive-store-'));
    onTestFinished(() => rm(store, { recursive: true }));
    const limits = { batchBytesMax: 65_536, recordBytesMax: 32_768 };
    const config = { archive: { url: store }, wal: { segmentBytes: 65_536 }, limits };
    const cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'disk', config });
    onTestFinished(() => cluster.stop());
    await using client = await connect(cluster.urls);
    await client.admin.createTopic({ name: 'cold', archive: { localMs: 1 } });
    for (let at = 0; at < 40; at++)
      await client.topic('cold', utf8).append({ value: `no. ${at} `.padEnd(20_000, '.') });
    const firstLocal = async () => (await client.admin.describeTopic('cold')).partitions[0]!.archived?.firstLocalOffset;
    await eventually(async () => ((await firstLocal()) ?? 0) > 10, { what: 'the eviction', timeoutMs: STEP_MS });

    const page = await open(`${cluster.httpUrl('n1')}/console/#/topics`);
    await button(page, 'Local size').waitFor();
    await page
      .getByRole('row', { name: /^cold 1 1 40 / })
      .getByRole('link')
      .click();
    await page.getByLabel('Filter').fill('no. 3 .');
    await button(page, 'Search all partitions').click();
    await page.getByText('Searched all 40 records, 1 matching').waitFor();
    await page.getByRole('link', { name: 'Partitions' }).click();
    await page.locator('[data-title="Archived"]').getByText(/\d kB/).waitFor();
    expect(Number(await page.locator('[data-title="Local from"]').textContent())).toBeGreaterThan(10);
    await page.getByRole('link', { name: 'Settings' }).click();
    await page.getByText('on; kept on disk: 1ms').waitFor();
    expect(await button(page, 'Enable compaction').count()).toBe(0);
  });

  test('shows a mirrored topic as read-only until its promotion', async () => {
    await using source = await Region.start();
    await using target = await Region.start();
    await source.admin.createTopic({ name: 'orders' });
    await source.append('orders', 'book', 'pencil');
    await copy(source, target, ['orders']);
    const page = await open(`${consoleOf(target.url)}#/topics/orders`);
    await page.getByRole('cell', { name: 'pencil' }).waitFor();
    await page.getByText('a read-only copy from').waitFor();
    expect(await button(page, 'Append record').count()).toBe(0);
    await expectUsable(page);
    await target.promote();
    await button(page, 'Append record').click();
    await page.getByRole('dialog').getByLabel('Value').fill('eraser');
    await button(page.getByRole('dialog'), 'Append record').click();
    await page.getByRole('cell', { name: 'eraser' }).waitFor();
    expect(await page.getByText('read-only').count()).toBe(0);
  });

  test.skipIf(!HAS_POSTGRES)(
    "lets the first verdict win, whether it is a database's check or the operator",
    async () => {
      await using postgres = await startPostgres();
      const { pool } = postgres;
      const { SCHEMA, postgresOutbox } = await import(pathToFileURL(resolve('docs/examples/outbox-postgres.mjs')).href);
      await pool.query(SCHEMA);
      const { broker, client, url } = await start();
      await client.admin.createTopic({ name: 'sales' });
      // This process dies before it gives any verdict. The database has committed two of its transactions.
      const dying = broker.client();
      for (const [at, ref] of ['failed', 'stored', 'slow'].entries()) {
        const outbox = dying.outbox('checkout', { check: () => 'rollback', checkAfterMs: (at + 1) * HOUR_MS });
        await outbox.prepare([{ topic: 'sales', value: ref }], { ref });
        await outbox.stop();
      }
      await dying.close();
      await pool.query("INSERT INTO outbox_verdicts VALUES ('stored', 'commit'), ('slow', 'commit')");
      const checking = postgresOutbox(client, pool, 'checkout');
      const undecided = async () => (await client.admin.run('listPrepared', {})).prepared.length;

      const page = await open(`${url}#/outboxes`);
      const dialog = page.getByRole('dialog');
      for (const [ref, name, left] of [
        ['failed', 'Commit', 2],
        ['stored', 'Roll back', 1],
      ] as const) {
        await button(page.getByRole('row', { name: ref }), name).click();
        await broker.advance(HOUR_MS);
        await eventually(async () => (await undecided()) === left, { what: 'the check', timeoutMs: STEP_MS });
        await button(dialog, name).click();
        await dialog.getByText(/Nothing was changed\..*(rolled back|committed)/).waitFor();
        await button(dialog, 'Cancel').click();
      }
      await whileLocked(pool, 'outbox_verdicts', async (blocked) => {
        await button(page.getByRole('row', { name: 'slow' }), 'Commit').click();
        await broker.advance(HOUR_MS);
        await blocked(1);
        await button(dialog, 'Commit').click();
        await page.getByText('Committed slow.').waitFor();
      });
      await checking.stop();
      await broker.advance(HOUR_MS);
      expect(await valuesOf(client, 'sales')).toEqual(['stored', 'slow']);
    },
  );

  test('says when a commit has dropped or repeated its records', async () => {
    const { client, url } = await start();
    for (const name of ['sales', 'gone']) await client.admin.createTopic({ name });
    const outbox = client.outbox('checkout', { check: () => 'rollback', checkAfterMs: HOUR_MS });
    await outbox.prepare([{ topic: 'gone', value: 'x' }], { ref: 'orphan' });
    await client.admin.deleteTopic('gone');
    const prepare = () => outbox.prepare([{ topic: 'sales', value: 'x' }], { ref: 'twice' });
    const [first] = [await prepare(), await prepare()];
    await first.commit();
    const page = await open(`${url}#/outboxes`);
    // A node waits only for a second, after which the arrival counts as not confirmed.
    const outcomes = {
      orphan: /records were dropped|not confirmed yet/,
      twice: /Nothing was changed. Another attempt/,
    };
    for (const [ref, outcome] of Object.entries(outcomes)) {
      await button(page.getByRole('row', { name: ref }), 'Commit').click();
      await button(page.getByRole('dialog'), 'Commit').click();
      await page.getByText(outcome).waitFor();
    }
  });

  test('says that it is too late to cancel a delayed record that has become due', async () => {
    const { broker, client, url } = await start();
    await client.admin.createTopic({ name: 'mails' });
    await client.topic('mails', utf8).appendLater({ value: 'x' }, { afterMs: HOUR_MS });
    const page = await open(`${url}#/topics/mails/later`);
    await button(page, 'Cancel delivery').click();
    await broker.advance(HOUR_MS);
    await button(page.getByRole('dialog'), 'Cancel delivery').click();
    await page.getByText('Nothing was changed. It is too late').waitFor();
  });

  test('pauses the schedule that has the focus while the list changes, and reports a run', async () => {
    const { client, url } = await start();
    await client.admin.createTopic({ name: 'ticks' });
    for (const name of ['ada', 'bob', 'eve'])
      await client.admin.storeSchedule(name, { cron: '@yearly' }, { topic: 'ticks', value: name });
    const page = await open(`${url}#/schedules`);
    await button(page.getByRole('row', { name: /^bob/ }), 'Pause').focus();
    await client.admin.deleteSchedule('ada');
    await page.getByText('Crossed-out rows have left the list.').waitFor();
    await page.keyboard.press('Enter');
    await button(page.getByRole('dialog'), 'Pause').click();
    await page.getByText('Paused the schedule bob.').waitFor();
    await button(page.getByRole('row', { name: /^eve/ }), 'Run now').click();
    await button(page.getByRole('dialog'), 'Run now').click();
    await page.getByText('Requested a run of eve.').waitFor();
  });

  test('counts what a retention deletes, and says when it goes', async () => {
    const { client, url } = await start();
    await client.admin.createTopic({ name: 'prices', compaction: { minLagMs: HOUR_MS } });
    await client.topic('prices', utf8).appendBatch([...'abbbc'].map((key) => ({ key, value: '1' })));
    const page = await open(`${url}#/topics/prices/settings`);
    const dialog = page.getByRole('dialog');
    const preview = async (records: string): Promise<string> => {
      await dialog.getByLabel('Records per partition').fill(records);
      await button(dialog, 'Preview').click();
      return (await dialog.getByText(`${records} records per partition.`).textContent())!;
    };
    await button(page, 'Change retention').click();
    expect(await preview('10')).not.toContain('cannot be undone');
    expect(await preview('2')).toMatch(/3 of 5 records .* as whole segments allow.* 1 key.* cannot be undone/);
  });

  test('claims no absence of problems above a note, and no latency long after the last append', async () => {
    const { broker, client, url } = await start();
    const page = await open(url);
    await page.getByText('and there are no problems').waitFor();
    const queue = await client.queue<string>('mails');
    await queue.enqueue({ value: 'x' });
    const worker = queue.work(() => Promise.reject(new Reject('no')), { onFailed: () => undefined });
    await broker.idle();
    await worker.drain();
    await broker.advance(120_000);
    await page.reload();
    await page.getByRole('heading', { name: 'Needs attention' }).waitFor();
    expect(await page.locator('.health').textContent()).not.toContain('no problems');
    await page.getByRole('heading', { name: /^Append latency.*no current value/ }).waitFor();
  });
});
