/** The programs in docs/examples, each run as its README says, against a node. Others have a test of their own. */
import { type ChildProcessWithoutNullStreams, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type Client, connect, json } from '../../src/client/index.ts';
import { findChromium, launchChromium, newPage } from '../e2e/support/chromium.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { TestCluster } from './support/test-cluster.ts';

const EXAMPLES = resolve('docs/examples');
const chromium = findChromium();
if (chromium === undefined)
  process.stderr.write('test/processes/examples.test.ts: no Chromium, the pages are skipped\n');

const NEED_CHROMIUM = ['page.html', 'tokens.mjs', 'export.mjs'];

const run = promisify(execFile);
const work = mkdtempSync(join(tmpdir(), 'logdrive-examples-'));
const covered: string[] = [];
let site: Server;
let origin: string;
/** The port of tokens.mjs and export.mjs. */
let port: number;
let cluster: TestCluster;
let client: Client;
let env: NodeJS.ProcessEnv;

beforeAll(async () => {
  // The repository as a web site, as the README has it.
  site = createServer((request, response) => {
    const file = resolve(`.${new URL(request.url ?? '/', 'http://site').pathname}`);
    const type = file.endsWith('.html') ? 'text/html' : 'text/javascript';
    if (existsSync(file)) response.writeHead(200, { 'content-type': type }).end(readFileSync(file));
    else response.writeHead(404).end();
  });
  site.listen(0, '127.0.0.1');
  await once(site, 'listening');
  origin = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;
  port = (await freePorts(1))[0]!;
  const origins = `${origin},http://localhost:${port}`;
  // Two examples add an issuer, which would close the node to the others.
  const flags = ['--http-origins', origins, '--auth-anonymous', 'yes'];
  cluster = await TestCluster.create({ isNear: true, nodes: 1, flags });
  const { address } = cluster.nodes[0]!;
  client = await connect(address);
  // Test runners mark the processes of their tests and refuse to run within one.
  const { NODE_TEST_CONTEXT: _, VITEST: __, ...own } = process.env;
  env = { ...own, LOGDRIVE_SERVER: address };
});

afterAll(async () => {
  await client.close();
  await cluster[Symbol.asyncDispose]();
  site.close();
  rmSync(work, { recursive: true, force: true });
});

function example(name: string, check: () => Promise<void>): void {
  covered.push(name);
  test.skipIf(NEED_CHROMIUM.includes(name) && chromium === undefined)(name, check);
}

const runNode = async (...words: string[]): Promise<string> =>
  (await run(process.execPath, words, { cwd: work, env })).stdout;

example('producer.mjs', async () => {
  expect(await runNode(join(EXAMPLES, 'producer.mjs'))).toBe('appended 1000 orders\n');
  const { partitions } = await client.admin.describeTopic('orders');
  expect(partitions.reduce((sum, { tail }) => sum + tail, 0)).toBe(1_000);
});

/** Runs an endless example until it has printed so many lines, then interrupts it. */
async function linesOf(
  name: string,
  count: number,
  { signal = 'SIGINT', counts = () => true }: { signal?: NodeJS.Signals; counts?: (line: string) => boolean } = {},
): Promise<string[]> {
  const child: ChildProcessWithoutNullStreams = spawn(process.execPath, [join(EXAMPLES, name)], { cwd: work, env });
  onTestFinished(() => void child.kill('SIGKILL'));
  let text = '';
  let errors = '';
  child.stdout.on('data', (chunk: Buffer) => (text += chunk));
  child.stderr.on('data', (chunk: Buffer) => (errors += chunk));
  const ended = once(child, 'close');
  const lines = (): string[] => text.split('\n').slice(0, -1);
  await eventually(() => lines().filter(counts).length >= count, {
    what: `${count} lines of ${name}; stderr: ${errors}`,
  });
  child.kill(signal);
  expect([await ended, errors]).toEqual([[0, null], '']);
  return lines();
}

example('queue.mjs', async () => {
  // The order without a total is rejected.
  const lines = await linesOf('queue.mjs', 1_000);
  expect(lines.filter((line) => line.endsWith('00, delivery 2'))).toHaveLength(10);
  const ids = lines.map((line) => Number(/^invoice for order (\d+), delivery [12]$/.exec(line)?.[1]));
  expect(ids.sort((a, b) => a - b)).toEqual(Array.from({ length: 1_000 }, (_, at) => at + 1));
});

