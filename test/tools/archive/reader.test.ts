/** Reading and verifying the objects of a partition without its cluster. */
import { describe, expect, test } from 'vitest';
import { StoreError } from '../../../src/base/store.ts';
import { decodeRecords } from '../../../src/protocol/index.ts';
import { findPartitions, indexOf } from '../../../src/tools/archive/contents.ts';
import { batchesOf } from '../../../src/tools/archive/reader.ts';
import { verifyPartition } from '../../../src/tools/archive/verify.ts';
import { MemoryObjects } from '../../support/memory-store.ts';
import { type ObjectPlan, putObject } from './support/objects.ts';

const BLOCKS = { valueBytes: 64 * 1024 };

class Scene {
  readonly memory = new MemoryObjects();
  readonly store = this.memory.through();

  put(first: number, next: number, plan?: ObjectPlan): Promise<string> {
    return putObject(this.store, first, next, plan);
  }

  async partition() {
    return (await findPartitions(this.store))[0]!;
  }

  async damage(name: string, block: number): Promise<void> {
    const object = (await this.partition()).objects.find((each) => each.name === name)!;
    this.memory.objects.get(name)![(await indexOf(this.store, object)).blocks[block]!.position + 6]! ^= 1;
  }

  /** The values, and then the message of the error, if there is one. */
  async read(from?: number, to?: number): Promise<string> {
    const words: string[] = [];
    try {
      for await (const { batch, firstOffset } of batchesOf(this.store, await this.partition(), from, to)) {
        words.push(...decodeRecords(batch, firstOffset).map(({ value }) => String(Buffer.from(value)).trim()));
      }
    } catch (error) {
      words.push(String(error));
    }
    return words.join(' ');
  }
}

describe('the reader', () => {
  test('yields each record once, although orphans overlap the listed objects', async () => {
    const scene = new Scene();
    for (const [first, next] of ['02', '04', '06', '46', '68', '68']) await scene.put(Number(first), Number(next));
    expect(await scene.read()).toBe('0 1 2 3 4 5 6 7');
    expect(await scene.read(3, 6)).toBe('3 4 5');
    expect(await scene.read(8)).toBe('');
  });

  test('fails at a gap, before the first object and after the last one', async () => {
    const scene = new Scene();
    await scene.put(2, 4);
    await scene.put(8, 10);
    const gap = (from: number, to: number): string =>
      `ArchiveGap: partition 0 of t cannot be read at offset ${from}: no object has the offsets ${from} to ${to}`;
    expect(await scene.read()).toBe(`2 3 ${gap(4, 7)}`);
    expect(await scene.read(0)).toBe(gap(0, 1));
    expect(await scene.read(8, 12)).toBe(`8 9 ${gap(10, 11)}`);
  });

  test('prefers the newest generation, and takes from another what is damaged in it', async () => {
    const scene = new Scene();
    const old = await scene.put(0, 6, { ...BLOCKS, mark: 'old' });
    const newest = await scene.put(0, 6, { ...BLOCKS, generation: 10 });
    await scene.put(0, 2, { ...BLOCKS, mark: 'old', generation: 9 });
    expect(await scene.read()).toBe('0 1 2 3 4 5');
    await scene.damage(newest, 1);
    await scene.damage(old, 2);
    expect(await scene.read()).toBe('0 1 old2 old3 4 5');
    await scene.damage(old, 1);
    expect(await scene.read()).toMatch(/^0 1 ArchiveGap: .* offset 2: an archived object was altered in memory\/g/);
  });

  test('does not continue with the records of a history that a rollback has given up', async () => {
    const scene = new Scene();
    await scene.put(0, 2);
    for (const first of [2, 6]) await scene.put(first, first + 4, { mark: 'lost' });
    await scene.put(2, 4, { startMs: 2_000 });
    expect(await scene.read()).toMatch(/^0 1 2 3 ArchiveGap: .* offset 4: .* has given up$/);
  });

  test('refuses an intact object under the name of another', async () => {
    const scene = new Scene();
    const [first, second] = [await scene.put(0, 2), await scene.put(2, 4)];
    const foreign = await scene.put(2, 4, { topicId: 9 });
    for (const other of [first, foreign]) {
      scene.memory.objects.set(second, scene.memory.objects.get(other)!);
      expect(await scene.read()).toMatch(/^0 1 ArchiveGap: .* was altered/);
    }
  });

  test('does not take a store that is away for a gap', async () => {
    const scene = new Scene();
    await scene.put(0, 2);
    const away = scene.memory.through(() => Promise.reject(new StoreError('unavailable', 'away')));
    const partition = await scene.partition();
    await expect(batchesOf(away, partition).next()).rejects.toThrow(StoreError);
    await expect(verifyPartition(away, partition, () => undefined)).rejects.toThrow(StoreError);
  });
});

test('verifying reports an object that vanishes, unless a sweep has also deleted its predecessor', async () => {
  for (const isSwept of [false, true]) {
    const scene = new Scene();
    const names = [await scene.put(0, 2), await scene.put(2, 4), await scene.put(4, 6)];
    const verdict = await verifyPartition(scene.store, await scene.partition(), () => {
      for (const name of names.slice(isSwept ? 0 : 1, 2)) scene.memory.objects.delete(name);
    });
    expect(verdict).toEqual({ gaps: isSwept ? [] : [{ firstOffset: 2, nextOffset: 4 }], damaged: [] });
  }
});
