/** Which replicas use the journal. */
import { expect, test } from 'vitest';
import { journalUse } from '../../src/partition/journal-use.ts';
import type { PartitionDependencies } from '../../src/partition/options.ts';

const THREE = ['n1', 'n2', 'n3'];

function replica(voters: string[], votersOutgoing: string[] = []) {
  const world = { nowMs: 0, levels: { n2: 11, n3: 11 } as Record<string, number> };
  const dependencies = {
    env: { clock: { monotonicMs: () => world.nowMs } },
    directory: { nodeId: 'n1' },
    featureLevelOf: (peer: string) => world.levels[peer] ?? 0,
  } as unknown as PartitionDependencies;
  return { world, mayJournal: journalUse(dependencies, () => ({ voters, votersOutgoing, learners: [] })) };
}

test('a replica journals only with three or more voters, outside a membership change', () => {
  const replicas = [replica(['n1']), replica(['n1', 'n2']), replica(THREE, ['n1']), replica(THREE)];
  expect(replicas.map(({ mayJournal }) => mayJournal())).toEqual([false, false, false, true]);
});

test('a replica journals only while every other voter understands doubtful votes', () => {
  const { world, mayJournal } = replica(THREE);
  for (const level of [10, 11, 10]) {
    world.levels.n3 = level;
    world.nowMs += 1_000;
    expect(mayJournal()).toBe(level === 11);
  }
});
