/** Runs a script in a page of its own origin, in Chromium or Firefox. Playwright cannot drive an unpatched Firefox. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { type AddressInfo, createServer as createTcpServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'vitest';
import { findChromium, launchChromium, newPage } from '../../../e2e/support/chromium.ts';
import { eventually } from '../../../support/eventually.ts';

export const BROWSERS = ['Chromium', 'Firefox'] as const;
export type BrowserName = (typeof BROWSERS)[number];

/** The features with which Firefox would contact other machines, or bypass its proxy. */
const DISABLED = `app.update.enabled app.normandy.enabled extensions.update.enabled extensions.systemAddon.update.enabled
  toolkit.telemetry.enabled toolkit.telemetry.unified datareporting.policy.dataSubmissionEnabled browser.newtabpage.enabled
  datareporting.healthreport.uploadEnabled network.captive-portal-service.enabled network.connectivity-service.enabled
  browser.safebrowsing.malware.enabled browser.safebrowsing.phishing.enabled browser.region.update.enabled
  browser.aboutwelcome.enabled dom.push.connection.enabled network.proxy.failover_direct network.proxy.allow_bypass`;

const PRELUDE = `<!doctype html><script>
  let noted = Promise.resolve();
  function note(body) { noted = noted.then(() => fetch('/note', { method: 'POST', body })); }
  addEventListener('error', ({ message }) => note(message));
  (async () => { for (;;) eval(await (await fetch('/command')).text()); })();
</script>`;

export interface TestPage {
  readonly origin: string;
  /** What the page has passed to `note()`, in order. */
  readonly notes: readonly string[];
  /** Starts the browser. The script is a module, and may import /client.js. */
  open(script: string): Promise<void>;
  run(command: string): Promise<void>;
  noted(note: string): Promise<unknown>;
}

/** The page closes at the end of the test. */
export async function testPage(context: TestContext, browser: BrowserName): Promise<TestPage> {
  const program = browser === 'Firefox' ? findFirefox() : findChromium();
  context.skip(program === undefined, `${browser} is not installed`);
  const notes: string[] = [];
  const polls: ((command: string) => void)[] = [];
  let html = '';
  const server = createServer(async (request, response) => {
    const send = (type: string, body: string | Buffer) => response.setHeader('content-type', type).end(body);
    if (request.url === '/note') notes.push(await text(request).catch(String));
    if (request.url === '/command') polls.push((command) => send('text/plain', command));
    else if (request.url === '/client.js') send('text/javascript', await readFile('dist/browser/client.js'));
    else send('text/html', html);
  });
  const origin = `http://127.0.0.1:${await listen(context, server)}`;
  return {
    origin,
    notes,
    async open(script) {
      html = `${PRELUDE}<script type="module">${script}</script>`;
      await (browser === 'Firefox' ? openFirefox : openChromium)(context, program!, origin);
    },
    run: async (command) => (await eventually(() => polls.pop(), { what: 'the page' }))(command),
    noted: (note) => eventually(() => notes.includes(note), { what: `the note "${note}"` }),
  };
}

export function findFirefox(): string | undefined {
  return ['firefox-esr', 'firefox'].find((name) => spawnSync('sh', ['-c', 'command -v "$0"', name]).status === 0);
}

async function listen(context: TestContext, server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  context.onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

async function openChromium(context: TestContext, program: string, url: string): Promise<void> {
  const browser = await launchChromium(program);
  context.onTestFinished(() => browser.close());
  await (await newPage(browser)).goto(url);
}

/**
 * Its proxy refuses everything, and only loopback addresses bypass a proxy.
 * @returns the folder of its profile, which is also its home.
 */
export async function openFirefox(context: TestContext, program: string, ...words: readonly string[]): Promise<string> {
  const sink = createTcpServer((socket) => socket.destroy());
  const port = await listen(context, sink);
  const proxy = { type: 1, http: '127.0.0.1', http_port: port, ssl: '127.0.0.1', ssl_port: port };
  const preferences = [
    ...DISABLED.split(/\s+/).map((name) => [name, false]),
    ...Object.entries(proxy).map(([name, value]) => [`network.proxy.${name}`, value]),
    ['network.trr.mode', 5],
  ].map(([name, value]) => `user_pref("${name}", ${JSON.stringify(value)});\n`);
  const profile = await mkdtemp(join(tmpdir(), 'logdrive-firefox-'));
  await writeFile(join(profile, 'user.js'), preferences.join(''));
  const env = { ...process.env, HOME: profile, MOZ_CRASHREPORTER_DISABLE: '1' };
  const args = ['--headless', '--no-remote', '--profile', profile, ...words];
  const browser = spawn(program, args, { stdio: 'ignore', detached: true, env });
  const exited = once(browser, 'exit');
  context.onTestFinished(async () => {
    process.kill(-browser.pid!, 'SIGKILL');
    await exited;
    await rm(profile, { recursive: true, force: true, maxRetries: 10 });
  });
  return profile;
}
