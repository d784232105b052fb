/** docs/examples/encrypted.mjs: only the key of a stream reads its values. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import type { Codec } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const EXAMPLE = resolve('docs/examples/encrypted.mjs');

test('stores no plaintext, and refuses another key or a changed value', async () => {
  const { encryptedJson }: { encryptedJson(key: Uint8Array): Codec<unknown> } = await import(EXAMPLE);
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'patients', streams: true });
  const key = randomBytes(32);
  const open = (secret: Uint8Array) => client.topic('patients', encryptedJson(secret)).stream('7');
  const values = async (secret: Uint8Array): Promise<unknown[]> =>
    (await open(secret).fold<unknown[]>((all, value) => [...all, value], [], { complete: false })).state;

  await open(key).appendBatch(['peanuts', 'peanuts']);
  expect(await values(key)).toEqual(['peanuts', 'peanuts']);
  await expect(values(randomBytes(32))).rejects.toMatchObject({ code: 'INVALID' });

  const [first, second] = (await client.topic('patients').read()).records.map(({ value }) => Buffer.from(value));
  expect(first!.includes('peanuts')).toBe(false);
  expect(first).not.toEqual(second);

  first![12]! ^= 1;
  await client.topic('patients').stream('7').append(first!);
  await expect(values(key)).rejects.toMatchObject({ code: 'INVALID' });
});

test('runs as a program', async () => {
  await using broker = await testBroker({ listen: true });
  const env = { ...process.env, LOGDRIVE_SERVER: broker.url };
  const { stdout } = await promisify(execFile)(process.execPath, [EXAMPLE], { env });
  expect(stdout).toBe("{ allergy: 'peanuts' }\n");
});
