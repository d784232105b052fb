/** The objects of the archive: what is written is read back, and whatever else is refused. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { encodeArchivedTopic } from '../../src/protocol/archived-topic.ts';
import { gapBatch } from '../../src/protocol/copied-batch.ts';
import { crc32cPortable, encodeRecordBatch } from '../../src/protocol/index.ts';
import {
  allBlocks,
  type Coder,
  decodeObject,
  entriesIn,
  INLINE_CODER,
  nameOf,
  type ObjectHead,
  type ObjectSource,
  parseName,
  pooledCoder,
  readIndex,
  readTrailer,
  writeObject,
} from '../../storage/archive/index.ts';
import { compactEntry, encodeEntry, entryBytes, isStorageError, type LogEntry } from '../../storage/index.ts';
import { compressedBatch, RECORDS } from '../support/compressed-batches.ts';
import { asBatch, bytesOf } from '../support/storage-fixture.ts';

const HEAD: ObjectHead = { topic: 'orders', partition: 3 };
const FIRST = 1_000;

interface Part {
  readonly payload: Uint8Array;
  readonly recordCount?: number;
  /** What is left of the payload, or its compressed form. */
  readonly stored?: Uint8Array;
}

function plain(value: Uint8Array | string, timestampMs = 5): Part {
  const payload = encodeRecordBatch([{ value: Buffer.from(value) }], { nowMs: 1, crc32c: crc32cPortable });
  new DataView(payload.buffer, payload.byteOffset).setBigInt64(35, BigInt(timestampMs));
  return { payload: asBatch(payload) };
}

const COMPRESSED: Part = {
  payload: asBatch(new Uint8Array(2_500)),
  recordCount: RECORDS.length,
  stored: compressedBatch('zstd'),
};
const GAP: Part = { payload: gapBatch(0, 2 ** 31 - 1, crc32cPortable), recordCount: 2 ** 31 - 1 };
const EMPTIED: Part = { ...plain('gone'), stored: new Uint8Array(0) };

function entriesOf(parts: readonly Part[]): LogEntry[] {
  let [baseOffset, chain] = [FIRST, { high: 1, low: 2 }];
  return parts.map(({ payload, recordCount = 1, stored }, at) => {
    const place = { groupId: 7, index: 40 + 2 * at, term: 3, baseOffset, appendTimeMs: 1_700_000_000_000 + at };
    const entry = encodeEntry({ kind: 'batch', ...place, recordCount, producer: undefined, payload }, chain);
    [baseOffset, chain] = [baseOffset + recordCount, entry.header.chain];
    return stored === undefined ? entry : compactEntry(entry, stored);
  });
}

function sourceOf(bytes: Uint8Array): ObjectSource & { reads: number } {
  return {
    location: 'here/',
    reads: 0,
    async read(_, position, count) {
      this.reads += 1;
      return bytes.subarray(position, position + count);
    },
  };
}

async function written(entries: readonly LogEntry[], coder?: Coder, firstOffset = FIRST, head = HEAD) {
  const { baseOffset, recordCount } = entries.at(-1)!.header;
  const key = { firstOffset, nextOffset: baseOffset + recordCount, generation: 0, id: '0123456789abcdef' };
  const chunks: Uint8Array[] = [];
  const all = (async function* () {
    yield* entries;
  })();
  const object = await writeObject({ write: async (chunk) => void chunks.push(chunk) }, key, head, all, coder);
  return { object, bytes: Buffer.concat(chunks) };
}

/** Reads an object as a tool does, without its row. */
async function read(bytes: Uint8Array, coder?: Coder): Promise<string[]> {
  const source = sourceOf(bytes);
  const entries: LogEntry[] = [];
  for await (const [block, stored] of allBlocks(source, 'o', await readTrailer(source, 'o', bytes.length), coder)) {
    entries.push(...(await entriesIn(block, stored, coder)));
  }
  return digests(entries);
}

function digests(entries: readonly LogEntry[]): string[] {
  return entries.map(({ headerBytes, payload }) => createHash('md5').update(headerBytes).update(payload).digest('hex'));
}

const MIXED = entriesOf([plain('a'.repeat(300)), COMPRESSED, GAP, EMPTIED, COMPRESSED, plain('b', 9_000)]);

test('a name tells its owner and its offsets, and sorts by them', () => {
  const [owner, key] = [
    { groupId: 7, topicId: 12 },
    { firstOffset: 90, nextOffset: 2 ** 53 - 1, generation: 2, id: '0123456789abcdef' },
  ];
  const name = 'g0000000007-t12-0000000000000090-9007199254740991-2-0123456789abcdef.records';
  expect([nameOf(owner, key), parseName(name)]).toEqual([name, { ...owner, ...key }]);
  expect(parseName(`${name}.tmp`)).toBeUndefined();
});

const TOPIC = {
  id: 12,
  partitions: [0, 1, 2, 3],
  growths: [{ from: 1, tails: [70] }, { from: 2 }, { from: 4 }],
  retention: { maxBytes: 9_000_000, maxAgeMs: 86_400_000, maxRecords: 5_000 },
  archive: { localMs: 1_000, localBytes: 2_000, isPaused: false },
  kafka: { settings: { 'retention.bytes': '9000000', note: 'größer' }, replicationFactor: 2 },
};

