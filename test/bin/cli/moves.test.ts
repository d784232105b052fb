import { expect, test } from 'vitest';
import { describeMove, ProgressBar } from '../../../bin/cli/moves.ts';

test('the progress bar follows the bytes, and stays while they are unknown or grow', () => {
  const bar = new ProgressBar();
  const left = [undefined, 1_000, 500, undefined, 600, 0];
  expect(left.map((bytesLeft) => bar.next({ movesLeft: 4, bytesLeft }))).toEqual([
    '[--------------------]   0 %',
    '[--------------------]   0 %',
    '[##########----------]  50 %',
    '[##########----------]  50 %',
    '[##########----------]  50 %',
    '[####################] 100 %',
  ]);
});

test('the progress bar counts the moves of empty partitions', () => {
  const bar = new ProgressBar();
  bar.next({ movesLeft: 4, bytesLeft: 0 });
  expect(bar.next({ movesLeft: 3, bytesLeft: 0 })).toBe('[#####---------------]  25 %');
});

test('a move has a percentage only if its sizes are known', () => {
  const moves = [{ from: 'n1', to: 'n5', bytes: 10, copiedBytes: 4 }, { to: 'n5', bytes: 10 }, { from: 'n1' }, {}];
  expect(moves.map(describeMove)).toEqual(['n1 -> n5, 40 %', 'adding n5', 'removing n1', 'canceling']);
});
