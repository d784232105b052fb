/**
 * Fencing tokens never go back. Every restore, promotion and accepted loss raises a floor to the microseconds since
 * 2026, and tokens continue there (machines/tokens.ts). No log gets a million entries per second, so no earlier token
 * of any cluster has reached that floor.
 *
 * The catalog has the floor of the cluster. It is raised before a topic opens, so a crash in between only raises it
 * twice. A loss may be accepted while the catalog has no leader, so a replica that knows of its own loss needs no
 * catalog: it takes the floor from the clock whenever it begins to lead.
 */
import type { CatalogCommand, CatalogOutcome } from '../../machines/index.ts';
import type { NodeContext } from '../../node/index.ts';

const EPOCH_MS = Date.UTC(2026, 0);

export interface TokenFloorParts {
  nowMs(): number;
  change(command: CatalogCommand): Promise<CatalogOutcome>;
}

/** The floor for fencing tokens. If the clock is before 2026, Unix time in ms still exceeds every log index. */
function floorAt(nowMs: number): number {
  return Math.max(Math.floor(nowMs), (Math.floor(nowMs) - EPOCH_MS) * 1000);
}

export async function raiseTokenFloor({ nowMs, change }: TokenFloorParts): Promise<void> {
  await change({ kind: 'raise-tokens', floor: floorAt(nowMs()) });
}

/** To be called when this node begins to lead a log. @returns a function that gives the current floor, or 0. */
export function tokenFloorOf({ env, host }: Pick<NodeContext, 'env' | 'host'>, groupId: number): () => number {
  const own = host.get(groupId)?.rejoining.mayHaveLostEntries === true ? floorAt(env.clock.nowMs()) : 0;
  return () => Math.max(own, host.catalog.tokenFloor);
}
