/**
 * Limits the requests that one connection has in flight. Each purpose has a pool of its own, so that long polls at
 * their limit never displace what keeps a lease, settles a job or reads its steps.
 */
import { LogError, READ_BYTES_MAX, RESPONSE_HEADER_BYTES_MAX, type RequestBody } from '../../protocol/index.ts';

const REQUESTS_MAX = 1_024;
/** A client has one long poll for each of its locks, and for each partition of its queues. */
const LONG_POLLS_MAX = 16_384;
/** Total size of the responses that the reads or topic lists of one pool may have. */
const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;
export const BUSY_RETRY_MS = 50;
/** Waits for results end slowly, and thousands of refused ones would keep the node busy with their retries. */
const RESULT_RETRY_MS = 1_000;

const POOLS = {
  requests: { max: REQUESTS_MAX, what: 'requests' },
  reads: { max: REQUESTS_MAX, what: 'reads' },
  renewals: { max: REQUESTS_MAX, what: 'renewals and settlements' },
  leaseWaits: { max: LONG_POLLS_MAX, what: 'long polls that renew a lease' },
  jobWaits: { max: LONG_POLLS_MAX, what: 'long polls of idle workers' },
  resultWaits: { max: LONG_POLLS_MAX, what: 'long polls for results' },
  otherWaits: { max: LONG_POLLS_MAX, what: 'long polls for records, locks or deliveries' },
} as const;

type PoolName = keyof typeof POOLS;

/** The operations that keep or end a session of a consumer group or a lock. */
const SESSION_OPERATIONS: ReadonlySet<string> = new Set([
  'syncConsumer',
  'savePositions',
  'removeConsumer',
  'releaseLock',
]);

export class RequestPools {
  readonly #batchBytesMax: number;
  readonly #used = new Map<PoolName, { count: number; bytes: number }>();

  constructor(batchBytesMax: number) {
    this.#batchBytesMax = batchBytesMax;
  }

  /** The used fraction of the fullest pool. Bytes are left out, because a busy reader fills them by design. */
  get usedRatio(): number {
    return Math.max(0, ...[...this.#used].map(([name, { count }]) => count / POOLS[name].max));
  }

  /** @returns the function that ends the request, or the error that refuses it. */
  admit(body: RequestBody): (() => void) | LogError {
    const name = poolOf(body);
    const { max, what } = POOLS[name];
    const bytes = responseBytesMax(body, this.#batchBytesMax);
    const used = this.#used.get(name) ?? { count: 0, bytes: 0 };
    if (used.count >= max || used.bytes + bytes > RESPONSE_BYTES_MAX) {
      const limit = used.count >= max ? `${max} ${what}` : `${RESPONSE_BYTES_MAX} bytes of responses to ${what}`;
      const details = { retryAfterMs: name === 'resultWaits' ? RESULT_RETRY_MS : BUSY_RETRY_MS };
      return new LogError('OVERLOADED', `A connection may have at most ${limit} in flight.`, { details });
    }
    this.#used.set(name, used);
    used.count++;
    used.bytes += bytes;
    return () => {
      used.count--;
      used.bytes -= bytes;
    };
  }
}

function poolOf(body: RequestBody): PoolName {
  switch (body.kind) {
    case 'take':
      if (body.waitMs === 0) return 'renewals';
      return body.held.length + body.settle.length > 0 ? 'leaseWaits' : 'jobWaits';
    case 'read':
      return body.waitMs > 0 ? 'otherWaits' : 'reads';
    case 'authenticate':
      return 'renewals';
    case 'tail':
      return 'requests';
    case 'operation': {
      const { waitMs, token } = body.fields as { readonly waitMs?: unknown; readonly token?: unknown };
      const mayWait = Number(waitMs) > 0;
      if (SESSION_OPERATIONS.has(body.name) || (body.name === 'acquireLock' && Number(token) > 0))
        return mayWait ? 'leaseWaits' : 'renewals';
      if (!mayWait) return 'requests';
      return body.name === 'jobResult' ? 'resultWaits' : 'otherWaits';
    }
  }
}

/** Maximum size of the response, charged before the request runs: a request of a few bytes can cause megabytes. */
function responseBytesMax(body: RequestBody, batchBytesMax: number): number {
  // A read returns at least one whole record batch, however small its bytesMax.
  if (body.kind === 'read') return Math.max(Math.min(body.bytesMax, READ_BYTES_MAX), batchBytesMax);
  return body.kind === 'operation' && body.name === 'listTopics' ? RESPONSE_HEADER_BYTES_MAX : 0;
}
