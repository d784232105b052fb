/**
 * Server-sent events in a real browser: its own EventSource, which connects again by itself. Skipped where no Chromium
 * is installed.
 */
// @module-tag slow
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { findChromium, launchChromium, newPage } from './support/chromium.ts';
import { LiveCluster } from './support/live-cluster.ts';
import { Relay } from './support/relay.ts';

const executablePath = findChromium();

/** State of the page. */
interface Seen {
  readonly records: readonly { readonly partition: number; readonly offset: number; readonly value: string }[];
  readonly problems: readonly string[];
  /** Number of connections. */
  readonly opened: number;
}

const LISTEN = `
  globalThis.seen = { records: [], problems: [], opened: 0 };
  const source = new EventSource('/v1/topics/live/records');
  source.onopen = () => { seen.opened++; };
  source.onmessage = ({ data }) => seen.records.push(JSON.parse(data));
  source.addEventListener('problem', ({ data }) => seen.problems.push(JSON.parse(data).code));
`;

describe.skipIf(executablePath === undefined)('an EventSource in Chromium', () => {
  const closers: (() => Promise<unknown>)[] = [];
  let relay: Relay;
  let client: Client;
  let page: Page;

  beforeAll(async () => {
    const cluster = await LiveCluster.start({ nodes: ['n1'], storage: 'memory' });
    closers.push(() => cluster.stop());
    relay = await Relay.open(Number(new URL(cluster.httpUrl('n1')).port));
    closers.push(() => relay.close());
    client = await connect(cluster.urls);
    closers.push(() => client.close());
    await client.admin.createTopic({ name: 'live', partitions: 3 });
    const browser: Browser = await launchChromium(executablePath as string);
    closers.push(() => browser.close());
    page = await newPage(browser);
    // Pages from the node's own address are allowed.
    await page.goto(`http://127.0.0.1:${relay.port}/version`);
  });

  afterAll(async () => {
    for (const close of closers.splice(0).reverse()) await close();
  });

  test('gets every record once and in order, also after lost connections', async () => {
    const each = 200;
    const rounds = 3;
    const live = client.topic('live', utf8);
    const seen = async (): Promise<Seen> => (await page.evaluate('globalThis.seen')) as Seen;
    await page.evaluate(LISTEN);
    const producer = live.producer();
    for (let round = 1; round <= rounds; round++) {
      const sent = Array.from({ length: each }, (_, at) => producer.send({ key: `${at}`, value: `${round}:${at}` }));
      await eventually(async () => (await seen()).records.length > (round - 1) * each, { what: 'live records' });
      // While records arrive, and before the last round.
      if (round < rounds) relay.cut();
      await Promise.all(sent);
    }
    await producer.close();
    const { records, problems, opened } = await eventually(
      async () => {
        const now = await seen();
        return now.records.length >= rounds * each && now;
      },
      { what: 'all records' },
    );
    expect(problems).toEqual([]);
    expect(opened).toBe(rounds);
    for (const partition of [0, 1, 2]) {
      const log: string[] = [];
      for await (const { value } of live.subscribe({ partitions: [partition], to: 'tail' })) log.push(value);
      const own = records.filter((record) => record.partition === partition);
      expect(own.map(({ offset }) => offset)).toEqual(log.map((_, offset) => offset));
      expect(own.map(({ value }) => value)).toEqual(log);
    }
  });
});
