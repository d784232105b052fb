/** Compares the stream table with a Map, and measures its memory. */
import { describe, expect, test } from 'vitest';
import { hashKey, type KeyHash } from '../../../src/partition/streams/key-hash.ts';
import { type StreamRow, StreamTable } from '../../../src/partition/streams/stream-table.ts';

const SECRET = [0x03020100, 0x07060504] as const;
const hashOf = (key: Uint8Array): KeyHash => {
  const hash = { a: 0, b: 0 };
  hashKey(SECRET, key, hash);
  return hash;
};
const text = (key: string): KeyHash => hashOf(Buffer.from(key));
const row = (last: number, first = last): StreamRow => ({ last, first, isClosed: false, isDeleted: false });
const read = (table: StreamTable, hash: KeyHash): StreamRow | undefined => {
  const into = row(0);
  return table.get(hash, into) ? into : undefined;
};

describe('the hash of a key', () => {
  test.each([
    [0, '218d1f59b9b83cc8'],
    [1, 'be552412f8387315'],
    [2, '064f39ef7c50eb57'],
    [3, 'ce0f1a45f7060679'],
    [63, '2ea63c71bf326087'],
  ])('begins with HalfSipHash-2-4 of %i bytes', (length, expected) => {
    const { a, b } = hashOf(Uint8Array.from({ length }, (_, at) => at));
    const bytes = Buffer.alloc(8);
    bytes.writeInt32LE(a, 0);
    bytes.writeInt32LE(b, 4);
    expect(bytes.toString('hex')).toBe(expected);
  });
});

describe('the table', () => {
  test('returns the latest values, even after thousands of deletions', { tags: 'slow' }, () => {
    const table = new StreamTable();
    const model = new Map<string, StreamRow>();
    let state = 7;
    const below = (max: number): number => {
      state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
      return Math.floor((state / 2 ** 32) * max);
    };
    for (let step = 0; step < 60_000; step += 1) {
      const key = `s${below(4_000)}`;
      if (below(3) === 0) {
        table.delete(text(key));
        model.delete(key);
      } else {
        const last = below(2) * 2 ** 40 + step;
        const value = {
          last,
          first: last - below(1_000) - below(2) * below(256) * 2 ** 32,
          isClosed: below(2) === 0,
          isDeleted: below(5) === 0,
        };
        if (value.first < 0) value.first = 0;
        table.set(text(key), value);
        model.set(key, value);
      }
    }
    expect(table.size).toBe(model.size);
    for (let at = 0; at < 4_000; at += 1) expect(read(table, text(`s${at}`))).toEqual(model.get(`s${at}`));
    const live = [...model.values()].filter(({ isDeleted }) => !isDeleted);
    expect(table.live).toBe(live.length);
    Array.from(table.deleteBelow(2 ** 40));
    expect(table.live).toBe(live.filter(({ last }) => last >= 2 ** 40).length);
    for (const [key, value] of model) if (value.last >= 2 ** 40) expect(read(table, text(key))).toEqual(value);
  });

  test('uses at most 50 bytes per stream', { tags: 'slow' }, () => {
    const table = new StreamTable();
    let most = 0;
    for (let at = 1; at <= 300_000; at += 1) {
      table.set(text(`conversation-${at}`), row(at));
      if (at > 100_000) most = Math.max(most, at % 1_000 === 0 ? table.bytes / at : 0);
    }
    expect(most).toBeLessThan(50);
  });
});
