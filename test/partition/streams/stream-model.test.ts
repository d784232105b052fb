/**
 * One replica against a model of its streams, through truncations, trims, erasing, merges, damage, repairs and
 * restarts. Every answer equals the model's or is a refusal, and no refusal remains once the damage is repaired.
 */
// @module-tag slow
import { expect, test } from 'vitest';
import { KeyMap, type Supply } from '../../../src/partition/index.ts';
import { encodeControl } from '../../../src/partition/state/control.ts';
import { MARKS, type Mark } from '../../../src/partition/streams/index-range.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  MARKER_HEADER,
  patchBatch,
  TRIM_HEADER,
} from '../../../src/protocol/index.ts';
import type { LogEntry } from '../../../storage/index.ts';
import { randomBelow } from '../../protocol/support/fuzz.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { type EntryFields, entriesAfter, follow } from '../support/entries.ts';
import { Replica } from '../support/replica.ts';
import { asLegacyFile } from './support/legacy-file.ts';
import { type MarkedRecord, walk } from './support/walk.ts';

const SEEDS = 12;
const STEPS = 160;
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const MARKERS = ['', 'close', 'delete', 'touch', 'create', 'trim', 'clear'];
const REFUSED = 'refused';

type Step =
  | 'append'
  | 'truncate'
  | 'trimLog'
  | 'trimOldestStream'
  | 'damageEntry'
  | 'damageIndexFile'
  | 'losePeers'
  | 'restart'
  | 'repair'
  | 'erase'
  | 'settleAndCheck';

interface Profile {
  /** How often each step is taken, relative to the others. */
  readonly weights: Readonly<Partial<Record<Step, number>>>;
  /** Each restart finds index files as 0.3.0 wrote them, which do not list create markers. */
  readonly hasLegacyFiles?: boolean;
}

const USUAL = { append: 11, truncate: 1, restart: 2, erase: 2, settleAndCheck: 2 };
const DAMAGE = { damageEntry: 2, damageIndexFile: 1, losePeers: 2, repair: 1 };
/** Damage delays erasing, and retention removes merged files, so some profiles leave them out. */
const PROFILES: readonly Profile[] = [
  { weights: { ...USUAL, ...DAMAGE, trimLog: 2 } },
  { weights: { ...USUAL, erase: 3 } },
  { weights: { ...USUAL, ...DAMAGE, trimOldestStream: 1 } },
  { weights: { ...USUAL, restart: 3, trimOldestStream: 2 }, hasLegacyFiles: true },
];

/** The leader's log, and the replica that follows it. */
class World {
  readonly below: (limit: number) => number;
  readonly disk = new ModelDisk();
  readonly entries: LogEntry[] = [];
  /** The records by offset. */
  readonly records: MarkedRecord[] = [];
  replica!: Replica;
  arePeersUp = true;
  term = 1;
  committed = 0;
  logStart = 0;
  /** Streams that were deleted below this offset may be unknown. */
  forgotten = 0;
  /** Streams that were deleted below this offset may have lost their trims, even to a pass that gave up. */
  erased = 0;
  readonly profile: Profile;

  constructor(seed: number) {
    this.below = randomBelow(seed);
    this.profile = PROFILES[seed % PROFILES.length]!;
  }

  async open(): Promise<void> {
    const isSwitched = this.below(2) === 0;
    const fetchEntry = async (index: number): Promise<Supply | undefined> =>
      this.arePeersUp ? { entry: this.entries[index - 1]!, isCommitted: index <= this.committed } : undefined;
    const options = { disk: this.disk, fetchEntry, streamSpan: 4, cacheBytesMax: 0, segmentBytes: 64 * 1024 };
    this.replica = await Replica.open({ ...options, ...(!isSwitched && { streamsFrom: 0 }) });
    // Reads take time, so that the steps overlap with a rebuild.
    const open = this.disk.open.bind(this.disk);
    this.disk.open = async (...given) => {
      const file = await open(...given);
      const read = file.read.bind(file);
      file.read = async (position, into) => {
        await new Promise<void>((resolve) => this.replica.time.add(this.below(3), undefined, resolve));
        return read(position, into);
      };
      return file;
    };
    if (isSwitched) this.add({ kind: 'control', payload: encodeControl({ kind: 'streams' }) });
    this.commit();
  }

