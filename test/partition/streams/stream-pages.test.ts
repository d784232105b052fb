/** Reads of streams whose records are scattered over the log: what they cost, and what the cache must never serve. */
import { assert, describe, expect, test } from 'vitest';
import { KeyMap, type ReadOutcome } from '../../../src/partition/index.ts';
import { CacheBudget, TailCache } from '../../../src/partition/state/tail-cache.ts';
import { PageBuilder } from '../../../src/partition/streams/page-builder.ts';
import { pageKey, StreamPages } from '../../../src/partition/streams/stream-pages.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  MARKER_HEADER,
  markerOf,
  type NewRecord,
  patchBatch,
  TRIM_HEADER,
} from '../../../src/protocol/index.ts';

import { type File, type LogEntry, MemoryDisk, type OpenMode } from '../../../storage/index.ts';
import { WrappedDisk, WrappedFile } from '../../support/wrapped-disk.ts';
import { entriesAfter, follow } from '../support/entries.ts';
import { Replica } from '../support/replica.ts';

const MIB = 1024 * 1024;
/** The tail cache holds no entry of `filler()`, and the cache of pages takes pages of up to 2 KiB. */
const CACHE_BYTES = 4_096;

const event = (key: string, value: string): NewRecord => ({ key: Buffer.from(key), value: Buffer.from(value) });
const filler = (): NewRecord => event('filler', '.'.repeat(CACHE_BYTES));

function marker(key: string, what: string, before?: number): NewRecord {
  const first = before === undefined ? [] : [{ key: TRIM_HEADER, value: Buffer.from(`${before}`) }];
  return { ...event(key, ''), headers: [{ key: MARKER_HEADER, value: Buffer.from(what) }, ...first] };
}

function valuesOf(outcome: ReadOutcome | undefined): string[] | string | undefined {
  if (outcome?.kind !== 'batches') return outcome?.kind;
  const records = outcome.batches.flatMap((batch) => decodeRecords(batch));
  return records.map((record) => markerOf(record) ?? Buffer.from(record.value).toString());
}

/** A replica whose reads of segments are counted. */
class Store {
  reads = 0;
  replica!: Replica;
  /** The next read waits for this promise. */
  held: Promise<void> | undefined;
  /** The last committed entry. */
  #last: LogEntry | undefined;
  #term = 1;

  static async open(cacheBytesMax = CACHE_BYTES): Promise<Store> {
    const store = new Store();
    class CountedFile extends WrappedFile {
      override async read(position: number, into: Uint8Array): Promise<number> {
        const { held } = store;
        store.reads += 1;
        store.held = undefined;
        const count = await super.read(position, into);
        await held;
        return count;
      }
    }
    class CountedDisk extends WrappedDisk {
      override async open(path: string, mode: OpenMode): Promise<File> {
        const file = await super.open(path, mode);
        return path.endsWith('.segment') ? new CountedFile(file) : file;
      }
    }
    const disk = new CountedDisk(new MemoryDisk());
    store.replica = await Replica.open({ disk, streamsFrom: 0, cacheBytesMax, segmentBytes: 64 * MIB });
    return store;
  }

