/**
 * The console in a real browser, against real nodes. One cluster serves all tests. `npm run build` comes first, since
 * nodes serve what it made. Skipped without a Chromium, as browser.test.ts. UPDATE_DOCS=1 writes the pictures of
 * docs/console.md.
 */
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Client, createClient, nodePlatform, Reject, utf8 } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { eventually } from '../support/eventually.ts';
import { findChromium, launchChromium } from './support/chromium.ts';
import { expectUsable, MARKUP, openConsole, type PageOptions, STEP_MS, type WatchedPage } from './support/console.ts';
import { LiveCluster } from './support/live-cluster.ts';

const executablePath = findChromium();
if (executablePath === undefined) process.stderr.write('test/e2e/console.long.test.ts skipped: there is no Chromium\n');

/** Whether the run writes the manual's pictures, whose charts need some traffic first. */
const forDocs = process.env.UPDATE_DOCS === '1';
const REJECTION = forDocs ? 'no such address' : `no such address ${MARKUP}`;

describe.skipIf(executablePath === undefined)('the console', () => {
  const closers: (() => Promise<unknown>)[] = [];
  let browser: Browser;
  let cluster: LiveCluster;
  let client: Client;

  beforeAll(async () => {
    [cluster, browser] = await Promise.all([
      LiveCluster.start({
        nodes: ['n1', 'n2', 'n3'],
        storage: 'memory',
        config: { machine: 'laptop', auth: { anonymous: 'yes' } },
      }),
      launchChromium(executablePath!),
    ]);
    closers.push(
      () => cluster.stop(),
      () => browser.close(),
    );
    // The pictures in the manual must not show the name of this machine.
    client = createClient({ ...nodePlatform, processName: 'app-1:4021' }, cluster.urls);
    closers.push(() => client.close());
    if (forDocs) await work(client);
    await fill(client);
  }, 400_000);

  afterAll(async () => {
    for (const close of closers.splice(0).reverse()) await close();
  }, STEP_MS);

  async function open(path: string, options?: PageOptions): Promise<WatchedPage & AsyncDisposable> {
    const watched = await openConsole(browser, `${cluster.httpUrl('n1')}/console/#/${path}`, options);
    return { ...watched, [Symbol.asyncDispose]: () => watched.page.context().close() };
  }

  /** Waits for `ready`, and looks at the screen in both colour schemes and on a phone. */
  async function look({ page }: WatchedPage, path: string, ready: string, name?: string): Promise<void> {
    await page.setViewportSize({ width: 1100, height: 540 });
    await page.emulateMedia({ colorScheme: 'light' });
    await page.evaluate(`location.hash = ${JSON.stringify(`/${path}`)}`);
    await page.locator('main').getByText(ready, { exact: true }).first().waitFor();
    await page.getByRole('cell', { name: '…', exact: true }).first().waitFor({ state: 'detached' });
    await expectUsable(page);
    // The picture appears in docs/console.md.
    if (name !== undefined && forDocs) {
      await page.screenshot({ path: `docs/pictures/console-${name}.png` });
    }
    await page.setViewportSize({ width: 360, height: 740 });
    await page.emulateMedia({ colorScheme: 'dark' });
    await expectUsable(page);
    // No untrusted text has become an element.
    expect(await page.locator('img, b, script:not([src="app.js"])').count()).toBe(0);
  }

  test('shows each screen in both colour schemes and on a phone, with markup as text', async () => {
    await using overview = await open('');
    await overview.page.goto(cluster.httpUrl('n1'));
    expect(overview.page.url()).toBe(`${cluster.httpUrl('n1')}/console/`);
    const refund = await createRefund(client);
    const screens: readonly (readonly [path: string, ready: string, picture?: string])[] = [
      ['', 'orders', 'overview'],
      ['topics', 'orders', 'topics'],
      ['topics/orders/records', 'Record 199'],
      ['topics/orders/records?filter=K-7', 'Record 190'],
      ['topics/orders/partitions', 'n1, n2, n3'],
      ['topics/orders/groups', 'billing'],
      ['topics/chats/streams', MARKUP],
      ['topics/orders/settings', 'Delete topic'],
      ['groups', 'billing'],
      ['groups/billing', 'Delete group', 'group'],
      ['queues', 'send'],
      ['queues/mail/send', 'Retry all', 'queue'],
      [`queues/refunds/pay/${refund}`, 'Answer', 'job'],
      ['queues/mail/send?key=ann', 'dead'],
      ['topics/mail/later', 'Cancel delivery'],
      ['schedules', 'report'],
      ['outboxes', 'Roll back'],
      ['nodes', 'Drain', 'nodes'],
      ['access', 'shop', 'access'],
      ['nowhere', 'Page not found'],
    ];
    for (const [path, ready, name] of screens) await look(overview, path, ready, name);
    await overview.expectSafe();
  });

  test('filters records, shows new ones as they come, and pauses', async () => {
    await using records = await open('topics/orders/records?from=earliest');
    const { page } = records;
    await page.getByText('Read 200 records, 200 matching.').waitFor();
    await page.getByLabel('Filter').fill('status = failed');
    await page.keyboard.press('Enter');
    await page.getByText('Read 200 records, 67 matching the JSON field status = “failed”.').waitFor();
    await client.topic('orders', utf8).append({ value: '{"status":"failed","late":true}', partition: 0 });
    await page.getByText('Read 201 records, 68 matching').waitFor();
    await page.getByRole('button', { name: 'Live' }).click();
    await page.getByRole('button', { name: 'Paused' }).waitFor();
    await page.getByLabel('Filter').fill('total > 50');
    await page.keyboard.press('Enter');
    await page.getByText('Read 201 records, 0 matching').waitFor();
    // The back button and links change the address alone.
    await page.evaluate(`location.hash = '/topics/orders/records?from=earliest&filter=K-7'`);
    await page.getByText('20 matching the text “K-7”').waitFor();
    expect(await page.getByLabel('Filter').inputValue()).toBe('K-7');
    await records.expectSafe();
  });

  test('a link to a record shows it, however many came after it', async () => {
    await client.admin.createTopic({ name: 'long' });
    const producer = client.topic('long', utf8).producer();
    for (let at = 0; at < 6_000; at++) void producer.send({ value: `${at}` });
    await producer.close();
    await using records = await open('topics/long/records?from=17');
    const { page } = records;
    await page.getByText('Record 17', { exact: true }).waitFor();
    await page.getByText('Read 5,000 records, 5,000 matching. The buffer is full').waitFor();
    await page.getByRole('button', { name: 'Paused' }).click();
    await page.getByText('Read 5,983 records, 5,983 matching. The last 5,000 are kept.').waitFor();
    await page.getByText('Record 17', { exact: true }).waitFor();
  });

  test('drops a dead job, and has workers try the others again', async () => {
    await using queue = await open('queues/mail/send');
    const { page } = queue;
    const rows = page.getByRole('region', { name: 'Jobs: dead' }).locator('tbody tr');
    await rows.nth(2).waitFor();
    expect(await rows.first().textContent()).toContain(REJECTION.slice(0, 60));
    await rows.first().getByRole('button', { name: 'Drop' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Drop' }).click();
    await rows.nth(2).waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Retry all' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Retry all' }).click();
    await page.getByText('There are no dead jobs.').waitFor();
    await page.getByRole('link', { name: 'Waiting' }).click();
    await page.getByRole('region', { name: 'Jobs: waiting' }).locator('tbody tr').nth(1).waitFor();
    await queue.expectSafe();
  });

  test('drops the dead jobs that have a reason, and says which these are', async () => {
    await client.admin.createTopic({ name: 'calls' });
    await client.admin.ensureQueue({ topic: 'calls', name: 'ring' });
    const calls = client.topic('calls', utf8);
    await calls.appendBatch(['timeout', 'timeout of the disk', 'busy'].map((value) => ({ value })));
    const worker = calls.queue('ring').work(({ value }) => {
      throw new Reject(value);
    });
    await using queue = await open('queues/calls/ring?state=dead');
    const { page } = queue;
    const rows = page.getByRole('region', { name: 'Jobs: dead' }).locator('tbody tr');
    await rows.nth(2).waitFor();
    await worker.drain();
    await page.getByRole('button', { name: /^timeout 1 job/ }).click();
    await rows.nth(1).waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Drop all' }).click();
    await page.getByRole('dialog').getByText('1 dead job whose error is “timeout”').waitFor();
    await page.getByRole('dialog').getByRole('button', { name: 'Drop all' }).click();
    await page.getByText('Nothing matches the filter.').waitFor();
    await page.getByRole('button', { name: 'All errors' }).click();
    await rows.getByText('busy').waitFor();
    expect(await rows.count()).toBe(2);
  });

  test('transfers the leadership of a partition', async () => {
    await client.admin.createTopic({ name: 'led' });
    await using partitions = await open('topics/led/partitions');
    const { page } = partitions;
    await page.getByRole('button', { name: 'Transfer leadership' }).click();
    const dialog = page.getByRole('dialog');
    const [node] = await dialog.getByRole('combobox').selectOption({ index: 1 });
    await dialog.getByRole('button', { name: 'Transfer leadership' }).click();
    await page.getByText(`Transferred the leadership of partition 0 to ${node}.`).waitFor();
  });

  test('a question stays about its row while the list changes', async () => {
    await client.admin.createTopic({ name: 'moving', streams: true });
    const streamOf = (name: string) => client.topic('moving', utf8).stream(name);
    for (const name of ['older', 'newer']) await streamOf(name).append('x');
    await using streams = await open('topics/moving/streams');
    const { page } = streams;
    const first = page.getByRole('region', { name: 'Streams' }).locator('tbody tr').first();
    await first.getByText('newer').waitFor();
    await first.getByRole('button', { name: 'Delete' }).click();
    await streamOf('older').append('y');
    await first.getByText('older').waitFor();
    await page.getByRole('dialog').getByText('This deletes the stream newer and its 1 record.').waitFor();
    await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    const left: string[] = [];
    for await (const { stream } of client.admin.listStreams('moving')) left.push(stream);
    expect(left).toEqual(['older']);
  });

  test('can be used with the keyboard alone', async () => {
    await using start = await open('');
    const { page } = start;
    const focus = async (name: string): Promise<void> => {
      // A screen that is still loading would use up the presses.
      await page.getByText(name, { exact: true }).first().waitFor();
      for (let presses = 0; presses < 60; presses++) {
        const text = await page.evaluate('document.activeElement.innerText');
        if (String(text).startsWith(name)) return;
        await page.keyboard.press('Tab');
      }
      throw new Error(`the focus never reaches "${name}"`);
    };
    await page.getByRole('heading', { name: 'Overview' }).waitFor();
    await page.keyboard.press('?');
    await page.getByRole('dialog').getByText('jump to a screen').waitFor();
    await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await page.keyboard.press('/');
    await page.getByRole('dialog').getByText('orders').waitFor();
    await page.keyboard.type('orders');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: /^Record \d+/ }).waitFor();
    const chosen = async (): Promise<number> =>
      Number((await page.getByRole('heading', { name: /^Record \d+/ }).textContent())!.replace('Record ', ''));
    const newest = await chosen();
    await page.keyboard.press('j');
    await page.getByText(`Record ${newest - 1}`, { exact: true }).waitFor();
    await page.keyboard.press('k');
    await page.getByText(`Record ${newest}`, { exact: true }).waitFor();
    await page.keyboard.press(' ');
    await page.getByRole('button', { name: 'Paused' }).waitFor();
    await page.keyboard.press('g');
    // The input gets the focus one frame after it appears.
    await page.getByRole('textbox', { name: 'Offset or time' }).and(page.locator(':focus')).waitFor();
    await page.keyboard.type('17');
    await page.keyboard.press('Enter');
    await page.getByText(`Read ${newest - 16} records`).waitFor();
    await page.keyboard.press('Escape');
    await focus('Topics');
    await page.keyboard.press('Enter');
    await focus('Create topic');
    await page.keyboard.press('Enter');
    await page.getByLabel('Name').waitFor();
    await page.keyboard.type('by-keys');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'by-keys' }).waitFor();
    await focus('Settings');
    await page.keyboard.press('Enter');
    await focus('Delete topic');
    await page.keyboard.press('Enter');
    await page.getByLabel('to confirm').waitFor();
    await page.keyboard.type('by-keys');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Topics' }).waitFor();
    const names: string[] = [];
    for await (const { name } of client.admin.listTopics()) names.push(name);
    expect(names).not.toContain('by-keys');
    await start.expectSafe();
  });

  test('asks for a token where one is needed, and keeps only a session', async () => {
    const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', auth: { anonymous: 'no' } });
    try {
      await broker.ready();
      const { admin } = broker.client();
      await admin.createTopic({ name: 'orders' });
      await admin.setUser({ name: 'root', admin: true });
      await admin.setUser({ name: 'shop', read: ['orders'] });
      const { id, token } = await admin.createToken('shop');
      const url = new URL('/console/', broker.url!.replace('ws', 'http')).href;
      const watched = await openConsole(browser, url);
      const { page } = watched;
      await page.getByText('This cluster requires a token.').waitFor();
      await expectUsable(page);
      await page.getByLabel('Token').fill(`${token.slice(0, -4)}AAAA`);
      await page.keyboard.press('Enter');
      await page.getByText('The token is not valid').waitFor();
      await page.getByLabel('Token').fill(token);
      await page.keyboard.press('Enter');
      await page.getByText('Problems, charts and rates require the “monitor” permission.').waitFor();
      const kept = (await page.evaluate('JSON.stringify(sessionStorage)')) as string;
      expect([kept.includes('ld_'), kept.includes(token)]).toEqual([true, false]);
      // A user with one permission sees what it covers, and no other buttons.
      await page.getByRole('link', { name: 'Topics' }).click();
      await page.getByRole('link', { name: 'orders' }).click();
      await page.getByText('No records to show.').waitFor();
      expect(await page.getByRole('button', { name: 'Append record' }).count()).toBe(0);
      // A button appears with its permission, and disappears when that is revoked.
      await admin.setUser({ name: 'shop', read: ['orders'], append: ['orders'] });
      await page.getByRole('button', { name: 'Append record' }).waitFor();
      await admin.setUser({ name: 'shop', read: ['orders'] });
      await page.getByRole('button', { name: 'Append record' }).waitFor({ state: 'detached' });
      await page.reload();
      await page.getByText('No records to show.').waitFor();
      await admin.deleteToken('shop', id);
      await page.getByText('The token is not valid').waitFor();
      await watched.expectSafe();
      await page.context().close();

      // This link has the form that `logdrive console` opens.
      const link = await admin.createSession({ expiresInMs: 60_000 });
      const linked = await openConsole(browser, `${url}#token=${link.token}`);
      await linked.page.getByRole('heading', { name: 'Overview' }).waitFor();
      expect(linked.page.url()).toBe(url);
      await linked.page.reload();
      await linked.page.getByRole('button', { name: 'Log out' }).click();
      await linked.page.getByText('You have logged out.').waitFor();
      await linked.expectSafe();
      await linked.page.context().close();

      // A session that could not be ended is not called ended.
      const { token: last } = await admin.createSession({ expiresInMs: 60_000 });
      const cutOff = await openConsole(browser, `${url}#token=${last}`);
      await cutOff.page.getByRole('heading', { name: 'Overview' }).waitFor();
      await broker.stop();
      await cutOff.page.getByRole('button', { name: 'Log out' }).click();
      await cutOff.page.getByText('the cluster accepts it for up to 12 h').waitFor();
      await cutOff.page.context().close();
    } finally {
      await broker.stop();
    }
  });

  test('shows users with one right what it covers, and which right is missing, on a phone', async () => {
    const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', auth: { anonymous: 'no' } });
    try {
      await broker.ready();
      const { admin } = broker.client();
      await fill(broker.client());
      const { job } = await admin.getJob('mail', 'send', { key: 'ann' });
      const url = new URL('/console/', broker.url!.replace('ws', 'http')).href;
      for (const [user, { rights, screens }] of Object.entries(ONE_RIGHT)) {
        await admin.setUser({ name: user, ...rights });
        const { token } = await admin.createToken(user);
        const watched = await openConsole(browser, `${url}#token=${token}`, { width: 360, height: 740 });
        const { page } = watched;
        await page.getByRole('heading', { name: 'Overview' }).waitFor();
        for (const [path, text] of Object.entries(screens)) {
          await page.evaluate(`location.hash = ${JSON.stringify(`/${path.replace('JOB', job)}`)}`);
          await page.locator('main').getByText(text).first().waitFor();
          await page.getByText('Loading…').filter({ visible: true }).first().waitFor({ state: 'detached' });
          await expectUsable(page);
        }
        await watched.expectSafe();
        await page.context().close();
      }
    } finally {
      await broker.stop();
    }
  });

  test('says which node is down, and offers another one when its own is', async () => {
    await using overview = await open('');
    const { page } = overview;
    await page.getByText('All 3 nodes are up').waitFor();
    const { partitions } = await client.admin.createTopic({ name: 'single', partitions: 6, replicas: 1 });
    const lost = partitions.filter(({ replicas }) => replicas[0] === 'n3').map(({ partition }) => partition);
    await client.admin.createTopic({ name: 'double', partitions: 6, replicas: 2 });
    await cluster.stopNode('n3');
    await page.getByText('Node n3 is down.').waitFor();
    await expectUsable(page);
    await page.evaluate(`location.hash = '/topics'`);
    await page.getByRole('row', { name: /^single .* unknown unknown/ }).waitFor();
    // The newest records come from the other partitions.
    const alive = partitions.find(({ partition }) => !lost.includes(partition))!.partition;
    await client.topic('single', utf8).append({ value: 'x', partition: alive });
    await page.getByRole('link', { name: 'single' }).click();
    await page.getByText(new RegExp(`The list lacks records of partitions? ${lost.join(', ')}\\.`)).waitFor();
    await page.getByRole('button', { name: `${alive}/0` }).waitFor();
    await expectUsable(page);
    await page.evaluate(`location.hash = '/topics/double'`);
    await page.getByText(/There is no leader for partitions? \d/).waitFor();
    // A search names the partitions that it cannot read.
    await page.evaluate(`location.hash = '/topics/single/records?partition=all&from=earliest'`);
    await page.getByText('Searched 1 record,').waitFor();
    await page.getByText(new RegExp(`The list lacks records of partitions? ${lost.join(', ')}\\.`)).waitFor();
    await page.evaluate(`location.hash = '/'`);
    await overview.expectSafe();
    await cluster.stopNode('n1');
    await page.getByText('Node n1, which served this page, is down.').waitFor();
    expect(await page.getByRole('link', { name: 'n2' }).getAttribute('href')).toBe(
      `${cluster.httpUrl('n2')}/console/#/`,
    );
    await expectUsable(page);
  });
});

