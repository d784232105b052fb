/**
 * The state of this node's disk: how much space is free, which logs found none for a write, which work waits for some,
 * and whether flushes are slow. Partitions, operations and health checks all read it here.
 *
 * While the disk fills up, the node goes through three levels:
 *
 *   ok      no limits
 *   low     a log line and a metric: an operator should free space
 *   full    appends are refused (STORAGE_FULL); reads, votes and trims continue, and leaderships move to nodes with
 *           space. The space that is still free is kept for hard states, trims and manifests.
 *
 * A log whose write found no space makes its node full too, whatever the free space says, since a quota does not show
 * in it. To leave a level, some more space must be free than when it was entered, so that a node does not switch back
 * and forth.
 *
 * A log that cannot open a file because too many are open says nothing about the disk. Only that log refuses appends,
 * and leaderships move to other nodes.
 */
import type { TimerHandle } from '../base/env.ts';
import { usedFraction } from '../base/shares.ts';
import { type DiskSpace, isOutOfHandles, isTemporary, type Partition } from '../partition/index.ts';
import { NODE_INFLIGHT_BYTES_MAX } from '../protocol/index.ts';
import type { BrokerDependencies, BrokerOptions } from './options.ts';
import { SlowDiskDetector } from './slow-disk.ts';

type SpaceLevel = 'ok' | 'low' | 'full';

export interface DiskHealthPartition extends Pick<Partition, 'groupId' | 'leader' | 'diskChanged'> {
  readonly membership: Pick<Partition['membership'], 'voters'>;
}

export interface DiskHealthParts {
  readonly options: Pick<BrokerOptions, 'space' | 'tickMs' | 'timing' | 'backlogBytesMax'>;
  readonly dependencies: Pick<BrokerDependencies, 'env' | 'metrics'> & {
    readonly directory: Pick<BrokerDependencies['directory'], 'space' | 'oldestFlush' | 'backlog' | 'refillReserve'>;
  };
  /** The open partitions of this node. */
  partitions(): Iterable<DiskHealthPartition>;
  /** Whether a node has no space for appends. Undefined: it has not reported that. */
  isFullAt(node: string): boolean | undefined;
  /** Whether another node is up and takes leaderships. */
  canLead(node: string): boolean;
  /** Called when isFitToLead changed. */
  onChange(): void;
}

export type IsRetried = (error: Error) => boolean;

/** Work that failed and is tried again. */
interface Retry {
  /** Why the last attempt failed. */
  cause: Error | undefined;
  /** The pause before the next attempt. It is undefined during an attempt. */
  pause: { readonly timer: TimerHandle; end(): void } | undefined;
}

const MEASURE_MS = 1_000;
const RETRY_MS = 500;
/** The delay between two attempts to fill the reserve. */
const REFILL_MS = 5_000;
/** Additional free space that is needed to leave a level, as a fraction of its limit. */
const MARGIN_SHARE = 0.1;
const LEVELS: Readonly<Record<SpaceLevel, number>> = { ok: 0, low: 1, full: 2 };

export class DiskHealth implements DiskSpace {
  readonly #parts: DiskHealthParts;
  readonly flushes: SlowDiskDetector;
  #level: SpaceLevel = 'ok';
  #space = { freeBytes: 0, totalBytes: 0 };
  #dueMs = 0;
  #refillDueMs = 0;
  #isMeasuring = false;
  /** Open logs whose last write found no space. */
  readonly #fullLogs = new Set<number>();
  /** Open logs whose last write found no free file handle. */
  readonly #logsOutOfFiles = new Set<number>();
  /** The work that is being retried, by group. The tasks of one group run one at a time. */
  readonly #retries = new Map<number, Retry>();
  /** Groups without a leader at the last measurement. */
  #leaderless: ReadonlySet<number> = new Set();
  /** Groups that this node may lead although its disk is full. */
  #ledWhenFull: ReadonlySet<number> = new Set();

  constructor(parts: DiskHealthParts) {
    this.#parts = parts;
    const { options, dependencies, onChange } = parts;
    this.flushes = new SlowDiskDetector(options, dependencies, dependencies.directory, onChange);
  }

  /** Appends will soon be refused. */
  get isLow(): boolean {
    return this.#level === 'low';
  }

  get isFull(): boolean {
    return this.#level === 'full';
  }

  /** Whether a log waits for a free file handle to write. */
  get isOutOfFiles(): boolean {
    return this.#logsOutOfFiles.size > 0;
  }

  /** The disk space at the last measurement. */
  get space(): { readonly freeBytes: number; readonly totalBytes: number } {
    return this.#space;
  }

