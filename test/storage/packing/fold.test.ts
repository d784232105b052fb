import { describe, expect, test } from 'vitest';
import { fold, unfold } from '../../../storage/log/fold.ts';
import { FRAME_MAGIC, frameSeed } from '../../../storage/log/frame.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { ModelDisk } from '../../support/model-disk.ts';
import { seededRandom } from '../../support/model-tree.ts';
import { appendSegment, FIRST, isSameBytes, open } from './fixture.ts';

const COMPACTED_MAGIC = 0xf243_444c;

/** Random bytes. Most have plausible sizes and kinds, since folding would stop at the first header otherwise. */
function randomBlock(below: (limit: number) => number): { bytes: Uint8Array; firstHeader: number } {
  const bytes = Uint8Array.from({ length: below(1_500) }, () => below(256));
  const view = new DataView(bytes.buffer);
  const firstHeader = below(10) === 0 ? below(2 ** 32) : below(100);
  for (let at = firstHeader; at + 12 <= bytes.length && below(20) > 0;) {
    const [kind, payloadBytes] = [below(4), below(130)];
    view.setUint32(at + 4, [FRAME_MAGIC, COMPACTED_MAGIC][kind] ?? payloadBytes, true);
    if (kind === 1) view.setUint32(at + 8, payloadBytes, true);
    if (kind > 1) bytes.set([below(3), 0, below(3)], at + 9);
    at += [96, 120 + payloadBytes][kind] ?? 96 + payloadBytes;
  }
  return { bytes, firstHeader };
}

describe('folding', () => {
  test('is reversible for any bytes, in both directions', () => {
    const rounds = amount(1_500, 300_000);
    let changed = 0;
    for (let seed = firstSeed(); seed < firstSeed() + rounds; seed++) {
      const random = seededRandom(seed);
      const below = (limit: number): number => Math.floor(random() * limit);
      const { bytes, firstHeader } = randomBlock(below);
      const context = { firstHeader, position: below(2 ** 34), seed: below(2 ** 32) };
      const folded = fold(bytes, context);
      if (!isSameBytes(folded, bytes)) changed++;
      unfold(folded, context);
      const unfolded = bytes.slice();
      unfold(unfolded, context);
      if (!isSameBytes(folded, bytes) || !isSameBytes(fold(unfolded, context), bytes)) expect.fail(`seed ${seed}`);
    }
    expect(changed).toBeGreaterThan(rounds / 2);
  });

  test('makes the headers of regular appends equal, for the codec to find', async () => {
    const disk = new ModelDisk();
    const { log, directory } = await open(disk);
    await appendSegment(log, [100, 110, 100, 100, 100]);
    const plain = disk.peek(FIRST).subarray(4096);
    const folded = fold(plain, { firstHeader: 0, position: 4096, seed: frameSeed(directory.diskUuid, 1) });
    const differences = (bytes: Uint8Array): number[] => {
      const [fourth, fifth] = [3 * 292 + 10, 4 * 292 + 10];
      return Array.from({ length: 192 }, (_, at) => at).filter((at) => bytes[fourth + at] !== bytes[fifth + at]);
    };
    expect(differences(plain).length).toBeGreaterThan(30);
    // The commit hint, which this log never advances.
    expect(differences(folded)).toEqual([40]);
  });
});