/** Users, and what each sees on some screens. JOB stands for the id of a dead job. */
const ONE_RIGHT = {
  reader: {
    rights: { read: ['orders'] },
    screens: {
      'topics/orders': 'Record 199',
      'topics/orders/settings': 'requires the “manage” permission',
      'topics/orders/groups': 'you see only your own groups',
      topics: 'kB',
      'groups/billing': 'needs the permission `names`',
      queues: 'This list requires the “monitor” permission',
      'queues/mail/send': 'There is no topic "mail".',
    },
  },
  writer: { rights: { append: ['orders'] }, screens: { 'topics/orders': 'needs the permission `read`' } },
  worker: {
    rights: { work: ['mail'] },
    screens: { 'queues/mail/send': 'Retry all', 'queues/mail/send/JOB': '"to": "ann"' },
  },
  owner: { rights: { manage: ['mail'] }, screens: { 'queues/mail/send': 'Delete queue' } },
  member: {
    rights: { names: ['billing', 'report'] },
    screens: { 'groups/billing': 'The group has no positions in topics that you may see.', schedules: 'report' },
  },
  watcher: {
    rights: { monitor: true },
    screens: {
      '': 'Needs attention',
      'queues/mail/send/JOB': 'needs the permission `work`',
      'groups/billing': '180 records behind',
      'topics/orders/groups': 'The failures of consumers require the “read” permission',
      schedules: 'report',
      nodes: 'Memory',
    },
  },
  visitor: {
    rights: { read: ['chats/u1*'], append: ['chats/u1*'] },
    screens: { 'topics/chats': 'Close', 'topics/chats/records?stream=u1': 'Record 0', access: 'read chats/u1*' },
  },
};

