/** Options of a log, with unit, default and check of each field. */
import assert from 'node:assert/strict';
import type { StorageError } from '../disk/errors.ts';
import type { ByteCount, EntryId, Ms, Offset } from '../types.ts';

/** Events of a log, for log lines and metrics. Storage reads no clock, so the caller measures durations. */
export type LogEvent =
  | { readonly kind: 'flush'; readonly entries: number; readonly bytes: ByteCount }
  | { readonly kind: 'torn-end'; readonly file: string; readonly position: ByteCount; readonly bytes: ByteCount }
  /** The witness proves that these flushed entries are missing. Repeated at each opening until the doubt has ended. */
  | { readonly kind: 'lost-end'; readonly firstIndex: number; readonly lastIndex: number }
  /** A copy or a derived part was damaged, and was written again from other data. */
  | { readonly kind: 'repaired'; readonly file: string }
  /** A sealed segment was missing when the log was opened. Its entries are reported as damage too. */
  | { readonly kind: 'missing-segment'; readonly file: string }
  /** An obsolete file could not be deleted. The log keeps trying. */
  | { readonly kind: 'deletion-failed'; readonly reason: string }
  | { readonly kind: 'damage'; readonly file: string; readonly position: ByteCount; readonly index: number };

/** One-shot timers, supplied by the caller. */
export interface LogTimers {
  after(delayMs: Ms, fn: () => void): { cancel(): void };
}

export interface LogOptions {
  /** Maximum size of a segment, after which the next one begins. 64 MiB; at least 8 KiB. */
  readonly segmentBytes?: ByteCount;
  /** Maximum bytes of entries in one flush frame. 4 MiB; at least 4 KiB. A single larger entry is written alone. */
  readonly flushBytesMax?: ByteCount;
  /** Time after the last flush until an empty frame proves it. 20 ms. */
  readonly idleProofMs?: Ms;
  /** Offset of the first record of a new log; 0. Ignored for a log that exists. */
  readonly firstOffset?: Offset;
  readonly timers: LogTimers;
  /** The cluster id, which is stored in every file of the log. Files of another cluster are refused. */
  readonly clusterId: string;
  /** Whether appends may use the journal now. Damage there costs the end of the log, so it needs other replicas. */
  mayJournal?(): boolean;
  /** Everything up to `at` is durable. Called after each flush. */
  onFlushed(at: EntryId): void;
  /** A segment that ends at `last` was sealed. A snapshot is due when the applied index reaches it. */
  onSealed?(last: EntryId): void;
  /** The disk accepts no writes. Accepted entries wait in memory, and append() throws FULL until onSpace. */
  onFull?(cause: StorageError): void;
  onSpace?(): void;
  observe?(event: LogEvent): void;
}

export interface LogLimits {
  readonly segmentBytes: ByteCount;
  readonly flushBytesMax: ByteCount;
  readonly idleProofMs: Ms;
}

export function limitsOf(options: LogOptions): LogLimits {
  const segmentBytes = options.segmentBytes ?? 64 * 1024 * 1024;
  const flushBytesMax = options.flushBytesMax ?? 4 * 1024 * 1024;
  const idleProofMs = options.idleProofMs ?? 20;
  assert(segmentBytes >= 8 * 1024 && segmentBytes <= 2 ** 40, `segmentBytes ${segmentBytes}`);
  assert(flushBytesMax >= 4096 && flushBytesMax <= 64 * 1024 * 1024, `flushBytesMax ${flushBytesMax}`);
  assert(idleProofMs >= 1 && idleProofMs <= 60_000, `idleProofMs ${idleProofMs}`);
  return { segmentBytes, flushBytesMax, idleProofMs };
}
