/** The backup format, detection of damage, and resuming an interrupted backup. */
import { existsSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { encodeRecordBatch, LogError, patchBatch } from '../../../src/protocol/index.ts';
import { type BackupPlan, type Block, FILE_HEADER_BYTES } from '../../../src/tools/backup/format.ts';
import { BackupError, readBlocks } from '../../../src/tools/backup/reader.ts';
import { savePartition } from '../../../src/tools/backup/save-partition.ts';
import { BackupWriter, partialOf } from '../../../src/tools/backup/writer.ts';
import { crc32c } from '../../../storage/index.ts';
import { verifyBackup } from './support/verify-backup.ts';

const GOLDEN = fileURLToPath(new URL('../../golden/backup/backup.v1.hex', import.meta.url));
let directory: string;
let nextName = 0;
const newPath = (): string => join(directory, `backup-${nextName++}`);

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'logdrive-backup-'));
});
afterAll(() => rmSync(directory, { recursive: true }));

const PLAN: BackupPlan = {
  clusterId: 'cluster-1',
  takenAtMs: 1_700_000_000_000,
  topics: [
    {
      ...{ name: 'orders', id: 7, replicas: 3, retention: { maxBytes: 1_000_000, maxAgeMs: null, maxRecords: null } },
      partitions: [
        { earliest: 5, tail: 9 },
        { earliest: 40, tail: 40 },
      ],
    },
  ],
};

/** Two records at `baseOffset`. */
function batchAt(baseOffset: number): Uint8Array {
  const records = ['a', 'b'].map((text) => ({
    ...{ timestampMs: 1_700_000_000_000, key: undefined, headers: [] },
    value: new TextEncoder().encode(`${text}${baseOffset}`),
  }));
  const bytes = encodeRecordBatch(records, { nowMs: 1_700_000_000_000, crc32c });
  patchBatch(bytes, baseOffset, 3);
  return bytes;
}

function blockOf(...bases: readonly number[]): Block {
  const batches = Buffer.concat(bases.map(batchAt));
  return {
    kind: 'batches',
    batches: { topic: 0, partition: 0, firstOffset: bases[0]!, nextOffset: bases.at(-1)! + 2, batches },
  };
}

const END: Block = {
  kind: 'end',
  end: {
    topics: [
      [
        { earliest: 5, tail: 8, bytes: 0 },
        { earliest: 40, tail: 40, bytes: 0 },
      ],
    ],
  },
};

async function begun(path: string): Promise<BackupWriter> {
  const writer = await BackupWriter.create(path);
  await writer.write({ kind: 'plan', plan: PLAN });
  return writer;
}

async function written(blocks: readonly Block[]): Promise<string> {
  const path = newPath();
  const writer = await begun(path);
  try {
    for (const block of blocks) await writer.write(block);
  } catch (error) {
    await writer.abandon();
    throw error;
  }
  await writer.finish();
  return path;
}

const WHOLE: readonly Block[] = [blockOf(4), blockOf(6), END];

async function errorOf(path: string): Promise<string> {
  try {
    await verifyBackup(path);
  } catch (error) {
    if (error instanceof BackupError) return error.message.replace(path, '');
    throw error;
  }
  return 'valid';
}

test('the blocks of version 1 do not change, and its files are read', async () => {
  const bytes = readFileSync(await written(WHOLE));
  const golden = Buffer.from(readFileSync(GOLDEN, 'utf8').replace(/\s/g, ''), 'hex');
  expect([golden.readUInt32LE(8), bytes.readUInt32LE(8)]).toEqual([1, 9]);
  expect(bytes.toString('hex', FILE_HEADER_BYTES)).toBe(golden.toString('hex', FILE_HEADER_BYTES));
  const path = newPath();
  writeFileSync(path, golden);
  const { plan, end, check } = await verifyBackup(path);
  expect(plan).toEqual(PLAN);
  expect(end).toEqual((END as { end: unknown }).end);
  expect(check.progressOf(0, 0)).toMatchObject({ firstOffset: 4, nextOffset: 8, gapEnd: 0 });
});

test('a plan that a block cannot hold is refused before anything is written', { tags: 'slow' }, async () => {
  const positions = Array.from({ length: 17 }, (_, partition) => ({
    partition,
    next: 0,
    note: 'x'.repeat(4 * 2 ** 20),
  }));
  const topics = PLAN.topics.map((topic) => ({ ...topic, groups: [{ name: 'billing', positions }] }));
  const path = newPath();
  const writer = await BackupWriter.create(path);
  await expect(writer.write({ kind: 'plan', plan: { ...PLAN, topics } })).rejects.toThrow(/--topic/);
  await writer.abandon();
  expect([writer.isBegun, readFileSync(partialOf(path)).length]).toEqual([false, 0]);
});

