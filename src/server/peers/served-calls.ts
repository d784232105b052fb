/**
 * Limits the calls of one peer that a node works on. Each method has a pool: thousands of readers may wait at their
 * tails for seconds, and must not block the calls that move, create and elect. When long polls have used up a pool,
 * the other calls of that method have reserves, so that the peer's clients keep their leases, steps and turns.
 */
import { decodeHead, type PeerMethod } from '../../api/index.ts';
import { MalformedBytes } from '../../base/byte-fields.ts';
import { LogError } from '../../protocol/index.ts';

const CALLS_MAX = 1_024;
/** The limit for methods that may wait for records, jobs or locks. A node forwards one call for each waiting client. */
const WAITING_CALLS_MAX = 32_768;
const WAITING_METHODS: ReadonlySet<PeerMethod> = new Set<PeerMethod>(['read', 'take', 'coordinator']);
const RETRY_MS = 100;

/** 'lease' renews or ends one, 'job-wait' is an idle worker's long poll, and 'wait' is any other long poll. */
export type CallPurpose = 'lease' | 'job-wait' | 'wait' | 'request';

/** The fields of a call's head that tell its purpose. The features' tables of calls define them. */
interface Head {
  readonly waitMs?: number;
  readonly take?: {
    readonly waitMs?: number;
    readonly held?: readonly unknown[];
    readonly settle?: readonly unknown[];
  };
  readonly request?: { readonly waitMs?: number; readonly isLock?: boolean; readonly seen?: number };
}

export class ServedCalls {
  readonly #pools = new Map<string, { readonly max: number; count: number }>();

  /** The used fraction of the fullest pool. */
  get usedRatio(): number {
    return Math.max(0, ...[...this.#pools.values()].map(({ count, max }) => count / max));
  }

  /** @returns the function that ends the call, or the error that refuses it. */
  admit(method: PeerMethod, body: Uint8Array): (() => void) | LogError {
    const max = WAITING_METHODS.has(method) ? WAITING_CALLS_MAX : CALLS_MAX;
    const release = this.#take(method, max);
    if (release !== undefined) return release;
    // Only a full pool is worth decoding the head twice.
    const hasReserves = WAITING_METHODS.has(method) || method === 'outbox';
    const purpose = hasReserves ? purposeOf(body) : undefined;
    const reserved = purpose === undefined || purpose === 'wait' ? undefined : this.#take(`${method} ${purpose}`, max);
    if (reserved !== undefined) return reserved;
    const what = `A node may forward at most ${max} "${method}" requests to another node at a time.`;
    return new LogError('OVERLOADED', what, { details: { retryAfterMs: RETRY_MS } });
  }

  #take(name: string, max: number): (() => void) | undefined {
    const pool = this.#pools.get(name) ?? { max, count: 0 };
    if (pool.count >= max) return undefined;
    this.#pools.set(name, pool);
    pool.count++;
    return () => void pool.count--;
  }
}

export function purposeOf(body: Uint8Array): CallPurpose {
  const { waitMs, take, request } = headOf(body);
  if (take) return take.waitMs && !take.held?.length && !take.settle?.length ? 'job-wait' : 'lease';
  // An owner that has seen no grant of its lock is still in line for it.
  if (request?.waitMs) return request.isLock === true && request.seen === 0 ? 'wait' : 'lease';
  return waitMs ? 'wait' : 'request';
}

function headOf(body: Uint8Array): Head {
  try {
    return decodeHead(body).head;
  } catch (error) {
    // The handler of the call reports this to the peer.
    if (error instanceof MalformedBytes) return {};
    throw error;
  }
}
