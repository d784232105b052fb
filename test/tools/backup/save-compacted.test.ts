/**
 * Saves a partition while records are appended and compacted. The backup must contain the latest value of each key and
 * no deleted key.
 */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { decodeRecords, encodeRecordBatch, LogError, patchBatch } from '../../../src/protocol/index.ts';
import { thinBatch } from '../../../src/protocol/thin-batch.ts';
import { BackupFile } from '../../../src/tools/backup/reader.ts';
import { saveCompacted } from '../../../src/tools/backup/save-compacted.ts';
import { BackupWriter } from '../../../src/tools/backup/writer.ts';
import { crc32c } from '../../../storage/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import { verifyBackup } from './support/verify-backup.ts';

type Source = Parameters<typeof saveCompacted>[0];

const BATCH = 3;
let directory: string;
let nextName = 0;

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'logdrive-compacted-'));
});
afterAll(() => rmSync(directory, { recursive: true }));

interface Written {
  readonly key: string;
  /** Empty: the key is deleted. */
  readonly value: string;
}

/** A partition that changes before each response. */
class BusyPartition {
  readonly all: Written[] = [];
  readonly #random: Prng;
  readonly #gone = new Set<number>();
  /** Tombstones from this offset on are too new to be removed. */
  oldEnd = 0;
  #compactedByAll = 0;
  /** Offsets that the current compaction pass removes, oldest first, and the end of the pass. */
  #leaving: number[] = [];
  #passEnd = 0;
  damagedAt: number | undefined;

  constructor(random: Prng) {
    this.#random = random;
  }

  append(batches: number): void {
    for (let count = batches * BATCH; count > 0; count -= 1) {
      const value = this.#random.chance(0.3) ? '' : `v${this.all.length}`;
      this.all.push({ key: `k${this.#random.below(9)}`, value });
    }
  }