  /** The bytes that can be stored before appends are refused. */
  get spareBytes(): number {
    return this.isFull ? 0 : Math.max(0, this.#space.freeBytes - this.#keptBytes);
  }

  /**
   * The bytes by which the free space is short of twice the rejection threshold. A full disk lacks at least one byte,
   * because a quota does not show in the free space.
   */
  get missingBytes(): number {
    return Math.max(this.isFull ? 1 : 0, 2 * this.#keptBytes - this.#space.freeBytes);
  }

  get #keptBytes(): number {
    const { rejectBelowBytes, rejectBelowPercent } = this.#parts.options.space;
    return Math.min(rejectBelowBytes, Math.ceil((this.#space.totalBytes * rejectBelowPercent) / 100));
  }

  isMajorityFull(nodes: readonly string[]): boolean {
    let full = 0;
    // Creates no list, because every append passes here.
    for (const node of nodes) {
      const isFull = this.#parts.isFullAt(node);
      if (isFull === undefined) return false;
      if (isFull) full += 1;
    }
    return 2 * full >= nodes.length;
  }

  /**
   * A majority can commit without this disk, so the limits on appends in flight do not bound what waits for it. The
   * backlog has the same limit, which the partitions share with headroom.
   */
  hasBacklogRoom(logBytes: number, addedBytes: number): boolean {
    const { backlogBytesMax = NODE_INFLIGHT_BYTES_MAX } = this.#parts.options;
    const { bytes } = this.#parts.dependencies.directory.backlog;
    return bytes === 0 || usedFraction(logBytes + addedBytes, bytes + addedBytes, backlogBytesMax) <= 1;
  }

  get isFitToLead(): boolean {
    return !this.isFull && !this.isOutOfFiles && !this.flushes.isSlow;
  }

  /** The disk is slow, but it has space and completes its flushes. */
  get isOnlySlow(): boolean {
    return !this.isFull && !this.isOutOfFiles && this.flushes.isSlow && !this.flushes.isOverdue;
  }

  /** Describes the free space for the health checks. */
  get spaceDetail(): string {
    if (this.isFull) return 'no space for appends; reads continue';
    return this.#level === 'low' ? 'has little free space' : 'has free space';
  }

  /**
   * With a full disk, a node leads only what no replica with free space can lead: a leader that refuses appends is
   * better than none.
   */
  mayLead(groupId: number): boolean {
    return !this.isFull || this.#ledWhenFull.has(groupId);
  }

  tick(): void {
    this.flushes.tick();
    const { env } = this.#parts.dependencies;
    const nowMs = env.clock.monotonicMs();
    if (nowMs < this.#dueMs || this.#isMeasuring) return;
    this.#dueMs = nowMs + MEASURE_MS;
    if (this.isFull) this.#updatePartitions();
    this.measure().catch((error: unknown) => env.logger.error({ err: error }, 'cannot measure the free disk space'));
  }

  /** Reads the free space now. */
  async measure(): Promise<void> {
    const { metrics, directory } = this.#parts.dependencies;
    this.#isMeasuring = true;
    try {
      const { freeBytes, totalBytes } = await directory.space();
      this.#space = { freeBytes, totalBytes };
      metrics.set('logdrive_disk_free_bytes', freeBytes);
      metrics.set('logdrive_disk_total_bytes', totalBytes);
      const level = this.#levelAt(freeBytes, totalBytes);
      // The reserve was used up, so the disk counts as full until it is refilled.
      const isStillFull = this.isFull && level !== 'full' && !(await this.#refillReserve());
      this.#setLevel(isStillFull ? 'full' : level, freeBytes);
    } finally {
      this.#isMeasuring = false;
    }
  }

  /**
   * Tries to refill the reserve. With a quota only an attempt shows whether there is space again, and the attempt
   * briefly takes the space that trims need.
   */
  async #refillReserve(): Promise<boolean> {
    const { env, directory } = this.#parts.dependencies;
    const nowMs = env.clock.monotonicMs();
    if (nowMs < this.#refillDueMs) return false;
    const isFilled = await directory.refillReserve();
    if (!isFilled) this.#refillDueMs = nowMs + REFILL_MS;
    return isFilled;
  }

  #levelAt(freeBytes: number, totalBytes: number): SpaceLevel {
    const { rejectBelowBytes, rejectBelowPercent, warnBelowBytes, warnBelowPercent } = this.#parts.options.space;
    const isBelow = (level: SpaceLevel, bytes: number, percent: number): boolean => {
      const factor = LEVELS[this.#level] >= LEVELS[level] ? 1 + MARGIN_SHARE : 1;
      return freeBytes < Math.min(bytes, (totalBytes * percent) / 100) * factor;
    };
    if (this.#fullLogs.size > 0 || isBelow('full', rejectBelowBytes, rejectBelowPercent)) return 'full';
    return isBelow('low', warnBelowBytes, warnBelowPercent) ? 'low' : 'ok';
  }

  #setLevel(level: SpaceLevel, freeBytes: number): void {
    const before = this.#level;
    if (level === before) return;
    const { env, metrics } = this.#parts.dependencies;
    this.#level = level;
    metrics.set('logdrive_disk_space_level', LEVELS[level]);
    const fields = { freeBytes };
    if (level === 'full') {
      env.logger.error(fields, 'appends are refused, reads continue: the disk is full or read-only');
    } else if (before === 'full') env.logger.info(fields, 'the disk has free space again');
    else if (level === 'low')
      env.logger.warn(fields, 'the disk is almost full: free space, or appends will be refused');
    if (level !== 'full' && before !== 'full') return;
    this.#updatePartitions();
    this.#parts.onChange();
  }

  /**
   * A group without a leader at two measurements in a row may be led from here, since its replicas with free space may
   * lack entries.
   */
  #updatePartitions(): void {
    const { partitions, canLead } = this.#parts;
    const leaderless = new Set<number>();
    const ledWhenFull = new Set<number>();
    for (const { groupId, leader, membership } of partitions()) {
      if (leader === undefined) leaderless.add(groupId);
      const isStuck = leader === undefined && this.#leaderless.has(groupId);
      if (isStuck || !membership.voters.some(canLead)) ledWhenFull.add(groupId);
    }
    this.#leaderless = leaderless;
    this.#ledWhenFull = ledWhenFull;
    for (const partition of partitions()) partition.diskChanged();
  }

  /** An open log found no space or no file handle for a write (`cause`), or can write again. */
  logChanged(groupId: number, isFull: boolean, cause: Error | undefined): void {
    const { logger } = this.#parts.dependencies.env;
    const isOutOfFiles = isFull && isOutOfHandles(cause);
    this.#setOutOfFiles(groupId, isOutOfFiles);
    if (isFull && !isOutOfFiles) this.#fullLogs.add(groupId);
    else this.#fullLogs.delete(groupId);
    if (isFull) {
      // The next tick measures again, because producers must not use up what was reserved for trims.
      this.#dueMs = 0;
      logger.warn({ group: groupId, err: cause }, 'cannot write to a log; retrying');
    } else {
      logger.info({ group: groupId }, 'a log is writable again');
    }
  }

  logClosed(groupId: number): void {
    this.#fullLogs.delete(groupId);
    this.#setOutOfFiles(groupId, false);
  }

  #setOutOfFiles(groupId: number, isOut: boolean): void {
    const before = this.isOutOfFiles;
    if (isOut) this.#logsOutOfFiles.add(groupId);
    else this.#logsOutOfFiles.delete(groupId);
    if (this.isOutOfFiles !== before) this.#parts.onChange();
  }

  /** Why the log of a group cannot be created, opened or removed at the moment. Undefined: no such work waits. */
  waitCause(groupId: number): Error | undefined {
    return this.#retries.get(groupId)?.cause;
  }

  /**
   * Creates, opens or removes a log, and repeats that while the disk has no space for it. Only an attempt can show that
   * it has, since neither a quota nor a read-only file system shows in the free space. Resolves when `work` is done or
   * cancelled; rejects if it fails with an error that is not retried.
   */
  async retry(
    groupId: number,
    work: () => Promise<void>,
    isCancelled: () => boolean,
    isRetried: IsRetried = isTemporary,
  ): Promise<void> {
    const { logger } = this.#parts.dependencies.env;
    const retry: Retry = { cause: undefined, pause: undefined };
    try {
      for (;;) {
        const cause = await failureOf(work, isRetried);
        if (cause === undefined || isCancelled()) break;
        if (!this.#retries.has(groupId)) {
          logger.warn({ group: groupId, err: cause }, 'cannot create, open or remove a log; retrying');
        }
        retry.cause = cause;
        this.#retries.set(groupId, retry);
        await this.#pause(retry);
      }
    } finally {
      if (this.#retries.delete(groupId))
        logger.info({ group: groupId }, 'a log was created, opened or removed after a wait');
    }
  }

  /** Ends the pause between two attempts, so that cancelled work ends at once. */
  retryNow(groupId: number): void {
    const pause = this.#retries.get(groupId)?.pause;
    pause?.timer.cancel();
    pause?.end();
  }

  retryAllNow(): void {
    for (const groupId of this.#retries.keys()) this.retryNow(groupId);
  }

  #pause(retry: Retry): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        retry.pause = undefined;
        resolve();
      };
      retry.pause = { timer: this.#parts.dependencies.env.timers.after(RETRY_MS, end), end };
    });
  }
}

async function failureOf(work: () => Promise<void>, isRetried: IsRetried): Promise<Error | undefined> {
  try {
    await work();
    return undefined;
  } catch (error) {
    if (error instanceof Error && isRetried(error)) return error;
    throw error;
  }
}
