/** The S3 store against SeaweedFS, through a relay that adds the failures that Amazon documents. */
// @module-tag slow
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { partBytes } from '../../src/stores/s3/part-sizes.ts';
import { S3_TIMING } from '../../src/stores/s3/requests.ts';
import { S3Store } from '../../src/stores/s3/store.ts';
import { type Seaweed, startSeaweed } from '../support/seaweedfs.ts';
import { skipWithout } from '../support/tools.ts';
import { namesOf, put } from './support/objects.ts';
import { settingsOf } from './support/settings.ts';

let started: Promise<Seaweed> | undefined;
let weed: Seaweed;
let folders = 0;
beforeEach(async (context) => {
  skipWithout(context, 'weed');
  started ??= startSeaweed();
  weed = await started;
}, 180_000);
afterAll(() => weed?.stop());

const LARGE = randomBytes(2 * partBytes(0) + 1);

/** Handles a request in place of the store if it returns true. `pass` sends the request to the store. */
type Fault = (
  incoming: IncomingMessage,
  response: ServerResponse,
  pass: () => Promise<IncomingMessage>,
) => boolean | Promise<boolean>;

async function setUp({ folder = `test-${++folders}`, env = {}, idleMs = 600_000, bucket = weed.bucket } = {}) {
  const state = { fault: (() => false) as Fault, pauses: [] as number[], warnings: [] as string[] };
  const relay = createServer(async (incoming, response) => {
    const body = await buffer(incoming).catch(() => undefined);
    if (body === undefined) return;
    const pass = async (): Promise<IncomingMessage> => {
      const { method, headers } = incoming;
      const outgoing = request(weed.endpoint + incoming.url, { method, headers, agent: false }).end(body);
      return (await once(outgoing, 'response'))[0];
    };
    if (await state.fault(incoming, response, pass)) return;
    const answer = await pass();
    answer.pipe(response.writeHead(answer.statusCode!, answer.headers));
  }).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  const AWS_ENDPOINT_URL = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
  const settings = settingsOf(`s3://${bucket}/${folder}`, { ...weed.env, AWS_ENDPOINT_URL, ...env });
  const pause = async (ms: number): Promise<void> => void state.pauses.push(ms);
  const store = new S3Store(settings, (line) => state.warnings.push(line), { ...S3_TIMING, idleMs, pause });
  onTestFinished(async () => {
    await store.close();
    relay.close().closeAllConnections();
  });
  return Object.assign(state, { store, folder, relay });
}

function fail(response: ServerResponse, status: number, code: string, headers = {}): true {
  response
    .writeHead(status, headers)
    .end(`  <?xml version="1.0"?><Error><Code>${code}</Code><Message>m</Message></Error>`);
  return true;
}

const isCompletion = ({ method, url }: IncomingMessage): boolean => method === 'POST' && url!.includes('uploadId=');

test.for([
  ['small', LARGE.subarray(0, 1_000)],
  ['large', LARGE],
] as const)('a %s object appears with its commit, and is never overwritten', async ([, bytes]) => {
  const { store, warnings } = await setUp({ folder: `shop ${bytes.length}+ü&(1)` });
  const writer = await store.create('a.1');
  for (const piece of [bytes.subarray(0, 7), bytes.subarray(7)]) await writer.write(piece);
  expect(await namesOf(store.list())).toEqual([]);
  await expect(store.read('a.1', 0, 1)).rejects.toMatchObject({ kind: 'missing' });
  await writer.commit();
  await writer.abort();
  await expect(put(store, 'a.1', Buffer.alloc(bytes.length))).rejects.toMatchObject({ kind: 'exists' });
  expect((await store.read('a.1', 0, bytes.length + 5)).equals(bytes)).toBe(true);
  expect(await store.read('a.1', bytes.length - 3, 10)).toEqual(bytes.subarray(-3));
  expect(await store.read('a.1', bytes.length + 1, 10)).toHaveLength(0);
  expect((await store.list().next()).value).toEqual({ name: 'a.1', bytes: bytes.length });
  expect(await namesOf(store.listPartial())).toEqual([]);
  await store.remove('a.1');
  await store.remove('a.1');
  expect([await namesOf(store.list()), warnings]).toEqual([[], []]);
});

