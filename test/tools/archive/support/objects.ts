/** Writes objects as a leader would. Each batch has two records, whose values begin with a mark and their offset. */
import type { Store } from '../../../../src/base/store.ts';
import type { ArchivedTopic } from '../../../../src/protocol/archived-topic.ts';
import { encodeRecordBatch, patchBatch } from '../../../../src/protocol/index.ts';
import { nameOf, writeObject } from '../../../../storage/archive/index.ts';
import { crc32c, EMPTY_CHAIN, encodeEntry, type LogEntry } from '../../../../storage/index.ts';

export interface ObjectPlan {
  readonly topic?: string;
  readonly topicId?: number;
  readonly partition?: number;
  readonly generation?: number;
  readonly mark?: string;
  /** A batch is appended at this time plus its offset. */
  readonly startMs?: number;
  /** With 64 KiB, each batch is a block. */
  readonly valueBytes?: number;
  /** By default, the topic ends with this partition. False writes an object of version 1. */
  readonly described?: Partial<ArchivedTopic> | false;
}

export const CLUSTER_ID: string = 'c'.repeat(32);

let written = 0;

/** @returns the name of the object. */
export async function putObject(
  store: Store,
  firstOffset: number,
  nextOffset: number,
  plan: ObjectPlan = {},
): Promise<string> {
  const { topic = 't', topicId = 7, partition = 0, generation = 0, mark = '', startMs = 1_000, valueBytes = 0 } = plan;
  const groupId = topicId + partition;
  async function* entries(): AsyncGenerator<LogEntry> {
    for (let baseOffset = firstOffset; baseOffset < nextOffset; baseOffset += 2) {
      const records = [0, 1].map((at) => ({ value: Buffer.from(`${mark}${baseOffset + at}`.padEnd(valueBytes)) }));
      const payload = encodeRecordBatch(records, { nowMs: 1, crc32c });
      patchBatch(payload, baseOffset, 1);
      const place = { groupId, index: baseOffset + 1, term: 1, baseOffset, appendTimeMs: startMs + baseOffset };
      yield encodeEntry({ kind: 'batch', ...place, recordCount: 2, producer: undefined, payload }, EMPTY_CHAIN);
    }
  }
  const key = { firstOffset, nextOffset, generation, id: (++written).toString(16).padStart(16, '0') };
  const name = nameOf({ groupId, topicId }, key);
  const writer = await store.create(name);
  const timelines = [{ clusterId: CLUSTER_ID, number: topicId, firstOffsets: [] }];
  const usual = { catalogIndex: 1, partitions: partition + 1, growths: [], timelines, retention: {}, archive: {} };
  const description = plan.described === false ? undefined : JSON.stringify({ ...usual, ...plan.described });
  await writeObject(writer, key, { topic, partition, description }, entries());
  await writer.commit();
  return name;
}
