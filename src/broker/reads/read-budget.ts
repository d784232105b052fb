/**
 * Limits the memory for records on their way to readers, over all clients of a node. Bytes count from the start of a
 * read until the system has taken them. There are two pools:
 *
 * - Fresh bytes get a quarter of the limit. While it is used up, reads wait, and outlets are served round robin.
 * - Bytes that are a second old move to the rest, which is for slow readers. So they keep nobody waiting for longer.
 *   Once they hold a quarter of the limit, reads return less. A reader whose bytes do not fit is disconnected. If the
 *   oldest bytes gave way instead, no slow reader might ever finish its page.
 *
 * An outlet that holds its share of both pools begins no further read, however many partitions it reads.
 *
 * Sockets do not report how far they have written, so a timer asks.
 */
import type { Env, TimerHandle } from '../../base/env.ts';
import { Fifo } from '../../base/fifo.ts';
import type { Metrics } from '../../base/metrics.ts';
import { reportLimit } from '../../base/shares.ts';
import { LogError, READ_BYTES_MAX } from '../../protocol/index.ts';

const BUDGET_BYTES = 256 * 1024 * 1024;
const FRESH_SHARE = 1 / 4;
/** The part of the limit at which an outlet's reads wait. By default, it is as much as a WebSocket may queue. */
const OUTLET_SHARE = 1 / 32;
const FRESH_MS = 1_000;
const SWEEP_MS = 10;
/** The size of reads and of an outlet's share while slow readers hold much. The system's buffers take most of it. */
const SHORT_READ_BYTES = 128 * 1024;
/** A read returns a whole batch however little it asks for, and producers fill batches up to this size. */
const RESERVED_BYTES_MIN = 1024 * 1024;
/** Results up to this size do not count, so that readers at the tail never wait. */
const UNCOUNTED_BYTES = 16 * 1024;

/** The connection or response to which a reader's records go. */
export interface Outlet {
  /** Nothing more is sent, and nothing waits to be sent. */
  isClosed(): boolean;
  /** Closes it, and discards what waits. */
  abort(): void;
}

interface Hold {
  readonly outlet: Outlet;
  readonly sinceMs: number;
  readonly bytes: number;
  /** Undefined while the records are being read. */
  readonly isSent: (() => boolean) | undefined;
  /** How long the bytes have waited for their reader. Undefined: all the time. */
  readonly waitedMs: (() => number) | undefined;
}

interface Page {
  readonly batches: readonly Uint8Array[];
}

export class ReadBudget {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #metrics: Metrics;
  readonly #freshBytesMax: number;
  readonly #slowBytesMax: number;
  readonly #outletBytesMax: number;
  readonly #fresh = new Set<Hold>();
  readonly #slow = new Set<Hold>();
  #freshBytes = 0;
  #slowBytes = 0;
  readonly #outletBytes = new WeakMap<Outlet, number>();
  /** The waiting reads, in round-robin order. */
  readonly #waiting = new Map<Outlet, Fifo<() => void>>();
  #timer: TimerHandle | undefined;

  constructor(env: Pick<Env, 'clock' | 'timers'>, metrics: Metrics, bytesMax: number = BUDGET_BYTES) {
    this.#env = env;
    this.#metrics = metrics;
    this.#freshBytesMax = bytesMax * FRESH_SHARE;
    this.#slowBytesMax = bytesMax - this.#freshBytesMax;
    this.#outletBytesMax = bytesMax * OUTLET_SHARE;
  }

  /** No read waits that has room, so one that arrives passes none. */
  hasRoom(outlet: Outlet): boolean {
    const shareBytes = this.isShort ? SHORT_READ_BYTES : this.#outletBytesMax;
    return this.#freshBytes < this.#freshBytesMax && (this.#outletBytes.get(outlet) ?? 0) < shareBytes;
  }

  /** Slow readers hold so much that reads return less. */
  get isShort(): boolean {
    return this.#slowBytes >= this.#freshBytesMax;
  }

  /** Calls `take` when it is its turn. To be called only while there is no room. */
  whenRoom(outlet: Outlet, take: () => void): void {
    const reads = this.#waiting.get(outlet) ?? new Fifo<() => void>();
    reads.push(take);
    this.#waiting.set(outlet, reads);
  }

