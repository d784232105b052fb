/** Compression of pages of records. Event streams are never compressed, since their events must not wait. */
import { promisify } from 'node:util';
import { gzip, gzipSync } from 'node:zlib';
import type { ReadMemory } from '../../api/index.ts';
import type { HttpReply } from './exchange.ts';
import { acceptedOf } from './values.ts';

/** Smaller pages fit into one packet anyway. */
const PLAIN_BYTES_MAX = 1024;
/** Larger pages would hold up the event loop for more than a millisecond, so the thread pool compresses them. */
const SYNC_BYTES_MAX = 64 * 1024;
/** While this many bytes wait for the thread pool, further pages are sent uncompressed. */
const BACKLOG_BYTES_MAX = 8 * 1024 * 1024;
const SAMPLE_BYTES = 4 * 1024;
/** Random bytes in base64 shrink to three quarters, which is not worth 20 times the CPU time of a plain page. */
const SAMPLE_RATIO_MAX = 0.7;
const OPTIONS = { level: 1 };

const gzipAsync = promisify(gzip);
/** The last compression in the thread pool. They run one at a time, because flushes need the other threads. */
let lastInPool: Promise<unknown> = Promise.resolve();
let backlogBytes = 0;

/** Whether sendPage() compresses this body, if it is called in the same tick. */
export function isCompressed({ request }: HttpReply, body: string | Uint8Array): boolean {
  const isAccepted = acceptedOf(request.headers['accept-encoding']?.toString(), 'identity', ['gzip']) === 'gzip';
  if (!isAccepted || Buffer.byteLength(body) <= PLAIN_BYTES_MAX) return false;
  return body.length <= SYNC_BYTES_MAX || (backlogBytes < BACKLOG_BYTES_MAX && isCompressible(body));
}

export async function sendPage(
  reply: HttpReply,
  body: string | Uint8Array,
  memory: Pick<ReadMemory, 'sending'>,
): Promise<HttpReply> {
  memory.sending(body.length);
  reply.vary('accept-encoding');
  if (!isCompressed(reply, body)) return reply.send(body);
  const compressed = body.length <= SYNC_BYTES_MAX ? gzipSync(body, OPTIONS) : await compressInPool(reply, body);
  return reply.header('content-encoding', 'gzip').send(compressed);
}

function isCompressible(body: string | Uint8Array): boolean {
  const middle = Math.floor(body.length / 2);
  const sample = body.slice(middle, middle + SAMPLE_BYTES);
  return gzipSync(sample, OPTIONS).length <= Buffer.byteLength(sample) * SAMPLE_RATIO_MAX;
}

/** @returns undefined if the reader has left meanwhile. */
function compressInPool({ raw }: HttpReply, body: string | Uint8Array): Promise<Buffer | undefined> {
  backlogBytes += body.length;
  const compressing = lastInPool.then(() => (raw.destroyed ? undefined : gzipAsync(body, OPTIONS)));
  const onEnd = (): void => {
    backlogBytes -= body.length;
  };
  // The caller gets the error.
  lastInPool = compressing.then(onEnd, onEnd);
  return compressing;
}
