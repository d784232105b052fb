/** The order in which a node compacts its partitions, their pauses, and the size of their key table. */
import { expect, test, vi } from 'vitest';
import { CompactionDriver, type CompactionDriverParts } from '../../src/node/compaction.ts';
import type { KeyMap } from '../../src/partition/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { type LogLine, SimTime, simEnv } from '../broker/support/sim-env.ts';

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
    lag: { isCurrent: true },
    mapBytes: 1_536,
    periods: { lookMs: 100, retryMs: 100, reportMs: 100 },
  } as unknown as CompactionDriverParts);
  for (let ticks = 0; ticks < 5; ticks += 1) {
    driver.tick();
    await time.advance(10);
  }
  expect(passes).toEqual([1, 3, 4, 1, 3]);
});

/** Drives one partition with this cleaner. */
async function drive(time: SimTime, cleaner: object, forMs: number, parts: Partial<CompactionDriverParts> = {}) {
  const lines: LogLine[] = [];
  const partition = { groupId: 1, cleaner };
  const topic = { compaction: {}, partitions: [partition] };
  const driver = new CompactionDriver({
    env: simEnv(time, 1, lines, { isOver: false, skewMs: 0 }),
    metrics: { add: () => undefined },
    host: { catalog: { topics: () => [topic], topicOfGroup: () => topic }, get: () => partition },
    lag: { isCurrent: true },
    bytesPerSecond: 1_000,
    periods: { lookMs: 10, retryMs: 100, reportMs: 100 },
    ...parts,
  } as unknown as CompactionDriverParts);
  for (let ms = 0; ms < forMs; ms += 10) {
    driver.tick();
    await time.advance(10);
  }
  return lines;
}

const DONE = { kind: 'done', reclaimedBytes: 0, segmentsRewritten: 0, opaqueBatches: 0, isComplete: true };
const MIB = 1024 * 1024;

test.each([
  ['is known to lag', {}, false],
  ['cannot confirm a minimum lag', { minLagMs: 1 }, true],
])('no pass starts while the catalog %s', async (_, compaction, isCurrent) => {
  const run = vi.fn(async () => DONE);
  const partition = { groupId: 1, cleaner: { isDue: () => true, run } };
  const topic = { compaction, partitions: [partition] };
  const host = { catalog: { topics: () => [topic], topicOfGroup: () => topic }, get: () => partition };
  const levels = { catchUpWithCatalog: () => Promise.reject(new LogError('NO_LEADER')) };
  await drive(new SimTime(), {}, 50, { host: host as never, levels, lag: { isCurrent }, mapBytes: 1_536 });
  expect(run).not.toHaveBeenCalled();
});

test('a partition rests ten times as long as its last pass took', async () => {
  const time = new SimTime();
  const startsMs: number[] = [];
  const run = async ({ pace }: { pace(bytes: number): Promise<void> }) => {
    startsMs.push(time.nowMs);
    await pace(100);
    return DONE;
  };
  await drive(time, { waiting: 0, isDue: (...[, , isResting]: unknown[]) => !isResting, run }, 3_000);
  expect(startsMs.map((ms) => ms - startsMs[0]!)).toEqual([0, 1_100, 2_200]);
});

test.each([
  ['400,000 keys', 400_000, {}, true],
  ['ten times as many', 4_000_000, {}, true],
  ['more than 256 MiB hold', 7_000_000, { spareMemoryBytes: () => 4_096 * MIB }, false],
  ['more than the spare memory holds', 4_000_000, { spareMemoryBytes: () => 100 * MIB }, false],
  ['few keys without spare memory', 300_000, { spareMemoryBytes: () => -1 }, true],
  ['more than a configured size holds', 400_000, { mapBytes: 16 * MIB }, false],
])('the key table fits, or a warning names its setting: %s', async (_, waiting, parts, fits) => {
  const answers: boolean[] = [];
  const run = async ({ map }: { map: KeyMap }) => {
    answers.push(map.hasSpaceFor(waiting));
    return DONE;
  };
  const lines = await drive(new SimTime(), { waiting, isDue: () => true, run }, 10, parts);
  expect(answers).toEqual([fits]);
  expect(lines.some(({ level, message }) => level === 'warn' && message.includes('compaction.mapBytes'))).toBe(!fits);
});