/** Puts markup into every field that an untrusted client controls. */
async function fill(client: Client): Promise<void> {
  const { admin } = client;
  await admin.ensureTopic({ name: 'orders', partitions: 3 });
  await admin.createTopic({ name: 'chats', streams: true });
  const producer = client.topic('orders', utf8).producer();
  const statuses = ['paid', 'failed', 'sent'];
  for (let at = 0; at < 200; at++) {
    const isStrange = at % 10 === 0;
    const items = [{ sku: isStrange ? MARKUP : 'A-220', count: 2 }];
    const value = JSON.stringify({ order: 9_000 + at, status: statuses[at % 3], total: 41.9, items });
    const headers = { trace: '7f03a1', ...(isStrange && { [MARKUP]: MARKUP }) };
    void producer.send({ key: isStrange ? MARKUP : `c-${at}`, value, headers, partition: 0 });
  }
  await producer.close();
  for (const stream of ['u1', MARKUP]) await client.topic('chats', utf8).stream(stream).append(MARKUP);
  await admin.createTopic({ name: 'mail' });
  await admin.ensureQueue({ topic: 'mail', name: 'send' });
  const mail = client.topic('mail', utf8);
  await mail.appendBatch(['ann', 'bob', 'eve'].map((key) => ({ key, value: `{"to":"${key}"}` })));
  const worker = mail.queue('send').work(() => {
    throw new Reject(REJECTION);
  });
  await eventually(async () => (await client.topic('mail.dead').tail()).offset === 3, {
    what: 'the dead letters',
    timeoutMs: STEP_MS,
  });
  await worker.drain();
  await mail.appendLater({ key: MARKUP, value: MARKUP }, { afterMs: 3_600_000 });
  await client.schedule('report', { cron: '0 3 * * *' }, { topic: 'mail', value: MARKUP });
  const outbox = client.outbox('checkout', { check: () => 'rollback', checkAfterMs: 3_600_000 });
  await outbox.prepare([{ topic: 'mail', value: MARKUP }], { ref: MARKUP });
  const position = { topic: 'orders', partition: 0, next: 20, note: MARKUP };
  await admin.savePositions('billing', [position]);
  await admin.setUser({ name: 'root', admin: true });
  await admin.setUser({ name: 'shop', read: ['orders'] });
  // The audit log has what was refused.
  await admin.deleteToken('shop', MARKUP).catch(() => undefined);
}