test.each([
  [1, HEAD],
  [2, { ...HEAD, description: encodeArchivedTopic(TOPIC, 'c'.repeat(32), 345) }],
])('the golden object of version %i is read, and written again up to the output of Brotli', async (version, head) => {
  const hex = readFileSync(new URL(`../golden/storage/archived-object.v${version}.hex`, import.meta.url), 'utf8');
  const golden = Buffer.from(hex.replace(/\s/g, ''), 'hex');
  expect(await read(golden)).toEqual(digests(MIXED));
  const compress = async (): Promise<Uint8Array> => golden.subarray(4, 4 + golden.readUInt32LE(0));
  const { object, bytes } = await written(MIXED, { ...INLINE_CODER, compress }, FIRST, head);
  expect(bytes.toString('hex')).toBe(golden.toString('hex'));
  expect((await readIndex(sourceOf(golden), 'o', object)).head).toEqual(head);
});

test('an object with any altered byte, or without its end, is refused', async () => {
  const { bytes } = await written(MIXED);
  for (let at = 0; at < bytes.length; at++) {
    const altered = Buffer.from(bytes);
    altered[at]! ^= 1 << (at % 8);
    for (const bad of [altered, bytes.subarray(0, at)]) {
      expect(isStorageError(await read(bad).catch((error: unknown) => error), 'CORRUPT'), `byte ${at}`).toBe(true);
    }
  }
});

test('an object of a newer version is refused as such', async () => {
  const { object, bytes } = await written(MIXED);
  const index = bytes.subarray(-44 - object.indexBytes, -44).fill(3, 0, 1);
  const digest = await INLINE_CODER.digest(index);
  await expect(readIndex(sourceOf(bytes), 'o', { ...object, digest })).rejects.toMatchObject({ code: 'UNSUPPORTED' });
});

test('a compressed batch is not compressed again, even between plain ones, and counts with both sizes', async () => {
  const compress = vi.fn(INLINE_CODER.compress);
  const { object, bytes } = await written(MIXED, { ...INLINE_CODER, compress });
  const [input] = compress.mock.calls[0]!;
  const storedBytes = MIXED.reduce((sum, entry) => sum + entryBytes(entry), 0);
  expect([compress.mock.calls.length, input.length]).toEqual([1, storedBytes - 2 * entryBytes(MIXED[1]!)]);
  expect(await read(bytes)).toEqual(digests(MIXED));
  const savedBytes = 2 * (96 + 2_500 - entryBytes(MIXED[1]!));
  expect(object).toMatchObject({ bytes: bytes.length, plainBytes: storedBytes + savedBytes, savedBytes });
  await written(entriesOf([COMPRESSED, COMPRESSED]), { ...INLINE_CODER, compress });
  expect(compress).toHaveBeenCalledOnce();
});

test.each([
  [[-7, -1], 0],
  [[9, 2 ** 60, 3], Number.MAX_SAFE_INTEGER],
  [[9, -(2 ** 60), 3], 9],
])('the timestamps %j have the bound %i', async (timestamps, boundMs) => {
  const { object } = await written(entriesOf(timestamps.map((timestampMs) => plain('a', timestampMs))));
  expect(object.timestampMsMax).toBe(boundMs);
});

test('an object may begin within a batch, but has no hole', async () => {
  const entries = entriesOf([COMPRESSED, plain('a'), plain('b')]);
  const { object, bytes } = await written(entries, undefined, FIRST + 5);
  const decode = (row: typeof object) => decodeObject(sourceOf(bytes), 'o', row, INLINE_CODER, async () => undefined);
  await decode(object);
  await expect(decode({ ...object, firstOffset: FIRST - 1 })).rejects.toThrow('an object has a batch at 1000');
  await expect(decode({ ...object, nextOffset: FIRST + 20 })).rejects.toThrow('the end of an object');
  await expect(written([entries[0]!, entries[2]!])).rejects.toThrow('an object has a batch at 1013, not 1012');
});

test('batches of any size are kept whole, and a request reads 2 MiB of them', { tags: 'slow' }, async () => {
  const large = { payload: asBatch(new Uint8Array(17 * 1024 * 1024)) };
  const entries = entriesOf([plain(bytesOf('noise', 200_000)), large, ...Array(500).fill(plain('c'.repeat(10_000)))]);
  const { object, bytes } = await written(entries);
  expect(await read(bytes)).toEqual(digests(entries));
  const source = sourceOf(bytes);
  await decodeObject(source, 'o', object, INLINE_CODER, async () => undefined);
  expect(source.reads).toBe(1 + 1 + 3);
});

test('the pooled coder writes the same object, and occupies no more threads than it may', async () => {
  let [running, runningMax] = [0, 0];
  const digest = crypto.subtle.digest.bind(crypto.subtle);
  const spy = vi.spyOn(crypto.subtle, 'digest').mockImplementation(async (...input) => {
    runningMax = Math.max(runningMax, ++running);
    return await digest(...input).finally(() => running--);
  });
  onTestFinished(() => spy.mockRestore());
  const entries = entriesOf([...Array(100).fill(plain('c'.repeat(10_000))), COMPRESSED]);
  const coder = pooledCoder(2);
  const { bytes } = await written(entries, coder);
  expect(bytes.equals((await written(entries)).bytes)).toBe(true);
  expect(await read(bytes, coder)).toEqual(digests(entries));
  expect(runningMax).toBe(2);
});
