/** The order in which a node compacts its partitions. */
import { expect, test } from 'vitest';
import { CompactionDriver, type CompactionDriverParts } from '../../src/node/compaction.ts';
import { SimTime, simEnv } from '../broker/support/sim-env.ts';

test('a partition that is always due does not keep the others waiting', async () => {
  const time = new SimTime();
  const passes: number[] = [];
  const partitionOf = (groupId: number): object => ({
    groupId,
    cleaner: {
      isDue: () => groupId !== 2,
      run: async () => {
        passes.push(groupId);
        return { kind: 'done', reclaimedBytes: 0, segmentsRewritten: 0, opaqueBatches: 0, isComplete: true };
      },
    },
  });
  const topic = { compaction: {}, partitions: [1, 2, 3, 4].map((groupId) => ({ groupId })) };
  const driver = new CompactionDriver({
    env: simEnv(time, 1, [], { isOver: false, skewMs: 0 }),
    metrics: { add: () => undefined },
    host: { catalog: { topics: () => [topic], topicOfGroup: () => topic }, get: partitionOf },
    mapBytes: 1_536,
    periods: { lookMs: 100, retryMs: 100, reportMs: 100 },
  } as unknown as CompactionDriverParts);
  for (let ticks = 0; ticks < 5; ticks += 1) {
    driver.tick();
    await time.advance(10);
  }
  expect(passes).toEqual([1, 3, 4, 1, 3]);
});