/** Creates a job that has failed once, has run a step, and waits for an answer. Returns its id. */
async function createRefund(client: Client): Promise<string> {
  await client.admin.createTopic({ name: 'refunds' });
  await client.admin.ensureQueue({ topic: 'refunds', name: 'pay', steps: true, backoffMs: [100] });
  const refunds = client.topic('refunds', utf8);
  await refunds.append({ key: 'order-9041', value: '{"order":9041,"amount":129.5}' });
  const failure = new TypeError('fetch failed', { cause: 'connect ECONNREFUSED 127.0.0.1:8443' });
  // The picture in the manual must not show the paths of this machine.
  failure.stack = 'TypeError: fetch failed\n    at async askManager (file:///app/refunds.js:31:3)';
  const worker = refunds.queue('pay').work(
    async (job) => {
      await job.step('reserve', () => (forDocs ? { reservation: 'R-77' } : MARKUP));
      if (job.deliveries === 1) throw failure;
      await job.waitFor('approval', { timeoutMs: 3 * 86_400_000 });
    },
    { onFailed: () => undefined },
  );
  const load = () => client.admin.getJob('refunds', 'pay', { key: 'order-9041' });
  await eventually(async () => (await load()).waitsFor?.kind === 'answer', {
    what: 'the wait for approval',
    timeoutMs: STEP_MS,
  });
  await worker.drain();
  return (await load()).job;
}

/** Produces three minutes of a shop's traffic. */
async function work(client: Client): Promise<void> {
  await client.admin.createTopic({ name: 'orders', partitions: 3 });
  const producer = client.topic('orders', utf8).producer();
  const endMs = performance.now() + 180_000;
  for (let turn = 0; performance.now() < endMs; turn++) {
    const count = Math.round(20 + 8 * Math.sin(turn / 90) + 4 * Math.sin(turn / 17));
    for (let at = 0; at < count; at++) void producer.send({ key: `c-${at}`, value: 'x'.repeat(900), partition: 1 });
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  await producer.close();
  await client.admin.savePositions('billing', [{ topic: 'orders', partition: 1, next: 0 }]);
}
