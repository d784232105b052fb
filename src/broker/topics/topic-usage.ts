/**
 * The per-topic metrics of this node: what is appended through it, what is read from its replicas, and their size.
 */

import { type Chunked, runInChunks } from '../../base/chunks.ts';
import type { Timers } from '../../base/env.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import type { Host } from '../../node/index.ts';
import { readBatchHeader } from '../../protocol/index.ts';
import type { ReadResult } from '../api.ts';

/** The counters since the node started. */
interface Traffic {
  appendedRecords: number;
  appendedBytes: number;
  readRecords: number;
  readBytes: number;
}

/** The rates of appends between the last two calls of measure(). */
interface Rates {
  recordsPerSecond: number;
  bytesPerSecond: number;
}

export interface TopicUsage extends Readonly<Traffic & Rates> {
  readonly topicId: number;
  readonly topic: string;
  /** The sum of the tails of the partitions that this node leads. */
  readonly tail: number;
  readonly earliest: number;
  /** Plain size of all replicas on this node, and their size on disk. */
  readonly storedBytes: number;
  readonly diskBytes: number;
}

/** How many partitions are visited in one event-loop tick. */
const PARTITIONS_PER_TICK = 2_000;

export class TopicUsages {
  readonly #host: Pick<Host, 'catalog' | 'get'>;
  readonly #traffic = new Map<number, Traffic & Rates>();
  /** The counters at the last call of measure(). */
  #measured: ReadonlyMap<number, Pick<Traffic, 'appendedRecords' | 'appendedBytes'>> = new Map();

  constructor(host: Pick<Host, 'catalog' | 'get'>) {
    this.#host = host;
  }

  onAppended(topicId: number, records: number, bytes: number): void {
    const traffic = this.#of(topicId);
    traffic.appendedRecords += records;
    traffic.appendedBytes += bytes;
  }

  onRead(topicId: number, records: number, bytes: number): void {
    const traffic = this.#of(topicId);
    traffic.readRecords += records;
    traffic.readBytes += bytes;
  }

  /** Counts a result once for each of the readers that get it. */
  onDelivered(result: ReadResult, readers: number): void {
    const bytes = result.batches.reduce((sum, { byteLength }) => sum + byteLength, 0);
    this.onRead(result.topicId, readers * countOf(result), readers * bytes);
  }

  /** Computes the rates since the last call. */
  measure(seconds: number): void {
    const measured = new Map<number, Pick<Traffic, 'appendedRecords' | 'appendedBytes'>>();
    for (const [id, traffic] of this.#traffic) {
      const { appendedRecords, appendedBytes } = traffic;
      // Most topics are idle.
      if (appendedRecords === 0) continue;
      const before = this.#measured.get(id);
      traffic.recordsPerSecond = (appendedRecords - (before?.appendedRecords ?? 0)) / seconds;
      traffic.bytesPerSecond = (appendedBytes - (before?.appendedBytes ?? 0)) / seconds;
      measured.set(id, { appendedRecords, appendedBytes });
    }
    this.#measured = measured;
  }

  /** Lists the existing topics, and forgets the counters of deleted ones. */
  list(timers: Pick<Timers, 'soon'>): Promise<readonly TopicUsage[]> {
    const topics = this.#host.catalog.topics();
    const ids = new Set(topics.map(({ id }) => id));
    for (const id of this.#traffic.keys()) if (!ids.has(id)) this.#traffic.delete(id);
    return runInChunks(this.#usesOf(topics), timers);
  }

  *#usesOf(topics: readonly CatalogTopic[]): Chunked<readonly TopicUsage[]> {
    const uses: TopicUsage[] = [];
    let left = PARTITIONS_PER_TICK;
    for (const { id, name, partitions } of topics) {
      const use = { topicId: id, topic: name, ...this.#of(id), tail: 0, earliest: 0, storedBytes: 0, diskBytes: 0 };
      for (const { groupId } of partitions) {
        const status = this.#host.get(groupId)?.status;
        if (status === undefined) continue;
        use.storedBytes += status.bytes;
        use.diskBytes += status.diskBytes;
        if (status.role !== 'leader') continue;
        use.tail += status.tail;
        use.earliest += status.earliest;
      }
      uses.push(use);
      left -= partitions.length;
      if (left > 0) continue;
      left = PARTITIONS_PER_TICK;
      yield;
    }
    return uses;
  }

  #of(topicId: number): Traffic & Rates {
    let traffic = this.#traffic.get(topicId);
    if (traffic === undefined) {
      const rates = { recordsPerSecond: 0, bytesPerSecond: 0 };
      traffic = { appendedRecords: 0, appendedBytes: 0, readRecords: 0, readBytes: 0, ...rates };
      this.#traffic.set(topicId, traffic);
    }
    return traffic;
  }
}

function countOf({ batches, fromOffset, nextOffset, compacted }: ReadResult): number {
  // Reads of a stream or of a compacted topic skip offsets.
  if (!compacted) return nextOffset - fromOffset;
  return Math.min(
    nextOffset - fromOffset,
    batches.reduce((sum, batch) => sum + readBatchHeader(batch).recordCount, 0),
  );
}
