/**
 * What the parts of one log share: its directory and identity, and the resources that all logs of a data directory
 * share.
 */
import type { Disk } from '../disk/disk.ts';
import type { HandleCache } from '../disk/handle-cache.ts';
import type { Semaphore } from '../disk/semaphore.ts';
import type { SpaceReserve } from '../disk/space-reserve.ts';
import type { ZeroBudgets } from '../disk/zero-budget.ts';
import type { BulkWindow } from './bulk-window.ts';
import type { FlushGuard } from './flush-guard.ts';
import type { FlushScheduler } from './flush-scheduler.ts';
import type { ScanBuffers } from './scan-buffers.ts';
import type { LogIdentity } from './segment-header.ts';
import type { WriteBacklog } from './write-backlog.ts';

export interface LogContext {
  readonly disk: Disk;
  /** The log's directory. */
  readonly directory: string;
  readonly own: LogIdentity;
  readonly handles: HandleCache;
  /** Limits the reads of entries that run at once. */
  readonly reads: Semaphore;
  /** Limits the deletions of log files that run at once, so that they leave the thread pool to flushes. */
  readonly deletions: Semaphore;
  readonly scanBuffers: ScanBuffers;
  readonly backlog: WriteBacklog;
  readonly scheduler: FlushScheduler;
  readonly flushGuard?: FlushGuard | undefined;
  readonly bulkWindow?: BulkWindow | undefined;
  readonly zeros?: ZeroBudgets | undefined;
  readonly reserve: SpaceReserve;
}
