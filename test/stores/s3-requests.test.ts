/** What the S3 client sends, and how long it may take, with mocks on loopback. */
import { Hash, randomBytes } from 'node:crypto';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Store } from '../../src/base/store.ts';
import { archiveBucketOf } from '../../src/stores/s3/archive.ts';
import type { S3Options } from '../../src/stores/s3/options.ts';
import { S3Store } from '../../src/stores/s3/store.ts';
import { MockBucket, serve } from './support/mock-bucket.ts';
import { namesOf, put } from './support/objects.ts';
import { settingsOf } from './support/settings.ts';

const KEYS = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' };
const PART_BYTES = 100_000;
const LARGE = randomBytes(2.5 * PART_BYTES);

function open(options: S3Options): Store {
  const settings = { ...settingsOf('s3://b', KEYS, options), partBytes: () => PART_BYTES };
  return closedLater(new S3Store(settings, expect.unreachable));
}

function openAsNode(endpoint: string): Store {
  const context = { env: KEYS, nameOf: String, warn: expect.unreachable, onUnreadableKeys: () => expect.unreachable() };
  return closedLater(archiveBucketOf('s3://b', { endpoint }, context)('cluster'));
}

function closedLater(store: Store): Store {
  onTestFinished(() => store.close());
  return store;
}

test('exactly the requests that begin an object name its encryption', async () => {
  const bucket = await MockBucket.start();
  const store = open({ endpoint: bucket.endpoint, encryption: 'aws:kms', kmsKey: 'alias/logs' });
  await put(store, 'small', 'x');
  await put(store, 'large', LARGE);
  expect((await store.read('large', 0, LARGE.length)).equals(LARGE)).toBe(true);
  for (const { kind, headers, body } of bucket.requests) {
    const named = ['', '-aws-kms-key-id'].flatMap((end) => headers[`x-amz-server-side-encryption${end}`] ?? []);
    expect(named, kind).toEqual(kind === 'put' || kind === 'begin' ? ['aws:kms', 'alias/logs'] : []);
    if (kind === 'part') expect([PART_BYTES, PART_BYTES / 2]).toContain(body.length);
  }
});

test('a completion is not repeated after a conflict, and a new upload succeeds', async () => {
  const bucket = await MockBucket.start({ hasConflict: true });
  const store = open({ endpoint: bucket.endpoint });
  await expect(put(store, 'a', LARGE)).rejects.toMatchObject({ kind: 'unavailable' });
  expect([bucket.requests.filter(({ kind }) => kind === 'complete').length, bucket.uploads.size]).toEqual([1, 0]);
  bucket.rules = {};
  await put(store, 'a', LARGE);
  expect(await namesOf(store.list())).toEqual(['a']);
});

test('a part is hashed over many event-loop ticks', async () => {
  const endpoint = await serve((incoming, response) => {
    incoming.resume().on('end', () => response.end('<ListBucketResult/>'));
  });
  const { update } = Hash.prototype;
  let [tickBytes, tickBytesMax] = [0, 0];
  const spy = vi.spyOn(Hash.prototype, 'update').mockImplementation(function (this: Hash, data, encoding) {
    tickBytes += Buffer.byteLength(data);
    tickBytesMax = Math.max(tickBytesMax, tickBytes);
    setImmediate(() => (tickBytes -= Buffer.byteLength(data)));
    return update.call(this, data, encoding);
  });
  onTestFinished(() => spy.mockRestore());
  await put(openAsNode(endpoint), 'a', Buffer.alloc(2 * 2 ** 20));
  expect(tickBytesMax).toBe(2 * 256 * 1024);
});

test("a node's reads share a connection, and may take longer than the store keeps an idle one", async () => {
  const sockets = new Set<unknown>();
  const endpoint = await serve(({ socket }, response) => {
    sockets.add(socket);
    setTimeout(() => response.writeHead(206).end('x'), 10_000);
  });
  const store = openAsNode(endpoint);
  for (let at = 0; at < 5; at++) await store.read('a', at, 1);
  expect(sockets.size).toBe(1);
});

test("a node's request ends although its response trickles", async () => {
  const endpoint = await serve((_, response) => {
    const timer = setInterval(() => response.write('x'), 5_000);
    response.writeHead(206).on('close', () => clearInterval(timer));
  });
  const startMs = Date.now();
  await expect(openAsNode(endpoint).read('a', 0, 1_000)).rejects.toThrow('the request took more than 60020 ms');
  expect(Date.now() - startMs).toBeLessThan(310_000);
});
