import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { ByteReader, ByteWriter } from '../../src/base/byte-fields.ts';
import { clusterProducerId, isClusterProducer, isSlotProducer } from '../../src/broker/appends/cluster-producers.ts';
import { countFenceOf, nextFenceIn } from '../../src/partition/state/count-fence.ts';
import { PRODUCER_EXPIRY_MS, ProducerTable } from '../../src/partition/state/producer-table.ts';
import { slotProducer } from '../../src/partition/state/slot-producers.ts';
import type { EntryHeader } from '../../storage/index.ts';
import { atOnce } from './support/state-bytes.ts';

const A = 'aa'.repeat(16);
const B = 'bb'.repeat(16);

interface Fields {
  readonly id?: string;
  readonly epoch?: number;
  readonly sequence: number;
  readonly recordCount?: number;
  readonly appendTimeMs?: number;
  readonly countsBatches?: boolean | undefined;
}

/** Builds headers with consecutive indexes and offsets, like a leader. */
function headers(...rows: readonly Fields[]): EntryHeader[] {
  let baseOffset = 0;
  return rows.map(({ id = A, epoch = 0, sequence, recordCount = 1, appendTimeMs = 1, countsBatches }, at) => {
    const header: EntryHeader = {
      kind: recordCount === 0 ? 'control' : 'batch',
      flags: 0,
      groupId: 1,
      index: at + 1,
      term: 1,
      baseOffset,
      recordCount,
      appendTimeMs,
      producer: { id, epoch, sequence, countsBatches },
      payloadBytes: 100,
      payloadChecksum: 0,
      chain: { high: 0, low: 0 },
    };
    baseOffset += recordCount;
    return header;
  });
}

function applied(...rows: readonly Fields[]): ProducerTable {
  const table = new ProducerTable();
  for (const header of headers(...rows)) {
    table.appended(header);
    table.applied(header);
  }
  return table;
}

function copyOf(table: ProducerTable): ProducerTable {
  const writer = new ByteWriter();
  atOnce(table.freeze().encode(writer));
  const copy = new ProducerTable();
  copy.adopt(atOnce(ProducerTable.decode(new ByteReader(writer.finish()))));
  return copy;
}

test('a producer that counts batches uses one sequence number for each, however many records it has', () => {
  const table = applied({ sequence: 0, recordCount: 3, countsBatches: true }, { sequence: 1, countsBatches: true });
  const next = { id: A, epoch: 0, countsBatches: true };
  expect(table.check({ ...next, sequence: 2 }, 1)).toEqual({ kind: 'new' });
  expect(table.check({ ...next, sequence: 3 }, 1)).toEqual({ kind: 'gap', expected: 2 });
  expect(table.check({ ...next, sequence: 1 }, 1)).toMatchObject({
    kind: 'known',
    knownCount: 1,
    found: { baseOffset: 3 },
    nextSequence: 2,
  });
});

