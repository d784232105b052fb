/** Tests of an application, which other-runtimes.long.test.ts runs with Jest in each of its environments. */
const { generateKeyPairSync } = require('node:crypto');
const { connect, json, LogError } = require('logdrive/client');
const { testBroker } = require('logdrive/testing');
const { tokenMinter } = require('logdrive/tokens');

let broker;
beforeEach(async () => {
  broker = await testBroker({ listen: true });
  await broker.client().admin.createTopic({ name: 'orders', partitions: 2, streams: true });
});
afterEach(() => {
  jest.useRealTimers();
  return broker.stop();
});

test.each([
  ['within the process, with fake timers', () => jest.useFakeTimers() && broker.client()],
  ['over a socket', () => connect(broker.url)],
])('a client works %s', async (_name, open) => {
  const client = await open();
  await expect(client.topic('missing').read()).rejects.toBeInstanceOf(LogError);
  await client.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, history: true });
  const orders = client.topic('orders', json());
  const { id } = await orders.enqueue({ name: 'order-7', key: 'ann', value: 'book' });
  orders.queue('ship').work((job) => job.step('pack', () => `packed ${job.value}`));
  expect(await orders.queue('ship').result(id)).toBe('packed book');
  expect((await orders.subscribe().readable.getReader().read()).value.key).toBe('ann');
  await client.topic('orders').append({ key: Uint8Array.of(97), value: Uint8Array.of(49) });
  await client.close();
});

test('a node verifies a token with jose, which has only ES modules', async () => {
  const operator = broker.client();
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const keys = [publicKey.export({ format: 'jwk' })];
  await operator.admin.setUser({ name: 'root', admin: true });
  await operator.admin.setIssuer({ name: 'web', iss: 'web', keys, grants: [{ read: ['orders'] }] });
  const mint = tokenMinter({ ...privateKey.export({ format: 'jwk' }), iss: 'web', aud: operator.cluster.id });
  const token = mint({ sub: 'ann', read: ['orders'], expiresIn: '1h' });
  const client = await connect(broker.url, { auth: { token } });
  await expect(client.topic('orders', json()).append({ value: 1 })).rejects.toThrow('web:ann');
  await client.close();
});

test.each(['logdrive', 'logdrive/tokens', 'logdrive/webhook'])('%s loads', (name) => {
  expect(Object.keys(require(name))).not.toEqual([]);
});