test('with a default retention of Object Lock, objects are written, and a removal only hides them', async () => {
  const admin = async (path: string, init?: RequestInit): Promise<string> => {
    const response = await weed.fetch(`-locked${path}`, init);
    expect(response.status).toBe(200);
    return await response.text();
  };
  await admin('', { method: 'PUT', headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  const rule = '<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>';
  const body = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`;
  await admin('?object-lock', { method: 'PUT', body });
  const { store, folder, warnings } = await setUp({ bucket: `${weed.bucket}-locked` });
  await put(store, 'a', 'x');
  await put(store, 'b', LARGE);
  await expect(put(store, 'a', 'y')).rejects.toMatchObject({ kind: 'exists' });
  await store.remove('a');
  expect([await namesOf(store.list()), warnings]).toEqual([['b'], []]);
  await expect(store.read('a', 0, 1)).rejects.toMatchObject({ kind: 'missing' });
  expect(await admin('?versions')).toContain(`<Version><Key>${folder}/a</Key>`);
});

test('a list continues beyond 1,000 objects, and leaves out other folders', async () => {
  const { store, folder } = await setUp();
  const names = Array.from({ length: 1_010 }, (_, at) => `n${String(at).padStart(4, '0')}`);
  const keys = [...names, 'z%20%26%2Bother', 'n0005-folder/inner'].map((name) => `/${folder}/${name}`);
  for (const key of [...keys, `/${folder}-2/a`]) expect((await weed.fetch(key, { method: 'PUT' })).status).toBe(200);
  expect(await namesOf(store.list())).toEqual([...names, 'z &+other']);
  expect(await namesOf(store.list('n0003'))).toEqual([...names.slice(4), 'z &+other']);
});

test('lists follow empty pages and markers, and refuse a page that leads nowhere', async () => {
  const setup = await setUp({ folder: 'a b' });
  const upload = (name: string) => `<Upload><Key>a+b/${name}</Key><UploadId>1</UploadId></Upload>`;
  const more = '<IsTruncated>true</IsTruncated><NextKeyMarker>a+b/x</NextKeyMarker>';
  const pages: Record<string, string> = {
    '': `${upload('x')}${more}<NextUploadIdMarker>1</NextUploadIdMarker>`,
    'a b/x1': `${more}<NextUploadIdMarker>2</NextUploadIdMarker>`,
    'a b/x2': upload('y'),
  };
  setup.fault = ({ url }, response) => {
    const query = new URL(url!, weed.endpoint).searchParams;
    const page = pages[(query.get('key-marker') ?? '') + (query.get('upload-id-marker') ?? '')];
    const root = query.has('uploads') ? 'ListMultipartUploadsResult' : 'ListBucketResult';
    response.end(`<${root}><EncodingType>url</EncodingType>${page}</${root}>`);
    return true;
  };
  expect(await namesOf(setup.store.listPartial())).toEqual(['x', 'y']);
  await expect(namesOf(setup.store.list())).rejects.toThrow('names no next page');
});

test('an unfinished upload is listed, and removing it fails its writer', async () => {
  const [{ store }, other] = [await setUp(), await setUp()];
  const writer = await store.create('a');
  await writer.write(LARGE);
  expect([await namesOf(store.listPartial()), await namesOf(other.store.listPartial())]).toEqual([['a'], []]);
  for await (const partial of store.listPartial()) await partial.remove().then(partial.remove);
  await expect(writer.commit()).rejects.toMatchObject({ kind: 'unavailable' });
  await writer.abort();
  expect([await namesOf(store.listPartial()), await namesOf(store.list())]).toEqual([[], []]);
});

test('every request survives throttling, errors and broken connections', async () => {
  const setup = await setUp();
  const failures: ((response: ServerResponse) => unknown)[] = [
    (response) => fail(response, 503, 'SlowDown'),
    (response) => fail(response, 500, 'InternalError'),
    (response) => fail(response, 400, 'RequestTimeout'),
    (response) => fail(response, 409, 'OperationAborted'),
    (response) => response.writeHead(502).end('<html><hr>Bad Gateway</html>'),
    (response) => response.destroy(),
    (response) => response.writeHead(200, { 'content-length': 9 }).write('half', () => response.destroy()),
  ];
  let count = 0;
  setup.fault = (_, response) => Boolean(failures[count++ % (failures.length + 1)]?.(response) !== undefined);
  const bytes = LARGE.subarray(0, partBytes(0) + 1);
  await put(setup.store, 'a', bytes);
  expect(await setup.store.read('a', bytes.length - 20, 20)).toEqual(bytes.subarray(-20));
  expect(await namesOf(setup.store.list())).toEqual(['a']);
  expect(setup.pauses.slice(0, 8)).toEqual([200, 400, 800, 1_600, 3_200, 6_400, 12_800, 200]);
});

test('a completion that fails after its status 200 is repeated', async () => {
  const setup = await setUp();
  setup.fault = (incoming, response) =>
    isCompletion(incoming) && setup.pauses.length === 0 && fail(response, 200, 'InternalError');
  await put(setup.store, 'a', LARGE);
  expect([await setup.store.read('a', LARGE.length - 1, 1), setup.pauses.length]).toEqual([LARGE.subarray(-1), 1]);
});

test('a completion whose response was lost is not reported as a failure', async () => {
  const setup = await setUp();
  setup.fault = async (incoming, response, pass) => {
    if (!isCompletion(incoming)) return false;
    if (setup.pauses.length > 0) return fail(response, 404, 'NoSuchUpload');
    await buffer(await pass());
    response.destroy();
    return true;
  };
  await expect(put(setup.store, 'a', LARGE)).rejects.toMatchObject({ kind: 'exists' });
  expect(await namesOf(setup.store.list())).toEqual(['a']);
});

test('a store that is away or silent is unavailable, and never empty', async () => {
  const [away, silent, page] = [await setUp(), await setUp({ idleMs: 10 }), await setUp()];
  away.fault = (_, response) => Boolean(response.destroy());
  silent.fault = () => true;
  page.fault = (_, response) => Boolean(response.end('<html>Welcome</html>'));
  for (const { store, pauses } of [away, silent, page]) {
    await expect(namesOf(store.list())).rejects.toMatchObject({ kind: 'unavailable' });
    expect(pauses).toHaveLength(7);
  }
});

test('wrong keys, a missing bucket and a wrong region are refused at once, with their cause', async () => {
  const keys = await setUp({ env: { AWS_SECRET_ACCESS_KEY: 'wrong' } });
  const [bucket, region, proxy] = [await setUp({ bucket: 'nowhere' }), await setUp(), await setUp()];
  region.fault = (_, response) => fail(response, 301, 'PermanentRedirect', { 'x-amz-bucket-region': 'eu-west-1' });
  proxy.fault = (_, response) => Boolean(response.writeHead(404).end());
  const refusal = (cause: string) => ({ kind: 'refused', message: expect.stringContaining(cause) });
  await expect(put(keys.store, 'a', 'x')).rejects.toMatchObject(refusal('SignatureDoesNotMatch'));
  await expect(namesOf(bucket.store.list())).rejects.toMatchObject(refusal('NoSuchBucket'));
  await expect(namesOf(region.store.list())).rejects.toMatchObject(refusal('set --region to eu-west-1'));
  await expect(proxy.store.read('a', 0, 1)).rejects.toMatchObject(refusal('status 404'));
  expect([keys, bucket, region, proxy].flatMap(({ pauses }) => pauses)).toEqual([]);
});

test('a store that ignores ranges is refused, and one that ignores conditions gets one warning', async () => {
  const setup = await setUp();
  setup.fault = (_, response) => Boolean(response.end('whole'));
  await expect(setup.store.read('a', 1, 9)).rejects.toThrow('ignores the header Range');
  await expect(setup.store.read('a', 0, 2)).rejects.toThrow('more than 2 bytes');
  setup.fault = ({ method }, response) => method === 'PUT' && Boolean(response.end());
  await put(setup.store, 'a', 'x');
  await put(setup.store, 'b', 'x');
  expect(setup.warnings).toEqual([expect.stringContaining('ignores conditional writes')]);
});
