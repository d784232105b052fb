/** Decides from the inventories of the nodes whether a planned move may begin. */
import { type Catalog, isGivingUp, type PlannedMove, type WantedMove } from '../../machines/index.ts';
import type { Inventory, LogReport } from './inventory.ts';

/** Returns the node that keeps the only replica after this move, or undefined if the move does not leave just one. */
export function soleSurvivor(catalog: Catalog, { groupId, from, to }: PlannedMove): string | undefined {
  const others = catalog.replicasOf(groupId)?.filter((node) => node !== from);
  return to === undefined && others?.length === 1 ? others[0] : undefined;
}

/**
 * Returns the move to propose, or why it has to wait.
 * @param survivor See soleSurvivor(). If there is one, the inventories report the verification of the partition.
 */
export function checkMove(
  catalog: Catalog,
  inventories: ReadonlyMap<string, Inventory>,
  { groupId, from, to, isRequired }: PlannedMove,
  survivor: string | undefined,
): WantedMove | { readonly waitsFor: string } {
  const topic = `topic "${catalog.topicOfGroup(groupId)?.name}"`;
  const logOn = (node: string): LogReport | undefined =>
    inventories.get(node)?.logs.find((log) => log.groupId === groupId);
  const target = to === undefined ? undefined : inventories.get(to);
  // An old log would bring back records that were compacted or erased since. A former target's log is current.
  if (to !== undefined && !target?.vacant.includes(groupId) && !catalog.holdersOf(groupId)?.includes(to))
    return { waitsFor: `Node "${to}" has not confirmed that its old replica of ${topic} is removed.` };
  const mayKeepSource = from !== undefined && !isGivingUp(catalog.node(from));
  // Dropping a live replica could leave the partition with fewer intact copies than its replication factor.
  const isDroppingLive = to === undefined && mayKeepSource && inventories.has(from);
  const needsSync = !isRequired || isDroppingLive || survivor !== undefined;
  if (needsSync && !catalog.holdersOf(groupId)?.some((node) => logOn(node)?.isInSync))
    return { waitsFor: `A partition of ${topic} has no leader, or a replica that is out of sync.` };
  const move = { groupId, from, to, vacantAt: target?.appliedIndex, reason: isRequired ? 'required' : 'run' } as const;
  if (survivor === undefined) return move;
  // No peer can repair the last replica, so it has to be intact. If only the other one is, that one stays.
  const isIntact = logOn(survivor)?.isIntact;
  if (isIntact === true) return move;
  if (isIntact === false && mayKeepSource && logOn(from)?.isIntact === true) return { ...move, from: survivor };
  const state = isIntact === false ? 'is damaged' : 'is not verified yet';
  return { waitsFor: `The replica of ${topic} that is to stay on node "${survivor}" ${state}.` };
}
