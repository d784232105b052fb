/** When a node packs which segment. */
import { expect, test } from 'vitest';
import { Packing, type PackingParts } from '../../src/node/packing.ts';
import type { Throttle } from '../../storage/log/scrub.ts';
import { SimTime, simEnv } from '../broker/support/sim-env.ts';

const TICK_MS = 50;
/** A segment is read in ten parts, each of which takes 100 ms at an eighth of this rate. */
const BYTES_PER_SECOND = 80_000;

class Node {
  readonly #time = new SimTime();
  readonly #env = simEnv(this.#time, 1, [], { isOver: false, skewMs: 0 });
  readonly #partitions: object[] = [];
  readonly #packing: Packing;
  /** Segments as 'group/last index'. */
  readonly started: string[] = [];
  readonly packed: string[] = [];
  readonly failing = new Set<number>();
  isOverloaded = false;
  cleaned: number | undefined;

  constructor(packAfterMs: number | undefined) {
    this.#packing = new Packing({
      env: this.#env,
      metrics: { add: () => undefined },
      host: {
        open: () => this.#partitions.values(),
        catalog: { topicOfGroup: (groupId: number) => (groupId === 0 ? undefined : {}) },
      },
      options: { packAfterMs, compactionBytesPerSecond: BYTES_PER_SECOND },
      isOverloaded: () => this.isOverloaded,
      isCleaning: (groupId: number) => groupId === this.cleaned,
    } as unknown as PackingParts);
  }

  /** Adds a partition whose sealed segments have these ages. */
  add(groupId: number, agesMs: readonly number[]): void {
    const segments = agesMs.map((ageMs, at) => {
      const lastAppendTimeMs = this.#env.clock.nowMs() - ageMs;
      return { lastIndex: at + 1, firstOffset: at, nextOffset: at + 1, lastAppendTimeMs, isSealed: true };
    });
    const plain = new Set(segments.map(({ lastIndex }) => lastIndex));
    const pack = async (index: number, pace: Throttle): Promise<object> => {
      this.started.push(`${groupId}/${index}`);
      if (this.failing.has(groupId)) throw new Error('the disk is full');
      for (let part = 0; part < 10; part++) await pace(1_000);
      plain.delete(index);
      this.packed.push(`${groupId}/${index}`);
      return { plainBytes: 10_000, diskBytes: 1_000 };
    };
    this.#partitions.push({ groupId, isClosed: false, segments: () => segments, packable: () => [...plain], pack });
  }

  async run(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= TICK_MS) {
      this.#packing.tick();
      await this.#time.advance(TICK_MS);
    }
  }
}

test('nothing is packed without an age limit, and the catalog never', async () => {
  const [off, on] = [new Node(undefined), new Node(0)];
  off.add(1, [60_000]);
  on.add(0, [60_000]);
  for (const node of [off, on]) await node.run(5_000);
  expect([off.started, on.started]).toEqual([[], []]);
});

test('a segment is packed once its last record has reached the age limit', async () => {
  const node = new Node(10_000);
  node.add(1, [10_000, 4_000]);
  await node.run(5_900);
  expect(node.started).toEqual(['1/1']);
  await node.run(3_500);
  expect(node.packed).toEqual(['1/1', '1/2']);
});

test('a record from the future counts as appended when the node first saw it', async () => {
  const node = new Node(10_000);
  node.add(1, [-86_400_000]);
  await node.run(9_900);
  expect(node.started).toEqual([]);
  await node.run(3_500);
  expect(node.packed).toEqual(['1/1']);
});

test('segments are packed one at a time, at the limited rate, in round robin', async () => {
  const node = new Node(0);
  for (const groupId of [1, 2]) node.add(groupId, [2, 1]);
  await node.run(950);
  expect([node.started, node.packed]).toEqual([['1/1'], []]);
  await node.run(3_500);
  expect(node.packed).toEqual(['1/1', '2/1', '1/2', '2/2']);
});

test('a partition that fails is retried after a minute, and does not hold up the others', async () => {
  const node = new Node(0);
  for (const groupId of [1, 2]) node.add(groupId, [1]);
  node.failing.add(1);
  await node.run(59_900);
  expect([node.started, node.packed]).toEqual([['1/1', '2/1'], ['2/1']]);
  node.failing.clear();
  await node.run(3_500);
  expect(node.packed).toEqual(['2/1', '1/1']);
});

test('a partition is packed after its pass of compaction or erasing, and the others meanwhile', async () => {
  const node = new Node(0);
  for (const groupId of [1, 2]) node.add(groupId, [1]);
  node.cleaned = 1;
  await node.run(10_000);
  expect(node.started).toEqual(['2/1']);
  node.cleaned = undefined;
  await node.run(3_500);
  expect(node.packed).toEqual(['2/1', '1/1']);
});

test('a node that sheds load abandons its segment, and starts again soon after the overload', async () => {
  const node = new Node(0);
  node.add(1, [1]);
  await node.run(500);
  node.isOverloaded = true;
  await node.run(10_000);
  expect([node.started, node.packed]).toEqual([['1/1'], []]);
  node.isOverloaded = false;
  await node.run(1_500);
  expect([node.started, node.packed]).toEqual([['1/1', '1/1'], ['1/1']]);
});
