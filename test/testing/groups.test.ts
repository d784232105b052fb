/** Consumer groups and locks in tests of applications, and on an embedded broker. */
// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { GroupSubscribeOptions } from '../../src/client/index.ts';
import { type Client, createBroker, utf8 } from '../../src/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const DAY_MS = 24 * 3_600_000;

/** Reads orders as a consumer of the group billing. */
function consume(client: Client, options: Partial<GroupSubscribeOptions> = {}) {
  const subscription = client.topic('orders', utf8).subscribe({ group: 'billing', ...options });
  const seen: string[] = [];
  const done = (async () => {
    for await (const { value } of subscription) seen.push(value);
  })();
  return { subscription, seen, done };
}

test.each([1, 3] as const)('with %i nodes, days that pass at once end no session', async (nodes) => {
  await using broker = await testBroker({ nodes });
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const lost: string[] = [];
  const { seen, done } = consume(client, { onLost: (partitions) => void lost.push(`${partitions}`) });
  const lock = await client.lock('nightly');
  for (let day = 0; day < 12; day++) {
    await client.topic('orders', utf8).append({ value: `${day}` });
    await broker.advance(DAY_MS);
  }
  await eventually(() => seen.length === 12, { what: 'all orders' });
  expect([lost, lock.signal.aborted]).toEqual([[], false]);
  await client.drain();
  await done;
});

test('a consumer continues when the leaders die, and another takes over when it dies itself', async () => {
  await using broker = await testBroker({ nodes: 3 });
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const orders = client.topic('orders', utf8);
  const dying = broker.client();
  const first = consume(dying, { sessionMs: 1_000 });
  await orders.append({ value: 'book' });
  await eventually(() => first.seen.length === 1, { what: 'the first order' });
  await broker.kill('leader', 'orders');
  await orders.append({ value: 'pen' });
  await eventually(() => first.seen.length === 2, { what: 'the second order' });
  await first.subscription.save();
  const second = consume(client, { sessionMs: 1_000 });
  await second.subscription.started();
  await dying.close();
  await orders.append({ value: 'ink' });
  await broker.advance(3_000);
  await eventually(() => second.seen.length === 1, { what: 'the third order' });
  expect(second.seen).toEqual(['ink']);
});

test('an embedded broker without a socket keeps the positions of a group over a restart', async () => {
  const dataDir = await mkdtemp(join(tmpdir(), 'logdrive-embedded-'));
  try {
    const run = async (value: string): Promise<readonly string[]> => {
      await using broker = await createBroker({ dataDir, listen: false, log: { level: 'error' } });
      await broker.ready();
      const client = broker.client();
      await client.admin.ensureTopic({ name: 'orders' });
      await client.topic('orders', utf8).append({ value });
      const { seen, done } = consume(client);
      await eventually(() => seen.length > 0, { what: 'an order' });
      await (await client.lock('nightly')).release();
      await client.drain();
      await done;
      return seen;
    };
    expect([await run('book'), await run('pen')]).toEqual([['book'], ['pen']]);
  } finally {
    await rm(dataDir, { recursive: true, force: true });
  }
});