describe('checking a batch', () => {
  test.each([
    ['the first of a new producer', [], { sequence: 0 }, 'new'],
    ['a new producer that does not begin at 0', [], { sequence: 5 }, 'gap'],
    ['the next one', [{ sequence: 0, recordCount: 3 }], { sequence: 3 }, 'new'],
    ['the same one', [{ sequence: 0, recordCount: 3 }], { sequence: 0, recordCount: 3 }, 'known'],
    ['the same one, cut elsewhere', [{ sequence: 0, recordCount: 3 }], { sequence: 1, recordCount: 2 }, 'known'],
    ['one that is known in part', [{ sequence: 0, recordCount: 3 }], { sequence: 2, recordCount: 2 }, 'known'],
    ['one too far ahead', [{ sequence: 0 }], { sequence: 2 }, 'gap'],
    ['a lower epoch', [{ sequence: 0, epoch: 2 }], { sequence: 1, epoch: 1 }, 'fenced'],
    ['a higher epoch from 0', [{ sequence: 0 }], { sequence: 0, epoch: 1 }, 'new'],
    ['a higher epoch not from 0', [{ sequence: 0 }], { sequence: 1, epoch: 1 }, 'gap'],
    ['one older than the window', [0, 1, 2, 3, 4, 5].map((sequence) => ({ sequence })), { sequence: 0 }, 'known'],
    ['the oldest in the window', [0, 1, 2, 3, 4, 5].map((sequence) => ({ sequence })), { sequence: 1 }, 'known'],
  ] as const)('%s', (_, before, { sequence, ...rest }, kind) => {
    const { epoch = 0, recordCount = 1 } = rest as { epoch?: number; recordCount?: number };
    expect(applied(...before).check({ id: A, epoch, sequence }, recordCount).kind).toBe(kind);
  });

  test.each([
    ['a whole batch', 4, 2, { knownCount: 2, found: { baseOffset: 4, index: 2 } }],
    ['a part of one', 1, 2, { knownCount: 2, found: { baseOffset: 1, index: 1 } }],
    ['parts of two that lie side by side', 3, 2, { knownCount: 2, found: { baseOffset: 3, index: 2 } }],
    ['with new ones behind it', 5, 4, { knownCount: 1, found: { baseOffset: 5, index: 2 } }],
  ] as const)('a duplicate is reported with its position: %s', (_, sequence, recordCount, expected) => {
    const table = applied({ sequence: 0, recordCount: 4 }, { sequence: 4, recordCount: 2 });
    expect(table.check({ id: A, epoch: 0, sequence }, recordCount)).toMatchObject({ kind: 'known', ...expected });
  });

  test('records have no common position if they are not adjacent, span terms, or are partly forgotten', () => {
    const place = (table: ProducerTable, sequence: number, count: number) =>
      table.check({ id: A, epoch: 0, sequence }, count);
    const apart = applied({ sequence: 0 }, { id: B, sequence: 0 }, { sequence: 1 });
    expect(place(apart, 0, 2)).toMatchObject({ knownCount: 2, found: { baseOffset: undefined, index: 3 } });
    const terms = new ProducerTable();
    for (const [at, header] of headers({ sequence: 0 }, { sequence: 1 }).entries())
      terms.applied({ ...header, term: at + 1 });
    expect(place(terms, 0, 2)).toMatchObject({ found: { baseOffset: undefined, index: 2, term: 2 } });
    const long = applied(...[0, 1, 2, 3, 4, 5, 6].map((sequence) => ({ sequence })));
    expect(place(long, 1, 2)).toMatchObject({ found: { baseOffset: undefined, index: 3 } });
    expect(place(long, 0, 2)).toEqual({ kind: 'known', knownCount: 2, found: undefined, nextSequence: 7 });
  });
});

describe('the overlay', () => {
  test('includes unapplied entries, and forgets truncated ones', () => {
    const table = new ProducerTable();
    const [first, second] = headers({ sequence: 0 }, { sequence: 1 });
    table.appended(first!);
    table.appended(second!);
    expect(table.check({ id: A, epoch: 0, sequence: 1 }, 1).kind).toBe('known');
    table.truncated([first!]);
    expect(table.check({ id: A, epoch: 0, sequence: 1 }, 1).kind).toBe('new');
    expect(table.check({ id: A, epoch: 0, sequence: 0 }, 1).kind).toBe('known');
    table.truncated([]);
    expect(table.check({ id: A, epoch: 0, sequence: 0 }, 1).kind).toBe('new');
  });

  test('truncating a higher epoch restores the committed epoch', () => {
    const table = applied({ sequence: 0 });
    const raised = { ...headers({ sequence: 0, epoch: 1 })[0]!, index: 2, baseOffset: 1 };
    table.appended(raised);
    expect(table.check({ id: A, epoch: 0, sequence: 1 }, 1).kind).toBe('fenced');
    table.truncated([]);
    expect(table.check({ id: A, epoch: 0, sequence: 1 }, 1).kind).toBe('new');
  });
});

