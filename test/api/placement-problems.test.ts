import { expect, test } from 'vitest';
import { placementProblems } from '../../src/api/overview/placement-problems.ts';
import type { Catalog } from '../../src/machines/index.ts';
import type { BalanceStatus } from '../../src/protocol/index.ts';

/**
 * @param places The zone and the machine of n1, n2, ..., one letter each; `-` is none.
 * @param replicas The node numbers of each of the ten partitions of topic "t".
 */
function problemsOf(places: string, replicas: string, more: Partial<BalanceStatus> = {}): readonly string[] {
  const ids = [...replicas].map((digit) => `n${digit}`);
  const partitions = Array.from({ length: 10 }, (_, partition) => ({ partition, replicas: ids }));
  const catalog = {
    topics: () => [{ name: 't', partitions }],
    node: () => ({ state: 'member' }),
  } as unknown as Catalog;
  const nodes = places.split(' ').map((place, at) => {
    const [zone, machine] = [...place].map((letter) => (letter === '-' ? undefined : letter));
    const node = `n${at + 1}`;
    return { node, zone, machine, replicas: ids.includes(node) ? 10 : 0, leaders: 0, bytes: 0, diskFreeBytes: 1e9 };
  });
  const status = { isRunning: false, isDone: true, moves: [], nodes, ...more };
  return placementProblems(catalog, status).map(({ kind, text }) => `${kind}: ${text}`);
}

test.each([
  ['three nodes on one machine', '-A -A -A', '123', []],
  ['three zones', 'aA bB cC', '123', []],
  ['one replica on two nodes', '-A -B', '1', ['uneven']],
  ['one replica on three nodes', '-A -B -C', '1', ['one-replica', 'uneven']],
  ['an empty node', '-A -B -C -D', '123', ['uneven']],
  ['two zones', 'aA aB bC', '123', ['catalog-zone']],
  ['two replicas in one of three zones', 'aA aB bC bD cE cF', '123', ['majority-zone', 'uneven']],
  ['two replicas on one of three machines', '-A -A -B -B -C -C', '123', ['majority-machine', 'uneven']],
  ['a node whose machine is unknown', '-A -A --', '123', []],
])('%s', (_, places, replicas, kinds) => {
  expect(problemsOf(places, replicas).map((line) => line.split(':')[0])).toEqual(kinds);
});

test('nodes are not uneven if only the zones make them so', () => {
  const partitions = Array.from({ length: 20 }, (_, at) => ({ replicas: ['n1', 'n2', `n${3 + (at % 2)}`] }));
  const catalog = {
    topics: () => [{ name: 't', partitions }],
    node: () => ({ state: 'member' }),
  } as unknown as Catalog;
  const nodes = [...'abcc'].map((zone, at) => {
    return { node: `n${at + 1}`, zone, replicas: zone === 'c' ? 10 : 20, leaders: 5, bytes: 0, diskFreeBytes: 1e9 };
  });
  const problems = placementProblems(catalog, { isRunning: false, isDone: true, moves: [], nodes });
  expect(problems.map(({ kind }) => kind)).toEqual(['catalog-zone']);
});

test('a problem names its subject and its remedy', () => {
  expect(problemsOf('aA aB bC bD cE cF', '123')).toEqual([
    'majority-zone: Partition 0 of t (and 9 more) would stop with the loss of one zone, a: run `logdrive cluster balance`.',
    expect.stringMatching(/^uneven: Node n\d has 10 replicas and n\d has 0: run `logdrive cluster balance`\.$/),
  ]);
  expect(problemsOf('-A -B -C', '1')[0]).toContain('run `logdrive topic replicas t 3`');
});

test('during a run, only moves that stall or wait are problems', () => {
  const moves = [59_000, 61_000].map((stalledMs, partition) => ({
    topic: 't',
    partition,
    from: 'n1',
    to: 'n4',
    stalledMs,
  }));
  expect(problemsOf('-A -B -C -D', '123', { isDone: false, moves, waitsFor: 'Node "n2" is joining.' })).toEqual([
    expect.stringMatching(/^move-stalled: The move of partition 1 of t has not advanced .*: check n4/),
    'moves-waiting: Replicas wait to move. Node "n2" is joining.',
  ]);
});

test('an empty fourth member may be an unfinished replacement', () => {
  expect(problemsOf('aA aB aC aD', '123')).toEqual([expect.stringContaining('logdrive cluster replace OLD_NODE n4')]);
});