  add(fields: EntryFields): void {
    this.entries.push(...entriesAfter(follow(this.entries.at(-1)), { ...fields, term: this.term }));
  }

  /** Sends the entries that the replica has not applied. */
  send(): void {
    const { appliedIndex } = this.replica.partition.reads;
    const previous = this.entries[appliedIndex - 1];
    const options = { term: this.term, commit: this.committed, ...(previous && { previous }) };
    this.replica.feed(this.entries.slice(appliedIndex), options);
  }

  commit(): void {
    this.committed = this.entries.length;
    this.send();
  }

  /** Appends records that a leader would accept. */
  append(): void {
    const { below, records } = this;
    const base = records.length;
    for (let count = 1 + below(3); count > 0; count -= 1) records.push(this.nextRecord());
    const payload = encodeRecordBatch(records.slice(base).map(recordOf), { nowMs: 1, crc32c: crc32cPortable });
    patchBatch(payload, base, 1);
    this.add({ payload, values: records.slice(base).map(() => '') });
    if (below(4) === 0) this.send();
    else this.commit();
  }

  nextRecord(): MarkedRecord {
    const { below, records } = this;
    const { none, close, create, other, trim, clear } = MARKS;
    // The last keys are rare, so that their streams stay deleted or closed across several files.
    const key = KEYS[below(1 + below(KEYS.length))]!;
    const { row, places } = walk(records, key, this.logStart);
    let marks: Mark[] = [none, none, none, close, trim, trim, MARKS.delete];
    if (row === undefined || row.isDeleted) marks = [none, create, create];
    else if (row.isClosed) marks = below(4) === 0 ? [trim, MARKS.delete] : [];
    // Only Durable Streams get markers like `touch`.
    if (marks.length > 0 && records[row?.first ?? -1]?.mark === create) marks.push(other);
    // A producer with the `manage` permission can append a create marker to any stream.
    if (!this.profile.hasLegacyFiles && below(8) === 0) marks.push(create);
    const mark = marks[below(marks.length || 1)];
    if (mark === undefined) return { key: undefined, mark: none };
    if (mark !== trim) return { key, mark };
    const start = Math.max(this.logStart, this.trimmedBefore(key, records.length));
    const visible = places.filter((place) => place.offset >= start && place.mark === none);
    const hidden = visible[below(visible.length || 1)]?.offset;
    if (hidden === undefined) return { key: undefined, mark: none };
    return { key, mark: hidden === row!.last ? clear : trim, first: hidden + 1 };
  }

  /** The offset below which the trims before `end` hide the records of a stream. */
  trimmedBefore(key: string, end: number): number {
    return Math.max(0, ...this.records.slice(0, end).map((record) => (record.key === key && record.first) || 0));
  }

  /** Erases deleted records, announces that all replicas have done so, and forgets their streams. */
  async erase(): Promise<void> {
    const { replica } = this;
    const { cleaner } = replica.partition;
    this.commit();
    await replica.settle(50);
    this.erased = this.records.length;
    const policy = { eraseMs: 0, tombstoneRetentionMs: 0 };
    await replica.wait(cleaner.run({ policy, map: new KeyMap(24 * 1024), nowMs: 1, pace: async () => undefined }));
    const before = cleaner.cleanOffset;
    this.add({ kind: 'control', payload: encodeControl({ kind: 'compacted', before }) });
    this.commit();
    this.forgotten = Math.max(this.forgotten, before);
    // The first call notes what is erased, and the second one forgets it.
    for (let call = 0; call < 2; call += 1) {
      await replica.settle(50);
      replica.partition.forgetDeletedStreams(false, 0);
    }
  }

  /** A new leader replaces the uncommitted entries. */
  truncate(): void {
    this.entries.length = this.committed;
    this.records.length = follow(this.entries.at(-1)).nextOffset ?? 0;
    this.term += 1;
    this.append();
  }

