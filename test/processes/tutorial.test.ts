/**
 * Follows docs/tutorial.md with real nodes and Chromium, on free ports. The built package is linked instead of
 * installed; package.long.test.ts tests the installation.
 */
import { readFileSync } from 'node:fs';
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { findChromium, launchChromium, newPage } from '../e2e/support/chromium.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { outputOf, type Program, ReaderProject } from './support/reader-project.ts';

const PAGE = 'docs/tutorial.md';
const TUTORIAL = readFileSync(PAGE, 'utf8');
const LOGDRIVE = 'node_modules/logdrive/bin/launch.cjs';

const chromium = findChromium();
if (chromium === undefined)
  process.stderr.write('test/processes/tutorial.test.ts: no Chromium, the pages are skipped\n');

let firstPort: number;
let project: ReaderProject;
let dev: Program;
let browser: Browser | undefined;

/** The nodes use 22 ports, and the web server the next one. */
function readdress(text: string): string {
  return text.replace(/\b(44[345]7|8080)\b/g, (port) => `${firstPort + (port === '8080' ? 22 : Number(port) - 4437)}`);
}

/** Starts a command that the tutorial quotes. */
function start(command: string): Program {
  expect(TUTORIAL.split(/[`\n]/)).toContain(command);
  const [, ...args] = readdress(command).replace('npx logdrive', `node ${LOGDRIVE}`).replaceAll('"', '').split(' ');
  return project.node(args, { LOGDRIVE_SERVER: readdress('127.0.0.1:4437') });
}

const run = (command: string): Promise<string[]> => outputOf(start(command));

/** Runs the `kill` command in the line that begins with `text`. */
async function killPrinted(program: Program, text: string): Promise<void> {
  const [, pid] = /kill -9 (\d+)$/.exec(await program.prints(text))!;
  process.kill(Number(pid), 'SIGKILL');
}

/** Kills a topic's leader by the last pid that `dev` has printed for it. Returns a function that waits for its restart. */
async function killLeader(topic: string): Promise<() => Promise<unknown>> {
  const leader = await eventually(
    async () => /PARTITION +LEADER.*\n +0 +(n\d)/.exec((await run(`npx logdrive topic info ${topic}`)).join('\n'))?.[1],
    { what: `the leader of ${topic}` },
  );
  const lastPid = (): number => {
    const output = [...dev.lines(), dev.stderr()].join('\n');
    return Number([...output.matchAll(new RegExp(`${leader} +(?:ws:|is running again).*pid (\\d+)`, 'g'))].at(-1)![1]);
  };
  const pid = lastPid();
  process.kill(pid, 'SIGKILL');
  return () => eventually(() => lastPid() !== pid, { what: `the restart of ${leader}` });
}

/** Returns a function that waits for the text of an element. Without Chromium, it returns undefined. */
async function open(url: string, selector: string): Promise<((text: RegExp) => Promise<void>) | undefined> {
  expect(TUTORIAL).toContain(`Open ${url}`);
  if (browser === undefined) return undefined;
  const page = await newPage(browser);
  onTestFinished(() => page.close());
  await page.goto(readdress(url));
  return async (text) => await expect.poll(() => page.textContent(selector)).toMatch(text);
}

beforeAll(async () => {
  firstPort = (await freePorts(23))[0]!;
  project = new ReaderProject(readdress);
  for (const [, file] of TUTORIAL.matchAll(/Save this (?:one )?as `(.+?)`/g)) project.save(PAGE, file!);
  const [, args] = /^npx logdrive (dev .*)$/m.exec(readdress(TUTORIAL))!;
  dev = project.node([LOGDRIVE, ...args!.split(' '), '--port', `${firstPort}`]);
  await dev.prints('3 nodes are ready');
  if (chromium !== undefined) browser = await launchChromium(chromium);
});

afterAll(async () => {
  await browser?.close();
  dev.child.kill('SIGINT');
  await dev.ended;
  await project.remove();
});

test('a terminal and a page tail the log through the loss of its leader, and a killed reader resumes', async () => {
  expect(await run('node visit.mjs home')).toEqual(['stored at offset 0']);
  const tail = start('npx logdrive consume visits -o earliest -s "127.0.0.1:4437,127.0.0.1:4447,127.0.0.1:4457"');
  await tail.prints('{"page":"home"}');
  await run('node visit.mjs books');
  await tail.prints('{"page":"books"}');

  await start('node web.mjs').prints('open ');
  const pageShows = await open('http://127.0.0.1:8080', 'pre');
  await pageShows?.(/^0 home\n1 books\n$/);

  const restarted = await killLeader('visits');
  expect(await run('node visit.mjs cart')).toEqual(['stored at offset 2']);
  await tail.prints('{"page":"cart"}');
  await pageShows?.(/^0 home\n1 books\n2 cart\n$/);
  await restarted();
  tail.child.kill('SIGINT');
  await tail.ended;
  expect(tail.lines()).toEqual(['home', 'books', 'cart'].map((page) => JSON.stringify({ page })));

  const first = start('node reader.mjs');
  await first.prints('2 cart');
  expect(first.lines().slice(1)).toEqual(['0 home', '1 books', '2 cart']);
  const client = await connect(readdress('127.0.0.1:4437'));
  onTestFinished(() => client.close());
  await expect.poll(async () => (await client.admin.describeGroup('stats')).partitions[0]?.next).toBe(3);
  await killPrinted(first, 'to crash');
  await run('node visit.mjs checkout');
  const second = start('node reader.mjs');
  await second.prints('3 checkout');
  expect(second.lines()[1]).toBe('3 checkout');
  second.child.kill('SIGINT');
  await second.ended;
});

test('the worker resumes after a kill without charging again, and survives the loss of a node', async () => {
  expect(await run('node buy.mjs book')).toEqual([expect.stringMatching(/^stored job \d+-0-0$/)]);
  const first = start('node worker.mjs');
  await killPrinted(first, 'delivery 1');
  expect(first.lines()[0]).toBe('charged for book');

  const second = start('node worker.mjs');
  await second.prints('delivery 2');
  second.child.stdin.write('\n');
  await second.prints('shipped book');
  expect(second.lines()).not.toContain('charged for book');

  const restarted = await killLeader('purchases');
  expect(await run('node buy.mjs pen')).toEqual([expect.stringMatching(/^stored job \d+-0-1$/)]);
  await second.prints('charged for pen');
  await restarted();

  const consoleShows = await open('http://127.0.0.1:4437', 'body');
  await consoleShows?.(/purchases/);
  // The restarted node may still be catching up.
  await expect
    .poll(() => run('npx logdrive consume purchases -o earliest -e'))
    .toEqual(['{"item":"book"}', '{"item":"pen"}']);
});

test('shares no topic with the README', () => {
  const topicsOf = (text: string): string[] =>
    [...text.matchAll(/(?:\.topic\('|\.queue\('|logdrive (?:produce|consume) )(\w+)/g)].map(([, name]) => name!);
  const own = new Set(topicsOf(TUTORIAL));
  expect([...own]).toEqual(['visits', 'purchases']);
  expect(topicsOf(readFileSync('README.md', 'utf8')).filter((name) => own.has(name))).toEqual([]);
});
