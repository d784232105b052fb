/** The console in a browser, as its tests use it: each page is watched for what must never happen. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { Browser, Page } from 'playwright-core';
import { expect } from 'vitest';

/** A string for names, keys, values, headers and ids. It would run or load something if it were rendered as HTML. */
export const MARKUP = `"><img src=x onerror=alert(1)><script src="/stranger.js"></script><b>K-7</b>`;

/** The time limit of one step in the browser. Screens poll every few seconds, and a loaded machine stalls. */
export const STEP_MS = 120_000;

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

export interface WatchedPage {
  readonly page: Page;
  /** Fails on any sign of script injection: a dialog, a request to a host that is no node, or a CSP report. */
  expectSafe(): Promise<void>;
}

export interface PageOptions {
  readonly width?: number;
  readonly height?: number;
  readonly colorScheme?: 'light' | 'dark';
}

export async function openConsole(browser: Browser, url: string, options: PageOptions = {}): Promise<WatchedPage> {
  const { width = 1240, height = 760, colorScheme = 'light' } = options;
  const context = await browser.newContext({ viewport: { width, height }, colorScheme, reducedMotion: 'reduce' });
  context.setDefaultTimeout(STEP_MS);
  const page = await context.newPage();
  const seen: string[] = [];
  const requested = new Set<string>();
  page.on('dialog', (dialog) => {
    seen.push(`dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  page.on('request', (request) => requested.add(request.url()));
  page.on('websocket', (socket) => requested.add(socket.url()));
  page.on('pageerror', (error) => seen.push(`error: ${error.stack}`));
  await page.addInitScript(() => {
    const reports: string[] = [];
    Object.assign(globalThis, { reports });
    document.addEventListener('securitypolicyviolation', ({ violatedDirective, blockedURI, sample }) => {
      reports.push(`policy: ${violatedDirective} ${blockedURI} ${sample}`);
    });
  });
  const policy = (await page.goto(url))?.headers()['content-security-policy'] ?? '';
  const nodes = [url, ...(policy.match(/https?:\/\/[^\s;]+/g) ?? [])].map((node) => new URL(node).host);
  return {
    page,
    expectSafe: async () => {
      const reports = (await page.evaluate('globalThis.reports')) as readonly string[];
      const strangers = [...requested].filter((one) => !nodes.includes(new URL(one).host));
      expect([...seen, ...strangers, ...reports]).toEqual([]);
    },
  };
}

/** Fails with each violation of the rules for accessible pages, and if the page is wider than its window. */
export async function expectUsable(page: Page): Promise<void> {
  // The script runs through the debugger, which the Content-Security-Policy does not restrict.
  await page.evaluate(AXE);
  const violations = (await page.evaluate(`
    axe.run(document, { resultTypes: ['violations'] }).then(({ violations }) =>
      violations.flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => id + ': ' + html.slice(0, 200) + ' ' + failureSummary)))
  `)) as readonly string[];
  expect(violations).toEqual([]);
  const [needed, given] = (await page.evaluate('[document.documentElement.scrollWidth, innerWidth]')) as number[];
  expect(needed).toBeLessThanOrEqual(given!);
}
