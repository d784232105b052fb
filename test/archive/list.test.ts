/** The list of objects in the replicated state: its rules, its cost, and its bytes. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import type { Chunked } from '../../src/base/chunks.ts';
import { UnsupportedEntry } from '../../src/machines/index.ts';
import { type SegmentView, trimTarget, withStoredSizes } from '../../src/node/retention.ts';
import { SegmentTimes } from '../../src/node/segment-times.ts';
import { type ListedObject, ObjectList } from '../../src/partition/archive/object-list.ts';
import { type Control, decodeControl, encodeControl } from '../../src/partition/state/control.ts';
import { PartitionState } from '../../src/partition/state/partition-state.ts';
import type { EntryHeader } from '../../storage/index.ts';
import { seededRandom } from '../support/model-tree.ts';

const MiB = 1024 * 1024;
/** The objects of one TiB, with segments of the default size. */
const PER_TIB = MiB / 64;
const NO_LIMITS = { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined };
let ids = 0;

function row(firstOffset: number, nextOffset: number, fields: Partial<ListedObject> = {}): ListedObject {
  const key = { firstOffset, nextOffset, generation: 0, id: (++ids).toString(16).padStart(16, '0') };
  const sizes = { bytes: 300, indexBytes: 75, plainBytes: 1_000, savedBytes: 400 };
  const times = { lastAppendTimeMs: nextOffset, timestampMsMax: 5 };
  return { ...key, ...sizes, digest: 'ab'.repeat(32), ...times, listedAt: 1, ...fields };
}

/** Objects of ten records each. */
function listOf(count: number, rowOf = row): ObjectList {
  let list = ObjectList.EMPTY;
  for (let at = 0; at < count; at++) list = list.with(rowOf(10 * at, 10 * at + 10), 0);
  return list;
}

function finish<T>(work: Chunked<T>): { readonly value: T; readonly ticks: number } {
  for (let ticks = 1; ; ticks++) {
    const { done, value } = work.next();
    if (done === true) return { value, ticks };
  }
}

function stateAfter(controls: readonly Control[]): PartitionState {
  const state = new PartitionState(undefined);
  const apply = (fields: Partial<EntryHeader>, payload: Uint8Array): unknown =>
    state.apply({ index: state.appliedIndex + 1, baseOffset: state.highWatermark, ...fields } as EntryHeader, payload);
  apply({ kind: 'batch', recordCount: 2 ** 31 - 1 }, new Uint8Array(0));
  for (const control of controls) apply({ kind: 'control' }, encodeControl(control));
  return state;
}

function golden(name: string): Buffer {
  const hex = readFileSync(new URL(`../golden/storage/${name}.hex`, import.meta.url), 'utf8');
  return Buffer.from(hex.replace(/\s/g, ''), 'hex');
}

test('rows stay adjacent, an obsolete object is never listed again, and no list changes afterward', () => {
  const random = seededRandom(1);
  const upTo = (count: number): number => Math.floor(random() * count);
  for (let round = 0; round < 40; round++) {
    let [list, logStart] = [ObjectList.EMPTY, 0];
    const [stored, obsolete, captured] = [[] as ListedObject[], new Set<string>(), new Map<ObjectList, string>()];
    for (let step = 0; step < 100; step++) {
      const [choice, old] = [upTo(8), stored.at(-1 - upTo(6))];
      const firstOffset = Math.max(0, list.end(logStart) + [0, 0, -1, 1][upTo(4)]!);
      if (choice < 3) stored.push(row(firstOffset, firstOffset + 1 + upTo(6)));
      else if (choice === 3 && old) stored.push(row(old.firstOffset, old.nextOffset, { generation: 1 + upTo(2) }));
      else if (choice === 4) logStart += upTo(5);
      else if (old !== undefined) list = list.with(old, logStart);
      list = list.trimmed(logStart);
      for (const object of stored) if (list.isObsolete(object, logStart)) obsolete.add(object.id);
      const objects = [...list.objects];
      const isAdjacent = objects.every(({ firstOffset: first }, at) =>
        at === 0 ? first <= logStart : first === objects[at - 1]!.nextOffset,
      );
      const isSound = isAdjacent && objects.every(({ id }) => !obsolete.has(id));
      const sizes = [list.count, list.bytes, list.end(logStart)].join();
      if (!isSound || sizes !== [objects.length, 300 * objects.length, objects.at(-1)?.nextOffset ?? logStart].join()) {
        expect.fail(`round ${round}, step ${step}: ${JSON.stringify({ logStart, sizes, objects })}`);
      }
      captured.set(list, objects.map(({ id }) => id).join());
    }
    expect(captured.size).toBeGreaterThan(1);
    for (const [earlier, were] of captured) expect([...earlier.objects].map(({ id }) => id).join()).toBe(were);
    const end = list.end(logStart) + 10;
    expect(stored.filter((object) => !list.trimmed(end).isObsolete(object, end))).toEqual([]);
  }
});

