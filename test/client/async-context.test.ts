/** Each call of a handler starts in the context in which the handler was registered. */
// @module-tag slow
import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Client } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const CALLS = 3;

type Register = (client: Client, callback: () => void) => Promise<unknown>;

async function withJobs(client: Client) {
  const queue = await client.queue('mails');
  await queue.enqueue(Array.from({ length: CALLS }, (_, value) => ({ value })));
  return queue;
}

const REGISTERS: Record<string, Register> = {
  'the handler of work()': async (client, callback) => (await withJobs(client)).work(callback),
  onCompleted: async (client, onCompleted) => (await withJobs(client)).work(() => undefined, { onCompleted }),
  'a schedule': (client, callback) => client.schedule('report', { everyMs: 1_000 }, callback),
  async 'the check of an outbox'(client, callback) {
    await client.admin.createTopic({ name: 'orders' });
    const check = (): 'rollback' => {
      callback();
      return 'rollback';
    };
    const outbox = client.outbox('shop', { checkAfterMs: 100, check, checkStoresRollback: true });
    for (let at = 0; at < CALLS; at++) await outbox.prepare([{ topic: 'orders', value: '' }], { ref: `${at}` });
  },
  async 'the handler of run()'(client, callback) {
    await client.admin.createTopic({ name: 'orders' });
    for (let at = 0; at < CALLS; at++) await client.topic('orders').append({ value: new Uint8Array(1) });
    void client.topic('orders').subscribe({ group: 'billing' }).run(callback, { maxRecords: 1 });
  },
  async 'onGained and onLost'(client, callback) {
    await client.admin.createTopic({ name: 'orders', partitions: 2 });
    client.topic('orders').subscribe({ group: 'billing', onGained: callback, onLost: callback });
    await sleep(1_000);
    const other = client.topic('orders').subscribe({ group: 'billing' });
    await other.caughtUp();
    await other.drain();
  },
};

test.each(Object.entries(REGISTERS))('%s does not inherit the context of its previous call', async (_, register) => {
  await using broker = await testBroker();
  const client = broker.client();
  const tenants = new AsyncLocalStorage<string>();
  const seen: (string | undefined)[] = [];
  await tenants.run('service', () =>
    register(client, () => {
      seen.push(tenants.getStore());
      tenants.enterWith(`tenant ${seen.length}`);
    }),
  );
  await eventually(() => seen.length >= CALLS, { what: 'the calls' });
  expect(new Set(seen)).toEqual(new Set(['service']));
});
