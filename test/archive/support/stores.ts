import { onTestFinished, vi } from 'vitest';
import { Broker } from '../../../src/api/index.ts';
import { MemoryObjects } from '../../support/memory-store.ts';

interface StoreOptions {
  /** The nodes that get no store. */
  readonly without?: readonly string[];
}

/** The nodes that the current test starts in this process from now on share a store in memory. */
export function giveStores({ without = [] }: StoreOptions = {}): MemoryObjects {
  const objects = new MemoryObjects();
  const store = { open: () => objects.through(), requestsMax: 4, cacheBytes: 1024 * 1024, deleteAfterMs: 6_000 };
  const { start } = Broker;
  const spy = vi.spyOn(Broker, 'start');
  spy.mockImplementation((options, dependencies, ...rest) => {
    const archive = without.includes(options.nodeId) ? undefined : store;
    return start(options, { ...dependencies, archive }, ...rest);
  });
  onTestFinished(() => spy.mockRestore());
  return objects;
}
