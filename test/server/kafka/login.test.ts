/** SCRAM, and the life of a login. test/server/tls/kafka.test.ts has the mechanisms that need TLS. */
// @module-tag slow
import { expect, test } from 'vitest';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { scram, startNode } from './support/connect.ts';
import { fetchFrom } from './support/requests.ts';
import { Disconnected } from './support/wire.ts';

const FAILED = { errorCode: CODES.SASL_AUTHENTICATION_FAILED };

async function begin() {
  const node = await startNode({ auth: { anonymous: 'no' } });
  const rootToken = await node.addUser('root', { admin: true });
  const token = await node.addUser('ann', { read: ['orders'] });
  return { ...node, rootToken, token, admin: node.client.admin, wire: await node.connect() };
}

test.each([
  [256, 1],
  [512, 1],
  [256, 0],
])('SCRAM-SHA-%i with handshake %i takes any token of the user', async (bits, version) => {
  const { admin, token, connect } = await begin();
  for (const each of [token, (await admin.createToken('ann')).token]) {
    const wire = await connect();
    await scram(wire, 'ann', each, bits, version);
    expect(await fetchFrom(wire, 'orders')).toMatchObject({ errorCode: 0 });
  }
});

test('the answers do not show whether a user exists', async () => {
  const { connect, addUser, rootToken, log, broker } = await begin();
  const guess = async () => {
    const wire = await connect();
    const response = await scram(wire, 'bob', rootToken);
    await expect(wire.ask('ApiVersions')).rejects.toThrow(Disconnected);
    return { ...response, challenge: response.challenge.replace(/^r=\w+/, '') };
  };
  const before = await guess();
  await addUser('bob', { read: ['orders'] });
  expect(await guess()).toEqual({ ...before, ...FAILED });
  expect(await broker.metrics()).toMatch(/logdrive_logins_refused_total\S* 2\n/);
  expect(log()).not.toContain(rootToken);
});

test.each(['PLAIN', 'OAUTHBEARER', 'GSSAPI'])(
  'without TLS, %s is refused before a secret is sent',
  async (mechanism) => {
    const { wire } = await begin();
    expect(await wire.ask('SaslHandshake', { mechanism })).toEqual({
      errorCode: CODES.UNSUPPORTED_SASL_MECHANISM,
      mechanisms: ['SCRAM-SHA-256', 'SCRAM-SHA-512'],
    });
  },
);

test.each([[['']], [['p=tls-unique,,n=ann,r=a']], [['n,,n=ann,r=a', 'c=biws,r=a,p=AAAA']]])(
  'the messages %j fail',
  async (messages) => {
    const { wire } = await begin();
    await wire.ask('SaslHandshake', { mechanism: 'SCRAM-SHA-256' });
    const responses = await Promise.all(
      messages.map((text) => wire.ask('SaslAuthenticate', { authBytes: Buffer.from(text) })),
    );
    expect(responses.at(-1)).toMatchObject({ ...FAILED, errorMessage: 'The SCRAM message is malformed.' });
  },
);

test('a deleted token ends its waiting fetch', async () => {
  const { admin, wire } = await begin();
  const { id, token } = await admin.createToken('ann');
  await scram(wire, 'ann', token);
  const startMs = Date.now();
  const ended = expect(fetchFrom(wire, 'orders', 0, { maxWaitMs: 30_000 })).rejects.toThrow(Disconnected);
  await Promise.all([admin.deleteToken('ann', id), ended]);
  expect(Date.now() - startMs).toBeLessThan(500);
});

test('an expired token ends its connections, except those that have logged in again', async () => {
  const { admin, wire, connect, token, rootToken, log } = await begin();
  await admin.setUser({ name: 'ann', read: ['orders'], quota: { connectionsMax: 2 } });
  const [short, renewed, startMs] = [
    await admin.createToken('ann', { expiresInMs: 20_000 }),
    await connect(),
    Date.now(),
  ];
  for (const each of [wire, renewed])
    expect((await scram(each, 'ann', short.token)).sessionLifetimeMs).toBeCloseTo(20_000, -3);
  expect(await scram(renewed, 'ann', token)).toMatchObject({ errorCode: 0, sessionLifetimeMs: 0 });
  await expect(scram(await connect(), 'ann', token)).rejects.toThrow(Disconnected);
  expect(log()).toContain('as many connections');
  await wire.closed;
  expect(Date.now() - startMs).toBeCloseTo(20_400, -3);
  expect(await fetchFrom(renewed, 'orders')).toMatchObject({ errorCode: 0 });
  expect(await scram(renewed, 'root', rootToken)).toMatchObject(FAILED);
});

test('a node that advertises another host serves no anonymous client', async () => {
  const { connect } = await startNode({ kafka: { advertise: 'kafka.invalid:0' } });
  await expect((await connect()).ask('Metadata')).rejects.toThrow(Disconnected);
});

test('a node serves anonymous clients on its machine until it has a user', async () => {
  const { connect, addUser } = await startNode();
  const earlier = await connect();
  await earlier.ask('Metadata');
  await addUser('root', { admin: true });
  await expect(earlier.ask('Metadata')).rejects.toThrow(Disconnected);
  await expect((await connect()).ask('Metadata')).rejects.toThrow(Disconnected);
});
