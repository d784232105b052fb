import { expect, test } from 'vitest';
import { describeMove, ProgressBar, waitForMoves } from '../../../bin/cli/moves.ts';
import type { Terminal } from '../../../bin/cli/terminal.ts';
import type { Client } from '../../../src/client/index.ts';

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

test('the wait for an emptied node ends once it is empty and the remaining moves cannot begin', async () => {
  const waitsFor = 'No node that is up has room.';
  const statuses = [
    { waitsFor, moves: [], nodes: [{ node: 'n5', replicas: 1 }] },
    { waitsFor, moves: [{ from: 'n5' }], nodes: [{ node: 'n5', replicas: 0 }] },
    { moves: [], nodes: [{ node: 'n5', replicas: 0 }] },
    { waitsFor, moves: [], nodes: [{ node: 'n5', replicas: 0 }] },
    { isDone: true, moves: [], nodes: [] },
  ];
  const wait = (emptied?: string): Promise<unknown> => {
    const left = [...statuses];
    const client = { admin: { describeBalance: async () => left.shift() } } as unknown as Client;
    return waitForMoves(client, { clearProgress: () => undefined } as Terminal, emptied);
  };
  expect(await wait('n5')).toBe(statuses[3]);
  expect(await wait()).toBe(statuses[4]);
});

test('a move has a percentage only if its sizes are known', () => {
  const moves = [{ from: 'n1', to: 'n5', bytes: 10, copiedBytes: 4 }, { to: 'n5', bytes: 10 }, { from: 'n1' }, {}];
  expect(moves.map(describeMove)).toEqual(['n1 -> n5, 40 %', 'adding n5', 'removing n1', 'canceling']);
});
