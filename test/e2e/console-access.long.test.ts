/**
 * Nodes, logins, users and the audit log in the console, on three hosts with TLS. Needs `npm run build`, a Chromium
 * and certutil. The tests share one cluster, and each leaves all nodes running.
 */

import { spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import dns from 'node:dns';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Client, connect, json, type Rights } from '../../src/client/index.ts';
import { type SigningKey, tokenMinter } from '../../src/client/tokens/index.ts';
import { type Broker, createBroker } from '../../src/index.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { type TestCertificates, testCertificates } from '../support/certificates.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { findChromium, installAuthority, launchChromium } from './support/chromium.ts';
import { expectUsable, openConsole, STEP_MS, type WatchedPage } from './support/console.ts';
import { LiveCluster } from './support/live-cluster.ts';
import { Relay } from './support/relay.ts';

const executablePath = findChromium();
const HOSTS = { n1: '127.0.0.1', n2: '127.0.0.2', n3: '127.0.0.3' };
const NAMES = { n1: 'n1.test', n2: 'n2.test', n3: 'n3.test' };
const ADDRESSES = new Map(Object.entries(HOSTS).map(([id, host]) => [`${id}.test`, host]));
const RESOLVER = `--host-resolver-rules=${[...ADDRESSES].map(([name, host]) => `MAP ${name} ${host}`).join()}`;
const hasCertutil = spawnSync('certutil', ['-H']).error === undefined;
const ROOT = 'administrator-of-the-payments-platform-in-europe-west';

