/** Every screen with long names, at three widths. TEST_SCREENSHOTS names a folder that receives their pictures. */
import type { Page } from 'playwright-core';
import { expect, onTestFinished, test } from 'vitest';
import { type Client, createClient, nodePlatform, Reject, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { TestSigner } from '../support/test-signer.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { openConsole, STEP_MS } from './support/console.ts';
import { LiveCluster } from './support/live-cluster.ts';

const executablePath = findChromium();
const WIDTHS = [390, 1_024, 1_280];
const HOUR_MS = 3_600_000;

const long = (name: string): string => `${name}_of_the_european_billing_department_before_the_migration`;
const [ORDERS, CHATS, MAILS, QUEUE] = [long('orders'), long('chats'), long('mails'), long('send')];
const [GROUP, USER] = [long('billing'), long('administrator')];
const ERROR = `POST https://example.com/${long('hooks')}/${long('retry')} failed`;

/** Lists what is wider than its place: the page, a table, a dialog, or text that leaves its card. */
function cutOffIn(page: Page): Promise<readonly string[]> {
  return page.evaluate(`
    [...document.querySelectorAll('html, dialog, .card, .scroll, .heading')]
      .filter((element) => element.scrollWidth > element.clientWidth + 1)
      .map((element) => (element.ariaLabel ?? element.textContent.slice(0, 30)) + ' +' + (element.scrollWidth - element.clientWidth))
  `);
}

test.skipIf(executablePath === undefined)('no screen cuts off a long name or a button', async () => {
  const nodes = ['broker-europe-west-1a', 'broker-europe-west-1b', 'broker-europe-west-1c'];
  const cluster = await LiveCluster.start({ nodes, storage: 'memory', config: { machine: long('host') } });
  onTestFinished(() => cluster.stop());
  const { admin } = cluster.node(nodes[0]!).client();
  await admin.setUser({ name: USER, admin: true });
  const { token } = await admin.createToken(USER);
  await using client = createClient({ ...nodePlatform, processName: long('app') }, cluster.urls, { auth: { token } });
  const job = await fill(client);
  await using browser = await launchChromium(executablePath!);
  const { page, expectSafe } = await openConsole(browser, `${cluster.httpUrl(nodes[0]!)}/console/#token=${token}`);
  await page.getByRole('heading', { name: 'Overview' }).waitFor();

  const queue = `queues/${MAILS}/${QUEUE}`;
  const screens: readonly (readonly [name: string, path: string, ready: string, button?: string])[] = [
    ['overview', '', 'Needs attention'],
    ['topics', 'topics', 'kB'],
    ['records', `topics/${ORDERS}`, 'Save value'],
    ['partitions', `topics/${ORDERS}/partitions`, 'Transfer leadership'],
    ['topic-groups', `topics/${ORDERS}/groups`, 'Skip one record'],
    ['streams', `topics/${CHATS}/streams`, long('room')],
    ['topic-queues', `topics/${MAILS}/queues`, QUEUE],
    ['later', `topics/${MAILS}/later`, 'Cancel delivery'],
    ['settings', `topics/${ORDERS}/settings`, 'Delete topic'],
    ['groups', 'groups', 'failing'],
    ['group', `groups/${GROUP}`, 'Delete group'],
    ['queues', 'queues', QUEUE],
    ['dead', `${queue}?state=dead`, 'Retry all'],
    ['postponed', `${queue}?state=postponed`, 'Run now'],
    ['finished', `${queue}?state=finished`, long('done')],
    ['found', `${queue}?key=${long('key')}`, 'Found 3 jobs'],
    ['job', `${queue}/${job}`, 'Timeline'],
    ['schedules', 'schedules', 'Pause'],
    ['outboxes', 'outboxes', 'Roll back'],
    ['nodes', 'nodes', 'Drain'],
    ['users', 'access', 'Delete token'],
    ['issuers', 'access/issuers', long('staff')],
    ['audit', 'access/audit', 'Found'],
    ['deletion', `topics/${ORDERS}/settings`, 'to confirm', 'Delete topic'],
    ['skip', `topics/${ORDERS}/groups`, 'Stop all consumers', 'Skip one record'],
    ['balance', 'nodes', 'would move', 'Balance'],
    ['jump', 'topics', 'screen', 'Jump to'],
  ];
  const cutOff: string[] = [];
  for (const [name, path, ready, button] of screens) {
    await page.evaluate(`location.hash = ${JSON.stringify(`/${path}`)}`);
    if (button !== undefined) await page.getByRole('button', { name: button }).click();
    await page.locator('main, dialog').getByText(ready).filter({ visible: true }).first().waitFor();
    await page.getByText('Loading…').filter({ visible: true }).first().waitFor({ state: 'detached' });
    for (const width of WIDTHS) {
      await page.setViewportSize({ width, height: 700 });
      cutOff.push(...(await cutOffIn(page)).map((what) => `${name} at ${width}: ${what}`));
      const folder = process.env.TEST_SCREENSHOTS;
      if (folder !== undefined) await page.screenshot({ path: `${folder}/${name}-${width}.png`, fullPage: !button });
    }
    await page.keyboard.press('Escape');
  }
  expect(cutOff).toEqual([]);
  await expectSafe();
});

/** Gives every screen a row with long names. @returns the id of a dead job. */
async function fill(client: Client): Promise<string> {
  const { admin } = client;
  await admin.ensureTopic({ name: ORDERS, partitions: 2, retention: { maxAgeMs: 60 * HOUR_MS, maxBytes: 2 ** 30 } });
  const orders = client.topic(ORDERS, utf8);
  const record = { key: long('key'), value: `{"id":"${long('value')}"}`, headers: { [long('header')]: long('text') } };
  await orders.appendBatch(Array.from({ length: 12 }, () => record));
  const consumer = orders.subscribe({ group: GROUP, from: 'earliest' });
  consumer.run(() => Promise.reject(new Error(ERROR)), { reportMessages: true }).catch(() => undefined);
  await admin.ensureTopic({ name: CHATS, streams: true });
  await client.topic(CHATS, utf8).stream(long('room')).append('hello');

  await admin.ensureTopic({ name: MAILS, streams: true });
  await admin.ensureQueue({ topic: MAILS, name: QUEUE, history: true });
  const mails = client.topic(MAILS, utf8);
  const enqueue = (name: string, options = {}) =>
    mails.enqueue({ name: long(name), key: long('key'), value: name, ...options });
  const [dead, done] = [await enqueue('dead'), await enqueue('done'), await enqueue('late', { afterMs: HOUR_MS })];
  const handle = ({ value }: { value: string }) => (value === 'dead' ? Promise.reject(new Reject(ERROR)) : undefined);
  const worker = mails.queue(QUEUE).work(handle, { onFailed: () => undefined });
  const stateOf = async (id: string) => (await admin.getJob(MAILS, QUEUE, id)).state;
  const hasWorked = async () => `${await stateOf(dead.id)} ${await stateOf(done.id)}` === 'dead completed';
  await eventually(hasWorked, { what: 'the jobs', timeoutMs: STEP_MS });
  await worker.drain();
  await mails.appendLater(record, { afterMs: HOUR_MS });

  const timing = { cron: '0 4 * * 1-5', timeZone: 'America/Argentina/Buenos_Aires' };
  await admin.storeSchedule(long('nightly'), timing, { topic: ORDERS, value: 'x' });
  await client.schedule(long('payouts'), timing, () => Promise.reject(new Error(ERROR)));
  await client.runSchedule(long('payouts'));
  const outbox = client.outbox(long('checkout'), { check: () => 'rollback', checkAfterMs: HOUR_MS });
  await outbox.prepare([{ topic: ORDERS, value: 'x' }], { ref: long('order') });
  await admin.setUser({ name: long('shop'), read: [ORDERS], work: [MAILS], names: [GROUP] });
  const keys = [new TestSigner().publicKey];
  await admin.setIssuer({ name: long('staff'), iss: `https://${long('login')}`, keys, grants: [{ read: [ORDERS] }] });
  return dead.id;
}
