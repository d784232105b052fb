import { expect, test, vi } from 'vitest';
import { CatalogLag, type CatalogLagParts } from '../../src/node/catalog-lag.ts';

test.each([1, 500])('a founder waits for its peers once its catalog lists them, after %i ticks', (ticks) => {
  const members = vi.fn(() => 1);
  const parts = { env: { clock: { monotonicMs: () => 0 } }, metrics: { set: vi.fn() }, tickMs: 10, members };
  const lag = new CatalogLag(parts as unknown as CatalogLagParts);
  for (let tick = 0; tick < ticks; tick += 1) lag.tick();
  expect(lag.isCurrent).toBe(true);
  members.mockReturnValue(3);
  lag.applied(36, true);
  expect(lag.isCurrent).toBe(false);
  lag.heardFrom('n2');
  expect(lag.isCurrent).toBe(true);
});
