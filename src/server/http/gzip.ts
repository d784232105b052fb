/** Compression of pages of records. Event streams are never compressed, since their events must not wait. */
import { promisify } from 'node:util';
import { gzip, gzipSync } from 'node:zlib';
import type { HttpReply } from './exchange.ts';
import { acceptedOf } from './values.ts';

/** Smaller pages fit into one packet anyway. */
const PLAIN_BYTES_MAX = 1024;
/** Larger pages would hold up the event loop for more than a millisecond, so the thread pool compresses them. */
const SYNC_BYTES_MAX = 64 * 1024;
const OPTIONS = { level: 1 };

const gzipAsync = promisify(gzip);
/** The last compression in the thread pool. They run one at a time, because flushes need the other threads. */
let lastInPool: Promise<unknown> = Promise.resolve();

/** Whether sendPage() compresses this body. */
export function isCompressed({ request }: HttpReply, body: string | Uint8Array): boolean {
  const isAccepted = acceptedOf(request.headers['accept-encoding']?.toString(), 'identity', ['gzip']) === 'gzip';
  return isAccepted && Buffer.byteLength(body) > PLAIN_BYTES_MAX;
}

export async function sendPage(reply: HttpReply, body: string | Uint8Array): Promise<HttpReply> {
  reply.vary('accept-encoding');
  if (!isCompressed(reply, body)) return reply.send(body);
  const compressed = await compress(body);
  return reply.header('content-encoding', 'gzip').send(compressed);
}

function compress(body: string | Uint8Array): Buffer | Promise<Buffer> {
  if (body.length <= SYNC_BYTES_MAX) return gzipSync(body, OPTIONS);
  const compressing = lastInPool.then(() => gzipAsync(body, OPTIONS));
  // The caller gets the error.
  lastInPool = compressing.then(
    () => undefined,
    () => undefined,
  );
  return compressing;
}
