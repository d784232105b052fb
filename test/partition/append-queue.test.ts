import { afterEach, describe, expect, test } from 'vitest';
import { arrivalOf } from '../../src/protocol/compressed-batch.ts';
import { HollowBatch } from '../../src/protocol/hollow-batch.ts';
import {
  crc32cPortable,
  decodeRecords,
  encodeRecordBatch,
  readBatchHeader,
  verifyBatch,
} from '../../src/protocol/index.ts';
import type { ProducerTuple } from '../../storage/index.ts';
import { compressedBatch, VALUES } from '../support/compressed-batches.ts';
import { batchOf, entries } from './support/entries.ts';
import { Replica, type ReplicaOptions } from './support/replica.ts';

const A = 'aa'.repeat(16);
const opened: Replica[] = [];

afterEach(async () => {
  for (const replica of opened.splice(0)) await replica.close();
});

async function leader(options: ReplicaOptions = {}): Promise<Replica> {
  const replica = await Replica.open(options);
  opened.push(replica);
  await replica.lead();
  return replica;
}

function tuple(sequence: number, epoch = 0): ProducerTuple {
  return { id: A, epoch, sequence };
}

/** Returns the current state of a promise. */
async function soFar<T>(replica: Replica, promise: Promise<T>): Promise<T | 'waiting'> {
  let result: T | 'waiting' = 'waiting';
  void promise.then((value) => {
    result = value;
  });
  await replica.settle(5);
  return result;
}

const ALONE = { voters: ['n1'] } as const;

function appendHollow({ partition }: Replica, producer?: ProducerTuple): Promise<unknown> {
  const { plain, compressed } = arrivalOf(compressedBatch('lz4'), 1 << 20, crc32cPortable);
  return partition.append(new HollowBatch(plain, compressed), readBatchHeader(plain), producer, {}, compressed);
}

describe('a hollow batch', () => {
  const valuesIn = (batch: Uint8Array) => decodeRecords(batch).map(({ value }) => Buffer.from(value).toString());
  const storedAt = async (replica: Replica, offset: number) => {
    const page = await replica.wait(replica.partition.reads.read(offset, 1));
    return page.kind === 'batches' ? page.batches.flatMap(valuesIn) : page;
  };

  test('that is partly a duplicate stores its remaining records', async () => {
    const replica = await leader(ALONE);
    await replica.wait(replica.append(VALUES.slice(0, 2), tuple(0)));
    await replica.wait(appendHollow(replica, tuple(0)));
    expect(await storedAt(replica, 2)).toEqual(VALUES.slice(2));
  });

  test('is stored plain and indexed if the log has streams', async () => {
    const replica = await leader({ ...ALONE, streamsFrom: 0, streamSpan: 1_000 });
    expect(await replica.wait(appendHollow(replica))).toMatchObject({ kind: 'appended' });
    const record = { key: Buffer.from('user0'), value: Buffer.from('later') };
    const again = encodeRecordBatch([record], { nowMs: 0, crc32c: crc32cPortable });
    const refused = replica.partition.append(again, readBatchHeader(again), undefined, { ifVersion: 'new' });
    expect(await replica.wait(refused)).toMatchObject({ kind: 'version', actual: 9 });
    expect(await storedAt(replica, 0)).toEqual(VALUES);
  });

  test('shows its records to a queue that was created while the batch waited', async () => {
    const replica = await leader(ALONE);
    const appended = appendHollow(replica);
    const seen: string[] = [];
    replica.partition.watchRounds(({ batches }) => seen.push(...batches.flatMap(valuesIn)));
    expect(await replica.wait(appended)).toMatchObject({ kind: 'appended' });
    expect([seen, await storedAt(replica, 0)]).toEqual([VALUES, VALUES]);
  });
});

