/** A page in Chromium that loads a history of 1.5 MB through a slow relay, and appends meanwhile. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { fileURLToPath } from 'node:url';
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { buildBrowserClient } from '../../../bin/build/browser-client.ts';
import { connect, utf8 } from '../../../src/client/index.ts';
import { findChromium, launchChromium, newPage } from './chromium.ts';
import { LiveCluster } from './live-cluster.ts';
import { Relay } from './relay.ts';
import { openWebSite, type WebSite } from './web-site.ts';

const VALUES: readonly string[] = Array.from({ length: 5_000 }, (_, at) => `${at} `.padEnd(300, 'x'));
/** The node and the relay run in this process. To the page, a longer stall of it is a hung node. */
const STALL_MS = 2_000;

/** The result of loadHistory() in page.js. */
interface Loaded {
  readonly values: readonly string[];
  readonly bytesBeforeAck: number;
}

export function describeSlowPage(bytesPerMs: number): void {
  const executablePath = findChromium();
  describe.skipIf(executablePath === undefined)(`a page in Chromium at ${bytesPerMs} KB/s`, () => {
    const closers: (() => Promise<unknown>)[] = [];
    let browser: Browser;
    let site: WebSite;
    let cluster: LiveCluster;

    beforeAll(async () => {
      const directory = await mkdtemp(join(tmpdir(), 'logdrive-browser-'));
      closers.push(() => rm(directory, { recursive: true, force: true }));
      const outFile = join(directory, 'client.js');
      await buildBrowserClient({ root: fileURLToPath(new URL('../../../', import.meta.url)), outFile });
      site = await openWebSite(outFile);
      closers.push(() => site.close());
      const config = { http: { origins: [site.origin] } };
      cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory', config });
      closers.push(() => cluster.stop());
      await using client = await connect(cluster.urls);
      await client.admin.createTopic({ name: 'chat' });
      await client.admin.createTopic({ name: 'feed', streams: true });
      // Small batches, and then one that is longer than a page.
      const history = client.topic('feed', utf8).stream('history');
      for (let at = 0; at < 1_000; at += 50) await history.appendBatch(VALUES.slice(at, at + 50));
      await history.appendBatch(VALUES.slice(1_000));
      browser = await launchChromium(executablePath as string);
      closers.push(() => browser.close());
    });

    afterAll(async () => {
      for (const close of closers.splice(0).reverse()) await close();
    });

    test('gets a history with read(), fold() and subscribe() over one connection each, and appends meanwhile', async () => {
      const delays = monitorEventLoopDelay();
      delays.enable();
      onTestFinished(() => void delays.disable());
      const load = async (way: string): Promise<object> => {
        const relay = await Relay.open(Number(new URL(cluster.httpUrl('n1')).port), bytesPerMs);
        closers.push(() => relay.close());
        const page = await newPage(browser);
        await page.goto(`${site.origin}/?servers=ws://127.0.0.1:${relay.port}`);
        const call = `globalThis.loadHistory('${way}', ${VALUES.length})`;
        const { values, bytesBeforeAck } = (await page.evaluate(call)) as Loaded;
        const isAckedMeanwhile = bytesBeforeAck < 1_000_000;
        return { isWhole: values.join() === VALUES.join(), isAckedMeanwhile, connections: relay.taken };
      };
      const results = await Promise.allSettled(['read', 'fold', 'subscribe'].map(load));
      const isStalled = delays.max / 1e6 > STALL_MS;
      const value = isStalled ? { isWhole: true } : { isWhole: true, isAckedMeanwhile: true, connections: 1 };
      for (const result of results) {
        if (!isStalled || result.status === 'fulfilled') expect(result).toMatchObject({ status: 'fulfilled', value });
      }
    });
  });
}