describe('a damaged backup', () => {
  test('is rejected with file and position, whichever bit was flipped', { tags: 'slow' }, async () => {
    const valid = readFileSync(await written(WHOLE));
    const path = newPath();
    for (let at = 0; at < valid.length; at++) {
      const copy = Buffer.from(valid);
      copy[at]! ^= 1 << (at % 8);
      writeFileSync(path, copy);
      expect(await errorOf(path), `byte ${at}`).toMatch(/^:\d+: /);
    }
  });

  test('is rejected when it was truncated at any byte', { tags: 'slow' }, async () => {
    const path = await written(WHOLE);
    const valid = readFileSync(path);
    for (let end = 0; end < valid.length; end++) {
      writeFileSync(path, valid.subarray(0, end));
      expect(await errorOf(path), `cut at ${end}`).toMatch(/^:\d+: /);
    }
  });

  test('of a newer version is rejected with that version', async () => {
    const path = await written(WHOLE);
    const bytes = readFileSync(path);
    bytes.writeUInt32LE(10, 8);
    bytes.writeUInt32LE(crc32c(bytes.subarray(0, 12)), 12);
    writeFileSync(path, bytes);
    expect(await errorOf(path)).toBe(
      ':0: backup format version 10 is not supported; the latest supported version is 9',
    );
  });

  test('with missing or reordered blocks is rejected', async () => {
    const path = await written(WHOLE);
    const bytes = readFileSync(path);
    const places: [number, number][] = [];
    for await (const { position, end } of readBlocks(path)) places.push([position, end]);
    const blocks = places.map(([from, to]) => bytes.subarray(from, to));
    const [plan, first, second, end] = blocks as [Buffer, Buffer, Buffer, Buffer];
    for (const order of [
      [plan, second, first, end],
      [plan, first, end],
      [first, plan, second, end],
    ]) {
      writeFileSync(path, Buffer.concat([bytes.subarray(0, 16), ...order]));
      expect(await errorOf(path)).toMatch(/found block \d instead of block \d/);
    }
    writeFileSync(path, Buffer.concat([bytes, end]));
    expect(await errorOf(path)).toMatch(/found block 3 instead of block 4/);
  });
});

describe('inconsistent blocks are not written', () => {
  const cases: readonly { name: string; blocks: readonly Block[]; message: RegExp }[] = [
    { name: 'offsets that decrease', blocks: [blockOf(6), blockOf(4)], message: /offset 4 follows offset 8/ },
    { name: 'a gap within a block', blocks: [blockOf(4, 8)], message: /a batch begins at offset 8 instead of 6/ },
    {
      name: 'an end block with more offsets than were saved',
      blocks: [blockOf(4), END],
      message: /do not match the end block/,
    },
    {
      name: 'a gap above the earliest saved offset',
      blocks: [blockOf(2), blockOf(6), END],
      message: /do not match the end block/,
    },
  ];
  test.each(cases)('$name', async ({ blocks, message }) => {
    await expect(written(blocks)).rejects.toThrow(message);
  });

  test('a gap below the earliest saved offset is valid, because of retention', async () => {
    const topics = [
      [
        { earliest: 6, tail: 8, bytes: 0 },
        { earliest: 40, tail: 40, bytes: 0 },
      ],
    ];
    const path = await written([blockOf(2), blockOf(6), { kind: 'end', end: { topics } }]);
    expect((await verifyBackup(path)).check.progressOf(0, 0)).toMatchObject({ gapEnd: 6 });
  });
});