describe('replicated state', () => {
  test('a restored snapshot gives the same verdicts', () => {
    const table = applied(
      { sequence: 0 },
      { id: B, sequence: 0, recordCount: 7 },
      { sequence: 1, epoch: 0 },
      { id: B, sequence: 0, epoch: 3 },
    );
    const copy = copyOf(table);
    for (const [id, epoch, sequence, count] of [
      [A, 0, 0, 1],
      [A, 0, 1, 1],
      [A, 0, 2, 1],
      [B, 0, 7, 1],
      [B, 3, 1, 1],
      [B, 4, 0, 1],
    ] as const) {
      expect(copy.check({ id, epoch, sequence }, count)).toEqual(table.check({ id, epoch, sequence }, count));
    }
  });

  test('an idle producer expires by append time, identically on every replica', () => {
    const rows = [
      { id: A, sequence: 0, appendTimeMs: 1_000 },
      { id: B, sequence: 0, appendTimeMs: 1_001 + PRODUCER_EXPIRY_MS },
    ];
    const table = applied(...rows);
    expect(table.size).toBe(1);
    expect(table.check({ id: A, epoch: 0, sequence: 1 }, 1)).toEqual({ kind: 'gap', expected: 0 });
    // Its first batch is indistinguishable from that of a new producer (docs/limits/clients.md).
    expect(table.check({ id: A, epoch: 0, sequence: 0 }, 1)).toEqual({ kind: 'new' });
    expect(table.check({ id: B, epoch: 0, sequence: 1 }, 1).kind).toBe('new');
  });

  test('restoring a snapshot between random appends does not change the table', async () => {
    const row = fc.record({
      id: fc.constantFrom(A, B),
      epoch: fc.nat(2),
      sequence: fc.nat(6),
      recordCount: fc.integer({ min: 1, max: 3 }),
    });
    await fc.assert(
      fc.property(fc.array(row, { maxLength: 40 }), fc.nat(40), (rows, cut) => {
        let whole = new ProducerTable();
        let halves = new ProducerTable();
        let at = 0;
        for (const header of headers(...rows)) {
          if (at === cut) halves = copyOf(halves);
          at += 1;
          const verdict = whole.check(header.producer!, header.recordCount);
          expect(halves.check(header.producer!, header.recordCount)).toEqual(verdict);
          if (verdict.kind !== 'new') continue;
          for (const table of [whole, halves]) {
            table.appended(header);
            table.applied(header);
          }
        }
        whole = copyOf(whole);
        for (const id of [A, B])
          for (let sequence = 0; sequence < 12; sequence += 1) {
            expect(halves.check({ id, epoch: 1, sequence }, 1)).toEqual(whole.check({ id, epoch: 1, sequence }, 1));
          }
      }),
      { numRuns: 200, seed: 7 },
    );
  });
});

describe('a fence', () => {
  const BATCHES = [
    { sequence: 0, recordCount: 3 },
    { sequence: 3, recordCount: 2 },
  ];
  const fence = (epoch: number): Fields => ({ epoch, sequence: 0, recordCount: 0 });
  const mayFence = (table: ProducerTable, epoch: number, sequence: number): boolean =>
    table.mayFence({ id: A, epoch, sequence });

  test.each([1, 2])('that is in the log %i times can be repeated only for a batch that has not arrived', (times) => {
    const table = applied(...BATCHES, ...Array.from({ length: times }, () => fence(1)));
    expect([0, 3, 5].map((sequence) => mayFence(table, 0, sequence))).toEqual([false, false, true]);
  });

  test('of an epoch without batches can be repeated', () => {
    expect(mayFence(applied(...BATCHES, fence(2)), 1, 0)).toBe(true);
    expect(mayFence(applied(...BATCHES, fence(1), fence(2)), 1, 0)).toBe(true);
  });

  test('leaves none of the old batches in the new epoch', () => {
    const table = applied(...BATCHES, fence(1), { epoch: 1, sequence: 0 });
    expect(table.check({ id: A, epoch: 1, sequence: 0 }, 1)).toMatchObject({ kind: 'known', found: { baseOffset: 5 } });
    expect(mayFence(table, 0, 5)).toBe(false);
  });
});

