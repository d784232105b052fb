/**
 * The compacted topic in which mirrors keep their state, as a table. A key consists of words: the id of the source
 * cluster, the kind of the row, a topic, and whatever tells the rows of that topic apart.
 */
import type { Client } from '../../client/index.ts';
import { BATCH_OVERHEAD_BYTES, decodeRecords, MIRROR_STATE_TOPIC } from '../../protocol/index.ts';
import { isRefusal } from '../copy/refusal.ts';
import { type LockHolder, type RowRecord, RowWriter } from './row-writer.ts';

/** No word contains a space. */
export type RowKey = readonly [clusterId: string, kind: string, topic: string, ...rest: readonly string[]];

/** A value of undefined deletes the row. */
export type RowChange = readonly [key: RowKey, value: Uint8Array | undefined];

export interface Row {
  readonly key: RowKey;
  readonly value: Buffer;
  readonly offset: number;
}

const BATCH_ROWS_MAX = 500;
const BATCH_BYTES_MAX = 2 * 1024 * 1024;
/** The most that a record takes besides its key and value. */
const ROW_OVERHEAD_BYTES = 32;
const NO_BYTES = new Uint8Array(0);

function bytesOf(key: RowKey): Buffer {
  return Buffer.from(key.join(' '));
}

export class Rows {
  readonly #client: Client;
  readonly #retain: (key: RowKey, value: Uint8Array) => Uint8Array;
  readonly #writer: RowWriter | undefined;
  #batchBytesMax = BATCH_BYTES_MAX;
  #reading: Promise<unknown> = Promise.resolve();
  /** The read that starts when the current one has ended. All calls until then share it. */
  #queued: Promise<void> | undefined;
  /** The rows by topic, then by cluster and kind, then by the rest of their key. */
  readonly #topics = new Map<string, Map<string, Map<string, Row>>>();
  /** The read position; undefined while the state topic is not known to exist. */
  #position: { readonly topicId: number; readonly offset: number } | undefined;

