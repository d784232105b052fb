import { describe, expect, test } from 'vitest';
import { type AssignedRow, assign } from '../../../src/features/groups/logdrive-protocol/assignment.ts';
import type { Group, GroupPartition } from '../../../src/features/groups/machine/index.ts';
import { seededRandom } from '../../broker/support/sim-env.ts';
import { amount, firstSeed } from '../../support/amount.ts';

type Reads = Readonly<Record<string, readonly number[]>>;

/** A group whose consumers read these topics, after an assignment. */
function groupOf(reads: Reads, before: readonly AssignedRow[] = []): Group {
  const consumers = Object.entries(reads).map(([id, topics]) => {
    return [id, { id, instance: '', startedAtMs: 0, topics, sessionMs: 1, revokeMs: 1, changed: 1 }] as const;
  });
  const topics = new Map<number, Map<number, GroupPartition>>();
  for (const { consumer, topicId, partition } of before) {
    const rows = topics.get(topicId) ?? new Map();
    const owner = consumer in reads ? consumer : undefined;
    topics.set(
      topicId,
      rows.set(partition, { topicId, partition, owner, wanted: owner, grant: 1, position: undefined }),
    );
  }
  const unused = { expiry: undefined, targets: [], hasClaims: false };
  return { name: 'g', isLock: false, epoch: 1, consumers: new Map(consumers), topics, ...unused };
}

const sizes =
  (...partitions: readonly number[]) =>
  (topicId: number): number =>
    partitions[topicId - 1] ?? 0;

/** Partitions of a consumer, of one topic or of all. */
function countOf(rows: readonly AssignedRow[], id: string, topic?: number): number {
  return rows.filter(({ consumer, topicId }) => consumer === id && topicId === (topic ?? topicId)).length;
}

function movedBetween(before: readonly AssignedRow[], after: readonly AssignedRow[]): number {
  const texts = new Set(before.map((row) => JSON.stringify([row.topicId, row.partition, row.consumer])));
  return after.filter((row) => !texts.has(JSON.stringify([row.topicId, row.partition, row.consumer]))).length;
}

describe('an assignment', () => {
  test('is even, for each topic too', () => {
    const reads = { a: [1, 2], b: [1, 2], c: [1, 2] };
    const rows = assign(groupOf(reads), sizes(6, 6));
    for (const id of ['a', 'b', 'c']) expect([countOf(rows, id, 1), countOf(rows, id, 2)]).toEqual([2, 2]);
    const two = assign(groupOf({ a: [1, 2], b: [1, 2] }, rows), sizes(6, 6));
    const again = assign(groupOf(reads, two), sizes(6, 6));
    expect([countOf(again, 'c', 1), countOf(again, 'c', 2)]).toEqual([2, 2]);
  });

  test('spreads many small topics', () => {
    const topics = [1, 2, 3, 4, 5, 6];
    const rows = assign(groupOf({ a: topics, b: topics }), sizes(1, 1, 1, 1, 1, 1));
    expect([countOf(rows, 'a'), countOf(rows, 'b')]).toEqual([3, 3]);
  });

  test('moves only what a new consumer gets, or a lost one had', () => {
    const [a, b, c] = [[1], [1], [1]];
    const two = assign(groupOf({ a, b }), sizes(10));
    const three = assign(groupOf({ a, b, c }, two), sizes(10));
    expect(movedBetween(two, three)).toBe(3);
    const left = assign(groupOf({ a, c }, three), sizes(10));
    expect(movedBetween(three, left)).toBe(countOf(three, 'b'));
  });

  test('gives consumers that read little more of it', () => {
    const rows = assign(groupOf({ a: [1, 2], b: [2] }), sizes(6, 6));
    expect([countOf(rows, 'a', 1), countOf(rows, 'a', 2), countOf(rows, 'b', 2)]).toEqual([6, 0, 6]);
    const more = assign(groupOf({ a: [1, 2], b: [2], c: [2, 3] }), sizes(2, 9, 1));
    expect(['a', 'b', 'c'].map((id) => countOf(more, id))).toEqual([4, 4, 4]);
  });

  test('leaves out topics that do not exist, and consumers without work', () => {
    expect(assign(groupOf({ a: [9], b: [1], c: [1] }), sizes(1))).toEqual([
      { topicId: 1, partition: 0, consumer: 'b' },
    ]);
    expect(assign(groupOf({}), sizes(1))).toEqual([]);
  });

  test('of any group gives each partition to one reader, and stays as it is', () => {
    for (let seed = firstSeed(); seed < firstSeed() + amount(200, 20_000); seed += 1) {
      const random = seededRandom(seed);
      const below = (count: number): number => Math.floor(random() * count);
      const partitions = Array.from({ length: 1 + below(5) }, () => below(8));
      const reads = (): Reads => {
        const ids = ['a', 'b', 'c', 'd', 'e', 'f'].slice(below(3), 3 + below(4));
        return Object.fromEntries(ids.map((id) => [id, partitions.flatMap((_, at) => (below(3) > 0 ? at + 1 : []))]));
      };
      const before = assign(groupOf(reads()), sizes(...partitions));
      const now = reads();
      const rows = assign(groupOf(now, before), sizes(...partitions));
      const places = rows.map(({ topicId, partition }) => `${topicId}/${partition}`).sort();
      const all = partitions.flatMap((count, at) => Array.from({ length: count }, (_, one) => `${at + 1}/${one}`));
      const isRead = (place: string): boolean =>
        Object.values(now)
          .flat()
          .includes(Number(place.split('/')[0]));
      expect(places, `seed ${seed}`).toEqual(all.filter(isRead).sort());
      expect(
        rows.filter(({ consumer, topicId }) => !now[consumer]!.includes(topicId)),
        `seed ${seed}`,
      ).toEqual([]);
      expect(movedBetween(rows, assign(groupOf(now, rows), sizes(...partitions))), `seed ${seed}`).toBe(0);
    }
  });
});