test('the latest producer of a slot never expires, and its predecessor expires a week after it was replaced', () => {
  const first = { ...slotProducer(7, 1, 2 ** 32 - 1), sequence: 0 };
  const second = { ...slotProducer(7, 1, 2 ** 32), sequence: 0 };
  const after = (weeks: number) => ({ sequence: 0, appendTimeMs: weeks * PRODUCER_EXPIRY_MS });
  expect(applied(first, after(9)).check(first, 1).kind).toBe('known');

  const frozen = applied(first, { ...second, ...after(9) }, after(10)).freeze();
  const writer = new ByteWriter();
  atOnce(frozen.encode(writer));
  const bytes = writer.finish();
  expect(bytes).toHaveLength(frozen.bytes);
  const table = new ProducerTable();
  table.adopt(atOnce(ProducerTable.decode(new ByteReader(bytes))));
  const kinds = () => [first, second].map((producer) => table.check(producer, 1).kind);
  expect(kinds()).toEqual(['known', 'known']);
  table.applied(headers(after(11))[0]!);
  expect(kinds()).toEqual(['new', 'known']);
});

test('the senders of dead letters are no slots, and expire as in earlier releases', () => {
  const hashes = Array.from({ length: 8 }, (_, n) => 2 ** 39 + n * 2 ** 36);
  for (const queueId of [0, 2 ** 38, ...hashes]) {
    const sender = { id: clusterProducerId(7, queueId), epoch: 0, sequence: 0 };
    const table = applied(sender, { sequence: 0, appendTimeMs: 2 * PRODUCER_EXPIRY_MS });
    expect([isSlotProducer(sender), table.check(sender, 1).kind]).toEqual([false, 'new']);
  }
  const slot = { ...slotProducer(7, 1_023, 2 ** 41), sequence: 0 };
  expect([slot.id, isClusterProducer(slot)]).toEqual(['000000000000000700000073ff000200', true]);
});

describe('the mark of a growth', () => {
  const fence = (count: number, marks: boolean, appendTimeMs = 1): Fields => ({
    ...countFenceOf(count, marks),
    recordCount: 0,
    appendTimeMs,
  });
  /** How many records of each of the two producers precede the mark, in the table and in its snapshot. */
  function marked(table: ProducerTable, epoch = 0): number[] {
    const countsIn = (one: ProducerTable): number[] =>
      [A, B].map((id) => [0, 1, 2, 3, 4].findIndex((sequence) => !one.precedesMark({ id, epoch, sequence })));
    expect(countsIn(copyOf(table))).toEqual(countsIn(table));
    return countsIn(table);
  }

  test('counts the records before it, whether or not their producer continues', () => {
    const before = [{ sequence: 0, recordCount: 2 }, fence(2, true), { id: B, sequence: 0 }];
    expect(marked(applied(...before))).toEqual([2, 0]);
    expect(marked(applied(...before, { sequence: 2 }, { sequence: 3 }))).toEqual([2, 0]);
    expect(marked(applied(...before, { sequence: 2 }, fence(4, true)))).toEqual([3, 1]);
  });

  test('does not apply to a new epoch', () => {
    const table = applied({ sequence: 0 }, fence(2, true), { sequence: 1 }, { epoch: 1, sequence: 0 });
    expect(marked(table, 1)).toEqual([0, 0]);
  });

  test('stays in place when its fence has expired and is appended again', () => {
    const appendTimeMs = PRODUCER_EXPIRY_MS + 2;
    const table = applied(fence(2, true), { sequence: 0, appendTimeMs }, fence(2, true, appendTimeMs));
    expect(marked(table)).toEqual([0, 0]);
    expect(copyOf(table).markedCount).toBe(2);
  });

  test('is repeated by later fences of its count, even before it is committed', () => {
    const table = new ProducerTable();
    table.appended(headers(fence(2, true))[0]!);
    expect([1, 2, 3].map((count) => nextFenceIn(table, count, false))).toEqual([
      countFenceOf(2, true),
      countFenceOf(2, true),
      countFenceOf(3, false),
    ]);
  });

  test.each([false, true])('changes the version of a snapshot only if the fence marks: %s', (marks) => {
    const frozen = applied({ sequence: 0 }, fence(2, marks)).freeze();
    const writer = new ByteWriter();
    atOnce(frozen.encode(writer));
    const bytes = writer.finish();
    expect([bytes[0], bytes.length]).toEqual([marks ? 2 : 1, frozen.bytes]);
  });
});
