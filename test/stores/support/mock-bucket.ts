/** A bucket in memory, on loopback, with a switch for each rule in which stores differ. It checks no signatures. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { onTestFinished } from 'vitest';

export interface Rules {
  /** Object Lock: each object and part needs Content-MD5. */
  readonly needsChecksum?: true;
  /** A bucket policy at Amazon: each commit needs If-None-Match. */
  readonly needsCondition?: true;
  /** Amazon: another request for the key has overlapped each multipart upload. */
  readonly hasConflict?: true;
  /** Backblaze: If-None-Match gets status 501. */
  readonly refusesCondition?: true;
  /** Google: If-None-Match applies only to reads. */
  readonly ignoresCondition?: true;
  /** Google: a multipart upload with a precondition gets status 400. */
  readonly refusesUploadCondition?: true;
  /** Google: each PUT and POST needs Content-Length. */
  readonly needsLength?: true;
  /** R2: all parts but the last have one size. */
  readonly needsEqualParts?: true;
  /** R2 and Google: a key takes one write per second. */
  readonly limitsWrites?: true;
  /** MinIO: the prefix of a list of uploads is empty or a whole key. */
  readonly listsUploadsByKey?: true;
  /** A policy that limits keys to a folder: each list needs a prefix. */
  readonly needsPrefix?: true;
  /** A bucket lock of R2 or Google: younger objects can be neither replaced nor deleted. */
  readonly lockMs?: number;
}

