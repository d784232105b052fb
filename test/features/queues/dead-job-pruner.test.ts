/** The search for dead jobs whose dead letters are gone. */
import { expect, test } from 'vitest';
import { JobTable } from '../../../src/features/queues/machine/job-table.ts';
import { DeadJobPruner } from '../../../src/features/queues/retention/dead-job-pruner.ts';
import { SimTime, simEnv } from '../../broker/support/sim-env.ts';

test('looks at the dead jobs of each partition in a tick of its own, also if they are few', async () => {
  const time = new SimTime();
  const dead = new JobTable();
  dead.set({ offset: 0, grant: 1, timeMs: 0, deliveries: 1, losses: 0, keyHash: 0, copy: undefined });
  let turn = 0;
  const nextTick = async (): Promise<void> => {
    turn += 1;
  };
  const turns = new Set<number>();
  const get = (): object => {
    turns.add(turn);
    return { dead };
  };
  const led = Array.from({ length: 100 }, () => ({ machine: { all: () => [{ name: 'mails', dead }], get } }));
  const pruner = new DeadJobPruner({ env: simEnv(time, 1, []), nextTick } as never);
  pruner.tick(led as unknown as Parameters<DeadJobPruner['tick']>[0]);
  await time.advance(1_000);
  expect(turns.size).toBe(100);
});
