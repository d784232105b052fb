/** Yields the live streams of one replica of a steps topic, in the order of their last records. */
import { recordsOf, unreadable } from '../../../broker/reads/stored-records.ts';
import type { Partition } from '../../../partition/index.ts';

export interface OldStream {
  readonly name: string;
  /** The offset and the append time of its last record. */
  readonly offset: number;
  readonly timeMs: number;
}

const READ_BYTES = 64 * 1024;
/** Spared streams are visited again after this long, when their jobs may have finished. */
const REVISIT_MS = 3_600_000;

export class OldestStreams {
  readonly #reads: Partition['reads'];
  readonly #nextTick: () => Promise<void>;
  /** The streams that were found below #next. Each stays here until it is spared, or this replica sees it change. */
  #found: OldStream[] = [];
  #next = 0;
  /** The first stream that was spared since the last revisit, and the monotonic time at which it was spared. */
  #spared: { readonly offset: number; readonly sinceMs: number } | undefined;

  constructor(reads: Partition['reads'], nextTick: () => Promise<void>) {
    this.#reads = reads;
    this.#nextTick = nextTick;
  }

  /** Starts again at the oldest stream. @throws LogError if the log cannot be read. */
  async *list(nowMs: number): AsyncGenerator<OldStream, undefined> {
    if (this.#spared !== undefined && nowMs - this.#spared.sinceMs >= REVISIT_MS) {
      const from = Math.min(this.#spared.offset, this.#found[0]?.offset ?? this.#next);
      [this.#found, this.#next, this.#spared] = [[], from, undefined];
    }
    const first = this.#found.findIndex((stream) => this.isLive(stream));
    this.#found = first < 0 ? [] : this.#found.slice(first);
    for (let at = 0; ; at += 1) {
      while (at === this.#found.length) if (!(await this.#readMore())) return;
      if (this.isLive(this.#found[at]!)) yield this.#found[at]!;
    }
  }

  /** Leaves streams out of later lists, until the next revisit. */
  spare(streams: ReadonlySet<OldStream>, nowMs: number): void {
    for (const { offset } of streams) {
      this.#spared = {
        offset: Math.min(offset, this.#spared?.offset ?? offset),
        sinceMs: this.#spared?.sinceMs ?? nowMs,
      };
    }
    this.#found = this.#found.filter((stream) => !streams.has(stream));
  }

  /** Whether this replica has seen no later record of the stream, such as its deletion. */
  isLive({ name, offset }: OldStream): boolean {
    const row = this.#reads.streamRow(Buffer.from(name));
    return row?.last === offset && !row.isDeleted;
  }

  /** @returns false at the end of the log. */
  async #readMore(): Promise<boolean> {
    await this.#nextTick();
    const from = Math.max(this.#next, this.#reads.earliest);
    // Without the index, no stream would look live, and the scan would pass them all.
    if (from >= this.#reads.tail || !this.#reads.hasStreams) return false;
    const read = await this.#reads.read(from, READ_BYTES);
    if (read.kind !== 'batches') throw unreadable(from, read.kind);
    for (const [at, batch] of read.batches.entries()) {
      for (const { key, offset } of recordsOf(batch)?.values() ?? []) {
        if (key === undefined || offset < from) continue;
        const stream = { name: Buffer.from(key).toString(), offset, timeMs: read.appendTimes[at]! };
        if (this.isLive(stream)) this.#found.push(stream);
      }
    }
    this.#next = read.nextOffset;
    return read.nextOffset > from;
  }
}