  /** Commits one entry for each item. */
  async append(...batches: readonly (NewRecord | NewRecord[])[]): Promise<void> {
    const entries = this.#entriesOf(batches);
    this.replica.feed(entries, { commit: entries.at(-1)!.header.index, ...(this.#last && { previous: this.#last }) });
    this.#last = entries.at(-1);
    await this.replica.settle(10);
  }

  /** Adds entries that the next append() replaces, in a new term. */
  async appendUncommitted(...batches: readonly NewRecord[]): Promise<void> {
    this.replica.feed(this.#entriesOf(batches), { commit: this.#last!.header.index, previous: this.#last! });
    this.#term += 1;
    await this.replica.settle(10);
  }

  #entriesOf(batches: readonly (NewRecord | NewRecord[])[]): LogEntry[] {
    let last = this.#last;
    return batches.map((batch) => {
      const records = [batch].flat();
      const after = follow(last);
      const payload = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
      patchBatch(payload, after.nextOffset ?? 0, this.#term);
      last = entriesAfter(after, { term: this.#term, payload, values: records.map(() => '') })[0]!;
      return last;
    });
  }

  async erase(): Promise<void> {
    const policy = { eraseMs: 0, tombstoneRetentionMs: 0 };
    const run = { policy, nowMs: 1e6, map: new KeyMap(24 * 1024), pace: async () => undefined };
    expect(await this.replica.wait(this.replica.partition.cleaner.run(run))).toMatchObject({ kind: 'done' });
  }

  read(name: string, offset = 0, bytesMax = MIB) {
    return this.replica.partition.reads.readStream(Buffer.from(name), offset, bytesMax);
  }

  /** Reads one page. */
  async page(name: string, offset = 0, bytesMax = MIB) {
    const outcome = await this.replica.wait(this.read(name, offset, bytesMax));
    return { values: valuesOf(outcome), nextOffset: outcome?.kind === 'batches' ? outcome.nextOffset : offset };
  }

  async values(name: string, offset = 0): Promise<unknown> {
    return (await this.page(name, offset)).values;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.replica.close();
  }
}

/** The stream "a" has the offsets 0, 2 and 4, and its page is cached. */
async function withCachedPage(): Promise<Store> {
  const store = await Store.open();
  await store.append(event('a', '1'), event('b', 'x'), event('a', '2'), event('b', 'y'), event('a', '3'), filler());
  expect(await store.values('a')).toEqual(['1', '2', '3']);
  store.reads = 0;
  return store;
}

describe('a stream outside the tail cache', () => {
  test('has pages of 4,096 records, and takes one read for dozens of them', async () => {
    await using store = await Store.open();
    const values = Array.from({ length: 5_000 }, (_, at) => `${at}`);
    await store.append(...values.flatMap((value) => [event('a', value), event('b', value)]), filler());
    store.reads = 0;
    const first = await store.page('a');
    const second = await store.page('a', first.nextOffset);
    expect([first.values, second.values]).toEqual([values.slice(0, 4_096), values.slice(4_096)]);
    expect(store.reads).toBeLessThan(values.length / 30);
  });

  test('is listed with one read for dozens of streams', async () => {
    await using store = await Store.open();
    const names = Array.from({ length: 500 }, (_, at) => `s${at}`);
    await store.append(...names.map((name) => event(name, 'x')), filler());
    store.reads = 0;
    const page = await store.replica.wait(store.replica.partition.reads.newestStreams(500, 1_000));
    expect(page?.listed.map(({ stream }) => stream)).toEqual(names.toReversed());
    expect(store.reads).toBeLessThan(names.length / 30);
  });

  test('has its records of small, large and shared batches in order', async () => {
    await using store = await Store.open();
    const large = 'L'.repeat(5_000);
    const shared = [event('b', 'x'), event('a', '3'), event('a', '4')];
    await store.append(event('a', '1'), event('a', large), shared, event('a', '5'), filler());
    for (let turn = 0; turn < 2; turn++) expect(await store.values('a')).toEqual(['1', large, '3', '4', '5']);
  });

  test('has a page that keeps no other memory alive', async () => {
    await using store = await Store.open();
    await store.append(event('a', '1'), event('b', 'x'), event('a', '2'), filler());
    const outcome = await store.replica.wait(store.read('a'));
    assert(outcome?.kind === 'batches');
    const bytes = Buffer.concat(outcome.batches).length;
    expect(outcome.batches.map(({ buffer }) => buffer.byteLength)).toEqual([bytes, bytes]);
  });

  test.each([
    { ending: marker('a', 'delete'), expected: ['delete'] },
    { ending: marker('a', 'trim', 7), expected: 'trimmed' },
  ])('has no page with a hole if records are erased during the read: $expected', async ({ ending, expected }) => {
    await using store = await withCachedPage();
    await store.append(event('a', '4'), event('a', '5'), filler());
    const { promise, resolve } = Promise.withResolvers<void>();
    store.held = promise;
    const reading = store.read('a');
    await store.replica.settle(10);
    await store.append(ending);
    await store.erase();
    resolve();
    expect(valuesOf(await store.replica.wait(reading))).toEqual(expected);
  });
});

describe('a cached page', () => {
  test('needs no disk, and grows by the records that follow', async () => {
    await using store = await withCachedPage();
    expect([await store.values('a'), store.reads]).toEqual([['1', '2', '3'], 0]);
    await store.append(event('a', '4'), filler());
    expect([await store.values('a'), store.reads]).toEqual([['1', '2', '3', '4'], 1]);
    expect([await store.values('a'), store.reads]).toEqual([['1', '2', '3', '4'], 1]);
  });

  test('is cut to the size that a reader asks for', async () => {
    await using store = await withCachedPage();
    expect([await store.page('a', 0, 1), store.reads]).toEqual([{ values: ['1'], nextOffset: 1 }, 0]);
    expect(await store.values('a', 1)).toEqual(['2', '3']);
  });

  test('is not served for another stream with the same start', async () => {
    await using store = await withCachedPage();
    expect([await store.values('b', 1), await store.values('a', 1)]).toEqual([
      ['x', 'y'],
      ['2', '3'],
    ]);
  });

  test('is not served after a deletion, or for a new stream of that name', async () => {
    await using store = await withCachedPage();
    await store.append(marker('a', 'delete'));
    expect(await store.values('a')).toEqual(['delete']);
    await store.append(event('a', 'new'), filler());
    expect(await store.values('a')).toEqual(['new']);
  });

  test('is not served after a trim', async () => {
    await using store = await withCachedPage();
    await store.append(marker('a', 'trim', 1), filler());
    expect([await store.values('a'), await store.values('a', 1)]).toEqual(['trimmed', ['2', '3']]);
  });

  test('does not take records that are truncated later', async () => {
    await using store = await withCachedPage();
    await store.appendUncommitted(event('a', 'lost'), filler());
    expect(await store.values('a')).toEqual(['1', '2', '3']);
    await store.append(event('a', '4'), filler());
    expect(await store.values('a')).toEqual(['1', '2', '3', '4']);
  });

  test('is dropped when records are erased', async () => {
    await using store = await withCachedPage();
    await store.append(marker('b', 'delete'));
    await store.erase();
    store.reads = 0;
    expect([await store.values('a'), await store.values('b')]).toEqual([['1', '2', '3'], ['delete']]);
    expect(store.reads).toBeGreaterThan(0);
  });
});

describe('the cache of pages', () => {
  const NAME = Buffer.from('a');
  const pageOf = (bytes: number, nextOffset = 1) => ({ bytes: new Uint8Array(bytes), appendTimes: [1], nextOffset });

  test('stays within its budget, and keeps a page that is in use', () => {
    const pages = new StreamPages(100_000);
    const log = {};
    for (let start = 0; start < 1_000; start++) {
      for (const bytes of [1_000, 5_000]) pages.set(log, pageKey(NAME, start), pageOf(bytes, bytes));
      expect(pages.bytes).toBeLessThanOrEqual(100_000);
      expect(pages.get(log, pageKey(NAME, 0))?.bytes).toHaveLength(5_000);
    }
    expect(pages.get(log, pageKey(NAME, 1))).toBeUndefined();
  });

  test.each(['dropUpTo', 'clear'] as const)('forgets the pages of one log at %s(), and those being read', (rewrite) => {
    const budget = new CacheBudget(MIB);
    const [cache, other] = [new TailCache(budget), new TailCache(budget)];
    for (const log of [cache, other]) budget.streamPages.set(log, 'key', pageOf(100_000));
    const page = new PageBuilder({ name: NAME, offset: 0, bytesMax: MIB, tail: 2, markersFrom: 0 }, cache);
    page.resume(0);
    for (const offset of [0, 1]) {
      const batch = encodeRecordBatch([event('a', 'secret')], { nowMs: 1, crc32c: crc32cPortable });
      patchBatch(batch, offset, 1);
      const read = { kind: 'batches', batches: [batch], appendTimes: [1], nextOffset: offset + 1 } as const;
      page.add({ ...read, isCompacted: false }, { offsets: [0, 1], isAll: true, isEnding: false }, offset);
    }
    cache[rewrite](0);
    expect(page.finish(true, true).batches).toHaveLength(2);
    expect(budget.streamPages.get(cache, pageKey(NAME, 0))).toBeUndefined();
    expect([cache, other].map((log) => budget.streamPages.get(log, 'key') !== undefined)).toEqual([false, true]);
    expect(budget.streamPages.bytes).toBeLessThan(102_000);
  });
});
