/** Outbox verdicts and scheduled runs when several users share a name. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Client, json, utf8 } from '../../../src/client/index.ts';
import { isSharedId, type ScheduleState } from '../../../src/protocol/schedule/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

const HOUR_MS = 3_600_000;

let broker: TestBroker;
let root: Client;

beforeEach(async () => {
  broker = await testBroker();
  root = broker.client();
  await root.admin.createTopic({ name: 'chats', streams: true });
  await login('root', { admin: true });
});
afterEach(() => broker.stop());

async function login(name: string, rights: object) {
  await root.admin.setUser({ name, ...rights });
  return broker.client({ auth: { token: (await root.admin.createToken(name)).token } });
}

const tail = async () => (await root.topic('chats').tail()).offset;

describe('an outbox transaction', () => {
  const outbox = 'checkout';
  const transaction = { outbox, id: 'first' };
  const checksOf = async ({ admin }: Client) => (await admin.run('takeChecks', { outbox })).prepared;

  beforeEach(async () => {
    await root.admin.createTopic({ name: 'payments' });
    const records = [
      { topic: 'payments', value: 'paid' },
      ...['ann~1', 'ann~2'].map((key) => ({ topic: 'chats', key, value: 'thanks' })),
    ];
    await root.admin.run('prepare', { ...transaction, records, checkAfterMs: 1_000 });
    await broker.advance(1_000);
  });

  test.each([[[]], [['payments']], [['chats']], [['payments', 'chats/ann~1']]])(
    'is neither decided nor checked by a user who may append only to %j',
    async (append) => {
      const other = await login('other', { names: ['*'], append });
      expect(await checksOf(other)).toEqual([]);
      for (const verdict of ['commit', 'rollback']) {
        const refusal = { code: 'FORBIDDEN', outcome: 'none', message: expect.stringContaining('`append`') };
        await expect(other.admin.run('decide', { ...transaction, verdict })).rejects.toMatchObject(refusal);
      }
      expect(await checksOf(other)).toEqual([]);

      const shop = await login('shop', { names: [outbox], append: ['payments', 'chats/ann~*'] });
      expect((await Promise.all([checksOf(shop), checksOf(shop)])).flat()).toMatchObject([{ id: 'first', checks: 1 }]);
      await shop.admin.run('decide', { ...transaction, verdict: 'commit', waitMs: 1_000 });
      expect(await tail()).toBe(2);
    },
  );

  test('needs no permission on a topic that was deleted', async () => {
    await root.admin.deleteTopic('payments');
    const shop = await login('shop', { names: [outbox], append: ['chats'] });
    await shop.admin.run('decide', { ...transaction, verdict: 'rollback' });
    expect(await root.admin.listPrepared({ outbox })).toEqual([]);
  });
});

describe('a scheduled record', () => {
  const schedule = (client: Client) =>
    client.schedule(
      'billing',
      { everyMs: HOUR_MS },
      { topic: client.topic('chats', utf8), key: 'bills', value: 'bill' },
    );
  const states = (client: Client) => client.topic('.schedules', json<ScheduleState>()).stream('billing');
  const idOf = async (client: Client) => (await states(client).fold((_, { id }) => id, '', { complete: false })).state;

  test.each([false, true])('is appended once by users with stream permissions (older state: %s)', async (isOlder) => {
    if (isOlder) await (await root.schedule('billing', { everyMs: HOUR_MS }, () => undefined)).stop();
    for (const [at, pattern] of ['chats/bills', 'chats/b*', 'chats'].entries()) {
      await schedule(await login(`user-${at}`, { names: ['billing'], append: [pattern] }));
    }
    for (let runs = 1; runs <= 3; runs += 1) {
      await broker.advance(HOUR_MS);
      expect(await tail()).toBe(runs);
    }
  });

  test('has a producer id that `monitor` does not reveal', async () => {
    await schedule(root);
    const [id, shown] = [await idOf(root), await idOf(await login('watcher', { monitor: true }))];
    expect([isSharedId(id), isSharedId(shown), shown.length]).toEqual([true, false, id.length]);
    expect(shown.slice(-8)).not.toBe(id.slice(-8));
  });
});
