/** Log.gather() returns only intact entries of the log as it is now, and leaves all others to readFrom(). */
import { setImmediate as idle } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { DataDirectory, type File, type Log, type OpenMode } from '../../storage/index.ts';
import { ModelDisk } from '../support/model-disk.ts';
import {
  bytesOf,
  CLUSTER_ID,
  DATA_PATH,
  describeEntries,
  type EntrySpec,
  ManualTimers,
  nextEntries,
} from '../support/storage-fixture.ts';
import { WrappedDisk, WrappedFile } from '../support/wrapped-disk.ts';

const ENTRIES = 1_500;
/** Each entry has two records, so that an offset lies at the start or at the end of its entry. */
const SMALL: EntrySpec = { records: 2, payloadBytes: 200 };
const WANTED = Array.from({ length: (2 * ENTRIES) / 15 }, (_, at) => 15 * at);

/** A log of three segments, whose reads are counted and can be held. */
async function openStore(specOf: (at: number) => EntrySpec = () => SMALL) {
  const model = new ModelDisk();
  const reads = { count: 0, held: undefined as Promise<void> | undefined };
  class RecordedFile extends WrappedFile {
    override async read(position: number, into: Uint8Array): Promise<number> {
      reads.count += 1;
      const count = await super.read(position, into);
      await reads.held;
      return count;
    }
  }
  class RecordedDisk extends WrappedDisk {
    override async open(path: string, mode: OpenMode): Promise<File> {
      return new RecordedFile(await super.open(path, mode));
    }
  }
  const directory = await DataDirectory.open(new RecordedDisk(model), DATA_PATH, {
    nodeId: 'n1',
    randomBytes: (bytes) => bytesOf('disk', bytes),
    onFatal: (error) => expect.unreachable(error.message),
  });
  const options = { timers: new ManualTimers(), clusterId: CLUSTER_ID, onFlushed: () => undefined };
  const log = await directory.openLog(1, { ...options, segmentBytes: 160 * 1024 });
  for (let first = 0; first < ENTRIES; first += 50) {
    await append(log, ...Array.from({ length: 50 }, (_, at) => specOf(first + at)));
  }
  reads.count = 0;
  return { model, log, reads };
}

async function append(log: Log, ...specs: readonly EntrySpec[]): Promise<void> {
  log.append(nextEntries(log, specs));
  await log.flush();
}

async function readEach(log: Log, offsets: readonly number[]): Promise<string[]> {
  return describeEntries(await Promise.all(offsets.map(async (offset) => (await log.readFrom(offset, 1))[0]!)));
}

describe('gathering', () => {
  test.each(['plain', 'packed'])('returns the entries of %s segments, also through waypoints', async (form) => {
    const { log } = await openStore(() => ({ ...SMALL, seed: 'compressible' }));
    expect(log.segments().length).toBeGreaterThan(2);
    log.setCommitHint(log.lastIndex);
    if (form === 'packed') expect(await log.pack(1, async () => undefined)).toBeDefined();
    const first = describeEntries(await log.gather(WANTED));
    const expected = await readEach(log, WANTED);
    expect([first, describeEntries(await log.gather(WANTED))]).toEqual([expected, expected]);
    for (const [at, offset] of WANTED.entries()) {
      expect(describeEntries(await log.gather([offset]))).toEqual([expected[at]]);
    }
  });

  test('leaves out large entries, and finds those after them', async () => {
    const { log } = await openStore((at) => (at % 100 === 7 ? { records: 2, payloadBytes: 100 * at + 5_000 } : SMALL));
    const all = Array.from({ length: ENTRIES }, (_, at) => 2 * at);
    const expected = await readEach(
      log,
      all.filter((offset) => offset % 200 !== 14),
    );
    for (let turn = 0; turn < 2; turn++) expect(describeEntries(await log.gather(all))).toEqual(expected);
  });

  test.each([0, 4, 20, 35, 50, 150])('returns no wrong entry if byte %i of an entry is damaged', async (at) => {
    const { model, log } = await openStore();
    const expected = await readEach(log, WANTED);
    const { headerBytes } = (await log.readFrom(WANTED[3]!, 1))[0]!;
    const path = model.files().find((file) => file.endsWith('.segment'))!;
    model.damage(path, (bytes) => {
      bytes[Buffer.from(bytes).indexOf(headerBytes) + at]! ^= 1;
      return bytes;
    });
    const found = describeEntries(await log.gather(WANTED));
    expect(found).not.toContain(expected[3]);
    expect(expected).toEqual(expect.arrayContaining(found));
    expect(found.at(-1)).toBe(expected.at(-1));
  });

  test('returns nothing if the log was cut meanwhile', async () => {
    const { log, reads } = await openStore();
    expect(await log.gather(WANTED)).toHaveLength(WANTED.length);
    const { promise, resolve } = Promise.withResolvers<void>();
    reads.held = promise;
    const gathering = log.gather(WANTED.slice(-2));
    await idle();
    reads.held = undefined;
    log.truncateSuffix(ENTRIES - 100);
    await append(log, ...Array<EntrySpec>(101).fill({ ...SMALL, term: 2 }));
    resolve();
    expect(await gathering).toEqual([]);
  });

  test('lets the read of a follower pass, however many readers there are', async () => {
    const { log, reads } = await openStore();
    await log.gather(WANTED);
    reads.count = 0;
    const readers = 200;
    const gathering = Promise.all(Array.from({ length: readers }, () => log.gather(WANTED.slice(0, 80))));
    await log.read(1, 1);
    // The follower takes two turns, and each reader gets one read before each of them.
    expect(reads.count).toBeLessThan(2.5 * readers);
    await gathering;
  });

  test('holds up no append while a read hangs', async () => {
    const { log, reads } = await openStore();
    const { promise, resolve } = Promise.withResolvers<void>();
    reads.held = promise;
    const gathering = log.gather(WANTED);
    await idle();
    await append(log, SMALL);
    expect(log.flushed.index).toBe(ENTRIES + 1);
    resolve();
    expect(await gathering).toHaveLength(WANTED.length);
  });
});
