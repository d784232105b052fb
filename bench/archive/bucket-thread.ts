/** The thread of bucket.ts: the requests of S3 that nodes send, answered from memory after a delay. */
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import type { BucketData } from './bucket.ts';

type Answer = readonly [status: number, body?: string | Buffer];

const { delayMs, reads } = workerData as BucketData;
const objects = new Map<string, Buffer>();
/** The parts of each unfinished upload, by its key. */
const uploads = new Map<string, Buffer[]>();

function answer({ method, url, headers }: IncomingMessage, body: Buffer): Answer {
  const { pathname, searchParams: query } = new URL(url!, 'http://bucket');
  const key = pathname.split('/').slice(2).join('/');
  if (method === 'GET') return key === '' ? list(query) : read(key, headers.range!);
  if (method === 'DELETE') {
    (query.has('uploadId') ? uploads : objects).delete(key);
    return [204];
  }
  if (query.has('uploads')) {
    uploads.set(key, []);
    return [200, element('InitiateMultipartUploadResult', element('UploadId', 'only'))];
  }
  if (query.has('partNumber')) {
    uploads.get(key)![Number(query.get('partNumber')) - 1] = body;
    return [200];
  }
  if (objects.has(key)) return [412, element('Error', element('Code', 'PreconditionFailed'))];
  objects.set(key, method === 'PUT' ? body : Buffer.concat(uploads.get(key)!));
  uploads.delete(key);
  return [200, method === 'PUT' ? '' : element('CompleteMultipartUploadResult', element('ETag', 'whole'))];
}

function read(key: string, range: string): Answer {
  Atomics.add(reads, 0, 1);
  const [first, last] = range.match(/\d+/g)!.map(Number) as [number, number];
  const object = objects.get(key);
  return object ? [206, object.subarray(first, last + 1)] : [404, element('Error', element('Code', 'NoSuchKey'))];
}

function list(query: URLSearchParams): Answer {
  if (query.has('uploads')) return [200, element('ListMultipartUploadsResult', '')];
  const [prefix, after] = [query.get('prefix') ?? '', query.get('start-after') ?? ''];
  const keys = [...objects.keys()].filter((key) => key.startsWith(prefix) && key > after).sort();
  const rows = keys.map((key) => element('Contents', element('Key', key) + element('Size', objects.get(key)!.length)));
  return [200, element('ListBucketResult', rows.join(''))];
}

function element(name: string, content: string | number): string {
  return `<${name}>${content}</${name}>`;
}

const server = createServer(async (request, response) => {
  const [chunks] = await Promise.all([request.toArray(), delay(delayMs)]);
  const [status, body] = answer(request, Buffer.concat(chunks));
  response.writeHead(status, { etag: '"part"' }).end(body);
});
await once(server.listen(0, '127.0.0.1'), 'listening');
parentPort!.postMessage((server.address() as AddressInfo).port);
