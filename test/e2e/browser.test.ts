/**
 * The browser client in a real browser: the bundle that is shipped, a page under a strict content policy, a real node.
 * Skipped where no Chromium is installed (apt-get install chromium, or LOGDRIVE_CHROMIUM=path).
 */
// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { buildBrowserClient } from '../../bin/build/browser-client.ts';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { findChromium, launchChromium, newPage } from './support/chromium.ts';
import { LiveCluster } from './support/live-cluster.ts';
import { Relay } from './support/relay.ts';
import { openWebSite, type WebSite } from './support/web-site.ts';

const executablePath = findChromium();
const SKIPPED = 'skipped: there is no Chromium at the usual places nor at LOGDRIVE_CHROMIUM';
if (executablePath === undefined) process.stderr.write(`test/e2e/browser.test.ts ${SKIPPED}\n`);

/** The tests wait for a session or lease of this length to end. A stall may end it early, and repeat records. */
const LEASE_MS = 5_000;

/** State of the page, from page.js. */
interface PageState {
  readonly records: readonly (readonly [offset: number, value: string])[];
  readonly handled: readonly string[];
  readonly reconnected: number;
  readonly error: string | undefined;
  readonly isCaughtUp: boolean;
  readonly violations: readonly string[];
}

const stateOf = async (page: Page): Promise<PageState> => (await page.evaluate('globalThis.state')) as PageState;