describe('appending', () => {
  test('appends of one event-loop tick get consecutive offsets and share a flush', async () => {
    const replica = await leader(ALONE);
    replica.events.length = 0;
    const outcomes = await replica.wait(
      Promise.all([replica.append(['a', 'b']), replica.append(['c']), replica.append(['d', 'e', 'f'])]),
    );
    expect(outcomes).toMatchObject([{ baseOffset: 0 }, { baseOffset: 2 }, { baseOffset: 3 }]);
    expect(replica.events.filter(({ kind }) => kind === 'flush')).toHaveLength(1);
  });

  test('a round that indexes many records waits for a tick of its own, and keeps the order of appends', async () => {
    const ticks: (() => void)[] = [];
    const nextTick = (): Promise<void> => new Promise((resolve) => ticks.push(resolve));
    const streamPlacement = () => ({ partition: 0, partitions: 1 });
    const replica = await leader({ ...ALONE, streamsFrom: 0, streamPlacement, nextTick });
    expect(await replica.wait(replica.append(['a']))).toMatchObject({ baseOffset: 0 });
    const many = replica.append(Array.from({ length: 1_000 }, () => 'b'));
    expect(await soFar(replica, many)).toBe('waiting');
    const later = replica.append(['c']);
    expect(await soFar(replica, later)).toBe('waiting');
    for (const tick of ticks) tick();
    expect(await replica.wait(Promise.all([many, later]))).toMatchObject([{ baseOffset: 1 }, { baseOffset: 1_001 }]);
  });

  test("the leader sets offset and epoch without invalidating the producer's checksum", async () => {
    const replica = await leader(ALONE);
    await replica.wait(replica.append(['a', 'b']));
    const batch = batchOf(['c']);
    await replica.wait(replica.partition.append(batch, readBatchHeader(batch), undefined));
    expect(verifyBatch(batch, crc32cPortable)).toMatchObject({ baseOffset: 2, leaderEpoch: replica.partition.term });
  });

  test('producers are acknowledged exactly when a majority has flushed', async () => {
    const replica = await leader();
    const append = replica.append(['a']);
    expect(await soFar(replica, append)).toBe('waiting');
    expect(replica.partition.reads.tail).toBe(0);
    // This response covers only the no-op, not the batch after it.
    replica.ack('n2', 1);
    expect(await soFar(replica, append)).toBe('waiting');
    replica.ack('n2', 2);
    expect(await soFar(replica, append)).toMatchObject({ kind: 'appended', baseOffset: 0, isDuplicate: false });
    expect(replica.partition.reads.tail).toBe(1);
  });

  test('append times never go back when the clock does', async () => {
    const replica = await leader(ALONE);
    const first = await replica.wait(replica.append(['a']));
    replica.life.skewMs = -3_600_000;
    const second = await replica.wait(replica.append(['b']));
    expect(second).toMatchObject({ appendTimeMs: (first as { appendTimeMs: number }).appendTimeMs });
  });

  test('a follower refuses appends', async () => {
    const replica = await Replica.open();
    opened.push(replica);
    expect(await replica.wait(replica.append(['a']))).toEqual({ kind: 'not-leader' });
    expect(replica.partition.status.lastIndex).toBe(0);
  });

  test('appends beyond the uncommitted limit are refused until the backlog is committed', async () => {
    const replica = await leader({ uncommittedBytesMax: 700 });
    const first = replica.append(['x'.repeat(300)]);
    expect(await replica.wait(replica.append(['y'.repeat(300)]))).toEqual({ kind: 'overloaded' });
    replica.ack('n2');
    expect(await replica.wait(first)).toMatchObject({ kind: 'appended' });
    const second = replica.append(['y'.repeat(300)]);
    await replica.settle(5);
    replica.ack('n2');
    expect(await replica.wait(second)).toMatchObject({ baseOffset: 1 });
  });

  test('a closed partition refuses new appends, and waiting ones get an unknown outcome', async () => {
    const replica = await leader();
    const waiting = replica.append(['a']);
    await replica.settle(5);
    const late = replica.append(['b']);
    await replica.close();
    opened.length = 0;
    expect(await waiting).toEqual({ kind: 'unknown' });
    expect(await late).toEqual({ kind: 'not-leader' });
    expect(await replica.append(['c'])).toEqual({ kind: 'not-leader' });
  });

  test('the producers of a leader without a majority get an unknown outcome', async () => {
    const replica = await leader();
    const append = replica.append(['a']);
    await replica.ticks(60);
    expect(replica.partition.role).not.toBe('leader');
    expect(await append).toEqual({ kind: 'unknown' });
  });
});

