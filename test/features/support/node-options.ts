/** Options that make the nodes of a long test cheaper. */
import { onTestFinished, vi } from 'vitest';
import { Broker, type BrokerOptions } from '../../../src/api/index.ts';

const { start } = Broker;

/**
 * A coarse Raft clock, for tests that wait for minutes and do not depend on the duration of an election. Idle
 * partitions rest after a second, as they do by default.
 */
export const COARSE_TICKS: Pick<BrokerOptions, 'tickMs' | 'timing'> = {
  tickMs: 50,
  timing: { heartbeatTicks: 2, electionTicksMin: 10, electionTicksMax: 20, quiesceTicks: 20 },
};

/** Changes the options of the nodes that the current test starts from now on. The changes of several calls add up. */
export function startNodesWith(changes: Partial<BrokerOptions>): void {
  const spy = vi.spyOn(Broker, 'start');
  const inner = spy.getMockImplementation() ?? start;
  spy.mockImplementation((options, ...rest) => inner({ ...options, ...changes }, ...rest));
  onTestFinished(() => spy.mockRestore());
}