describe.skipIf(executablePath === undefined)('a web page in Chromium', () => {
  const closers: (() => Promise<unknown>)[] = [];
  let browser: Browser;
  let friend: WebSite;
  let stranger: WebSite;
  let cluster: LiveCluster;
  let relay: Relay;
  let client: Client;

  beforeAll(async () => {
    const directory = await mkdtemp(join(tmpdir(), 'logdrive-browser-'));
    closers.push(() => rm(directory, { recursive: true, force: true }));
    const outFile = join(directory, 'client.js');
    await buildBrowserClient({ root: fileURLToPath(new URL('../../', import.meta.url)), outFile });
    friend = await openWebSite(outFile);
    closers.push(() => friend.close());
    stranger = await openWebSite(outFile);
    closers.push(() => stranger.close());
    const config = { http: { origins: [friend.origin] } };
    cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory', config });
    closers.push(() => cluster.stop());
    relay = await Relay.open(Number(new URL(cluster.httpUrl('n1')).port));
    closers.push(() => relay.close());
    client = await connect(cluster.urls);
    closers.push(() => client.close());
    await client.admin.createTopic({ name: 'chat' });
    browser = await launchChromium(executablePath as string);
    closers.push(() => browser.close());
  });

  afterAll(async () => {
    for (const close of closers.splice(0).reverse()) await close();
  });

  async function open(site: WebSite): Promise<Page> {
    const page = await newPage(browser);
    await page.goto(`${site.origin}/?servers=ws://127.0.0.1:${relay.port}`);
    return page;
  }

  test('follows a topic, appends to it, and continues without a gap after a lost connection', async () => {
    const chat = client.topic('chat', utf8);
    await chat.append({ value: 'before the page' });
    const page = await open(friend);
    const count = 400;
    await eventually(async () => (await stateOf(page)).isCaughtUp, { what: 'the page to catch up' });

    const producer = chat.producer();
    const fromNode = Array.from({ length: count }, (_, at) => `node:${at}`);
    const half = fromNode.splice(0, count / 2);
    const first = await Promise.all(half.map((value) => producer.send({ value })));
    // While the page sends and receives records.
    const produced = page.evaluate(`globalThis.produce(${count})`) as Promise<number[]>;
    const second = Promise.all(fromNode.map((value) => producer.send({ value })));
    await eventually(async () => (await stateOf(page)).records.length > half.length, { what: 'live records' });
    const takenBefore = relay.taken;
    relay.cut();
    const acked = [...first, ...(await second)].map(({ offset }) => offset!);
    const ackedToPage = await produced;
    await producer.close();

    const total = 1 + 2 * count;
    const state = await eventually(
      async () => {
        const seen = await stateOf(page);
        return (seen.records.length >= total || seen.error !== undefined) && seen;
      },
      { what: 'all records on the page' },
    );
    expect(state).toMatchObject({ error: undefined, violations: [] });
    // All records may have arrived before the page notices the loss.
    await eventually(async () => (await stateOf(page)).reconnected > 0, { what: 'the page to notice the loss' });
    // The client reports the loss first, and connects again after a pause.
    await eventually(() => relay.taken > takenBefore, { what: 'the page to reconnect' });
    const log: (readonly [number, string])[] = [];
    for await (const { offset, value } of chat.subscribe({ to: 'tail' })) log.push([offset, value]);
    expect(state.records).toEqual(log);
    expect(log.map(([offset]) => offset)).toEqual(Array.from({ length: total }, (_, offset) => offset));
    // The acknowledged offsets are those in the log.
    const values = log.map(([, value]) => value);
    expect(acked.map((offset) => values[offset])).toEqual([...half, ...fromNode]);
    expect(ackedToPage.map((offset) => values[offset])).toEqual(Array.from({ length: count }, (_, at) => `page:${at}`));
    await page.close();
  });

  test('divides a topic with a program, which gets the rest when the page is closed', async () => {
    await client.admin.createTopic({ name: 'work', partitions: 4 });
    const page = await open(friend);
    await eventually(async () => (await stateOf(page)).isCaughtUp, { what: 'the page to catch up' });
    await page.evaluate(`void globalThis.consume('work', ${LEASE_MS})`);
    const program = client.topic('work', utf8).subscribe({ group: 'work' });
    const seen: string[] = [];
    const reading = (async () => {
      for await (const { value } of program) seen.push(value);
    })();
    await eventually(() => program.partitions.length === 2, { what: 'each to have half' });
    const send = async (from: number, to: number): Promise<void> => {
      const values = Array.from({ length: to - from }, (_, at) => String(from + at));
      const producer = client.topic('work', utf8).producer();
      await Promise.all(values.map((value) => producer.send({ key: value, value })));
    };
    await send(0, 200);
    const handled = await eventually(
      async () => {
        const values = new Set([...(await stateOf(page)).handled, ...seen]);
        return values.size === 200 && [...values];
      },
      { what: 'all records to be handled' },
    );
    expect(handled.map(Number).sort((a, b) => a - b)).toEqual(Array.from({ length: 200 }, (_, at) => at));
    expect(seen.length).toBeLessThan(200);
    await page.close();
    await send(200, 300);
    await eventually(() => new Set(seen.filter((value) => Number(value) >= 200)).size === 100, {
      what: 'the program to handle the rest',
    });
    await program.drain();
    await reading;
  });

  test('works on a queue beside a program, which gets the jobs of the page when that is closed', async () => {
    const name = 'mails';
    await client.admin.createTopic({ name, partitions: 2 });
    await client.admin.ensureQueue({ topic: name, name, holdMs: LEASE_MS });
    const page = await open(friend);
    await eventually(async () => (await stateOf(page)).isCaughtUp, { what: 'the page to catch up' });
    await page.evaluate(`globalThis.work('${name}')`);
    const seen: string[] = [];
    const program = client
      .topic(name, utf8)
      .queue(name)
      .work(async ({ value }) => {
        await new Promise((resolve) => setTimeout(resolve, 5));
        seen.push(value);
      });
    const workers = async (): Promise<number> => (await client.admin.describeQueue(name, name)).workers;
    await eventually(async () => (await workers()) === 2, { what: 'both workers' });
    const producer = client.topic(name, utf8).producer();
    const send = (from: number, to: number): Promise<unknown> =>
      Promise.all(Array.from({ length: to - from }, (_, at) => producer.send({ key: `${at}`, value: `${from + at}` })));
    const settled = async (): Promise<boolean> => {
      const { partitions } = await client.admin.describeQueue(name, name);
      return partitions.every(({ held, waiting, lag }) => held + waiting + lag === 0);
    };
    await send(0, 300);
    await eventually(settled, { what: 'all jobs to be settled' });
    const { handled, violations } = await stateOf(page);
    expect([handled.length > 0, seen.length > 0, violations]).toEqual([true, true, []]);
    const values = [...new Set([...handled, ...seen])].map(Number).sort((a, b) => a - b);
    expect(values).toEqual(Array.from({ length: 300 }, (_, at) => at));
    const working = send(300, 600);
    await eventually(async () => (await stateOf(page)).handled.length > handled.length, { what: 'the page to work' });
    await page.close();
    await working;
    await eventually(settled, { what: 'the jobs of the page to be settled' });
    await producer.close();
    await program.drain();
  });

  test('has a lock until it is closed', async () => {
    const page = await open(friend);
    await eventually(async () => (await stateOf(page)).isCaughtUp, { what: 'the page to catch up' });
    const token = (await page.evaluate('globalThis.lock("editor")')) as number;
    const waiting = client.lock('editor');
    await page.close();
    const lock = await waiting;
    expect(lock.token).toBeGreaterThan(token);
    await lock.release();
  });

  test('copies a topic exactly once, through a failed batch and a lost connection', async () => {
    for (const name of ['drafts', 'copies']) await client.admin.createTopic({ name });
    const values = Array.from({ length: 200 }, (_, at) => `draft ${at}`);
    await client.topic('drafts', utf8).appendBatch(values.map((value) => ({ value })));
    const page = await open(friend);
    await eventually(async () => (await stateOf(page)).isCaughtUp, { what: 'the page to catch up' });
    const copies = client.topic('copies', utf8);
    const copied = page.evaluate('globalThis.copy("drafts", "copies")');
    await eventually(async () => (await copies.tail()).offset > 0, { what: 'the first commit' });
    relay.cut();
    await copied;
    expect((await copies.read()).records.map(({ value }) => value)).toEqual(values);
    await page.close();
  });

  test('works with a content security policy that forbids eval', async () => {
    const page = await open(friend);
    await eventually(async () => (await stateOf(page)).isCaughtUp, { what: 'the page to catch up' });
    expect((await stateOf(page)).violations).toEqual([]);
    expect(await page.evaluate('globalThis.tryEval()')).toBe('EvalError');
    await eventually(async () => (await stateOf(page)).violations.includes('script-src'), { what: 'the violation' });
    await page.close();
  });

  test('is refused if its origin is not allowed', async () => {
    const page = await newPage(browser);
    const refusals: string[] = [];
    const frames: unknown[] = [];
    page.on('websocket', (socket) => {
      socket.on('socketerror', (error) => refusals.push(error));
      socket.on('framereceived', (frame) => frames.push(frame));
    });
    await page.goto(`${stranger.origin}/?servers=ws://127.0.0.1:${relay.port}`);
    const state = await eventually(
      async () => {
        const seen = await stateOf(page);
        return seen.error !== undefined && seen;
      },
      { what: 'the refusal' },
    );
    expect(state).toMatchObject({ error: 'CONNECTION none', records: [] });
    expect(refusals.join('\n')).toContain('Unexpected response code: 403');
    expect(frames).toEqual([]);
    // The same page works from an allowed origin.
    const welcome = await open(friend);
    await eventually(async () => (await stateOf(welcome)).isCaughtUp, { what: 'the same page of a friend' });
    await welcome.close();
    await page.close();
  });
});