example('search-index.mjs', async () => {
  const [, updates] = /^500 changes, (\d+) updates of the index\nindexed prices: 495, 496, 497, 498, 499\n$/.exec(
    await runNode(join(EXAMPLES, 'search-index.mjs')),
  )!;
  expect(Number(updates)).toBeGreaterThanOrEqual(5);
  expect(Number(updates)).toBeLessThan(100);
});

example('flow.mjs', async () => {
  const lines = (await runNode(join(EXAMPLES, 'flow.mjs'))).trim().split('\n');
  expect(lines.slice(0, 3).sort()).toEqual(['packed the chair', 'packed the lamp', 'packed the table']);
  expect(lines.slice(3)).toEqual(['will retry: the carrier is busy', 'shipped 3 parcels, 27 kg']);
});

example('refunds.mjs', async () => {
  const printed = linesOf('refunds.mjs', 3);
  const queue = client.topic('refunds').queue('refunds');
  const answered = eventually(
    async () => {
      for await (const { job } of client.admin.listJobs('refunds', 'refunds', { state: 'postponed' })) {
        await queue.answer(job, 'approval', true);
        return true;
      }
      return false;
    },
    { what: 'a refund that waits' },
  );
  const lines = (await Promise.all([printed, answered]))[0].sort();
  expect(lines[0]).toMatch(/^order 1: 20 euros are paid, key \S+\/refunds\/pay$/);
  expect(lines[1]).toMatch(/^order 2 waits for npx logdrive queue answer refunds refunds \S+ approval true$/);
  expect(lines[2]).toMatch(/^order 2: 500 euros are paid/);
});

example('webhook.mjs', async () => {
  const lines = await linesOf('webhook.mjs', 1_000);
  const ids = lines.map((line) => JSON.parse(line.slice(line.indexOf(' '))).id as number);
  expect(ids.sort((a, b) => a - b)).toEqual(Array.from({ length: 1_000 }, (_, at) => at + 1));
});

example('partners.mjs', async () => {
  const isReceived = (line: string): boolean => line.startsWith('north has ');
  const lines = await linesOf('partners.mjs', 100, { counts: isReceived });
  const ids = lines.filter(isReceived).map((line) => JSON.parse(line.slice('north has '.length)).id as number);
  expect(ids.sort((a, b) => a - b)).toEqual(Array.from({ length: 100 }, (_, at) => at + 1));
  const failures = lines.filter((line) => line.startsWith('south did not get event '));
  expect(failures.length).toBeGreaterThanOrEqual(5);
  expect(failures.length).toBeLessThan(20);
});

example('report.mjs', async () => {
  const report = (): Promise<string> => runNode(join(EXAMPLES, 'report.mjs'));
  expect(await report()).toBe('1000 new orders, 9990.00 in total\n');
  await client.topic('orders', json()).append({ value: { id: 1_001, total: 5 } });
  expect(await report()).toBe('1 new orders, 5.00 in total\n');
});

example('nightly.mjs', async () => {
  expect(await linesOf('nightly.mjs', 1, { signal: 'SIGTERM' })).toEqual(['runs each night at two']);
});

test.each([
  ['workers.mjs', 'SIGTERM'],
  ['consumer.mjs', 'SIGINT'],
] as const)('%s continues after a restart', async (name, signal) => {
  const { partitions } = await client.admin.describeTopic('orders');
  const stored = partitions.reduce((sum, { tail }) => sum + tail, 0);
  expect(await linesOf(name, stored, { signal })).toHaveLength(stored);
  await client.topic('orders', json()).append({ value: { id: name }, partition: 1 });
  expect(await linesOf(name, 1, { signal })).toEqual([expect.stringMatching(`^1 \\d+ { id: '${name}' }$`)]);
});
covered.push('workers.mjs', 'consumer.mjs');

example('page.html', async () => {
  const browser = await launchChromium(chromium!);
  try {
    const page = await newPage(browser);
    await page.goto(`${origin}/docs/examples/page.html?server=ws://${cluster.nodes[0]!.address}`);
    await eventually(async () => (await page.locator('li').count()) >= 10, { what: 'the last orders' });
    // Orders of the other partition may still be arriving. Only the page uses the time as the id of an order.
    const ownOrders = (): Promise<number> => page.locator('li', { hasText: /order \d{13}$/ }).count();
    expect(await ownOrders()).toBe(0);
    await page.click('button');
    await eventually(async () => (await ownOrders()) === 1, { what: 'the new order' });
  } finally {
    await browser.close();
  }
});