  /**
   * @param retain Returns the part of a value that stays in memory.
   * @param holder The mirror whose writes are fenced. Commands pass none.
   */
  constructor(client: Client, retain: (key: RowKey, value: Uint8Array) => Uint8Array, holder?: LockHolder) {
    this.#client = client;
    this.#retain = retain;
    if (holder === undefined) return;
    // The key names the target, because the tokens of locks start again in a cluster that has restored this topic.
    const key: RowKey = [holder.sourceId, 'claim', '-', holder.targetId, '-'];
    const readClaim = async (): Promise<Buffer | undefined> => {
      await this.refresh();
      if (this.#position !== undefined) return this.get(key)?.value;
      await this.#ensureTopic();
      return undefined;
    };
    this.#writer = new RowWriter({ ...holder, client, topic: MIRROR_STATE_TOPIC, claimKey: bytesOf(key), readClaim });
  }

  /** The size limit of a value. It falls once the cluster has refused a batch, and named its own limit. */
  get valueBytesMax(): number {
    return Math.floor(this.#batchBytesMax / 4);
  }

  topics(): readonly string[] {
    return [...this.#topics.keys()];
  }

  get([clusterId, kind, topic, ...rest]: RowKey): Row | undefined {
    return this.#topics.get(topic)?.get(`${clusterId} ${kind}`)?.get(rest.join(' '));
  }

  list(clusterId: string, kind: string, topic: string): readonly Row[] {
    return [...(this.#topics.get(topic)?.get(`${clusterId} ${kind}`)?.values() ?? [])];
  }

  /** The rows of a topic, of all clusters and kinds. */
  listAll(topic: string): readonly Row[] {
    return [...(this.#topics.get(topic)?.values() ?? [])].flatMap((rows) => [...rows.values()]);
  }

  /** Reads every change that was acknowledged before the call. Writes become visible only through it. */
  refresh(): Promise<void> {
    this.#queued ??= this.#reading.then(async () => {
      this.#queued = undefined;
      try {
        while (!(await this.#readPage()));
      } catch (error) {
        if (!isRefusal(error, 'TOPIC_NOT_FOUND')) throw error;
        this.#reset();
      }
    });
    this.#reading = Promise.allSettled([this.#queued]);
    return this.#queued;
  }

  /** Like refresh(), but no write that has failed, and none of an earlier mirror, changes the rows afterward. */
  async refreshFenced(): Promise<void> {
    // The first read notices if the topic was deleted, which ends the epoch.
    await this.refresh();
    await this.#writer?.fence();
    await this.refresh();
  }

  /** Applies the changes in order. A failure leaves a prefix of them. @returns the offset of the last one. */
  async write(changes: readonly RowChange[]): Promise<number | undefined> {
    let last: number | undefined;
    for (let at = 0; at < changes.length;) {
      const [batch, bytesMax] = [this.#batchFrom(changes, at), this.#batchBytesMax];
      try {
        last = await this.#append(batch);
        at += batch.length;
      } catch (error) {
        const { limitBytes = bytesMax } = isRefusal(error, 'TOO_LARGE') ? error.details : {};
        if (limitBytes >= bytesMax) throw error;
        this.#batchBytesMax = limitBytes;
      }
    }
    return last;
  }

  /** The changes from an index on that fit into a batch, and at least one. */
  #batchFrom(changes: readonly RowChange[], from: number): readonly RowRecord[] {
    const batch: RowRecord[] = [];
    let bytes = BATCH_OVERHEAD_BYTES;
    for (const [words, value = NO_BYTES] of changes.slice(from, from + BATCH_ROWS_MAX)) {
      const key = bytesOf(words);
      bytes += key.length + value.length + ROW_OVERHEAD_BYTES;
      if (batch.length > 0 && bytes > this.#batchBytesMax) break;
      batch.push({ key, value, isNull: value.length === 0 });
    }
    return batch;
  }

  async #append(batch: readonly RowRecord[]): Promise<number | undefined> {
    if (this.#writer !== undefined) return await this.#writer.append(batch);
    if (this.#position === undefined) await this.#ensureTopic();
    return (await this.#client.topic(MIRROR_STATE_TOPIC).appendBatch(batch)).lastOffset;
  }

  async #ensureTopic(): Promise<void> {
    await this.#client.admin.ensureTopic({ name: MIRROR_STATE_TOPIC, compaction: {} });
  }

  /**
   * Compaction removes a row only in favor of a later one, so a reader that reaches the current tail misses no key.
   * @returns true at the tail.
   */
  async #readPage(): Promise<boolean> {
    const position = this.#position;
    const from = position === undefined ? 'earliest' : { offset: position.offset };
    try {
      const page = await this.#client.topic(MIRROR_STATE_TOPIC).readBatches({ from, level: 'linearizable' });
      if (position === undefined || page.topicId === position.topicId) {
        for (const { bytes } of page.batches) {
          for (const { key, value, offset } of decodeRecords(bytes, position?.offset)) this.#apply(key!, value, offset);
        }
        this.#position = { topicId: page.topicId, offset: page.nextOffset };
        return page.nextOffset >= page.tail;
      }
    } catch (error) {
      if (position === undefined || !isRefusal(error, 'OUT_OF_RANGE', 'TRIMMED')) throw error;
    }
    // Somebody has trimmed the topic, or deleted it so that it was created again.
    this.#reset();
    return false;
  }

  #reset(): void {
    this.#position = undefined;
    this.#topics.clear();
    this.#writer?.endEpoch();
  }

  #apply(keyBytes: Uint8Array, value: Uint8Array, offset: number): void {
    const key = Buffer.from(keyBytes).toString().split(' ') as unknown as RowKey;
    const [clusterId, kind, topic, ...rest] = key;
    const kinds = this.#topics.get(topic) ?? new Map<string, Map<string, Row>>();
    const rows = kinds.get(`${clusterId} ${kind}`) ?? new Map<string, Row>();
    if (value.length === 0) rows.delete(rest.join(' '));
    else rows.set(rest.join(' '), { key, value: Buffer.from(this.#retain(key, value)), offset });
    this.#topics.set(topic, kinds.set(`${clusterId} ${kind}`, rows));
  }
}
