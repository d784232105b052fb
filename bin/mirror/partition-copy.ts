/**
 * Copies the records of one partition to the same offsets of another cluster.
 *
 * The leader of the copy appends a batch at the offset that the batch has, or refuses it. So the copy always has the
 * first records of its source, each one once and none missing, also when several mirrors send, or one sends twice:
 *
 *   - Killed before an append: the next mirror begins at the tail of the copy, which is the first offset that it lacks.
 *   - Killed after it, without the answer: the tail lies behind the batch.
 *   - Paused, and late: its batch does not begin at the tail any more, and is refused. If it does, it is the same one
 *     that the next mirror sends, and that one is refused.
 *   - Killed within a gap, where compaction or retention left nothing to copy: the next one fills the rest, with
 *     records of the same name.
 */
import type { Client } from '../../src/client/index.ts';
import { type DecodedRecord, decodeRecords, LogError, readBatchHeader } from '../../src/protocol/index.ts';
import { type Filler, fillGap, fillGaps } from '../backup/fill-gaps.ts';
import { BatchLoader } from '../backup/loader.ts';
import { isRefusal } from '../backup/refusal.ts';
import { type BatchRead, isTrimmed, READ_BYTES } from '../backup/save-partition.ts';
import type { Slots } from './slots.ts';
import type { MirrorEnv } from './timing.ts';

export interface PartitionCopyParts {
  readonly env: MirrorEnv;
  readonly source: Client;
  readonly target: Client;
  readonly topic: string;
  readonly partition: number;
  /** Of the lock that this mirror holds. */
  readonly epoch: number;
  readonly filler: { readonly name: string; readonly record: Filler };
  /** Each holds the records of one read until they are appended. */
  readonly slots: Slots;
}

export class PartitionCopy {
  readonly #parts: PartitionCopyParts;
  /** Undefined: to be opened, at the tail of the copy. */
  #loader: BatchLoader | undefined;
  #next: number | undefined;
  #earliest = 0;
  #timestampMs: number | undefined;
  #bytes = 0;
  #records = 0;

  constructor(parts: PartitionCopyParts) {
    this.#parts = parts;
  }

  /** All records below it are copied. Undefined: the copy was not looked at yet. */
  get next(): number | undefined {
    return this.#next;
  }

  /** Of the last record that was copied. */
  get timestampMs(): number | undefined {
    return this.#timestampMs;
  }

  /** Of a record, on average. */
  get recordBytes(): number {
    return this.#records === 0 ? 0 : this.#bytes / this.#records;
  }

  /**
   * Copies what the source has below `tail`, and deletes what it has deleted.
   * @throws LogError; the next call begins at the tail of the copy.
   */
  async follow({ earliest, tail }: { readonly earliest: number; readonly tail: number }): Promise<void> {
    const { target, topic, partition, epoch: mirrorEpoch, slots } = this.#parts;
    try {
      this.#loader ??= await this.#open();
      while (this.#next! < tail && (await slots.run(() => this.#copySome(tail))));
      const before = Math.min(earliest, this.#next!);
      if (before <= this.#earliest) return;
      await target.admin.trim(topic, before, partition, { mirrorEpoch });
      this.#earliest = before;
    } catch (error) {
      this.close();
      throw error;
    }
  }

  close(): void {
    this.#loader?.close();
    this.#loader = undefined;
  }

  async #open(): Promise<BatchLoader> {
    const { source, target, topic, partition, epoch: mirrorEpoch, filler } = this.#parts;
    const { earliest, offset } = await target.topic(topic).tail(partition);
    const { offset: sourceTail } = await source.topic(topic).tail(partition);
    const isSame = await isSameAt({ source, target, topic, partition, filler: filler.name }, offset - 1);
    if (isSame === false || offset > sourceTail) {
      const what = `Partition ${partition} of topic "${topic}" has records that its source does not have`;
      throw new LogError('INVALID', `${what}: delete the copy, and it is made anew.`, {
        details: { topic, partition },
      });
    }
    [this.#next, this.#earliest] = [offset, earliest];
    return new BatchLoader(await target.topic(topic).batchAppender(partition, { mirrorEpoch }));
  }

  /** @returns false if there is nothing to copy for now: the replica that answered is behind. */
  async #copySome(tail: number): Promise<boolean> {
    const { filler } = this.#parts;
    const [before, loader] = [this.#next!, this.#loader!];
    const { batches, nextOffset } = await this.#read(before);
    // Later ones may have been written under other settings of the topic.
    const found = batches.map(({ bytes }) => bytes).filter((bytes) => readBatchHeader(bytes).baseOffset < tail);
    if (found.length === 0 && (batches.length > 0 || nextOffset <= before)) return false;
    const last = found.at(-1);
    const copied =
      last === undefined
        ? fillGap(before, nextOffset, filler.record, this.#parts.env.clock.nowMs())
        : fillGaps(each(found), before, filler.record);
    let next = before;
    for await (const batch of copied) {
      await loader.load(batch);
      const { baseOffset, recordCount } = readBatchHeader(batch);
      next = baseOffset + recordCount;
    }
    await loader.settled();
    this.#next = next;
    if (last !== undefined) this.#timestampMs = readBatchHeader(last).maxTimestampMs;
    this.#records += next - before;
    this.#bytes += found.reduce((sum, { length }) => sum + length, 0);
    return true;
  }

  /** From that offset on, or from the first one that retention has left. */
  async #read(next: number): Promise<BatchRead> {
    const { source, topic, partition } = this.#parts;
    const readAt = (offset: number): Promise<BatchRead> =>
      source.topic(topic).readBatches({ partition, from: { offset }, maxBytes: READ_BYTES });
    try {
      return await readAt(next);
    } catch (error) {
      if (!LogError.is(error) || !isTrimmed(error)) throw error;
      return await readAt(error.details.earliest);
    }
  }
}

async function* each<T>(items: readonly T[]): AsyncGenerator<T> {
  yield* items;
}

/** A partition in both clusters. */
export interface Pair {
  readonly source: Client;
  readonly target: Client;
  readonly topic: string;
  readonly partition: number;
  /** The key of records that fill gaps. */
  readonly filler: string;
}

/** Whether both have the same record at an offset. Undefined: one of them has none, or one that fills a gap. */
export async function isSameAt(pair: Pair, offset: number): Promise<boolean | undefined> {
  if (offset < 0) return undefined;
  const found = await Promise.all([recordAt(pair, pair.target, offset), recordAt(pair, pair.source, offset)]);
  if (found.some((record) => record === undefined)) return undefined;
  const [copy, original] = found.map((record) => JSON.stringify(shownRecord(record!)));
  return copy === original;
}

async function recordAt(pair: Pair, client: Client, offset: number): Promise<DecodedRecord | undefined> {
  const { topic, partition, filler } = pair;
  try {
    const { batches } = await client.topic(topic).readBatches({ partition, from: { offset }, maxBytes: 1 });
    const record = batches[0] && decodeRecords(batches[0].bytes, offset)[0];
    const isFiller = record?.key !== undefined && Buffer.from(record.key).toString() === filler;
    return record?.offset === offset && !isFiller ? record : undefined;
  } catch (error) {
    if (isRefusal(error, 'TRIMMED', 'OUT_OF_RANGE')) return undefined;
    throw error;
  }
}

function shownRecord({ key, value, timestampMs, headers }: DecodedRecord): unknown {
  const text = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString('base64');
  return [text(key), text(value), timestampMs, headers.map((header) => [header.key, text(header.value)])];
}
