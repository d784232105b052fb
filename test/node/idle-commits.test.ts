import { expect, test } from 'vitest';
import type { Env } from '../../src/base/env.ts';
import { type DiskHealth, IdleCommits } from '../../src/node/index.ts';
import type { Partition } from '../../src/partition/index.ts';

class Replica {
  readonly reads = { appliedIndex: 1 };
  isCommitFlushed = false;
  isHanging = false;
  flushes = 0;

  async flushCommit(): Promise<void> {
    this.flushes += 1;
    if (this.isHanging) await new Promise(() => undefined);
    this.isCommitFlushed = true;
  }
}

/** Ticks four times a second, as a node does. */
async function run(replicas: readonly Replica[], seconds: number, onTick?: () => void, isSlow = false): Promise<void> {
  let nowMs = 0;
  const env = { clock: { monotonicMs: () => nowMs } } as Env;
  const open = function* (): Generator<Partition> {
    yield* replicas as unknown as Partition[];
  };
  const commits = new IdleCommits({ env, host: { open, diskHealth: { flushes: { isSlow } } as DiskHealth } });
  for (; nowMs < seconds * 1_000; nowMs += 250) {
    onTick?.();
    commits.tick();
    await new Promise(setImmediate);
  }
}

test('an idle log stores its hint once, also beside a hanging log, and a busy log never does', async () => {
  const [idle, busy, hanging] = [new Replica(), new Replica(), new Replica()];
  hanging.isHanging = true;
  await run([idle, busy, hanging], 30, () => busy.reads.appliedIndex++);
  expect([idle.flushes, busy.flushes, hanging.flushes]).toEqual([1, 0, 1]);
});

test('a slow disk gets no further flushes', async () => {
  const idle = new Replica();
  await run([idle], 30, undefined, true);
  expect(idle.flushes).toBe(0);
});

test.each([100, 1_000])('%i idle logs store 16 hints a second', async (length) => {
  const replicas = Array.from({ length }, () => new Replica());
  await run(replicas, 2 + 5);
  expect(replicas.filter(({ flushes }) => flushes > 0)).toHaveLength(16 * 5);
});
