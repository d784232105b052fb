/**
 * Writes one object: with one request if it fits into a part, and otherwise as a multipart upload. It appears
 * at once with the last request, which fails if the name is taken. A kill leaves at most an unfinished upload.
 */
import { type ObjectWriter, StoreError } from '../../base/store.ts';
import type { S3Commits } from './commits.ts';
import { PARTS_MAX } from './part-sizes.ts';
import type { S3Requests } from './requests.ts';
import type { S3Settings } from './settings.ts';
import { escaped, textOf } from './xml.ts';

/** A small object does not allocate a whole part. */
const FIRST_BUFFER_BYTES = 64 * 1024;

export class S3Upload implements ObjectWriter {
  readonly #requests: S3Requests;
  readonly #name: string;
  readonly #commits: S3Commits;
  readonly #settings: S3Settings;
  readonly #tags: string[] = [];
  #part: Buffer;
  #filled = 0;
  #uploadId: string | undefined;

  constructor(requests: S3Requests, name: string, commits: S3Commits, settings: S3Settings) {
    this.#requests = requests;
    this.#name = name;
    this.#commits = commits;
    this.#settings = settings;
    this.#part = Buffer.allocUnsafeSlow(Math.min(FIRST_BUFFER_BYTES, settings.partBytes(0)));
  }

  async write(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      // A full part waits for the next byte, so that the last part is never empty.
      if (this.#filled === this.#part.length) await this.#makeRoom();
      const piece = bytes.subarray(at, at + this.#part.length - this.#filled);
      this.#part.set(piece, this.#filled);
      this.#filled += piece.length;
      at += piece.length;
    }
  }

  async commit(): Promise<void> {
    const name = this.#name;
    if (this.#uploadId === undefined) {
      const headers = this.#settings.objectHeaders;
      await this.#commits.send({ method: 'PUT', name, headers, body: this.#part.subarray(0, this.#filled) });
      return;
    }
    await this.#sendPart();
    const parts = this.#tags.map((tag, at) => `<PartNumber>${at + 1}</PartNumber><ETag>${escaped(tag)}</ETag>`);
    const list = parts.map((part) => `<Part>${part}</Part>`).join('');
    await this.#commits
      .send({
        method: 'POST',
        name,
        query: { uploadId: this.#uploadId },
        headers: { 'content-type': 'application/xml' },
        body: Buffer.from(`<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`),
        document: 'CompleteMultipartUploadResult',
      })
      .catch(explainLostUpload);
    this.#uploadId = undefined;
  }

  async abort(): Promise<void> {
    if (this.#uploadId !== undefined) await abortUpload(this.#requests, this.#name, this.#uploadId);
  }

  async #makeRoom(): Promise<void> {
    const partBytes = (): number => this.#settings.partBytes(this.#tags.length);
    if (this.#filled === partBytes()) await this.#sendPart();
    if (this.#part.length === partBytes()) return;
    const part = Buffer.allocUnsafeSlow(partBytes());
    this.#part.copy(part, 0, 0, this.#filled);
    this.#part = part;
  }

  async #sendPart(): Promise<void> {
    const name = this.#name;
    const number = this.#tags.length + 1;
    if (number > PARTS_MAX) throw new StoreError('refused', `${this.#requests.location}${name} would exceed 1 TiB`);
    this.#uploadId ??= await this.#begin();
    const query = { partNumber: String(number), uploadId: this.#uploadId };
    const request = { method: 'PUT', name, query, body: this.#part.subarray(0, this.#filled) } as const;
    const { headers } = await this.#requests.send(request).catch(explainLostUpload);
    if (headers.etag === undefined) throw this.#requests.errorOf(request, 'refused', 'the response has no ETag');
    this.#tags.push(headers.etag);
    this.#filled = 0;
  }

  async #begin(): Promise<string> {
    const document = 'InitiateMultipartUploadResult';
    const [name, headers] = [this.#name, this.#settings.objectHeaders];
    const { root } = await this.#requests.send({ method: 'POST', name, query: { uploads: '' }, headers, document });
    return textOf(root, 'UploadId');
  }
}

/** Someone has aborted a missing upload, and a new one may succeed. */
function explainLostUpload(error: unknown): never {
  throw isMissing(error) ? new StoreError('unavailable', error.message, { cause: error }) : error;
}

export async function abortUpload(requests: S3Requests, name: string, uploadId: string): Promise<void> {
  await requests.send({ method: 'DELETE', name, query: { uploadId } }).catch(unlessMissing);
}

export function unlessMissing(error: unknown): undefined {
  if (!isMissing(error)) throw error;
  return undefined;
}

function isMissing(error: unknown): error is StoreError {
  return error instanceof StoreError && error.kind === 'missing';
}
