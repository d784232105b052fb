/** What consumers do while their group has no leader. */
// @module-tag slow

import { afterAll, beforeAll, expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

let broker: TestBroker;

beforeAll(async () => {
  broker = await testBroker({ nodes: 3 });
});
afterAll(async () => {
  await broker.stop();
});

test('they stop with their session, since others may have the rest, and continue where they were', async () => {
  const setup = broker.client();
  await setup.admin.createTopic({ name: 'orders' });
  for (let at = 0; at < 120; at += 1) await setup.topic('orders', utf8).append({ value: String(at) });
  await setup.close();
  const client = broker.client({ requestTimeoutMs: 1_000 });
  const orders = client.topic('orders', utf8);
  const unsaved: string[] = [];
  const watching = (async () => {
    for await (const event of client.events()) if (event.kind === 'unsaved') unsaved.push(event.error.code);
  })();
  const seen: string[] = [];
  let isFast = false;
  const subscription = orders.subscribe({ group: 'billing', sessionMs: 4_000, saveMs: 100 });
  const reading = (async () => {
    for await (const { value, partition } of subscription) {
      const work = subscription.signalOf(partition);
      if (!isFast) await new Promise((resolve) => setTimeout(resolve, 50));
      // As a handler that stops with its signal: this record has to come again.
      if (!work.aborted) seen.push(value);
    }
  })();
  await subscription.started();
  const signal = subscription.signalOf(0);
  // All records came with the first one.
  await eventually(() => seen.length > 0, { what: 'more records' });
  await broker.kill('n1');
  await broker.kill('n2');
  // A periodic save may have stored everything so far, and then save() has nothing to send.
  const atKill = seen.length;
  await eventually(() => seen.length > atKill + 1, { what: 'more records' });
  await expect(subscription.save()).rejects.toMatchObject({ retriable: true });
  await eventually(() => signal.aborted, { what: 'the end of the session' });
  const before = seen.length;
  // The consumer has no partition now. If it kept this call for later, it would skip the remaining records.
  subscription.seek('latest');
  await new Promise((resolve) => setTimeout(resolve, 500));
  expect(seen).toHaveLength(before);
  expect(unsaved.length).toBeGreaterThan(0);
  await broker.restart();
  isFast = true;
  await subscription.caughtUp();
  await subscription.save();
  expect(seen).toEqual(Array.from({ length: 120 }, (_, at) => String(at)));
  expect(subscription.signalOf(0).aborted).toBe(false);
  await client.drain();
  await Promise.all([reading, watching]);
});

test('they end after the time of one request', async () => {
  const client = broker.client({ requestTimeoutMs: 3_000 });
  await client.admin.createTopic({ name: 'invoices' });
  await client.topic('invoices', utf8).append({ value: 'first' });
  const subscription = client.topic('invoices', utf8).subscribe({ group: 'archive', saveMs: 60_000, sessionMs: 1_000 });
  const reading = (async () => {
    for await (const _ of subscription);
  })();
  reading.catch(() => undefined);
  await subscription.caughtUp();
  await broker.kill('n1');
  await broker.kill('n2');
  const sinceMs = performance.now();
  await expect(client.drain()).rejects.toMatchObject({ retriable: true });
  await expect(reading).rejects.toMatchObject({ retriable: true });
  expect(performance.now() - sinceMs).toBeLessThan(2 * 3_000);
});
