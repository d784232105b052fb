import { onTestFinished, vi } from 'vitest';
import { CatalogPeers } from '../../../src/node/index.ts';

/**
 * For the rest of the test, nodes neither report nor announce changes of the catalog. A node without
 * a link to the catalog's leader then stays stale without knowing it.
 */
export function withoutCatalogReports(): void {
  const report = { appliedIndex: 0, changedIndex: 0, term: 0, leader: undefined };
  const spies = [
    vi.spyOn(CatalogPeers.prototype, 'report').mockReturnValue(report),
    vi.spyOn(CatalogPeers.prototype, 'announce').mockResolvedValue(),
  ];
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore();
  });
}
