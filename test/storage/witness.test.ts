import { expect, test, vi } from 'vitest';
import { StorageError } from '../../storage/index.ts';
import { Witness } from '../../storage/log/witness.ts';
import { ModelDisk } from '../support/model-disk.ts';
import { startNode, startPair } from './journal/fixture.ts';

async function saved(groups: readonly number[]): Promise<{ disk: ModelDisk; witness: Witness }> {
  const disk = new ModelDisk();
  const witness = await Witness.load(disk, '/', []);
  for (const group of groups) witness.note(group, { segmentId: 1, index: 10 * group });
  await witness.save();
  return { disk, witness };
}

async function indexesOn(disk: ModelDisk): Promise<(number | undefined)[]> {
  const witness = await Witness.load(disk.afterCrash(1), '/', [1, 2, 3, 4]);
  return [1, 2, 3, 4].map((group) => witness.endOf(group)?.index);
}

test('a new log reuses the slot of a removed one, and a save survives a power cut', async () => {
  const { disk, witness } = await saved([1, 2, 3]);
  witness.forget(2);
  witness.note(4, { segmentId: 1, index: 40 });
  await witness.save();
  expect(await indexesOn(disk)).toEqual([10, undefined, 30, 40]);
  expect(disk.peek('/witness')).toHaveLength(3 * 64);
});

test('a free slot is not damage', async () => {
  const { disk, witness } = await saved([1, 2, 3]);
  witness.forget(2);
  await witness.save();
  expect(await indexesOn(disk)).toEqual([10, undefined, 30, undefined]);
});

test.each<[string, (bytes: Uint8Array) => Uint8Array]>([
  ['a wrong byte', (bytes) => bytes.fill(7, 90, 91)],
  ['zeros', (bytes) => bytes.fill(0, 64, 128)],
  ['a copy of another', (bytes) => bytes.copyWithin(64, 0, 64)],
])('a slot with %s puts only its own log in doubt, also after the next save', async (_, damage) => {
  const { disk } = await saved([1, 2, 3]);
  disk.damage('/witness', damage);
  await (await Witness.load(disk, '/', [1, 2, 3])).save();
  const witness = await Witness.load(disk.afterCrash(1), '/', [1, 2, 3, 4]);
  const segments = [1, 2, 3, 4].map((group) => witness.endOf(group)?.segmentId);
  expect(segments).toEqual([1, Number.MAX_SAFE_INTEGER, 1, undefined]);
});

test('an unreadable file puts every log in doubt, and the next save replaces all its slots', async () => {
  const { disk } = await saved([1, 2, 3]);
  const open = vi.spyOn(disk, 'open');
  open.mockRejectedValue(new StorageError('IO', 'unreadable', { cause: { code: 'EIO' } }));
  const witness = await Witness.load(disk, '/', [3]);
  open.mockRestore();
  expect(witness.endOf(3)?.segmentId).toBe(Number.MAX_SAFE_INTEGER);
  witness.note(3, { segmentId: 1, index: 35 });
  await witness.save();
  expect(await indexesOn(disk)).toEqual([undefined, undefined, 35, undefined]);
});

test('a save that found the disk full is repeated without a further change', async () => {
  const { disk, witness } = await saved([]);
  witness.note(1, { segmentId: 1, index: 10 });
  disk.capacityBytes = 0;
  await expect(witness.save()).rejects.toMatchObject({ code: 'FULL' });
  disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  await witness.save();
  expect(await indexesOn(disk)).toEqual([10, undefined, undefined, undefined]);
});

test.each(['removed', 'set aside'])('a log does not inherit the witnessed end of one that was %s', async (how) => {
  const disk = new ModelDisk();
  const { node, a } = await startPair(disk);
  const { directory } = node;
  await a.log.close();
  await directory.saveWitness();
  if (how === 'removed') await directory.removeLog(1);
  await directory.mark(1, { id: '0'.repeat(32), reason: how });
  if (how === 'set aside') await directory.setAside(1);
  await node.create(1);
  const { log } = await (await startNode(disk.afterCrash(1))).open(1);
  expect(log.isEndInDoubt).toBe(false);
});
