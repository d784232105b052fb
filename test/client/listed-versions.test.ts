/** The `version` of listed users and issuers is a condition only where a program names it. */
import { generateKeyPairSync } from 'node:crypto';
import { expect, onTestFinished, test } from 'vitest';
import type { Client } from '../../src/client/index.ts';
import type { PublicKey } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';

async function newAdmin(): Promise<Client['admin']> {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  return broker.client().admin;
}

async function firstOf<Row>(rows: AsyncIterable<Row>): Promise<Row> {
  for await (const row of rows) return row;
  throw new Error('The list is empty.');
}

test('a copy of a listed user has no condition, while its JSON has the version', async () => {
  const admin = await newAdmin();
  await admin.setUser({ name: 'shop', read: ['orders'] });
  const listed = await firstOf(admin.listUsers());
  const { tokens: _, ...user } = listed;
  const { version } = listed;
  expect(JSON.parse(JSON.stringify(listed))).toMatchObject({ name: 'shop', version: expect.any(String) });
  expect(await admin.setUser({ ...user, name: 'shop2' })).toMatchObject({ read: ['orders'] });
  await admin.setUser({ ...user, read: ['a'], version });
  await expect(admin.setUser({ ...user, read: ['b'], version })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
});

test('a listed user that is edited in place has no condition', async () => {
  const admin = await newAdmin();
  await admin.setUser({ name: 'shop', read: ['orders'] });
  const listed = await firstOf(admin.listUsers());
  Reflect.deleteProperty(listed, 'tokens');
  expect(await admin.setUser(Object.assign(listed, { name: 'shop2' }))).toMatchObject({ read: ['orders'] });
});

test('a listed issuer can be written back as it is, unless its version is named', async () => {
  const admin = await newAdmin();
  const key = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }) as PublicKey;
  await admin.setIssuer({ name: 'web', iss: 'web', keys: [key], grants: [] });
  const listed = await firstOf(admin.listIssuers());
  await admin.setIssuer({ ...listed, name: 'app', iss: 'app' });
  await admin.deleteIssuer('web');
  await admin.setIssuer(listed);
  await admin.setIssuer({ ...listed, grants: [{ read: ['a'] }] });
  const stale = admin.setIssuer({ ...listed, grants: [{ read: ['b'] }], version: listed.version });
  await expect(stale).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
});