describe.skipIf(executablePath === undefined || !hasCertutil)('the console', { timeout: 4 * STEP_MS }, () => {
  let certificates: TestCertificates;
  let cluster: LiveCluster;
  let browser: Browser;
  let client: Client;
  let rootToken: string;

  beforeAll(async () => {
    const lookup = dns.lookup as (name: string, ...rest: unknown[]) => void;
    vi.spyOn(dns, 'lookup').mockImplementation((name, ...rest) => lookup(ADDRESSES.get(name) ?? name, ...rest));
    certificates = await testCertificates({});
    for (const [id, host] of Object.entries(HOSTS)) await certificates.addNode(id, [host, `${id}.test`]);
    const nodes = Object.keys(HOSTS);
    cluster = await LiveCluster.start({ nodes, storage: 'disk', hosts: HOSTS, names: NAMES, certificates });
    const { admin } = cluster.node('n1').client();
    await admin.setUser({ name: ROOT, admin: true });
    rootToken = (await admin.createToken(ROOT)).token;
    client = await connect(cluster.urls, { ca: certificates.ca, auth: { token: rootToken } });
    await client.admin.createTopic({ name: 'orders', partitions: 3 });
    const home = dirname(certificates.caFile);
    installAuthority(home, certificates.caFile);
    browser = await launchChromium(executablePath!, [RESOLVER], home);
  }, 2 * STEP_MS);

  afterEach(async () => {
    for (const context of browser.contexts()) await context.close();
    for (const id of cluster.ids) if (!cluster.running.includes(id)) await cluster.startNode(id);
    await cluster.ready();
  }, 2 * STEP_MS);

  afterAll(async () => {
    await browser?.close();
    await client?.close();
    await cluster?.stop();
    await certificates?.[Symbol.asyncDispose]();
  }, STEP_MS);

  async function open(token: string, path = '', origin = cluster.httpUrl('n1')): Promise<WatchedPage> {
    const watched = await openConsole(browser, `${origin}/console/#token=${token}`, { width: 1024 });
    await watched.page.getByRole('heading', { name: 'Overview' }).waitFor();
    await go(watched.page, path);
    return watched;
  }

  async function tokenOf(name: string, rights: Rights): Promise<string> {
    await client.admin.setUser({ name, ...rights });
    return (await client.admin.createToken(name)).token;
  }

  test('outlives its node with the same session, and shows nothing as healthy without any node', async () => {
    const { page, expectSafe } = await open(rootToken);
    await page.getByText('All 3 nodes are up').waitFor();
    await cluster.stopNode('n1');
    await page.getByText(/Node n1, which served this page, is down\. The page continues through n[23]/).waitFor();
    await page.getByText('2 of 3 nodes are up').waitFor();
    // A trial click fails if another element covers the link.
    await page.getByRole('link', { name: 'n3' }).click({ trial: true });
    await expectUsableAtAllWidths(page);
    await go(page, 'access');
    await page.getByRole('row', { name: ROOT }).waitFor();

    await go(page, '');
    await page.getByText('2 of 3 nodes are up').waitFor();
    await Promise.all(['n2', 'n3'].map((id) => cluster.stopNode(id)));
    await page.getByText('This page cannot reach n1, n2, n3').waitFor();
    expect(await page.locator('main').textContent()).not.toMatch(/nodes are up|● up|http\.origins/);
    await go(page, 'nodes');
    await page.getByRole('heading', { name: 'n2 unknown' }).waitFor();
    await expectUsableAtAllWidths(page);

    await Promise.all(cluster.ids.map((id) => cluster.startNode(id)));
    await page.getByRole('heading', { name: 'n1 member' }).waitFor();
    await expectSafe();
  });

  test('opens the login link of each host, but only in a browser that has the authority of the cluster', async () => {
    await using stranger = await launchChromium(executablePath!, [RESOLVER]);
    const tokenFile = join(dirname(certificates.caFile), 'token');
    await writeFile(tokenFile, rootToken, { mode: 0o600 });
    for (const id of cluster.ids) {
      const words = ['console', '--print', '-s', cluster.httpUrl(id), '--ca', certificates.caFile];
      const link = `${(await logdriveOk([...words, '--token-file', tokenFile])).stdout}`.trim();
      expect(link).toMatch(`${cluster.httpUrl(id)}/console/#token=`);
      await expect(openConsole(stranger, link)).rejects.toThrow('ERR_CERT_AUTHORITY_INVALID');
      const { page, expectSafe } = await openConsole(browser, link);
      await page.getByTitle(ROOT).waitFor();
      await page.getByText('All 3 nodes are up').waitFor();
      await expectSafe();
    }
  });

  test('sends no session to a loopback address, although a forwarded port is the one that its node announces', async () => {
    const [forwarded, foreign, ...ports] = await freePorts(6);
    // The nodes announce other ports than they listen on, so that this machine can also be the operator's.
    const start = (nodeId: string, announced: number, listen: string, peerPort: number): Promise<Broker> =>
      createBroker({
        nodeId,
        storage: 'memory',
        listen,
        advertise: `127.0.0.1:${announced}`,
        peerListen: `127.0.0.1:${peerPort}`,
        peers: { n1: `127.0.0.1:${ports[2]}`, n2: `127.0.0.1:${ports[3]}` },
        bootstrap: true,
        log: { level: 'silent' },
      });
    const nodes = await Promise.all([
      start('n1', forwarded!, `127.0.0.1:${ports[0]}`, ports[2]!),
      start('n2', foreign!, `127.0.0.1:${ports[1]}`, ports[3]!),
    ]);
    onTestFinished(async () => void (await Promise.all(nodes.map((node) => node.stop()))));
    await Promise.all(nodes.map((node) => node.ready()));
    const { admin } = nodes[0].client();
    await admin.setUser({ name: 'ann', admin: true });
    const { token } = await admin.createToken('ann');
    const tunnel = await Relay.open(ports[0]!, undefined, forwarded);
    // This relay stands for another program on the operator's machine, and counts what reaches it.
    const other = await Relay.open(ports[1]!, undefined, foreign);
    onTestFinished(() => other.close());

    const { page } = await open(token, 'nodes', `http://127.0.0.1:${forwarded}`);
    await page.getByText(`127.0.0.1:${foreign}`).waitFor();
    await tunnel.close();
    const refusal = page.getByText('so your session is not sent there');
    await eventually(async () => other.taken > 0 || (await refusal.isVisible()), { what: 'the lost node' });
    const reopened = await Relay.open(ports[0]!, undefined, forwarded);
    onTestFinished(() => reopened.close());
    await refusal.waitFor({ state: 'detached' });
    expect(other.taken).toBe(0);
  });

  test('outlives a node whose process is killed', async () => {
    await using processes = await TestCluster.create();
    const { page, expectSafe } = await openConsole(browser, `http://${processes.node('n1').address}/console/`);
    await page.getByText('All 3 nodes are up').waitFor();
    await processes.node('n1').kill();
    await page.getByText('Node n1, which served this page, is down.').waitFor();
    await page.getByText('2 of 3 nodes are up').waitFor();
    await expectSafe();
  });

  test('says what it cannot reach behind a forwarded port, and sends its token nowhere else', async () => {
    const relay = await Relay.open(Number(new URL(cluster.httpUrl('n1')).port));
    onTestFinished(() => relay.close());
    const { page, expectSafe } = await open(rootToken, '', `https://127.0.0.1:${relay.port}`);
    expect((await page.reload())?.headers()['content-security-policy']).toContain("connect-src 'self';");
    await page.getByText('All 3 nodes are up').waitFor();
    await cluster.stopNode('n1');
    await page.getByText(`This page cannot reach 127.0.0.1:${relay.port}`).waitFor();
    await page.getByText('as with a proxy or a forwarded port').waitFor();
    await expectSafe();
  });

  test('explains that a login from a data directory ends with its node', async () => {
    const link = await cluster.node('n2').client().admin.createSession({ expiresInMs: 60_000 });
    const { page } = await open(link.token, '', cluster.httpUrl('n2'));
    await cluster.stopNode('n2');
    await page.getByText('so no other node accepts it').waitFor();
    await cluster.startNode('n2');
    await page.getByText('it has ended with a restart of that node').waitFor();
    await page.locator('input:focus').waitFor();
  });

  test('gives the verdict of can-stop before and after a drain, and says what a drained node leads', async () => {
    await client.admin.createTopic({ name: 'single', partitions: 6, replicas: 1 });
    onTestFinished(async () => {
      await client.admin.drainNode('n1', false);
      await client.admin.deleteTopic('single');
    });
    const { page } = await open(rootToken, 'nodes');
    const card = page.locator('section', { has: page.getByRole('heading', { name: 'n1' }) });
    const dialog = page.getByRole('dialog');
    await card.getByRole('button', { name: 'Can it stop?' }).click();
    await dialog.getByText('Yes: every replicated partition keeps').waitFor();
    await dialog.getByText('unavailable meanwhile: single').waitFor();
    await dialog.getByRole('button', { name: 'Close' }).click();

    await card.getByRole('button', { name: 'Drain' }).click();
    await dialog.getByText('Yes: every').waitFor();
    await cluster.stopNode('n3');
    await dialog.getByText(/No: \d+ partitions would lack an up-to-date majority without n1/).waitFor();
    await expectUsableAtAllWidths(page);
    await dialog.getByRole('button', { name: 'Drain' }).click();
    await dialog.waitFor({ state: 'detached' });
    await card.getByText(/No: \d+ partitions would lack/).waitFor();
    await card.getByText('It still leads 2 partitions').waitFor();
    await expectUsableAtAllWidths(page);
    await go(page, '');
    await page.getByText('Node n1 is drained: it still leads 2 partitions.').waitFor();

    await cluster.startNode('n3');
    const { nodes } = await eventually(() => client.admin.planBalance(), { what: 'a plan', timeoutMs: STEP_MS });
    expect(nodes.find(({ node }) => node === 'n1')?.before.leaders).toBe(2);
  });

  test('follows a change of permissions on the Nodes screen, and causes no denial without monitor', async () => {
    const { page } = await open(await tokenOf('limited', { read: ['orders'] }), 'nodes');
    await page.getByText('require the “monitor” permission').waitFor();
    await client.admin.setUser({ name: 'limited', admin: true });
    await page.getByRole('button', { name: 'Balance' }).waitFor();
    await page.getByRole('button', { name: 'Drain' }).first().waitFor();
    // A node stores its events in order, so the logout follows every denial of this page.
    await page.getByRole('button', { name: 'Log out' }).click();
    const audit = client.topic('.audit', json<{ user: string; action: string }>());
    const actions: string[] = [];
    for await (const { value } of audit.subscribe({ from: 'earliest' })) {
      if (value.user === 'limited' && actions.push(value.action) && value.action === 'endSession') break;
    }
    expect(actions).toEqual(['createSession', 'endSession']);
  });

  test('logs in with a link that is pasted into its tab, and keeps its session if the link is used up', async () => {
    const { page } = await open(await tokenOf('first', { monitor: true }), 'access');
    await page.getByText('You are first').waitFor();
    const { token } = await client.admin.createSession({ expiresInMs: 60_000 });
    const url = `${cluster.httpUrl('n1')}/console/`;
    await page.goto(`${url}#token=${token}`);
    await page.getByText(`You are ${ROOT}`).waitFor();
    expect(page.url()).toBe(`${url}#/access`);
    await page.goto(`${url}#token=${token}`);
    await page.getByText(`The login link was not accepted, so you are still ${ROOT}.`).waitFor();
    expect(page.url()).toBe(`${url}#/access`);
  });

  test("accepts an issuer's token, and returns to the login when a session expires", async () => {
    const { publicKey, privateKey } = generateKeyPairSync('ed25519');
    const keys = [publicKey.export({ format: 'jwk' })] as never;
    await client.admin.setIssuer({ name: 'staff', iss: 'staff', keys, grants: [{ monitor: true }] });
    const key = { ...privateKey.export({ format: 'jwk' }), iss: 'staff', aud: client.cluster.id } as SigningKey;
    const { page } = await open(tokenMinter(key)({ sub: 'ann', monitor: true, expiresIn: '1h' }), 'access');
    await page.getByText('You are staff:ann (issuer): monitor').waitFor();

    const { token } = await client.admin.createSession({ expiresInMs: 3_000 });
    await page.evaluate(`sessionStorage.setItem('logdrive-token', '${token}')`);
    await page.reload();
    await page.getByText('The token expired at').waitFor();
    expect(await page.evaluate('sessionStorage.length')).toBe(0);
  });

  test('creates a user, shows its token once, edits its permissions, and deletes it', async () => {
    const name = 'shop-backend-of-the-payments-platform-in-europe-west';
    const { page, expectSafe } = await open(rootToken, 'access');
    const dialog = page.getByRole('dialog');
    await page.getByRole('button', { name: 'Create user' }).click();
    await dialog.getByLabel('Name', { exact: true }).fill(name);
    await dialog.getByLabel('read:').fill('orders*, prices.of.all.the.products.in.the.catalog.of.europe');
    await dialog.getByLabel('names:').fill('a\\,b');
    await dialog.getByRole('button', { name: 'Preview' }).click();
    await dialog.getByText('gets a token').waitFor();
    await expectUsableAtAllWidths(page);
    await dialog.getByRole('button', { name: 'Create user' }).click();
    const token = (await page.getByText(/^ld_/).textContent())!;
    await expectUsableAtAllWidths(page);
    await using shop = await connect(cluster.urls, { ca: certificates.ca, auth: { token } });
    expect(await shop.admin.whoami()).toMatchObject({ name, names: ['a,b'] });
    await page.getByRole('button', { name: 'I have saved it' }).click();
    const row = page.getByRole('row', { name });
    await row.waitFor();
    expect(`${await page.content()}${await page.evaluate('JSON.stringify(sessionStorage)')}`).not.toContain(token);
    await expectUsableAtAllWidths(page);

    // The quota and the permissions that another administrator sets meanwhile are kept.
    await row.getByRole('button', { name: 'Edit permissions' }).click();
    await dialog.getByLabel('read:').fill('');
    await client.admin.setUser({ name, read: ['orders'], work: ['mail'], quota: { connectionsMax: 9 } });
    await confirm(dialog, 'Edit permissions');
    await page.getByText(`User ${name} now has: work mail.`).waitFor();
    const users = await Array.fromAsync(client.admin.listUsers());
    expect(users.find((user) => user.name === name)?.quota).toEqual({ connectionsMax: 9 });

    await page.getByRole('row', { name: ROOT }).getByRole('button', { name: 'Delete token' }).click();
    await dialog.getByText('This is your only token').waitFor();
    await dialog.getByRole('button', { name: 'Cancel' }).click();
    await row.getByRole('button', { name: 'Delete user' }).click();
    await dialog.getByLabel('to confirm').fill(name);
    await dialog.getByRole('button', { name: 'Delete user' }).click();
    await page.getByText(`Deleted user ${name}.`).waitFor();
    await expectSafe();
  });

  test('keeps the token of the first user on the screen when anonymous access ends', async () => {
    const fresh = await LiveCluster.start({ nodes: ['n1'], storage: 'memory' });
    onTestFinished(() => fresh.stop());
    const { page } = await openConsole(browser, `${fresh.httpUrl('n1')}/console/#/access`);
    const dialog = page.getByRole('dialog');
    await page.getByRole('button', { name: 'Create user' }).click();
    await dialog.getByLabel('Name', { exact: true }).fill('ann');
    await dialog.getByRole('button', { name: 'Preview' }).click();
    await dialog.getByText('The first user needs the permission “admin”').waitFor();
    await dialog.getByLabel('admin:').check();
    await dialog.getByRole('button', { name: 'Preview' }).click();
    await dialog.getByLabel('to confirm').fill('ann');
    const closed = page.waitForEvent('websocket');
    await dialog.getByRole('button', { name: 'Create user' }).click();
    // The page reconnects when the node has ended its anonymous connection.
    await closed;
    await page.getByText(/^ld_/).waitFor();
    await page.getByRole('button', { name: 'I have saved it: log in' }).click();
    await page.getByText('You are ann (user)').waitFor();
  });

  test('finds audit events by user, target and time', async () => {
    const token = await tokenOf('auditee', { admin: true });
    await using auditee = await connect(cluster.urls, { ca: certificates.ca, auth: { token } });
    const { id } = await auditee.admin.createToken('auditee');
    for (let at = 0; at < 125; at++) await auditee.admin.setUser({ name: 'pawn', read: [`topic-${at}.`] });
    const { page } = await open(rootToken, 'access/audit');
    const search = async (fields: Readonly<Record<string, string>>, found: string): Promise<void> => {
      for (const [label, text] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(text);
      await page.getByRole('button', { name: 'Search' }).click();
      await page.getByText(`Found ${found}.`).waitFor();
    };
    await search({ User: 'auditee' }, '126 events');
    await page.getByRole('button', { name: 'Show more (26 left)' }).click();
    await page.getByRole('row', { name: `token: ${id}` }).waitFor();
    await search({ 'Target or action': 'topic-7.' }, '1 event');
    await auditee.admin.setUser({ name: 'pawn', append: ['topic-7.'] });
    await page.getByText('Found 2 events.').waitFor();
    await expectUsableAtAllWidths(page);
    await search({ From: '2999-01-01T00:00' }, '0 events');
    await search({ From: '2001-01-01T00:00', Through: '2999-01-01T00:00' }, '2 events');
    await search({ Through: '2002-01-01T00:00' }, '0 events');
  });
});

async function go(page: Page, path: string): Promise<void> {
  await page.evaluate(`location.hash = '/${path}'`);
}

async function confirm(dialog: Locator, name: string): Promise<void> {
  await dialog.getByRole('button', { name: 'Preview' }).click();
  await dialog.getByRole('button', { name }).click();
}

async function expectUsableAtAllWidths(page: Page): Promise<void> {
  for (const width of [390, 1024]) {
    await page.setViewportSize({ width, height: 760 });
    await expectUsable(page);
  }
}
