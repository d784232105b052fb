/**
 * Tells why this node's work on the archive has stopped, for the problems of the overview and for the alerts.
 *
 * Invariant: work that has been blocked for the grace period is reported with the cause of its latest attempt, and
 * the report ends when that work succeeds or is no longer needed. Nothing is stored: a restarted node fails again.
 */
import assert from 'node:assert/strict';
import type { Env } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import { isRefusedByStore, StoreError, StoreFullError } from '../../base/store.ts';
import { isStorageError } from '../../partition/index.ts';

const CAUSES = [
  'unavailable',
  'refused',
  'store-full',
  'undeletable',
  'unshared',
  'lost-object',
  'removed-node',
  'disk-full',
  'other',
] as const;

export type StallCause = (typeof CAUSES)[number];
export type ArchiveWork = 'upload' | 'eviction' | 'deletion';

/** One piece of work that cannot proceed. */
export interface Blockage {
  readonly work: ArchiveWork;
  readonly cause: StallCause;
  /** When the first of the consecutive attempts failed. */
  readonly sinceMs: number;
  /** The other nodes that are to blame. */
  readonly nodes?: readonly string[] | undefined;
}

/** All work of a node that one cause has stopped. It omits the store's own error, which names hosts and roles. */
export interface ArchiveStall {
  readonly cause: StallCause;
  readonly work: readonly ArchiveWork[];
  readonly seconds: number;
  readonly nodes: readonly string[];
}

/** A failure whose cause the error of the store does not show. */
export class BlockedError extends Error {
  override readonly name = 'BlockedError';
  readonly stallCause: StallCause;
  readonly nodes: readonly string[];

  constructor(stallCause: StallCause, message: string, nodes: readonly string[] = []) {
    super(message);
    this.stallCause = stallCause;
    this.nodes = nodes;
  }
}

export interface StallsParts {
  readonly env: Pick<Env, 'clock'>;
  readonly metrics: Pick<Metrics, 'set'>;
  readonly deleteAfterMs: number;
  blockages(): readonly Blockage[];
}

/** Retries usually end a shorter blockage. */
const GRACE_MS_MAX = 60_000;

export class Stalls {
  readonly #parts: StallsParts;
  #current: readonly ArchiveStall[] = [];

  constructor(parts: StallsParts) {
    this.#parts = parts;
  }

  get current(): readonly ArchiveStall[] {
    return this.#current;
  }

  tick(): void {
    const { env, metrics, deleteAfterMs, blockages } = this.#parts;
    const nowMs = env.clock.monotonicMs();
    const graceMs = Math.min(GRACE_MS_MAX, deleteAfterMs);
    const lasting = blockages().filter(({ sinceMs }) => {
      assert(sinceMs <= nowMs, 'a blockage that begins in the future would never be reported');
      return nowMs - sinceMs >= graceMs;
    });
    if (lasting.length === 0 && this.#current.length === 0) return;
    const byCause = Map.groupBy(lasting, ({ cause }) => cause);
    this.#current = Array.from(byCause, ([cause, some]) => ({
      cause,
      work: [...new Set(some.map(({ work }) => work))],
      seconds: some.reduce((max, { sinceMs }) => Math.max(max, nowMs - sinceMs), 0) / 1_000,
      nodes: [...new Set(some.flatMap(({ nodes = [] }) => nodes))].sort(),
    }));
    for (const cause of CAUSES) metrics.set('logdrive_archive_stalled', Number(byCause.has(cause)), { cause });
  }
}

/** A rejection handler for a deletion. */
export function failAsUndeletable(error: unknown): never {
  throw isRefusedByStore(error) ? new BlockedError('undeletable', error.message) : error;
}

/** The blockage after an attempt has failed. */
export function blockageOf(work: ArchiveWork, error: unknown, sinceMs: number): Blockage {
  if (error instanceof BlockedError) return { work, cause: error.stallCause, sinceMs, nodes: error.nodes };
  return { work, cause: causeOf(work, error), sinceMs };
}

function causeOf(work: ArchiveWork, error: unknown): StallCause {
  if (error instanceof StoreFullError) return 'store-full';
  if (error instanceof StoreError) {
    if (error.kind === 'missing') return work === 'eviction' ? 'lost-object' : 'other';
    return error.kind === 'exists' ? 'other' : error.kind;
  }
  if (isStorageError(error, 'FULL')) return 'disk-full';
  return work === 'eviction' && isStorageError(error, 'CORRUPT') ? 'lost-object' : 'other';
}
