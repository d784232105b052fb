/** Clients of a test broker that show a token. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

/** Creates the topics `shop.orders` and `merger`, and returns the token of a user who may append to the first. */
async function shopToken(broker: TestBroker): Promise<string> {
  const { admin } = broker.client();
  for (const name of ['shop.orders', 'merger']) await admin.createTopic({ name });
  await admin.setUser({ name: 'root', admin: true });
  await admin.createToken('root');
  await admin.setUser({ name: 'shop', append: ['shop.*'], names: ['shop'] });
  return (await admin.createToken('shop')).token;
}

test.each([1, 3] as const)('a client has the permissions of its token, with %d nodes', async (nodes) => {
  await using broker = await testBroker({ nodes });
  const token = await shopToken(broker);
  for (const source of [token, () => token]) {
    const shop = broker.client({ auth: { token: source } });
    await shop.topic('shop.orders', utf8).append({ value: 'a' });
    await expect(shop.topic('shop.orders').read({ from: 'earliest' })).rejects.toMatchObject({ code: 'FORBIDDEN' });
    await expect(shop.topic('merger', utf8).append({ value: 'a' })).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    await expect(shop.admin.createTopic({ name: 'shop.new' })).rejects.toMatchObject({ code: 'FORBIDDEN' });
  }
  await broker.client().topic('merger', utf8).append({ value: 'a client without a token may do everything' });
});

test('a wrong token is refused, and so is that of a deleted user', async () => {
  await using broker = await testBroker();
  const token = await shopToken(broker);
  const stranger = broker.client({ auth: { token: 'wrong' } });
  await expect(stranger.admin.describeTopic('shop.orders')).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  const shop = broker.client({ auth: { token } });
  await shop.admin.describeTopic('shop.orders');
  await broker.client().admin.deleteUser('shop');
  const isRefused = () =>
    shop.admin.describeTopic('shop.orders').then(
      () => false,
      ({ code }) => code === 'UNAUTHENTICATED',
    );
  await eventually(isRefused, { what: 'the refusal' });
});

test('a token means nothing while there are no users, as on a real node', async () => {
  await using broker = await testBroker();
  const { admin } = broker.client({ auth: { token: 'anything' } });
  expect(await admin.createTopic({ name: 'orders' })).toMatchObject({ name: 'orders' });
});

test('prepare() answers for a hidden topic as for a missing one', async () => {
  await using broker = await testBroker();
  const token = await shopToken(broker);
  await broker.client().admin.createTopic({ name: 'compacted', compaction: {} });
  const outbox = broker.client({ auth: { token } }).outbox('shop', { check: () => 'rollback' });
  const answerFor = async (topic: string, other: string): Promise<string> => {
    const records = [topic, other].map((name) => ({ topic: name, value: '' }));
    const { code, message } = await outbox.prepare(records).catch((error) => error);
    return `${code} ${message.replaceAll(topic, 'NAME')}`;
  };
  for (const other of ['shop.none', 'shop.orders']) {
    const missing = await answerFor('nowhere', other);
    expect([await answerFor('merger', other), await answerFor('compacted', other)]).toEqual([missing, missing]);
  }
});
