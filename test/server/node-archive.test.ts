/** A node opens its store from its configuration, also within an application. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { type Broker, type BrokerConfig, ConfigError, createBroker } from '../../src/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { MemoryStore } from '../../src/testing/memory-store.ts';
import { MockBucket, serve } from '../stores/support/mock-bucket.ts';
import { namesOf, put } from '../stores/support/objects.ts';
import { eventually } from '../support/eventually.ts';

const TOPIC = { name: 't', archive: { localMs: 1 } };
const KEYS = 'aws_access_key_id = id\naws_secret_access_key = secret\n';
const BUCKET = { url: 's3://b/logs', endpoint: 'http://127.0.0.1:1', credentials: 'no-such-file' };

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

async function startWith(archive: NonNullable<BrokerConfig['archive']>): Promise<Broker> {
  const broker = await createBroker({ storage: 'memory', listen: false, log: { level: 'silent' }, archive });
  await broker.ready();
  await broker.client().admin.createTopic(TOPIC);
  return broker;
}

test.for<readonly [NonNullable<BrokerConfig['archive']>, string]>([
  [{ url: 'gs://b/' }, 'archive.url must be s3://'],
  [{ url: 's3:/b/' }, 'archive.url must be s3://'],
  [{ region: 'eu-west-1' }, 'archive.region needs a bucket'],
  [{ url: '/shared', instanceRole: true }, 'archive.instanceRole needs a bucket'],
  [{ url: 'no-data/../no-data/archive' }, 'is inside dataDir'],
  [{ url: 'no-data/' }, 'is inside dataDir'],
  [{ ...BUCKET, kmsKey: 'k' }, 'archive.kmsKey needs a KMS encryption: set archive.encryption'],
])('%j is refused', async ([archive, problem]) => {
  const error = await createBroker({ dataDir: 'no-data', listen: false, archive }).catch((thrown) => thrown);
  expect([error instanceof ConfigError, error.message]).toEqual([true, expect.stringContaining(problem)]);
});

test('an embedded broker uses a folder, and counts its requests', async () => {
  const url = newFolder();
  await using broker = await startWith({ url });
  const isCounted = async (): Promise<boolean> => /archive_bytes_total\{.*"written"/.test(await broker.metrics());
  await eventually(isCounted, { what: 'a write' });
  expect(readdirSync(url)).toHaveLength(1);
});

test('a node starts without its file of keys, and uses the bucket once the file exists', async () => {
  const bucket = await MockBucket.start();
  const credentials = join(newFolder(), 'keys');
  await using _ = await startWith({ ...BUCKET, endpoint: bucket.endpoint, credentials });
  writeFileSync(credentials, KEYS);
  const key = await eventually(() => [...bucket.objects.keys()][0], { what: 'an object' });
  expect(key).toMatch(/^logs\/[\w-]+\/claim-/);
});

test('a silent store delays neither appends nor the stop, which closes its connections', async () => {
  let open = 0;
  const endpoint = await serve((_, response) => {
    open += 1;
    response.on('close', () => open--);
  });
  const credentials = join(newFolder(), 'keys');
  writeFileSync(credentials, KEYS);
  await using broker = await startWith({ ...BUCKET, endpoint, credentials });
  await eventually(() => open > 0, { what: 'a request' });
  const startMs = Date.now();
  await broker
    .client()
    .topic('t')
    .append({ value: Buffer.from('x') });
  await broker.stop();
  await eventually(() => open === 0, { what: 'the closed connections' });
  expect(Date.now() - startMs).toBeLessThan(1_000);
});

test('the test broker accepts an archived topic', async () => {
  await using broker = await testBroker({ nodes: 3 });
  const { admin } = broker.client();
  await admin.createTopic(TOPIC);
  await broker.advance(86_400_000);
  expect(await admin.describeTopic('t')).toMatchObject(TOPIC);
});

test("the test broker's store keeps the contract", async () => {
  const store = new MemoryStore();
  for (const name of ['c', 'a', 'b']) await put(store, name, `${name}12`);
  await expect(put(store, 'a', 'x')).rejects.toMatchObject({ kind: 'exists' });
  expect([String(await store.read('a', 1, 9)), await namesOf(store.list('a'))]).toEqual(['12', ['b', 'c']]);
  await store.remove('a');
  await expect(store.read('a', 0, 1)).rejects.toMatchObject({ kind: 'missing' });
});