test('neither a new row nor a round of retention walks the list', () => {
  let touched = 0;
  const counting: ProxyHandler<ListedObject> = {
    get: (object, field) => {
      touched += 1;
      return Reflect.get(object, field);
    },
  };
  const list = listOf(PER_TIB, (first, next) => new Proxy(row(first, next), counting));
  touched = 0;
  const longer = list.with(row(10 * PER_TIB, 10 * PER_TIB + 1), 0).trimmed(25);
  expect([longer.count, longer.bytes]).toEqual([PER_TIB - 1, 300 * (PER_TIB - 1)]);
  expect(longer.spans(10 * PER_TIB, 5_000)).toHaveLength(66);
  expect(touched).toBeLessThan(500);
});

test.each([
  ['bytes', { maxBytes: 300_000 }, undefined],
  ['age', { maxAgeMs: 1_234 }, undefined],
  ['records', { maxRecords: 777 }, undefined],
  ["Kafka's stored bytes", { maxBytes: 300_000 }, 0],
  ["Kafka's stored bytes after a copy", { maxBytes: 120_000 }, 8_055],
])('retention by %s removes the same objects as if they were segments', (_, limit, copiedBelow) => {
  const times = (atMs: number) => ({ firstAppendTimeMs: atMs, lastAppendTimeMs: atMs });
  const active = { firstOffset: 10_000, nextOffset: 10_005, bytes: 500, ...times(10_005), isSealed: false };
  const target = (sealed: readonly SegmentView[]): number => {
    const all = [...sealed, active];
    return trimTarget(
      copiedBelow === undefined ? all : withStoredSizes(all, copiedBelow),
      { ...NO_LIMITS, ...limit },
      10_005,
    );
  };
  let list = listOf(1_000);
  const segments = [...list.objects].map((o) => ({
    ...o,
    bytes: o.plainBytes,
    ...times(o.nextOffset),
    isSealed: true,
  }));
  for (let round = 0; round < 20; round++) list = list.trimmed(target(list.spans(10_000, copiedBelow ?? 0)));
  expect(list.first!.firstOffset).toBeGreaterThan(1_000);
  expect(list.first!.firstOffset).toBe(target(segments));
});

test('objects with times in the future are as old as their first sighting, also inside a span', () => {
  const [times, partition] = [new SegmentTimes(), {}];
  let [list, logStart] = [ObjectList.EMPTY, 0];
  for (let nowMs = 0; nowMs < 1_000; nowMs++) {
    list = list.with(row(nowMs, nowMs + 1, { lastAppendTimeMs: 1e12 }), logStart);
    const seen = times.of(partition, undefined, list.spans(nowMs + 1, 0), {
      nowMs: () => nowMs,
      monotonicMs: () => nowMs,
    });
    logStart = Math.max(logStart, trimTarget(seen, { ...NO_LIMITS, maxAgeMs: 300 }, nowMs));
    list = list.trimmed(logStart);
  }
  expect(list.count).toBe(301);
});

test('the state of a TiB has at most 2 MB, and takes many ticks to encode and decode', { tags: 'slow' }, () => {
  const objects = [...listOf(PER_TIB).objects];
  const state = stateAfter(objects.map((object) => ({ kind: 'archived', object })));
  const encoded = finish(state.freeze().encode());
  const decoded = finish(state.decode(encoded.value));
  expect(encoded.value.length).toBeLessThan(2e6);
  expect(Math.min(encoded.ticks, decoded.ticks)).toBeGreaterThan(PER_TIB / 1_000);
  expect(decoded.value.archive.holding(100_005)).toEqual({ ...objects[10_000], listedAt: 10_002 });
  expect(PartitionState.membershipIn(encoded.value)).toBeUndefined();
});

test('the entry and the state of version 6 keep their golden bytes', () => {
  const { listedAt: _, ...object } = row(10, 2 ** 30, { id: '0123456789abcdef', lastAppendTimeMs: 1_700_000_000_000 });
  const entry: Control = { kind: 'archived', object };
  expect(Buffer.from(encodeControl(entry))).toEqual(golden('control-archived.v1'));
  expect(decodeControl(golden('control-archived.v1'))).toEqual(entry);
  expect(() => decodeControl(Buffer.concat([golden('control-archived.v1'), Buffer.of(0)]))).toThrow(UnsupportedEntry);
  const state = stateAfter([{ kind: 'trim', before: 12 }, entry]);
  expect(Buffer.from(finish(state.freeze().encode()).value)).toEqual(golden('partition-state.v6'));
  const { archive, logStart } = finish(state.decode(golden('partition-state.v6'))).value;
  expect([logStart, ...archive.objects]).toEqual([12, { ...object, listedAt: 3 }]);
});

test('a snapshot remembers the end of trimmed objects, and has an older version until an object is listed', () => {
  const orphan = row(0, 30);
  const trim: Control = { kind: 'trim', before: 20 };
  expect(finish(stateAfter([trim]).freeze().encode()).value[0]).toBe(1);
  const state = stateAfter([{ kind: 'archived', object: row(0, 10) }, trim]);
  const { archive } = finish(state.decode(finish(state.freeze().encode()).value)).value;
  expect([archive.with(orphan, 20).count, archive.isObsolete(orphan, 20)]).toEqual([0, true]);
});
