/** The browser client in real browsers, in a page of another origin than its nodes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, type TestContext, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { BROWSERS, type BrowserName, testPage } from './support/page.ts';
import { Scene, timed } from './support/scene.ts';

const OUTAGE_MS = 60_000;

/** Opens a page that follows a topic on the first node. */
async function following(context: TestContext, browser: BrowserName, options: object) {
  const page = await testPage(context, browser);
  const flags = ['--http-origins', page.origin];
  const scene = await Scene.start(context, () => flags);
  const client = await scene.bystander();
  await scene.addTopic(client, 'orders');
  await page.open(`
    globalThis.WebSocket = class extends WebSocket {
      constructor(...args) { super(...args); note('socket'); }
    };
    // Without its time limit, no stall can make the client distrust the probe.
    const { fetch } = globalThis;
    globalThis.fetch = async (url, init) => {
      const response = await fetch(url, { ...init, signal: undefined });
      if (!response.url.startsWith(origin + '/')) note('probed');
      return response;
    };
    const { connect, utf8 } = await import('/client.js');
    let client;
    while (!client) client = await connect('ws://${scene.first.address}', ${JSON.stringify(options)}).catch(() => {});
    for await (const { value } of client.topic('orders', utf8).subscribe({ from: 'earliest' })) note(value);`);
  const pass = (value: string) => Promise.all([client.topic('orders', utf8).append({ value }), page.noted(value)]);
  await pass('before');
  return { page, scene, flags, pass };
}

describe.for(BROWSERS)('in %s, a reader', (browser) => {
  test('leaves a node that hangs', async (context) => {
    const { page, scene, pass } = await following(context, browser, {});
    await scene.whileFirst('hangs', () => timed('hung', pass('after')));
    expect(page.notes.filter((note) => note !== 'socket' && note !== 'probed')).toEqual(['before', 'after']);
  });

  test.for([
    ['online', 'window'],
    ['visibilitychange', 'document'],
  ] as const)('probes its node at the event %s', async ([event, target], context) => {
    // No heartbeat is due before the test times out.
    const { page, scene, pass } = await following(context, browser, { heartbeatMs: 4 * HANG_MS });
    await scene.whileFirst('hangs', async () => {
      await page.run(`${target}.dispatchEvent(new Event('${event}'))`);
      await timed(event, pass('after'));
    });
  });
});

test('in Firefox, a reader waits out an outage without the failed WebSockets that would delay the next', async (context) => {
  const { page, scene, flags, pass } = await following(context, 'Firefox', { discover: false });
  await page.noted('probed');
  const notesBefore = page.notes.length;
  const beganMs = performance.now();
  await scene.whileFirst('is killed', () => sleep(OUTAGE_MS));
  const sockets = page.notes.length - notesBefore;
  const outageMs = performance.now() - beganMs;
  scene.first.start({ flags });
  await scene.first.ready();
  await timed(`after ${sockets} failed sockets`, pass('after'));
  expect(sockets).toBeLessThanOrEqual(1 + outageMs / OUTAGE_MS);
});
