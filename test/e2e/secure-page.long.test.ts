/**
 * A web page with a node that wants TLS and tokens, which the backend of the page signs for its users. Skipped without
 * a Chromium, as browser.test.ts.
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { buildBrowserClient } from '../../bin/build/browser-client.ts';
import { type Broker, type Client, createBroker, utf8 } from '../../src/index.ts';
import { ISSUER_CLOCK_MS } from '../../src/protocol/index.ts';
import { testCertificates } from '../support/certificates.ts';
import { eventually } from '../support/eventually.ts';
import { TestSigner } from '../support/test-signer.ts';
import { findChromium, launchChromium, trustIn } from './support/chromium.ts';
import { openWebSite, type WebSite } from './support/web-site.ts';

const executablePath = findChromium();
/** The page renews a token in the last fifth of its lifetime, which must outlast a stall. */
const TOKEN_MS = 16_000;

interface PageState {
  readonly records: readonly (readonly [offset: number, value: string])[];
  readonly reconnected: number;
  readonly error: string | undefined;
  readonly isCaughtUp: boolean;
}

const stateOf = async (page: Page): Promise<PageState> => (await page.evaluate('globalThis.state')) as PageState;

describe.skipIf(executablePath === undefined)('a web page in Chromium', () => {
  const closers: (() => Promise<unknown>)[] = [];
  let browser: Browser;
  let site: WebSite;
  let broker: Broker;
  let owner: Client;
  const signer = new TestSigner();
  let clusterId: string | undefined;
  /** For which the node accepts the next token. */
  let tokenMs = TOKEN_MS;
  let issued = 0;

  beforeAll(async () => {
    const made = await testCertificates({ n1: '127.0.0.1' });
    closers.push(async () => made[Symbol.asyncDispose]());
    const directory = await mkdtemp(join(tmpdir(), 'logdrive-page-'));
    closers.push(() => rm(directory, { recursive: true, force: true }));
    const outFile = join(directory, 'client.js');
    await buildBrowserClient({ root: fileURLToPath(new URL('../../', import.meta.url)), outFile });
    site = await openWebSite(outFile, async () => {
      issued++;
      const now = Date.now() / 1_000;
      const exp = now + (tokenMs - ISSUER_CLOCK_MS) / 1_000;
      const claims = { iss: 'web', aud: clusterId, sub: 'u42', iat: Math.min(exp, now), exp };
      return signer.sign({ ...claims, logdrive: { read: ['chat'] } });
    });
    closers.push(() => site.close());
    broker = await createBroker({
      storage: 'memory',
      listen: '127.0.0.1:0',
      tls: { dir: made.dirOf('n1') },
      http: { origins: [site.origin] },
    });
    closers.push(() => broker.stop());
    await broker.ready();
    owner = broker.client();
    await owner.admin.createTopic({ name: 'chat' });
    const grants = [{ read: ['chat'] }];
    await owner.admin.setIssuer({ name: 'web', iss: 'web', keys: [signer.publicKey], grants });
    clusterId = (await owner.admin.cluster()).clusterId;
    const certificate = await readFile(join(made.dirOf('n1'), 'tls.crt'), 'utf8');
    browser = await launchChromium(executablePath!, [trustIn(certificate)]);
    closers.push(() => browser.close());
  }, 60_000);

  afterAll(async () => {
    for (const close of closers.splice(0).reverse()) await close();
  }, 30_000);

  test('reads a topic without a gap through three token lifetimes and a revocation', async () => {
    const page = await browser.newPage();
    await page.goto(`${site.origin}/?token&servers=${broker.url}`);
    await eventually(async () => (await stateOf(page)).isCaughtUp, { what: 'the page to catch up' });
    const chat = owner.topic('chat', utf8);
    const endMs = performance.now() + 3 * TOKEN_MS;
    let count = 0;
    while (performance.now() < endMs) {
      await chat.append({ value: `${count++}` });
      await new Promise((resolve) => setTimeout(resolve, 60));
    }
    const state = await eventually(
      async () => {
        const seen = await stateOf(page);
        return (seen.records.length >= count || seen.error !== undefined) && seen;
      },
      { what: 'all records on the page' },
    );
    expect(state).toMatchObject({ error: undefined, reconnected: 0 });
    expect(state.records).toEqual(Array.from({ length: count }, (_, at) => [at, `${at}`]));
    expect(issued).toBeGreaterThan(3);

    tokenMs = 60_000;
    await owner.admin.revokeSubject('web', 'u42');
    await eventually(async () => (await stateOf(page)).reconnected > 0, { what: 'the page to lose its connection' });
    await chat.append({ value: `${count}` });
    const last = await eventually(async () => (await stateOf(page)).records[count], { what: 'the next record' });
    expect(last).toEqual([count, `${count}`]);
    await page.close();
  }, 120_000);
});