  /** Removes the log up to the end of the stream that has been idle longest, so that its name is used again. */
  trimOldestStream(): void {
    const lasts = KEYS.flatMap((key) => walk(this.records, key, this.logStart).row?.last ?? []);
    if (lasts.length > 0) this.trimLog(Math.min(...lasts) + 1);
  }

  trimLog(before = this.records.length - this.below(16)): void {
    this.logStart = Math.max(this.logStart, before);
    this.add({ kind: 'control', payload: encodeControl({ kind: 'trim', before: this.logStart }) });
    this.commit();
  }

  /** Flips a bit in the header or the payload of a committed entry. */
  damageEntry(): void {
    const entry = this.entries[this.committed - 2 - this.below(8)];
    if (entry === undefined) return;
    for (const path of this.filesEndingIn('.segment')) {
      const at = Buffer.from(this.disk.peek(path)).indexOf(entry.headerBytes);
      if (at >= 0) this.flip(path, at + (this.below(3) === 0 ? 20 : entry.headerBytes.length + 4));
    }
  }

  damageIndexFile(): void {
    const paths = this.filesEndingIn('.streams');
    const path = paths[this.below(paths.length || 1)];
    if (path !== undefined) this.flip(path, this.below(this.disk.peek(path).length));
  }

  flip(path: string, at: number): void {
    this.disk.damage(path, (bytes) => bytes.with(at, bytes[at]! + 1));
  }

  filesEndingIn(suffix: string): string[] {
    return this.disk.files().filter((path) => path.endsWith(suffix));
  }

  async restart(): Promise<void> {
    const { replica, below } = this;
    const snapshot = below(3) === 0 ? undefined : replica.partition.snapshots.take();
    if (snapshot !== undefined) {
      this.commit();
      await replica.settle(50);
    }
    await replica.close();
    await snapshot;
    if (this.profile.hasLegacyFiles)
      for (const path of this.filesEndingIn('.streams')) this.disk.damage(path, asLegacyFile);
    if (below(4) === 0)
      for (const path of this.filesEndingIn('.streams')) if (below(3) > 0) await this.disk.remove(path);
    // Damage after the last snapshot keeps the replica from opening until the peers return.
    const timer = replica.time.add(400, undefined, () => {
      this.arePeersUp = true;
    });
    await replica.wait(replica.open());
    timer.cancel();
    this.send();
  }

  losePeers(): void {
    this.arePeersUp = false;
  }

  async repair(): Promise<void> {
    this.arePeersUp = true;
    await this.replica.wait(this.replica.partition.damage.repairAll());
    this.send();
  }

  async settleAndCheck(): Promise<void> {
    await this.replica.settle(20);
    await this.check(true);
  }