export interface BucketRequest {
  readonly kind: 'list' | 'listUploads' | 'get' | 'put' | 'delete' | 'begin' | 'part' | 'complete' | 'abort';
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

type Reply = readonly [status: number, body?: string | Buffer];
type Kinds = Readonly<Record<string, BucketRequest['kind']>>;

const OF_OBJECT: Kinds = { GET: 'get', PUT: 'put', POST: 'begin', DELETE: 'delete' };
const OF_UPLOAD: Kinds = { PUT: 'part', POST: 'complete', DELETE: 'abort' };

const tag = (name: string, ...content: unknown[]): string => `<${name}>${content.join('')}</${name}>`;
const failure = (status: number, code: string): Reply => [status, tag('Error', tag('Code', code))];

/** Serves until the test ends. @returns the URL. */
export async function serve(listener: RequestListener): Promise<string> {
  const server = createServer(listener);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export class MockBucket {
  readonly objects: Map<string, { readonly body: Buffer; readonly atMs: number }> = new Map();
  readonly uploads: Map<string, { readonly key: string; readonly parts: Buffer[] }> = new Map();
  readonly requests: BucketRequest[] = [];
  rules: Rules = {};
  endpoint = '';
  /** The next request of this kind takes effect, but gets no response. */
  losesResponseOf: BucketRequest['kind'] | undefined;
  nowMs: () => number = () => Date.now();

  static async start(rules: Rules = {}): Promise<MockBucket> {
    const bucket = new MockBucket();
    bucket.rules = rules;
    bucket.endpoint = await serve(async (incoming, response) => {
      const { pathname, searchParams: query } = new URL(incoming.url!, bucket.endpoint);
      const key = decodeURIComponent(pathname.split('/').slice(2).join('/'));
      const ofBucket = query.has('uploads') ? 'listUploads' : 'list';
      const kind = key === '' ? ofBucket : (query.has('uploadId') ? OF_UPLOAD : OF_OBJECT)[incoming.method!]!;
      const request = { kind, key, query, headers: incoming.headers, body: Buffer.concat(await incoming.toArray()) };
      bucket.requests.push(request);
      const [status, body] = bucket.#refusalOf(request) ?? bucket.#apply(request);
      if (kind === bucket.losesResponseOf && status < 300) {
        bucket.losesResponseOf = undefined;
        response.destroy();
      } else response.writeHead(status, { etag: '"1"', server: rules.listsUploadsByKey ? 'MinIO' : 'mock' }).end(body);
    });
    return bucket;
  }

  #refusalOf({ kind, key, query, headers, body }: BucketRequest): Reply | undefined {
    const { rules } = this;
    const [isCommit, hasData] = [kind === 'put' || kind === 'complete', kind === 'put' || kind === 'part'];
    const [hasCondition, checksum] = [headers['if-none-match'] === '*', headers['content-md5']];
    const ageMs = this.nowMs() - (this.objects.get(key)?.atMs ?? Number.NEGATIVE_INFINITY);
    const upload = this.uploads.get(query.get('uploadId') ?? '');
    const isUneven = new Set(upload?.parts.slice(0, -1).map(({ length }) => length)).size > 1;
    const checks: readonly (readonly [applies: unknown, status: number, code: string])[] = [
      [checksum && checksum !== createHash('md5').update(body).digest('base64'), 400, 'BadDigest'],
      [rules.needsChecksum && hasData && !checksum, 400, 'InvalidRequest'],
      [
        rules.needsLength && (isCommit || hasData || kind === 'begin') && !headers['content-length'],
        411,
        'MissingContentLength',
      ],
      [rules.needsPrefix && key === '' && !query.get('prefix'), 403, 'AccessDenied'],
      [rules.needsCondition && isCommit && !hasCondition, 403, 'AccessDenied'],
      [rules.refusesCondition && hasCondition, 501, 'NotImplemented'],
      [rules.refusesUploadCondition && hasCondition && kind !== 'put', 400, 'NotImplemented'],
      [query.has('uploadId') && !upload, 404, 'NoSuchUpload'],
      [rules.hasConflict && kind === 'complete', 409, 'ConditionalRequestConflict'],
      [rules.needsEqualParts && kind === 'complete' && isUneven, 400, 'InvalidPart'],
      [rules.limitsWrites && isCommit && ageMs < 1_000, 429, 'TooManyRequests'],
      [(isCommit || kind === 'delete') && ageMs < (rules.lockMs ?? 0), 409, 'ObjectLockedByBucketPolicy'],
      [!rules.ignoresCondition && hasCondition && this.objects.has(key), 412, 'PreconditionFailed'],
      [kind === 'get' && !this.objects.has(key), 404, 'NoSuchKey'],
    ];
    const failed = checks.find(([applies]) => applies);
    return failed && failure(failed[1], failed[2]);
  }

  #apply({ kind, key, query, headers, body }: BucketRequest): Reply {
    const { objects, uploads } = this;
    const [id, prefix] = [query.get('uploadId') ?? String(this.requests.length), query.get('prefix') ?? ''];
    switch (kind) {
      case 'list': {
        const keys = [...objects.keys()].filter(
          (each) => each.startsWith(prefix) && each > (query.get('start-after') ?? ''),
        );
        const rows = keys
          .sort()
          .map((each) => tag('Contents', tag('Key', each), tag('Size', objects.get(each)!.body.length)));
        return [200, tag('ListBucketResult', ...rows)];
      }
      case 'listUploads': {
        const isExact = this.rules.listsUploadsByKey && prefix !== '';
        const rows = [...uploads]
          .filter(([, upload]) => (isExact ? upload.key === prefix : upload.key.startsWith(prefix)))
          .map(([each, upload]) => tag('Upload', tag('Key', upload.key), tag('UploadId', each)));
        return [200, tag('ListMultipartUploadsResult', ...rows)];
      }
      case 'get': {
        const [first, last] = headers.range!.match(/\d+/g)!.map(Number);
        return [206, objects.get(key)!.body.subarray(first, last! + 1)];
      }
      case 'put':
        objects.set(key, { body, atMs: this.nowMs() });
        return [200];
      case 'delete':
        objects.delete(key);
        return [204];
      case 'begin':
        uploads.set(id, { key, parts: [] });
        return [200, tag('InitiateMultipartUploadResult', tag('UploadId', id))];
      case 'part':
        uploads.get(id)!.parts[Number(query.get('partNumber')) - 1] = body;
        return [200];
      case 'complete':
        objects.set(key, { body: Buffer.concat(uploads.get(id)!.parts), atMs: this.nowMs() });
        uploads.delete(id);
        return [200, tag('CompleteMultipartUploadResult')];
      case 'abort':
        uploads.delete(id);
        return [204];
    }
  }
}