describe('rounds', () => {
  /** Entries that follower n2 was sent, by message, in the last `ms`. */
  async function sentIn(replica: Replica, ms: number): Promise<number[]> {
    await replica.settle(ms);
    const appends = replica.take('append').filter(({ to }) => to === 'n2');
    return appends.map(({ message }) => message.entries.length);
  }

  async function withInFlight(count: number): Promise<Replica> {
    const replica = await leader();
    replica.ack('n2');
    await replica.settle(10);
    replica.take('append');
    for (let n = 0; n < count; n += 1) void replica.append(['a']);
    expect(await sentIn(replica, 1)).toEqual([count]);
    return replica;
  }

  test('a few appends in flight do not hold up the next one', async () => {
    const replica = await withInFlight(15);
    void replica.append(['b']);
    expect(await sentIn(replica, 1)).toEqual([1]);
  });

  test('small appends behind many in flight are sent together as soon as those commit', async () => {
    const replica = await withInFlight(16);
    void replica.append(['b']);
    expect(await sentIn(replica, 1)).toEqual([]);
    void replica.append(['c']);
    replica.ack('n2');
    expect(await sentIn(replica, 1)).toEqual([2]);
  });

  test('small appends wait at most 4 ms for distant replicas', async () => {
    const replica = await withInFlight(16);
    for (let n = 0; n < 2; n += 1) {
      void replica.append(['b']);
      expect(await sentIn(replica, 1)).toEqual([]);
    }
    expect(await sentIn(replica, 1)).toEqual([2]);
    await replica.settle(10);
    void replica.append(['c']);
    expect(await sentIn(replica, 1)).toEqual([1]);
  });

  test('large appends are sent immediately', async () => {
    const replica = await withInFlight(16);
    void replica.append(['b'.repeat(64 * 1024)]);
    expect(await sentIn(replica, 1)).toEqual([1]);
  });
});

describe('a full disk', () => {
  test('refuses producers and accepts trims, which free space', async () => {
    const replica = await leader(ALONE);
    for (const value of ['a', 'b', 'c']) await replica.wait(replica.append([value]));
    replica.setFull(true);
    expect(await replica.wait(replica.append(['d']))).toEqual({ kind: 'full' });
    expect(await replica.wait(replica.partition.proposeTrim(2))).toMatchObject({ kind: 'appended' });
    expect(replica.partition.reads.earliest).toBe(2);
    replica.setFull(false);
    expect(await replica.wait(replica.append(['d']))).toMatchObject({ baseOffset: 3 });
  });

  test('accepts only commands that free space', async () => {
    const replica = await leader(ALONE);
    replica.setFull(true);
    expect(await replica.wait(replica.partition.proposeCommand({ what: 'more' }))).toEqual({ kind: 'full' });
    expect(await replica.wait(replica.partition.proposeCommand({ what: 'less' }, true))).toMatchObject({
      kind: 'appended',
    });
  });
});

