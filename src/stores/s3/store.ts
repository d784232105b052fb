/** A store in an S3-compatible bucket. */
import { type ObjectWriter, type PartialObject, type Store, type StoredObject, StoreError } from '../../base/store.ts';
import { S3Commits } from './commits.ts';
import { RANGE_BEYOND_END, S3_TIMING, S3Requests, type S3Timing } from './requests.ts';
import type { S3Settings } from './settings.ts';
import { abortUpload, S3Upload, unlessMissing } from './upload.ts';
import { childrenOf, type Element, textOf } from './xml.ts';

type Query = Readonly<Record<string, string>>;

export class S3Store implements Store {
  readonly location: string;
  readonly #prefix: string;
  readonly #requests: S3Requests;
  readonly #commits: S3Commits;
  readonly #settings: S3Settings;
  /** The header Server of the last list. */
  #server = '';

  constructor(settings: S3Settings, warn: (line: string) => void, timing: S3Timing = S3_TIMING) {
    this.#requests = new S3Requests(settings, timing);
    this.location = this.#requests.location;
    this.#prefix = settings.prefix;
    this.#commits = new S3Commits(this.#requests, this, warn);
    this.#settings = settings;
  }

  create(name: string): Promise<ObjectWriter> {
    return Promise.resolve(new S3Upload(this.#requests, name, this.#commits, this.#settings));
  }

  async read(name: string, position: number, bytes: number): Promise<Buffer> {
    const headers = { range: `bytes=${position}-${position + bytes - 1}` };
    const request = { method: 'GET', name, headers, bytesMax: bytes } as const;
    const { status, body } = await this.#requests.send(request);
    if (status === RANGE_BEYOND_END) return Buffer.alloc(0);
    if (status === 206 || position === 0) return body;
    throw this.#requests.errorOf(request, 'refused', 'the store ignores the header Range');
  }

  async *list(after = '', prefix = ''): AsyncGenerator<StoredObject> {
    const start = after === '' ? undefined : { 'start-after': this.#prefix + after };
    const query = { 'list-type': '2', prefix: this.#prefix + prefix, ...start };
    for await (const page of this.#pages('ListBucketResult', query, continuationOf)) {
      for (const object of childrenOf(page, 'Contents')) {
        const name = this.#nameOf(page, object);
        if (name !== undefined) yield { name, bytes: Number(textOf(object, 'Size')) };
      }
    }
  }

  /** The names of the subfolders that match a pattern. */
  async folders(pattern: RegExp): Promise<readonly string[]> {
    const names: string[] = [];
    for await (const page of this.#pages('ListBucketResult', { 'list-type': '2' }, continuationOf)) {
      for (const folder of childrenOf(page, 'CommonPrefixes')) {
        names.push(decoded(page, textOf(folder, 'Prefix')).slice(this.#prefix.length, -1));
      }
    }
    return names.filter((name) => pattern.test(name));
  }

  async *listPartial(): AsyncGenerator<PartialObject> {
    let isEmpty = true;
    for await (const upload of this.#uploads({})) {
      isEmpty = false;
      yield upload;
    }
    // MinIO takes a prefix for a whole key, but lists the uploads of the whole bucket.
    if (!isEmpty || !this.#server.startsWith('MinIO')) return;
    try {
      yield* this.#uploads({ prefix: '', delimiter: '' });
    } catch (error) {
      // Keys may be limited to the prefix. MinIO then removes abandoned uploads itself, after a day.
      if (!(error instanceof StoreError) || error.kind !== 'refused') throw error;
    }
  }

  async remove(name: string): Promise<void> {
    await this.#requests.send({ method: 'DELETE', name }).catch(unlessMissing);
  }

  close(): Promise<void> {
    this.#requests.close();
    return Promise.resolve();
  }

  async *#uploads(scope: Query): AsyncGenerator<PartialObject> {
    const nextOf = (page: Element): Query => ({
      'key-marker': decoded(page, textOf(page, 'NextKeyMarker')),
      'upload-id-marker': textOf(page, 'NextUploadIdMarker'),
    });
    for await (const page of this.#pages('ListMultipartUploadsResult', { uploads: '', ...scope }, nextOf)) {
      for (const upload of childrenOf(page, 'Upload')) {
        const name = this.#nameOf(page, upload);
        const uploadId = textOf(upload, 'UploadId');
        if (name !== undefined) yield { name, remove: () => abortUpload(this.#requests, name, uploadId) };
      }
    }
  }

  /** A page may be short or empty although others follow. Keys are encoded, because XML cannot hold all characters. */
  async *#pages(document: string, first: Query, nextOf: (page: Element) => Query): AsyncGenerator<Element> {
    for (let next: Query = {}; ;) {
      const query = { prefix: this.#prefix, delimiter: '/', 'encoding-type': 'url', ...first, ...next };
      const request = { method: 'GET', query, document } as const;
      const { root, headers } = await this.#requests.send(request);
      const page = root!;
      this.#server = String(headers.server ?? '');
      yield page;
      if (textOf(page, 'IsTruncated') !== 'true') return;
      const previous = next;
      next = nextOf(page);
      if (Object.entries(next).every(([field, value]) => value === (previous[field] ?? ''))) {
        throw this.#requests.errorOf(request, 'refused', 'the list is incomplete, but names no next page');
      }
    }
  }

  /** Returns undefined for a key that is not directly below the prefix, which some stores list as well. */
  #nameOf(page: Element, entry: Element): string | undefined {
    const key = decoded(page, textOf(entry, 'Key'));
    const name = key.slice(this.#prefix.length);
    return key.startsWith(this.#prefix) && name !== '' && !name.includes('/') ? name : undefined;
  }
}

function continuationOf(page: Element): Query {
  return { 'continuation-token': textOf(page, 'NextContinuationToken') };
}

function decoded(page: Element, key: string): string {
  return textOf(page, 'EncodingType') === 'url'
    ? new URLSearchParams(`key=${key.replaceAll('&', '%26')}`).get('key')!
    : key;
}