describe('an interrupted backup', () => {
  test('has the extension .partial, and continues after its last valid block', async () => {
    const path = newPath();
    const writer = await begun(path);
    await writer.write(blockOf(4));
    const soundBytes = writer.bytes;
    await writer.write(blockOf(6));
    await writer.abandon();
    expect(existsSync(path)).toBe(false);
    expect(await errorOf(partialOf(path))).toMatch(/the backup is incomplete/);
    await expect(begun(path)).rejects.toMatchObject({ code: 'EEXIST' });

    truncateSync(partialOf(path), soundBytes + 30);
    const resumed = await BackupWriter.resume(path);
    expect(resumed.bytes).toBe(soundBytes);
    expect(resumed.plan).toEqual(PLAN);
    expect(resumed.check.progressOf(0, 0)?.nextOffset).toBe(6);
    await resumed.write(blockOf(6));
    await resumed.write(END);
    await resumed.finish();
    expect(readFileSync(path).equals(readFileSync(await written(WHOLE)))).toBe(true);
    expect(existsSync(partialOf(path))).toBe(false);
  });

  test('takes a second plan only as a revision that keeps every partition', async () => {
    const path = newPath();
    const writer = await begun(path);
    for (const plan of [PLAN, { ...PLAN, revision: 2 }, { ...PLAN, revision: 1, topics: [] }]) {
      await expect(writer.write({ kind: 'plan', plan })).rejects.toThrow('not a revision');
    }
    await writer.write({ kind: 'plan', plan: { ...PLAN, revision: 1 } });
    await writer.abandon();
    expect(readFileSync(partialOf(path)).readUInt32LE(8)).toBe(9);
  });

  test('of version 1 gets the current version when it is resumed', async () => {
    const path = newPath();
    const golden = Buffer.from(readFileSync(GOLDEN, 'utf8').replace(/\s/g, ''), 'hex');
    writeFileSync(partialOf(path), golden.subarray(0, -1));
    const resumed = await BackupWriter.resume(path);
    await resumed.write(END);
    await resumed.finish();
    expect(readFileSync(path).equals(readFileSync(await written(WHOLE)))).toBe(true);
  });

  test('cannot be resumed if its plan is damaged', async () => {
    const path = newPath();
    await (await begun(path)).abandon();
    truncateSync(partialOf(path), 20);
    await expect(BackupWriter.resume(path)).rejects.toThrow(/the plan is damaged/);
  });

  test.each([
    ['after a gap', [4, 8]],
    ['without its first records', [8]],
  ])('can be resumed after retention deleted records: %s', async (_, bases) => {
    const path = newPath();
    const first = await begun(path);
    for (const base of bases) await first.write(blockOf(base));
    await first.abandon();
    const resumed = await BackupWriter.resume(path);
    const nothing = { topic: () => ({}) } as unknown as Parameters<typeof savePartition>[0];
    const { saved } = await savePartition(nothing, resumed, 0, 0, resumed.plan.topics[0]!.partitions[0]!);
    expect(saved).toMatchObject({ earliest: 8, tail: 10 });
    await resumed.write({ kind: 'end', end: { topics: [[saved, { earliest: 40, tail: 40, bytes: 0 }]] } });
    await resumed.finish();
    expect((await verifyBackup(path)).check.end).toBeDefined();
  });

  test.each([
    ['in the middle', [5], 7],
    ['at its start', [], 5],
  ])('ends a partition at an entry that is damaged on every node: %s', async (_, bases, tail) => {
    const path = newPath();
    const writer = await begun(path);
    for (const base of bases) await writer.write(blockOf(base));
    const readBatches = (): Promise<never> => Promise.reject(new LogError('STORAGE_CORRUPT'));
    const broken = { topic: () => ({ readBatches }) } as unknown as Parameters<typeof savePartition>[0];
    const { saved, damage } = await savePartition(broken, writer, 0, 0, writer.plan.topics[0]!.partitions[0]!);
    expect([damage?.code, saved.earliest, saved.tail]).toEqual(['STORAGE_CORRUPT', 5, tail]);
    await writer.write({ kind: 'end', end: { topics: [[saved, { earliest: 40, tail: 40, bytes: 0 }]] } });
    await writer.finish();
    expect((await verifyBackup(path)).check.end).toBeDefined();
  });
});

test.each([
  { bases: [4, 8], from: 0, earliest: 4 },
  // The records below `from` are in the archive.
  { bases: [8], from: 6, earliest: 6 },
  { bases: [8], from: 0, earliest: 8 },
])('a hole in the source removes no earlier record: %j', async ({ bases, from, earliest }) => {
  const path = newPath();
  const writer = await BackupWriter.create(path);
  await writer.write({ kind: 'plan', plan: PLAN });
  const readBatches = async ({ from: { offset } }: { from: { offset: number } }) => {
    const batches = bases.filter((base) => base >= offset).map((base) => ({ bytes: batchAt(base) }));
    return { topicId: PLAN.topics[0]!.id, batches, nextOffset: 10, term: 1 };
  };
  const client = { topic: () => ({ readBatches }) } as unknown as Parameters<typeof savePartition>[0];
  const { saved } = await savePartition(client, writer, 0, 0, { earliest: 4, tail: 10 }, undefined, from);
  expect(saved).toMatchObject({ earliest, tail: 10 });
  await writer.write({ kind: 'end', end: { topics: [[saved, { earliest: 40, tail: 40, bytes: 0 }]] } });
  await writer.finish();
  expect((await verifyBackup(path)).check.end).toBeDefined();
});
