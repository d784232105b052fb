/**
 * What a page of another site can do with a node, in a real browser. Skipped where no Chromium is installed.
 *
 * The pages are on `localhost` and the node on 127.0.0.1: for a browser these are two sites.
 */
// @module-tag slow
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { configOf } from '../../src/config/config.ts';
import { startServer } from '../../src/server/index.ts';
import { testCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { findChromium, launchChromium, newPage } from './support/chromium.ts';
import { LiveCluster } from './support/live-cluster.ts';

const executablePath = findChromium();
const RECORDS = '/v1/topics/orders/records';

/** Everything that loads an address without a name for its origin. */
const markupOf = (url: string): string => `
  <img src="${url}"><script src="${url}"></script><link rel="stylesheet" href="${url}"><iframe src="${url}"></iframe>
  <object data="${url}"></object><video src="${url}"></video><link rel="prefetch" href="${url}">
  <script type="speculationrules">{"prefetch": [{"source": "list", "urls": ["${url}"]}]}</script>
  <script>fetch("${url}", { mode: "no-cors" }).catch(() => undefined)</script>`;

describe.skipIf(executablePath === undefined)('a page of another site in Chromium', () => {
  const closers: (() => Promise<unknown>)[] = [];
  let browser: Browser;
  let cluster: LiveCluster;
  let node: string;
  let origin: string;
  let body = '';

  beforeAll(async () => {
    const site = createServer((_request, response) => response.setHeader('content-type', 'text/html').end(body));
    site.listen(0, '127.0.0.1');
    await once(site, 'listening');
    closers.push(async () => {
      site.closeAllConnections();
      site.close();
    });
    const { port } = site.address() as AddressInfo;
    origin = `http://localhost:${port}`;
    const config = { http: { origins: [`http://localhost:${port}`] } };
    cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory', config });
    closers.push(() => cluster.stop());
    node = cluster.httpUrl('n1');
    const client = await connect(cluster.urls);
    closers.push(() => client.close());
    await client.admin.createTopic({ name: 'orders' });
    await client.topic('orders', utf8).append({ value: 'first order' });
    // No name leaves this machine.
    const names =
      '--host-resolver-rules=MAP rebound.example 127.0.0.1, MAP n1.internal 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1';
    browser = await launchChromium(executablePath as string, [names]);
    closers.push(() => browser.close());
  });

  afterAll(async () => {
    for (const close of closers.splice(0).reverse()) await close();
  });

  async function open(markup: string): Promise<Page> {
    body = `<!doctype html><title>Another site</title>${markup}`;
    const page = await newPage(browser);
    await page.goto(origin);
    return page;
  }

  /** Requests for records, by status. */
  async function reads(): Promise<Readonly<Record<string, number>>> {
    const lines = (await (await fetch(`${node}/metrics`)).text()).split('\n');
    const counted = lines.filter(
      (line) => line.startsWith('logdrive_http_requests_total') && line.includes('/records'),
    );
    return Object.fromEntries(counted.map((line) => [/status="(\d+)"/.exec(line)![1]!, Number(line.split(' ').pop())]));
  }

  test('cannot make the node read', async () => {
    const before = await reads();
    const page = await open(markupOf(`${node}${RECORDS}`));
    await eventually(async () => ((await reads())['403'] ?? 0) >= 9, { what: 'the refusals' });
    expect((await reads())['200']).toBe(before['200']);
    await page.close();
  });

  test('may link to the node', async () => {
    const page = await open(`<a href="${node}${RECORDS}">records</a>`);
    await page.click('a');
    await page.waitForURL(`${node}${RECORDS}`);
    expect(await page.textContent('body')).toContain('first order');
    await page.close();
  });

  test('may read if its origin is listed', async () => {
    const page = await open('');
    const text = await page.evaluate(`fetch('${node}${RECORDS}').then((response) => response.text())`);
    expect(text).toContain('first order');
    await page.close();
  });

  test('cannot use a name that leads to this machine', async () => {
    const page = await newPage(browser);
    const answer = await page.goto(`http://rebound.example:${new URL(node).port}${RECORDS}`);
    expect([answer?.status(), (await page.textContent('body'))?.includes('first order')]).toEqual([403, false]);
    await page.close();
  });

  test('cannot use a name that leads to a node with a certificate for other names', async () => {
    await using certificates = await testCertificates({ n1: 'n1.internal' });
    const config = configOf({
      // 127.0.0.1 in another form, which the configuration takes for an address that others can reach.
      listen: '127.1:0',
      tls: { dir: certificates.dirOf('n1'), plaintext: 'yes' },
      storage: 'memory',
      bootstrap: true,
      log: { level: 'silent' },
    });
    const server = await startServer(config);
    try {
      const { port } = new URL(server.httpUrl!);
      const page = await newPage(browser, { ignoreHTTPSErrors: true });
      const isRefused = async (site: string): Promise<boolean> =>
        (await page.goto(`${site}:${port}/v1/topics`))?.status() === 403;
      expect(await isRefused('http://rebound.example')).toBe(true);
      expect(await isRefused('https://rebound.example')).toBe(true);
      expect(await isRefused('http://n1.internal')).toBe(false);
      expect(await isRefused('https://n1.internal')).toBe(false);
      expect(await isRefused('http://127.0.0.1')).toBe(false);
      await page.close();
    } finally {
      await server.stop();
    }
  });

  test('records are shown in no frame and kept in no cache, not even of the node itself', async () => {
    const page = await newPage(browser);
    await page.goto(`${node}/version`);
    const read = (): Promise<unknown> =>
      page.evaluate(`fetch('${RECORDS}', { cache: 'force-cache' }).then((response) => response.text())`);
    const before = (await reads())['200']!;
    expect(await read()).toContain('first order');
    await read();
    expect((await reads())['200']).toBe(before + 2);
    await page.evaluate(`document.body.appendChild(document.createElement('iframe')).src = '${RECORDS}'`);
    const frameUrl = (): string | undefined => page.frames()[1]?.url();
    await eventually(() => ![undefined, '', 'about:blank'].includes(frameUrl()), { what: 'the frame' });
    expect(frameUrl()).toBe('chrome-error://chromewebdata/');
    await page.close();
  });
});