  add(outlet: Outlet, bytes: number, isSent?: () => boolean, waitedMs?: () => number): Hold {
    const hold = { outlet, bytes, isSent, waitedMs, sinceMs: this.#env.clock.monotonicMs() };
    this.#fresh.add(hold);
    this.#freshBytes += bytes;
    this.#count(outlet, bytes);
    this.#timer ??= this.#env.timers.after(SWEEP_MS, () => this.#sweep());
    return hold;
  }

  remove(hold: Hold): void {
    this.#forget(hold);
    this.#admit();
  }

  #forget(hold: Hold): void {
    if (this.#fresh.delete(hold)) this.#freshBytes -= hold.bytes;
    else if (this.#slow.delete(hold)) this.#slowBytes -= hold.bytes;
    else return;
    this.#count(hold.outlet, -hold.bytes);
  }

  #count(outlet: Outlet, bytes: number): void {
    this.#outletBytes.set(outlet, (this.#outletBytes.get(outlet) ?? 0) + bytes);
  }

  /** An outlet that is served moves to the end, where this loop visits it again. */
  #admit(): void {
    for (const [outlet, reads] of this.#waiting) {
      if (this.#freshBytes >= this.#freshBytesMax) return;
      if (!this.hasRoom(outlet)) continue;
      const take = reads.shift()!;
      this.#waiting.delete(outlet);
      if (reads.length > 0) this.#waiting.set(outlet, reads);
      take();
    }
  }

  #sweep(): void {
    const nowMs = this.#env.clock.monotonicMs();
    for (const hold of this.#slow) if (isOver(hold)) this.#forget(hold);
    for (const hold of this.#fresh) {
      if (isOver(hold)) this.#forget(hold);
      else if (nowMs - hold.sinceMs >= FRESH_MS) this.#moveToSlow(hold);
    }
    reportLimit(this.#metrics, 'limits.readBytesMax', this.#slowBytes / this.#slowBytesMax);
    const isEmpty = this.#fresh.size + this.#slow.size === 0;
    this.#timer = isEmpty ? undefined : this.#env.timers.after(SWEEP_MS, () => this.#sweep());
    this.#admit();
  }

  /** Bytes that do not fit stay fresh while the node reads or formats them, because their reader is not to blame. */
  #moveToSlow(hold: Hold): void {
    if (this.#slowBytes + hold.bytes <= this.#slowBytesMax) {
      this.#fresh.delete(hold);
      this.#freshBytes -= hold.bytes;
      this.#slow.add(hold);
      this.#slowBytes += hold.bytes;
    } else if (hold.isSent !== undefined && (hold.waitedMs?.() ?? FRESH_MS) >= FRESH_MS) {
      this.#forget(hold);
      this.#metrics.add('logdrive_slow_consumer_disconnects_total');
      hold.outlet.abort();
    }
  }
}

/** One reader's use of the budget. Its reads must not overlap. What it holds is released when its outlet closes. */
export class ReadMemory {
  readonly #budget: ReadBudget;
  readonly #outlet: Outlet;
  readonly #pageBytes: number;
  /** The memory of the page that is being read or built. */
  #reserved: Hold | undefined;
  /** The size of the results that a page of several reads has collected. */
  #collectedBytes = 0;
  #isCollecting = false;
  #isClosed = false;
  /** Whether reads return less while slow readers hold much. */
  mayShorten = true;

  /** @param pageBytes The most that the reader asks for before it sends. */
  constructor(budget: ReadBudget, outlet: Outlet, pageBytes: number) {
    this.#budget = budget;
    this.#outlet = outlet;
    this.#pageBytes = Math.max(RESERVED_BYTES_MIN, Math.min(pageBytes, READ_BYTES_MAX));
  }

  /** Whether a page of several reads must end early, because slow readers hold much. */
  get isPageFull(): boolean {
    // A short read seldom fills its size exactly, and a second one would double the page.
    return this.#budget.isShort && this.mayShorten && this.#collectedBytes >= SHORT_READ_BYTES / 2;
  }

