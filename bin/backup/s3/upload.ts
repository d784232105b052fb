/**
 * Writes one object: with one request if it fits into a part, and otherwise as a multipart upload. It appears
 * at once with the last request, which fails if the name is taken. A kill leaves at most an unfinished upload.
 */
import { type ObjectWriter, StoreError } from '../store.ts';
import type { S3Request, S3Requests } from './requests.ts';
import { escaped, textOf } from './xml.ts';

const IF_NEW = { 'if-none-match': '*' };
const PART_BYTES = 16 * 2 ** 20;
/** How many parts have the first size. Some stores want equal parts, so the size changes as late as possible. */
const EQUAL_PARTS = 5_000;
const PARTS_PER_SIZE = 1_000;
/** S3's limit on the parts of an upload. */
export const PARTS_MAX = 10_000;

/** Returns the size of a part, counting from 0. All parts together hold more than 1 TiB. */
export function partBytes(index: number): number {
  return PART_BYTES * 2 ** Math.max(0, Math.floor((index - EQUAL_PARTS) / PARTS_PER_SIZE) + 1);
}

export class S3Upload implements ObjectWriter {
  readonly #requests: S3Requests;
  readonly #name: string;
  readonly #afterPut: (request: S3Request) => Promise<void>;
  readonly #tags: string[] = [];
  #part: Buffer = Buffer.allocUnsafeSlow(partBytes(0));
  #filled = 0;
  #uploadId: string | undefined;

  /** @param afterPut Gets the request that has stored a small object. */
  constructor(requests: S3Requests, name: string, afterPut: (request: S3Request) => Promise<void>) {
    this.#requests = requests;
    this.#name = name;
    this.#afterPut = afterPut;
  }

  async write(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length; ) {
      // A full part waits for the next byte, so that the last part is never empty.
      if (this.#filled === this.#part.length) await this.#sendPart();
      const piece = bytes.subarray(at, at + this.#part.length - this.#filled);
      this.#part.set(piece, this.#filled);
      this.#filled += piece.length;
      at += piece.length;
    }
  }

  async commit(): Promise<void> {
    const name = this.#name;
    if (this.#uploadId === undefined) {
      const put = { method: 'PUT', name, headers: IF_NEW, body: this.#part.subarray(0, this.#filled) } as const;
      await this.#requests.send(put);
      await this.#afterPut(put);
      return;
    }
    await this.#sendPart();
    const parts = this.#tags.map((tag, at) => `<PartNumber>${at + 1}</PartNumber><ETag>${escaped(tag)}</ETag>`);
    const list = parts.map((part) => `<Part>${part}</Part>`).join('');
    await this.#requests
      .send({
        method: 'POST',
        name,
        query: { uploadId: this.#uploadId },
        headers: { ...IF_NEW, 'content-type': 'application/xml' },
        body: Buffer.from(`<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`),
        document: 'CompleteMultipartUploadResult',
      })
      .catch((error: unknown) => this.#explainLostUpload(error));
    this.#uploadId = undefined;
  }

  async abort(): Promise<void> {
    if (this.#uploadId !== undefined) await abortUpload(this.#requests, this.#name, this.#uploadId);
  }

  async #sendPart(): Promise<void> {
    const name = this.#name;
    const number = this.#tags.length + 1;
    if (number > PARTS_MAX) throw new StoreError('refused', `${this.#requests.location}${name} would exceed 1 TiB`);
    this.#uploadId ??= await this.#begin();
    const query = { partNumber: String(number), uploadId: this.#uploadId };
    const request = { method: 'PUT', name, query, body: this.#part.subarray(0, this.#filled) } as const;
    const { headers } = await this.#requests.send(request).catch((error: unknown) => this.#explainLostUpload(error));
    if (headers.etag === undefined) throw this.#requests.errorOf(request, 'refused', 'the response has no ETag');
    this.#tags.push(headers.etag);
    this.#filled = 0;
    if (partBytes(number) !== this.#part.length) this.#part = Buffer.allocUnsafeSlow(partBytes(number));
  }

  async #begin(): Promise<string> {
    const document = 'InitiateMultipartUploadResult';
    const { root } = await this.#requests.send({ method: 'POST', name: this.#name, query: { uploads: '' }, document });
    return textOf(root, 'UploadId');
  }

  /** An upload is gone if someone has aborted it, or if an attempt whose response was lost has completed it. */
  async #explainLostUpload(error: unknown): Promise<never> {
    if (!isMissing(error)) throw error;
    const probe = this.#requests.send({ method: 'GET', name: this.#name, headers: { range: 'bytes=0-0' } });
    const exists = (await probe.catch(unlessMissing)) !== undefined;
    throw new StoreError(exists ? 'exists' : 'unavailable', error.message, { cause: error });
  }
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
