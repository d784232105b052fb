/** What an on-call engineer does in the console, in a real browser. Needs `npm run build` and a Chromium. */
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Client, type JobState, Reject, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { expectUsable, MARKUP, openConsole, type PageOptions, STEP_MS } from './support/console.ts';

const executablePath = findChromium();
/** Whether the run writes pictures for docs/console.md. */
const forDocs = process.env.UPDATE_DOCS === '1';
const PHONE = { width: 360, height: 740 };

describe.skipIf(executablePath === undefined)('the console for on-call', () => {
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

  async function open(path: string, options?: PageOptions): Promise<Page> {
    const host = /127\.0\.0\.1:\d+/.exec(broker.url!)![0];
    const { page, expectSafe } = await openConsole(browser, `http://${host}/console/#/${path}`, options);
    onTestFinished(async () => {
      try {
        await expectSafe();
      } finally {
        await page.context().close();
      }
    }, STEP_MS);
    return page;
  }

  async function jobsOf(topic: string, state: JobState): Promise<string[]> {
    const ids: string[] = [];
    for await (const { job } of client.admin.listJobs(topic, 'work', { state })) ids.push(job);
    return ids;
  }

  /** Creates a topic whose queue `work` has dead jobs with this error. */
  async function createDeadJobs(name: string, count: number, error: Error): Promise<void> {
    await client.admin.createTopic({ name });
    await client.admin.ensureQueue({ topic: name, name: 'work' });
    const topic = client.topic(name, utf8);
    await topic.appendBatch(Array.from({ length: count }, (_, at) => ({ key: `key-${at}`, value: `{"n":${at}}` })));
    const worker = topic.queue('work').work(() => Promise.reject(error), { onFailed: () => undefined });
    // This count includes a job only after its dead letter has been written.
    const dead = async () => (await client.admin.describeQueue(name, 'work')).partitions[0]!.dead;
    await eventually(async () => (await dead()) === count, { what: 'the dead jobs', timeoutMs: STEP_MS });
    await worker.drain();
  }

  test('finds a record in any partition, and does not call a partial search complete', async () => {
    await client.admin.createTopic({ name: 'events', partitions: 4 });
    for (const partition of [0, 1, 2]) {
      const records = Array.from({ length: 2_000 }, (_, at) => ({ value: `{"id":"${partition}-${at}"}`, partition }));
      await client.topic('events', utf8).appendBatch(records);
    }
    const page = await open('topics/events');
    await page.getByLabel('Filter').fill('id == 2-17');
    await page.getByRole('button', { name: 'Search all partitions' }).click();
    await page.getByText('Searched all 6,000 records, 1 matching the JSON field id = “2-17”.').waitFor();
    await page.getByRole('button', { name: '2/17' }).waitFor();

    await client.topic('events', utf8).append({ value: '{"id":"2-17"}', partition: 3 });
    await page.getByRole('button', { name: 'Search all partitions' }).click();
    await page.getByText('Searched all 6,001 records, 2 matching').waitFor();

    await page.getByLabel('Filter').fill('id');
    await page.keyboard.press('Enter');
    await page.getByText('Stopped after 5,000 of about 6,001 records').waitFor();
    await expectUsable(page);
    await page.getByRole('button', { name: 'Continue' }).click();
    await page.getByText('Searched all 6,001 records, 6,001 matching').waitFor();

    await page.getByLabel('Filter').fill('id = 1 or id = 2');
    await page.keyboard.press('Enter');
    await page.getByRole('alert').getByText('A filter takes one comparison.').waitFor();
  });

  test('lists the lag of every group', async () => {
    await client.admin.createTopic({ name: 'clicks' });
    await client.topic('clicks', utf8).appendBatch(Array.from({ length: 50 }, () => ({ value: 'x' })));
    const positions = [1, 2, 3, 4, 5, 6];
    for (const next of positions) {
      await client.admin.savePositions(`reader-${next}`, [{ topic: 'clicks', partition: 0, next }]);
    }
    const page = await open('groups');
    for (const next of positions) {
      const row = page.getByRole('row', { name: `reader-${next}` });
      await row.getByRole('cell', { name: new RegExp(`^${50 - next}, oldest \\d`) }).waitFor();
    }
  });

  test('shows unread records before a topic is deleted', async () => {
    await client.admin.createTopic({ name: 'visits' });
    await client.topic('visits', utf8).append({ value: 'x' });
    await client.admin.savePositions('counter', [{ topic: 'visits', partition: 0, next: 0 }]);
    const page = await open('topics/visits/settings');
    await page.getByRole('button', { name: 'Delete topic' }).click();
    await page.getByText('Group counter: 1 unread record').waitFor();
    await expectUsable(page);
  });

  test('"Drop all" counts the jobs beyond the loaded page, and pressing Enter twice drops none', async () => {
    await createDeadJobs('many', 130, new Reject('no address'));
    const page = await open('queues/many/work');
    await page.getByRole('link', { name: 'Dead 130' }).waitFor();
    await page.getByRole('button', { name: 'Drop all' }).press('Enter');
    await page.getByRole('dialog').getByText('This drops 130 dead jobs').waitFor();
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    expect(await jobsOf('many', 'dead')).toHaveLength(130);
    await page.getByRole('button', { name: /^no address/ }).click();
    await page.getByRole('button', { name: 'Drop all' }).click();
    await page.getByRole('dialog').getByText('This drops 130 dead jobs whose error is').waitFor();
  });

  test('"Drop all" refuses a truncated error, which different errors can share', async () => {
    await createDeadJobs('wordy', 2, new Reject(`${'x'.repeat(200)}: duplicate key`));
    const page = await open('queues/wordy/work');
    const dialog = page.getByRole('dialog');
    await page.getByRole('button', { name: /^x+…/ }).click();
    await page.getByRole('button', { name: 'Drop all' }).click();
    await dialog.getByText('This error is truncated').waitFor();
    expect(await dialog.getByRole('button', { name: 'Drop all' }).isDisabled()).toBe(true);
    await page.keyboard.press('Escape');
    await page.getByRole('button', { name: 'Retry all' }).click();
    await dialog.getByText('This delivers 2 dead jobs whose error begins with').waitFor();
  });

  /** Sends what a browser sends for the second click of a double click. */
  async function clickAgain(button: Locator): Promise<void> {
    await button.hover();
    await button.page().mouse.down({ clickCount: 2 });
    await button.page().mouse.up({ clickCount: 2 });
  }

  test('Retry names the job that has moved up, and Enter does not confirm it', async () => {
    const topic = 'moved';
    await createDeadJobs(topic, 3, new Reject('no address'));
    const [third, second, first] = await jobsOf(topic, 'dead');
    const page = await open(`queues/${topic}/work`);
    const dialog = page.getByRole('dialog');
    const retry = (id: string) => page.getByRole('row', { name: id }).getByRole('button', { name: 'Retry' });
    await retry(first!).click();
    await dialog.getByRole('button', { name: 'Retry' }).click();
    await page.getByRole('link', { name: first! }).waitFor({ state: 'detached' });
    await retry(second!).click();
    await dialog.getByText(`This runs job ${second} again.`).waitFor();
    await page.keyboard.press('Enter');
    await dialog.waitFor({ state: 'hidden' });
    expect(await jobsOf(topic, 'dead')).toEqual([third, second]);
  });

  test('a double click on Drop does not confirm its own dialog', async () => {
    await createDeadJobs('hasty', 2, new Reject('no address'));
    const [first, second] = await jobsOf('hasty', 'dead');
    const page = await open('queues/hasty/work');
    await page.getByRole('row', { name: first! }).getByRole('button', { name: 'Drop' }).click();
    await clickAgain(page.getByRole('dialog').getByRole('button', { name: 'Drop' }));
    await page.keyboard.press('Escape');
    await page.getByRole('row', { name: second! }).getByRole('button', { name: 'Retry' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Retry' }).click();
    await page.getByRole('link', { name: second! }).waitFor({ state: 'detached' });
    expect(await jobsOf('hasty', 'dead')).toEqual([first]);
  });

  test('does not drop a dead job that somebody else has retried meanwhile', async () => {
    await createDeadJobs('shared', 2, new Reject('no address'));
    const [first, second] = await jobsOf('shared', 'dead');
    const page = await open('queues/shared/work');
    await page.getByRole('row', { name: first! }).getByRole('button', { name: 'Drop' }).click();
    await client.admin.redriveQueue('shared', 'work', { job: first! });
    await page.getByRole('link', { name: first! }).waitFor({ state: 'detached' });
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('button', { name: 'Drop' }).click();
    await page.getByText(`Job ${first} is no longer dead`).waitFor();
    expect([await jobsOf('shared', 'waiting'), await jobsOf('shared', 'dead')]).toEqual([[first], [second]]);
  });

  test('the page of a job whose topic was recreated does not act on the new job at its offset', async () => {
    await createDeadJobs('again', 1, new Reject('old'));
    const page = await open(`queues/again/work/${(await jobsOf('again', 'dead'))[0]}`);
    await page.getByRole('button', { name: 'Drop' }).click();
    await client.admin.deleteTopic('again');
    await createDeadJobs('again', 1, new Reject('new'));
    await page.getByRole('dialog').getByRole('button', { name: 'Drop' }).click();
    await page.getByRole('dialog').getByText('has no job of this id').waitFor();
    expect(await jobsOf('again', 'dead')).toHaveLength(1);
  });

  test('shows a job with its id and buttons on a phone, and escapes bidirectional controls', async () => {
    await createDeadJobs('odd', 1, new Reject('no address: \u2069\u202eann'));
    const page = await open('queues/odd/work', PHONE);
    const list = page.getByRole('region', { name: 'Jobs: dead' });
    await list.getByRole('link', { name: (await jobsOf('odd', 'dead'))[0]! }).waitFor();
    await list.getByText('no address: \\u2069\\u202eann').waitFor();
    expect(await page.locator('body').textContent()).not.toMatch(/[\u2069\u202e]/);
    expect(await list.evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)).toBe(0);
    await expectUsable(page);
  });

  test('finds a dead job by its key, shows its whole error, and retries it', async () => {
    await createDeadJobs('mails', 3, new Reject('fetch failed', { cause: new RangeError('port out of range') }));
    const [, id] = await jobsOf('mails', 'dead');
    const page = await open('queues/mails/work', PHONE);
    await page.getByLabel('Job ID, name or key').fill('key-1');
    await page.keyboard.press('Enter');
    await page.getByText('Found 1 job with the name or key “key-1”.').waitFor();
    await page.getByRole('link', { name: id! }).click();
    await page.getByText(/at .*console-on-call.*Caused by: RangeError: port out of range/s).waitFor();
    await page.getByRole('region', { name: 'Value' }).getByText('"n": 1').waitFor();
    expect(new URL(page.url()).hash).toBe(`#/queues/mails/work/${id}`);
    await expectUsable(page);
    await page.getByRole('button', { name: 'Retry' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Retry' }).click();
    await page.getByText('Waits for a worker.').waitFor();
    expect(await jobsOf('mails', 'waiting')).toEqual([id]);
    await page.getByRole('button', { name: 'Drop' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Drop' }).click();
    await page.getByText('This job was dropped. It did not complete.').waitFor();
    expect(await jobsOf('mails', 'waiting')).toEqual([]);
  });

  test('shows the key rules of a queue, and why a job is held', async () => {
    await client.admin.createTopic({ name: 'ordered' });
    await client.admin.ensureQueue({ topic: 'ordered', name: 'work', order: 'key', ratePerKey: 7 });
    const ordered = client.topic('ordered', utf8);
    await ordered.appendBatch(['first', 'second'].map((value) => ({ key: 'k', value })));
    const [first, second] = await jobsOf('ordered', 'waiting');
    for await (const job of ordered.queue('work').jobs()) {
      await job.postpone({ afterMs: 3_600_000 });
      break;
    }
    const page = await open('queues/ordered/work', PHONE);
    await page.getByText('7 per second').waitFor();
    await expectUsable(page);
    const held = await open(`queues/ordered/work/${second}`);
    await held.getByText(`Waits for job ${first} because an earlier job of its key is not settled.`).waitFor();
  });

  test('runs a postponed job now, answers it, and shows its steps', async () => {
    await client.admin.createTopic({ name: 'refunds' });
    await client.admin.ensureQueue({ topic: 'refunds', name: 'work', steps: true, backoffMs: [3_600_000] });
    const refunds = client.topic('refunds', utf8);
    let answer: unknown;
    const worker = refunds.queue('work').work(
      async (job) => {
        await job.step('reserve', () => ({ reservation: 'R-77' }));
        if (job.deliveries === 1) throw new Error('the bank is closed');
        answer = await job.waitFor('approval');
        await job.sleep('cool-off', 3_600_000);
      },
      { onFailed: () => undefined },
    );
    onTestFinished(() => worker.drain());
    await refunds.append({ value: '500' });
    const hasFailed = async () => (await jobsOf('refunds', 'postponed')).length === 1;
    await eventually(hasFailed, { what: 'the failure', timeoutMs: STEP_MS });
    const page = await open('queues/refunds/work');
    const list = await open('queues/refunds/work?state=postponed');
    await list.getByRole('row').getByRole('button', { name: 'Run now' }).click();
    await list.getByRole('dialog').getByRole('button', { name: 'Run now' }).click();
    await list.getByRole('row').getByRole('button', { name: 'Answer' }).waitFor();
    await page.bringToFront();
    await page.getByLabel('Job ID, name or key').fill((await jobsOf('refunds', 'postponed'))[0]!);
    await page.keyboard.press('Enter');
    await page.getByRole('listitem').getByText('{"reservation":"R-77"}').waitFor();
    await page.getByText('Waits for an answer to “approval”.').waitFor();

    await page.getByRole('button', { name: 'Answer' }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByLabel('Value as JSON').fill('yes');
    await dialog.getByRole('button', { name: 'Answer' }).click();
    await dialog.getByText('The value must be JSON').waitFor();
    expect(await dialog.textContent()).not.toMatch(/true|approved/);
    await dialog.getByLabel('Value as JSON').fill('{"ok":true}');
    await dialog.getByRole('button', { name: 'Answer' }).click();
    await page.getByText('Sleeping in “cool-off” until').waitFor();
    await page.getByText('Due at').waitFor();
    expect(answer).toEqual({ ok: true });
    expect((await page.locator('.timeline').textContent())!.match(/Attempt \d \w+?ed/g)).toEqual([
      'Attempt 1 started',
      'Attempt 1 failed',
      'Attempt 2 started',
      'Attempt 2 resumed',
    ]);
    expect(await page.getByRole('button', { name: 'Run now' }).count()).toBe(0);
  });

  test('finds a job by name, follows its progress, and keeps its timeline and result', async () => {
    await client.admin.createTopic({ name: 'exports', streams: true });
    await client.admin.ensureQueue({ topic: 'exports', name: 'work', history: true });
    const exports = client.topic('exports', utf8);
    const name = forDocs ? 'orders-may' : ` a/b?${MARKUP} `;
    await exports.enqueue({ name, value: '{}' }, { afterMs: 3_600_000 });
    const { id } = await exports.enqueue({ name, value: '{"month":"May"}' }, { replace: true });
    const page = await open('queues/exports/work', { width: 1100, height: 640 });
    const worker = exports.queue('work').work(async (job) => {
      await job.step('query', () => ({ rows: 1_200 }));
      job.progress(0.25);
      await job.waitFor('release');
      job.progress(1);
      return { file: name };
    });
    onTestFinished(() => worker.drain());
    await page.evaluate(`location.hash = ${JSON.stringify(`/queues/exports/work?name=${encodeURIComponent(name)}`)}`);
    await page.getByRole('heading', { name: `Job ${id}` }).waitFor();
    await page.locator('progress[value="0.25"]').waitFor();
    await exports.queue('work').answer({ name }, 'release', true);
    await page.getByText('A worker completed this job at').waitFor();
    expect(JSON.parse((await page.getByRole('region', { name: 'Result' }).textContent())!)).toEqual({ file: name });
    expect(await page.getByRole('region', { name: 'Progress' }).textContent()).toBe('1');
    expect(await page.locator('.timeline').textContent()).toMatch(/Created.*“query” completed.*Answer to.*Completed/s);
    await expectUsable(page);
    if (forDocs) await page.screenshot({ path: 'docs/pictures/console-result.png' });
    await page.setViewportSize(PHONE);
    await expectUsable(page);

    // The redirect from the name has left no entry in the browser's history.
    await page.goBack();
    await page.getByRole('region', { name: 'Jobs: finished' }).getByRole('link', { name: id }).waitFor();

    const keyed = { key: 'ann', value: '{}', afterMs: 3_600_000 };
    await exports.enqueue(keyed);
    await page.getByLabel('Job ID, name or key').fill((await exports.enqueue(keyed)).id);
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'All jobs with this key' }).click();
    await page.getByText('Found 2 jobs').waitFor();
    await page.getByLabel('Job ID, name or key').fill('nobody');
    await page.keyboard.press('Enter');
    await page.getByText('Found 0 jobs with the name or key “nobody”.').waitFor();
  });

  test('lists finished jobs, and says how each has ended', async () => {
    await client.admin.createTopic({ name: 'invoices', streams: true });
    await client.admin.ensureQueue({ topic: 'invoices', name: 'work', history: true, deadLetters: false });
    const invoices = client.topic('invoices', utf8);
    const jobs = [
      { outcome: 'dropped', text: 'This job was dropped at' },
      { outcome: 'rejected', text: 'It has no dead letter' },
      { outcome: 'completed', text: 'The worker reported no result.' },
      { outcome: 'completed', text: 'it was too large', result: 'x'.repeat(20_000) },
      { outcome: 'completed', text: 'null', result: null },
    ];
    for (const at of jobs.keys()) await invoices.enqueue({ name: `invoice-${at}`, value: '{}' });
    await client.admin.dropJobs('invoices', 'work', { name: 'invoice-0' });
    const worker = invoices
      .queue('work')
      .work(
        ({ offset }) =>
          jobs[offset]!.outcome === 'rejected' ? Promise.reject(new Reject('no address')) : jobs[offset]!.result,
        { onFailed: () => undefined },
      );
    onTestFinished(() => worker.drain());
    const page = await open('queues/invoices/work?state=finished', { width: 1100, height: 540 });
    await page
      .locator('tbody tr')
      .nth(jobs.length - 1)
      .waitFor();
    await expectUsable(page);
    if (forDocs) await page.screenshot({ path: 'docs/pictures/console-finished.png' });
    for (const [at, { outcome, text }] of jobs.entries()) {
      await page
        .getByRole('row', { name: `${outcome} invoice-${at}` })
        .getByRole('link')
        .click();
      await page.getByText(text).waitFor();
      expect(await page.getByRole('button', { name: 'Drop' }).count()).toBe(0);
      await page.goBack();
    }
  });

  test('opens a queue on a state that has jobs, with their age and the delayed records', async () => {
    await client.admin.createTopic({ name: 'reminders' });
    await client.admin.ensureQueue({ topic: 'reminders', name: 'work', jitterPercent: 20 });
    const reminders = client.topic('reminders', utf8);
    const later = { afterMs: 3_600_000 };
    await reminders.append({ value: 'old', timestamp: Date.now() - 3 * 86_400_000 });
    await reminders.appendLater([{ value: 'a' }, { value: 'b' }], later);
    for await (const job of reminders.queue('work').jobs()) {
      await job.postpone(later);
      break;
    }
    const page = await open('queues/reminders/work');
    await page.getByRole('region', { name: 'Jobs: postponed' }).getByRole('cell', { name: '3 days' }).waitFor();
    await page.getByText('Delayed records, not yet jobs: 2', { exact: true }).waitFor();
    await page.getByText('1s, 10s, 1m, 10m; 20% jitter').waitFor();
    await expectUsable(page);

    await client.admin.runJob('reminders', 'work', (await jobsOf('reminders', 'postponed'))[0]!);
    await page.getByRole('link', { name: 'Waiting 1' }).waitFor();
    await page.getByText('There are no postponed jobs.').waitFor();
    await reminders.appendLater(
      Array.from({ length: 1_000 }, () => ({ value: 'c' })),
      later,
    );
    await page.reload();
    await page.getByRole('region', { name: 'Jobs: waiting' }).waitFor();
    await page.getByText('not yet jobs: 1,002+').waitFor();
    await page.getByRole('link', { name: 'Finished' }).click();
    await page.getByText('logdrive queue set reminders work --history').waitFor();
  });

  test('says that a job does not exist', async () => {
    await createDeadJobs('few', 1, new Reject('no'));
    const [id] = await jobsOf('few', 'dead');
    const page = await open(`queues/few/work/${id}99`);
    await page.getByRole('alert').getByText('has no job').waitFor();
  });

  test('runs a schedule now, and links from the overview to its whole error', async () => {
    const schedule = await client.schedule('payouts', { everyMs: 365 * 86_400_000 }, () => {
      throw new Error('upload failed', { cause: new RangeError('file too large') });
    });
    onTestFinished(() => schedule.stop());
    const page = await open('schedules');
    await page.getByRole('button', { name: 'Run now' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Run now' }).click();
    await page.getByRole('row', { name: 'payouts' }).getByText('failing').waitFor();
    await page.getByRole('row', { name: 'payouts' }).getByText('still due').waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
    await page.getByRole('link', { name: 'View schedules' }).click();
    await page.getByText('Caused by: RangeError: file too large').waitFor();
    await expectUsable(page);
  });

  test('finds, pauses and deletes a stored schedule', async () => {
    await client.admin.createTopic({ name: 'digests' });
    const record = { topic: 'digests', value: 'digest' };
    for (const name of ['ada', 'bob']) await client.admin.storeSchedule(name, { cron: '@yearly', maxRuns: 3 }, record);
    const page = await open('schedules');
    const row = page.getByRole('row', { name: /^ada/ });
    await page.getByRole('row', { name: /^bob/ }).getByText('0 of 3').waitFor();
    await page.getByLabel('Names that begin with').fill('ad');
    await page.getByRole('row', { name: /^bob/ }).waitFor({ state: 'detached' });
    await row.getByRole('button', { name: 'Pause' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Pause' }).click();
    await row.getByRole('button', { name: 'Resume' }).waitFor();
    await expectUsable(page);
    await row.getByRole('button', { name: 'Delete' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    await page.getByText('Nothing matches the filter.').waitFor();
  });

  test('commits one transaction of an outbox and rolls back another', async () => {
    await client.admin.createTopic({ name: 'sales' });
    const outbox = client.outbox('checkout', { check: () => 'rollback', checkAfterMs: 3_600_000 });
    for (const ref of ['order-1', 'order-2']) await outbox.prepare([{ topic: 'sales', value: ref }], { ref });
    const page = await open('outboxes');
    for (const [ref, name] of Object.entries({ 'order-1': 'Roll back', 'order-2': 'Commit' })) {
      await page.getByRole('row', { name: ref }).getByRole('button', { name }).click();
      await page.getByRole('dialog').getByText(`the 1 record of ${ref}`).waitFor();
      await page.getByRole('dialog').getByRole('button', { name }).click();
      await page.getByRole('row', { name: ref }).waitFor({ state: 'detached' });
    }
    await page.getByText('No transaction is waiting for a verdict.').waitFor();
    const { records } = await client.topic('sales', utf8).read({ waitMs: 30_000 });
    expect(records.map(({ value }) => value)).toEqual(['order-2']);
  });
});