/** Starts a web application with the key of a new issuer, and opens its page. */
async function visit(name: string, rights: readonly string[], check: (page: Page) => Promise<void>): Promise<void> {
  const keyFile = join(work, `${name}.json`);
  await logdriveOk(['issuer', 'add', name, ...rights, '--key-out', keyFile, '-s', cluster.servers]);
  const application = spawn(process.execPath, [join(EXAMPLES, `${name}.mjs`)], {
    env: { ...env, WEB_KEY: readFileSync(keyFile, 'utf8'), PORT: String(port) },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(application, 'exit');
  const browser = await launchChromium(chromium!);
  try {
    expect(String((await once(application.stdout, 'data'))[0])).toBe(`http://localhost:${port}\n`);
    const page = await newPage(browser);
    await page.goto(`http://localhost:${port}/?server=ws://${cluster.nodes[0]!.address}`);
    await check(page);
  } finally {
    await browser.close();
    application.kill('SIGINT');
  }
  expect(await ended).toEqual([0, null]);
}

example('tokens.mjs', () =>
  visit('tokens', ['--read', 'prices.*,chats', '--append', 'chats'], async (page) => {
    await eventually(async () => (await page.locator('ul li').count()) >= 2, { what: 'prices on the page' });
    await page.fill('input', 'why so high?');
    await page.click('button');
    await eventually(async () => (await page.locator('ol li').count()) === 1, { what: 'the own message' });
  }),
);

example('export.mjs', () =>
  visit('export', ['--read', 'exports'], async (page) => {
    await page.click('button');
    await page.waitForFunction('document.querySelector("progress").value > 0');
    await page.reload();
    const href = await page.getByRole('link', { name: 'Download 2000 rows' }).getAttribute('href');
    expect(await page.locator('progress').getAttribute('value')).toBe('1');
    const file = await fetch(new URL(href!, page.url()));
    expect((await file.text()).split('\n')).toHaveLength(2_000);
    expect((await client.topic('exports').tail()).offset).toBe(1);

    await client.admin.setQueue('exports', 'run', { paused: true });
    await page.click('button');
    const drop = (): Promise<number> => client.admin.dropJobs('exports', 'run', { state: 'waiting' });
    await eventually(async () => (await drop()) === 1, { what: 'the second export' });
    await page.getByText(/The export failed: .* was dropped/).waitFor();
  }),
);
covered.push('tokens.html', 'export.html');

example('http.sh', async () => {
  for (const times of [1, 2]) {
    const { stdout } = await run('sh', [join(EXAMPLES, 'http.sh')], { env });
    const values = [...stdout.matchAll(/"key":\S*?,"value":"(\w+)"/g)].map(([, value]) => value);
    expect(values).toEqual(Array.from({ length: times }, () => ['hello', 'one', 'two']).flat());
  }
});

example('orders.test.mjs', async () => {
  expect(await runNode('--test', join(EXAMPLES, 'orders.test.mjs'))).toMatch(/^(#|ℹ) pass 1$/m);
});

test('every example is run, and listed in the README', () => {
  const files = readdirSync(EXAMPLES).filter((name) => name !== 'README.md');
  const tested = readdirSync('test/processes/examples')
    .map((name) => name.replace('.test.ts', ''))
    .map((name) => (files.includes(`${name}.ts`) ? `${name}.ts` : `${name}.mjs`));
  // openapi-generator.test.ts runs these.
  tested.push('mails.go', 'Mails.java');
  // other-runtimes.long.test.ts runs this one.
  tested.push('nestjs.ts');
  // tarball.test.ts and test/kafka/programs run these.
  tested.push('kafkajs.test.mjs', 'debezium');
  expect([...covered, ...tested].sort()).toEqual(files.sort());
  const readme = readFileSync(join(EXAMPLES, 'README.md'), 'utf8');
  for (const name of files) expect(readme).toMatch(new RegExp(`^\\| .*\\[${name}\\]\\(${name}\\).* \\|`, 'm'));
});