  /**
   * Reads once there is room, and keeps that room if there are records. @throws LogError CLOSED, or as `read`
   * @param isEager Reads before it takes room: the records are cached, or may not exist yet. If they need room and
   * there is none, they are dropped, and read again later.
   */
  async read<T extends Page>(bytesMax: number, isEager: boolean, read: (bytesMax: number) => Promise<T>): Promise<T> {
    const budget = this.#budget;
    const readNow = (): Promise<T> =>
      read(budget.isShort && this.mayShorten ? Math.min(bytesMax, SHORT_READ_BYTES) : bytesMax);
    const kept = isEager && this.#reserved === undefined ? await this.#readIfRoom(readNow) : undefined;
    if (kept !== undefined) return kept;
    if (this.#reserved === undefined && budget.hasRoom(this.#outlet)) this.#reserve(this.#pageBytes);
    else if (this.#reserved === undefined) await this.#turn();
    try {
      const page = await readNow();
      if (page.batches.length === 0) this.#keepCollected();
      return page;
    } catch (error) {
      this.#keepCollected();
      throw error;
    }
  }

  /** Counts all reads of `build` as one page, which keeps its reservation between them. */
  async collect<T>(build: () => Promise<T>): Promise<T> {
    this.#isCollecting = true;
    this.#collectedBytes = 0;
    try {
      return await build();
    } finally {
      this.#isCollecting = false;
      this.#reserve(this.#collectedBytes);
    }
  }

  /** Adds cached records to the page that is being collected. False if they would have to wait, or be shortened. */
  tryCollect(page: Page): boolean {
    if (this.#collectedBytes + bytesOf(page) > UNCOUNTED_BYTES) {
      if (this.#budget.isShort || (this.#reserved === undefined && !this.#budget.hasRoom(this.#outlet))) return false;
      if (this.#reserved === undefined) this.#reserve(this.#pageBytes);
    }
    this.onRead(page);
    return true;
  }

  /** A read has ended. Unless more reads are collected, the page needs only the room of its records. */
  onRead(page: Page): void {
    if (this.#isCollecting) {
      this.#collectedBytes += bytesOf(page);
      this.#keepCollected();
    } else this.#reserve(bytesOf(page));
  }

  /**
   * The page has become so many bytes that wait for the outlet. The next read may begin.
   * @param isSent By default, they count until the outlet closes.
   * @param waitedMs How long they have waited for the reader, if they also wait for the node.
   */
  sending(bytes: number, isSent: () => boolean = () => false, waitedMs?: () => number): void {
    if (bytes > UNCOUNTED_BYTES) this.#budget.add(this.#outlet, bytes, isSent, waitedMs);
    this.release();
  }

  /** The page is not sent, if there is one. */
  release(): void {
    this.#collectedBytes = 0;
    this.#reserve(0);
  }

  /** The reader has ended before its outlet. A read that is still running keeps no room. */
  close(): void {
    this.#isClosed = true;
    this.release();
  }

  /** Keeps the reservation of a whole page. Pages that waited for more while they held some could block each other. */
  #keepCollected(): void {
    const bytes = this.#collectedBytes;
    if (bytes <= UNCOUNTED_BYTES || bytes > (this.#reserved?.bytes ?? 0)) this.#reserve(bytes);
  }

  async #readIfRoom<T extends Page>(read: () => Promise<T>): Promise<T | undefined> {
    const page = await read();
    if (this.#collectedBytes + bytesOf(page) <= UNCOUNTED_BYTES) return page;
    if (!this.#budget.hasRoom(this.#outlet)) return undefined;
    this.#reserve(this.#pageBytes);
    return page;
  }

  #turn(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#budget.whenRoom(this.#outlet, () => {
        const hasLeft = this.#isClosed || this.#outlet.isClosed();
        if (hasLeft) reject(new LogError('CLOSED', 'The reader has left.', { outcome: 'none' }));
        else resolve(this.#reserve(this.#pageBytes));
      });
    });
  }

  #reserve(bytes: number): void {
    const before = this.#reserved;
    this.#reserved = bytes > UNCOUNTED_BYTES && !this.#isClosed ? this.#budget.add(this.#outlet, bytes) : undefined;
    if (before !== undefined) this.#budget.remove(before);
  }
}

function isOver({ outlet, isSent }: Hold): boolean {
  return outlet.isClosed() || isSent?.() === true;
}

export function bytesOf({ batches }: Page): number {
  return batches.reduce((sum, { byteLength }) => sum + byteLength, 0);
}