  /** Compares the committed state of each stream, and the list of streams, with the model. */
  async check(mayRefuse: boolean): Promise<void> {
    const { reads, streams } = this.replica.partition;
    if (streams === undefined) return expect(mayRefuse, 'the index is incomplete').toBe(true);
    const { earliest, tail } = reads;
    const records = this.records.slice(0, tail);
    const expectAnswer = async (what: string, answer: Promise<unknown>, expected: unknown): Promise<void> => {
      const found = await this.replica.wait(answer.catch(refusalOf));
      if (found !== REFUSED || !mayRefuse) expect(found, what).toEqual(expected);
    };
    const lasts: number[] = [];
    for (const key of KEYS) {
      const name = Buffer.from(key);
      const { row, places } = walk(records, key, earliest);
      const found = streams.row(name, earliest, tail);
      if (found === undefined && row?.isDeleted === true && row.last < this.forgotten) continue;
      expect([found?.last, found?.isDeleted], `end of ${key}`).toEqual([row?.last, row?.isDeleted]);
      if (row === undefined || found === undefined) continue;
      if (!row.isDeleted) lasts.push(row.last);
      const stored = places.filter(({ offset }) => offset >= earliest);
      // If retention has left only markers like `touch`, the log no longer says whether the stream was closed.
      if (stored.some(({ offset }) => records[offset]!.mark !== MARKS.other)) {
        expect(found.isClosed, `${key} is closed`).toBe(row.isClosed);
      }
      const start = Math.max(earliest, this.trimmedBefore(key, tail));
      // A stream whose earlier records are gone may seem to begin after its `clear` marker, which clients hide.
      const isShown = (offset: number): boolean => records[offset]!.mark !== MARKS.clear;
      const visible = stored.filter(({ offset }) => offset >= start && isShown(offset));
      const deleted = records.findLastIndex(
        (record, offset) => record.key === key && record.mark === MARKS.delete && offset < this.erased,
      );
      expect(Math.max(deleted, reads.earliestOf(name)), `start of ${key}`).toBe(Math.max(deleted, start));
      if (row.first >= earliest && records[row.first]!.mark === MARKS.create) {
        const first = reads.firstStored(name, found).then((marker) => marker?.record.offset);
        await expectAnswer(`create marker of ${key}`, first, row.first);
      }
      const read = reads.readStream(name, start, 1_000_000).then((outcome) => {
        if (outcome?.kind !== 'batches') return outcome?.kind === 'damaged' ? REFUSED : outcome;
        return outcome.batches.flatMap((batch) => offsetsOf(decodeRecords(batch))).filter(isShown);
      });
      await expectAnswer(`records of ${key}`, read, offsetsOf(visible));
      const count = reads.describeStream(name, found).then((described) => described?.records);
      await expectAnswer(`count of ${key}`, count, visible.filter(({ mark }) => mark === MARKS.none).length);
      const markers = reads.streamMarkers(name, found, tail, 1_000);
      await expectAnswer(
        `markers of ${key}`,
        // Trimmed markers are listed until they are erased.
        markers.then((page) => offsetsOf(page.markers).filter((offset) => offset >= start && isShown(offset))),
        offsetsOf(visible.filter(({ mark }) => mark === MARKS.other)),
      );
    }
    const list = reads.newestStreams(tail, 100).then((page) => page?.listed.map(({ last }) => last));
    lasts.sort((x, y) => y - x);
    await expectAnswer('list', list, lasts);
  }
}

function recordOf({ key, mark, first }: MarkedRecord) {
  const marker = { key: MARKER_HEADER, value: Buffer.from(MARKERS[mark]!) };
  const trim = first === undefined ? [] : [{ key: TRIM_HEADER, value: Buffer.from(`${first}`) }];
  return {
    ...(key !== undefined && { key: Buffer.from(key) }),
    ...(mark === MARKS.none ? { value: Buffer.from('value') } : { value: Buffer.of(), headers: [marker, ...trim] }),
  };
}

function offsetsOf(items: readonly { readonly offset: number }[]): number[] {
  return items.map(({ offset }) => offset);
}

function refusalOf(error: unknown): typeof REFUSED {
  if (LogError.is(error) && error.code === 'NOT_YET') return REFUSED;
  throw error;
}

test.each(Array.from({ length: amount(SEEDS, 500) }, (_, at) => firstSeed(0, SEEDS) + at))(
  'the streams of a replica agree with the model, seed %i',
  async (seed) => {
    const world = new World(seed);
    await world.open();
    const { replica, below, profile } = world;
    const steps = Object.entries(profile.weights).flatMap(([name, weight]) => Array<Step>(weight).fill(name as Step));
    for (let step = 0; step < STEPS; step += 1) {
      const name = steps[below(steps.length)]!;
      await world[name]();
      if (name === 'restart' && below(2) === 0) await world.settleAndCheck();
      // The replica looks for a repair every 500 ms.
      await replica.settle(below(6) === 0 ? 495 : below(3));
    }
    await world.repair();
    world.commit();
    await replica.settle(25_000);
    expect(replica.partition.reads.tail).toBe(world.records.length);
    await world.check(false);
    await world.restart();
    await replica.settle(1_000);
    await world.check(false);
    expect(replica.broken).toEqual([]);
    await replica.close();
  },
);