describe('duplicates', () => {
  test('of a batch in the same event-loop tick become one entry and are answered together', async () => {
    const replica = await leader();
    const both = [replica.append(['a'], tuple(0)), replica.append(['a'], tuple(0))];
    await replica.settle(5);
    expect(replica.partition.status.lastIndex).toBe(2);
    replica.ack('n2');
    expect(await replica.wait(Promise.all(both))).toMatchObject([
      { baseOffset: 0, isDuplicate: false },
      { baseOffset: 0, isDuplicate: true },
    ]);
  });

  test('of a batch that is not committed wait for its commit', async () => {
    const replica = await leader();
    void replica.append(['a'], tuple(0));
    await replica.settle(5);
    const again = replica.append(['a'], tuple(0));
    expect(await soFar(replica, again)).toBe('waiting');
    replica.ack('n2');
    expect(await soFar(replica, again)).toMatchObject({ baseOffset: 0, isDuplicate: true });
  });

  test('older than the deduplication window also wait for the commit of their entry', async () => {
    const replica = await leader();
    // More batches are in flight than the deduplication window holds, so the first ones are known only by sequence.
    const first = Array.from({ length: 8 }, (_, sequence) => replica.append([`v${sequence}`], tuple(sequence)));
    await replica.settle(5);
    const again = replica.append(['v0'], tuple(0));
    expect(await soFar(replica, again)).toBe('waiting');
    replica.ack('n2', 4);
    // Entries 2, 3 and 4 hold sequences 0 to 2.
    expect(await soFar(replica, again)).toMatchObject({ kind: 'appended', baseOffset: 0, isDuplicate: true });
    expect(await soFar(replica, first[3]!)).toBe('waiting');
    const old = replica.append(['v2'], tuple(2));
    expect(await soFar(replica, old)).toMatchObject({ kind: 'appended', baseOffset: undefined, isDuplicate: true });
  });

  test('older than the window and batched differently are answered once all their records are committed', async () => {
    const replica = await leader();
    void Promise.all(Array.from({ length: 9 }, (_, sequence) => replica.append(['v'], tuple(sequence))));
    await replica.settle(5);
    // Two records that came as two batches, entries 2 and 3.
    const both = replica.append(['v', 'v'], tuple(0));
    replica.ack('n2', 2);
    expect(await soFar(replica, both)).toBe('waiting');
    replica.ack('n2', 3);
    expect(await soFar(replica, both)).toMatchObject({ kind: 'appended', baseOffset: undefined, isDuplicate: true });
  });

  test('of part of a batch append only the new records, and return all offsets', async () => {
    const replica = await leader(ALONE);
    await replica.wait(replica.append(['a', 'b', 'c'], tuple(0)));
    expect(await replica.wait(replica.append(['b', 'c', 'd', 'e'], tuple(1)))).toMatchObject({
      kind: 'appended',
      baseOffset: 1,
      isDuplicate: false,
      partly: { knownCount: 2, newOffset: 3 },
    });
    await replica.wait(replica.append(['other']));
    expect(await replica.wait(replica.append(['e', 'f'], tuple(4)))).toMatchObject({
      baseOffset: undefined,
      partly: { knownCount: 1, newOffset: 6 },
    });
    expect(await replica.wait(replica.append(['d', 'e', 'f'], tuple(3)))).toMatchObject({
      baseOffset: undefined,
      isDuplicate: true,
    });
    expect(await replica.wait(replica.append(['g'], tuple(6)))).toMatchObject({ baseOffset: 7, isDuplicate: false });
  });

  test('of part of a compressed batch store the remaining records plain', async () => {
    const replica = await leader(ALONE);
    await replica.wait(replica.append(VALUES.slice(0, 2), tuple(0)));
    const { plain, compressed } = arrivalOf(compressedBatch('gzip'), 1 << 20, crc32cPortable);
    await replica.wait(replica.partition.append(plain, readBatchHeader(plain), tuple(0), {}, compressed));
    const page = await replica.wait(replica.partition.reads.read(2, 1));
    expect(page).toMatchObject({ kind: 'batches', nextOffset: VALUES.length });
  });

  test('of part of a batch wait for the commit of that part, and are not acknowledged if it is lost', async () => {
    const replica = await leader();
    void replica.append(['a', 'b'], tuple(0));
    await replica.settle(5);
    const both = replica.append(['b', 'c'], tuple(1));
    replica.ack('n2', 2);
    expect(await soFar(replica, both)).toBe('waiting');
    await replica.ticks(60);
    expect(await both).toEqual({ kind: 'unknown' });
  });

  test('of part of a batch are refused if the remaining records are malformed', async () => {
    const replica = await leader(ALONE);
    await replica.wait(replica.append(['a', 'b'], tuple(0)));
    const batch = batchOf(['b', 'c']);
    // This is the length of the first record, which no node checks in a new batch.
    batch[61] = 0xfe;
    const outcome = await replica.wait(replica.partition.append(batch, readBatchHeader(batch), tuple(1)));
    expect(outcome).toMatchObject({ kind: 'malformed', error: { code: 'INVALID', outcome: 'none' } });
    expect(await replica.wait(replica.append(['c'], tuple(2)))).toMatchObject({ baseOffset: 2 });
  });

  test('get an unknown outcome, like the original, when leadership is lost', async () => {
    const replica = await leader();
    const first = replica.append(['a'], tuple(0));
    await replica.settle(5);
    const again = replica.append(['a'], tuple(0));
    await replica.ticks(60);
    expect(await Promise.all([first, again])).toEqual([{ kind: 'unknown' }, { kind: 'unknown' }]);
  });

  test('sequence gaps and stale epochs are refused with the expected number', async () => {
    const replica = await leader(ALONE);
    await replica.wait(replica.append(['a', 'b'], tuple(0, 1)));
    expect(await replica.wait(replica.append(['c'], tuple(3, 1)))).toEqual({ kind: 'gap', expected: 2 });
    expect(await replica.wait(replica.append(['c'], tuple(2, 0)))).toEqual({ kind: 'fenced', epoch: 1 });
  });
});

describe('entries of a leader that is replaced', () => {
  test('settle when the new leader overwrites them: the outcome is unknown, and the producer may retry', async () => {
    const replica = await leader();
    const append = replica.append(['mine'], tuple(0));
    await replica.settle(5);
    const term = replica.partition.term + 1;
    const theirs = entries({ kind: 'no-op', term }, { term, values: ['theirs'] });
    replica.feed(theirs, { term, commit: 2 });
    expect(await soFar(replica, append)).toEqual({ kind: 'unknown' });
    expect(replica.partition.reads.tail).toBe(1);
    expect(replica.partition.status.lastIndex).toBe(2);
  });
});
