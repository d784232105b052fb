/** The EventSource recipe of docs/http.md in real browsers. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { connect, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { TestCluster } from '../support/test-cluster.ts';
import { BROWSERS, testPage } from './support/page.ts';
import { Scene, timed } from './support/scene.ts';

const RECIPE = /^## Following a topic live$.*?^```js\n(.*?)^```/ms.exec(readFileSync('docs/http.md', 'utf8'))![1]!;

const scriptFor = (address: string): string => `
  console.log = ({ value }) => note('record ' + value);
  console.error = () => note('problem');
  globalThis.EventSource = class extends EventSource {
    constructor(url) {
      super(url);
      note('opening');
      for (const name of ['idle', 'close']) this.addEventListener(name, () => note(name));
      this.addEventListener('problem', ({ data }) => note(JSON.parse(data).retriable ? 'temporary' : 'permanent'));
    }
  };
  ${RECIPE.replace('127.0.0.1:4437', address)}`;

const recordsIn = (notes: readonly string[]): string[] => notes.filter((note) => note.startsWith('record'));

describe.for(BROWSERS)('in %s, the recipe', (browser) => {
  test('misses no record during restarts, and ends when its topic is deleted', async (context) => {
    const page = await testPage(context, browser);
    const flags = ['--http-origins', page.origin];
    const scene = await Scene.start(context, () => flags);
    const client = await scene.bystander();
    await client.admin.ensureTopic({ name: 'orders', partitions: 3 });
    await eventually(() => scene.first.get('/v1/topics/orders'), { what: 'the topic' });
    await page.open(scriptFor(scene.first.address));
    await page.noted('idle');
    // In the first round, the page has no record yet.
    for (const value of ['a', 'b']) {
      await scene.first.drain();
      await client.topic('orders', utf8).append({ key: value, value });
      await sleep(3_000);
      scene.first.start({ flags });
      await timed('after the start', page.noted(`record ${value}`));
    }
    expect(recordsIn(page.notes)).toEqual(['record a', 'record b']);
    await client.admin.deleteTopic('orders');
    await page.noted('permanent');
    await sleep(2_000);
    expect(page.notes.slice(page.notes.indexOf('permanent'))).toEqual(['permanent', 'problem']);
  });

  test.for(['hangs', 'is cut off'] as const)('leaves a node that %s behind a TCP balancer', async (fault, context) => {
    const page = await testPage(context, browser);
    const scene = await Scene.start(context, () => ['--http-origins', page.origin]);
    const client = await scene.bystander();
    await scene.addTopic(client, 'orders');
    await page.open(scriptFor(await scene.balancer()));
    await page.noted('idle');
    const pass = (value: string) =>
      Promise.all([client.topic('orders', utf8).append({ value }), page.noted(`record ${value}`)]);
    await pass('a');
    await scene.whileFirst(fault, () => timed(fault, pass('b')));
    expect(recordsIn(page.notes)).toEqual(['record a', 'record b']);
  });

  test('follows a stream through a restart, until it is closed', async (context) => {
    const page = await testPage(context, browser);
    await using cluster = await TestCluster.create({ nodes: 1, flags: ['--http-origins', page.origin] });
    await using client = await connect(cluster.servers, { requestTimeoutMs: HANG_MS });
    await client.admin.createTopic({ name: 'orders', streams: true });
    const stream = client.topic('orders', utf8).stream('s');
    await page.open(scriptFor(cluster.servers).replace('/records', '/streams/s'));
    await page.noted('idle');
    await stream.append('a');
    await page.noted('record a');
    await cluster.node('n1').kill();
    await cluster.start();
    await stream.append('b');
    await stream.close();
    await page.noted('close');
    await sleep(2_000);
    expect(recordsIn(page.notes)).toEqual(['record a', 'record b']);
    expect(page.notes.slice(page.notes.indexOf('close'))).toEqual(['close']);
  });
});
