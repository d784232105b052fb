/** Tests of an application, which other-runtimes.long.test.ts runs with Jest in each of its environments. */
const { connect, json, LogError } = require('logdrive/client');
const { testBroker } = require('logdrive/testing');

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

test('a node checks a token with jose, which has only ES modules', async () => {
  const { admin } = broker.client();
  await admin.setUser({ name: 'ann', admin: true });
  const keys = [{ kty: 'OKP', crv: 'Ed25519', x: 'A'.repeat(43) }];
  await admin.setIssuer({ name: 'web', iss: 'web', keys, grants: [] });
  await expect(connect(broker.url, { token: 'a.b.c' })).rejects.toThrow('not a valid JSON Web Token');
});

test.each(['logdrive', 'logdrive/tokens', 'logdrive/webhook'])('%s loads', (name) => {
  expect(Object.keys(require(name))).not.toEqual([]);
});