  /** Continues the current compaction pass, or starts the next one. */
  compact(): void {
    if (this.#leaving.length === 0) {
      this.#compactedByAll = this.#passEnd;
      const end = Math.max(this.#passEnd, this.all.length - this.#random.below(20));
      const latest = new Map(this.all.slice(0, end).map(({ key }, at) => [key, at]));
      this.#passEnd = end;
      this.#leaving = this.all.slice(0, end).flatMap(({ key, value }, at) => {
        const mayBeForgotten = value === '' && at < Math.min(this.#compactedByAll, this.oldEnd) && at !== end - 1;
        return !this.#gone.has(at) && (latest.get(key)! > at || mayBeForgotten) ? [at] : [];
      });
    }
    for (const at of this.#leaving.splice(0, 1 + this.#random.below(30))) this.#gone.add(at);
  }

  batchAt(base: number): Uint8Array {
    const encode = (text: string): Uint8Array => new TextEncoder().encode(text);
    const records = this.all.slice(base, base + BATCH);
    const encoded = records.map(({ key, value }) => ({ key: encode(key), value: encode(value) }));
    const batch = encodeRecordBatch(encoded, { nowMs: 1, crc32c });
    patchBatch(batch, base, 1);
    return thinBatch(batch, ({ offset }) => !this.#gone.has(offset), crc32c);
  }

  readonly source = {
    topic: () => ({
      readBatches: async ({ from }: { from: { offset: number } }) => {
        if (this.#random.chance(0.5)) this.append(this.#random.below(4));
        for (let some = this.#random.below(4); some > 0; some -= 1) this.compact();
        const batches: { bytes: Uint8Array }[] = [];
        let nextOffset = from.offset - (from.offset % BATCH);
        const max = 1 + this.#random.below(6);
        for (let read = 0; nextOffset < this.all.length && (read < max || batches.length === 0); read += 1) {
          if (nextOffset === this.damagedAt) {
            if (batches.length > 0) break;
            throw new LogError('STORAGE_CORRUPT', 'damaged', { details: { offset: nextOffset } });
          }
          const bytes = this.batchAt(nextOffset);
          if (bytes.length > 0) batches.push({ bytes });
          nextOffset += BATCH;
        }
        return { batches, nextOffset, tail: this.all.length, node: 'n1', topicId: 1 };
      },
    }),
  } as unknown as Source;
}

function tableOf(records: Iterable<Written>): Map<string, string> {
  const table = new Map<string, string>();
  for (const { key, value } of records) {
    if (value === '') table.delete(key);
    else table.set(key, value);
  }
  return table;
}

function rangeOf({ plan }: BackupWriter): { readonly earliest: number; readonly tail: number } {
  return plan.topics[0]!.partitions[0]!;
}

async function begun(partition: BusyPartition, earliest = 0): Promise<{ writer: BackupWriter; path: string }> {
  const path = join(directory, `backup-${nextName++}`);
  const partitions = [{ earliest, tail: partition.all.length }];
  const topic = { name: 't', id: 1, replicas: 1, retention: {}, compaction: { tombstoneRetentionMs: 1 }, partitions };
  const writer = await BackupWriter.create(path);
  await writer.write({ kind: 'plan', plan: { clusterId: 'c', takenAtMs: 1, topics: [topic] } });
  partition.oldEnd = partition.all.length;
  return { writer, path };
}

async function recordsIn(path: string): Promise<(Written & { offset: number })[]> {
  const { check } = await verifyBackup(path);
  const file = await BackupFile.open(path);
  const records: (Written & { offset: number })[] = [];
  for (const location of check.progressOf(0, 0)?.locations ?? []) {
    const { block } = await file.read(location);
    if (block.kind !== 'batches') continue;
    const { batches } = block.batches;
    for (let at = 0; at < batches.length;) {
      const bytes = batches.subarray(at, at + 12 + Buffer.from(batches).readInt32BE(at + 8));
      for (const { offset, key, value } of decodeRecords(bytes)) {
        records.push({ offset, key: Buffer.from(key!).toString(), value: Buffer.from(value).toString() });
      }
      at += bytes.length;
    }
  }
  await file.close();
  return records.sort((a, b) => a.offset - b.offset);
}

describe('a compacted partition', () => {
  test.each(Array.from({ length: 60 }, (_, at) => at + 1))('is saved in a consistent state, seed %i', async (seed) => {
    const random = new Prng(seed);
    const partition = new BusyPartition(random);
    partition.append(20 + random.below(60));
    for (let some = random.below(12); some > 0; some -= 1) partition.compact();
    const { writer, path } = await begun(partition);
    const tailNow = async (): Promise<number> => partition.all.length;
    const { saved, damage } = await saveCompacted(partition.source, writer, 0, 0, rangeOf(writer), tailNow);
    expect(damage).toBeUndefined();
    await writer.write({ kind: 'end', end: { topics: [[saved]] } });
    await writer.finish();
    const found = await recordsIn(path);
    expect(found.length).toBe(saved.records);
    for (const { offset, ...record } of found) expect(record).toEqual(partition.all[offset]);
    expect(tableOf(found)).toEqual(tableOf(partition.all.slice(0, saved.tail)));
  });

  test('can be resumed after an interruption', async () => {
    const random = new Prng(3);
    const partition = new BusyPartition(random);
    partition.append(200);
    const { writer, path } = await begun(partition);
    let reads = 0;
    const topic = partition.source.topic('t');
    const breaking = {
      topic: () => ({
        ...topic,
        readBatches: (options: never) => {
          reads += 1;
          if (reads > 12) throw new LogError('FORBIDDEN');
          return topic.readBatches(options);
        },
      }),
    } as unknown as Source;
    const tailNow = async (): Promise<number> => partition.all.length;
    await expect(saveCompacted(breaking, writer, 0, 0, rangeOf(writer), tailNow)).rejects.toThrow(LogError);
    await writer.abandon();
    const resumed = await BackupWriter.resume(path);
    expect(resumed.check.progressOf(0, 0)?.firstOffset).toBeGreaterThan(0);
    const { saved } = await saveCompacted(partition.source, resumed, 0, 0, rangeOf(resumed), tailNow);
    await resumed.write({ kind: 'end', end: { topics: [[saved]] } });
    await resumed.finish();
    expect(tableOf(await recordsIn(path))).toEqual(tableOf(partition.all.slice(0, saved.tail)));
  });

  test('is saved from the end of a part that is damaged on every node', async () => {
    const partition = new BusyPartition(new Prng(4));
    partition.append(50);
    partition.damagedAt = 30;
    const { writer } = await begun(partition);
    const { saved, damage } = await saveCompacted(
      partition.source,
      writer,
      0,
      0,
      rangeOf(writer),
      async () => partition.all.length,
    );
    expect([damage?.code, damage?.details.offset, saved.earliest]).toEqual(['STORAGE_CORRUPT', 30, 33]);
    await writer.abandon();
  });
});
