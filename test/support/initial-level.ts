import { onTestFinished, vi } from 'vitest';
import { Broker } from '../../src/api/index.ts';

/**
 * The clusters that the current test founds in this process from now on start at this feature level, and rise from it
 * as upgraded clusters do.
 */
export function foundClustersAt(initialLevel: number): void {
  const { start } = Broker;
  const spy = vi.spyOn(Broker, 'start');
  spy.mockImplementation((options, ...rest) => start({ ...options, initialLevel }, ...rest));
  onTestFinished(() => spy.mockRestore());
}
