/**
 * The nodes and moves that the catalog chose by itself below BALANCING_LEVEL. An old log must replay to the same state,
 * so these results must never change.
 */
import { replicasWanted } from './moves.ts';
import type { CatalogMember, CatalogMembers, CatalogPartition, CatalogTopic } from './types.ts';

/** Returns a function that gives a partition a move if it has a replica on a leaving node, or too few replicas. */
export function earlierPlanner(
  catalog: CatalogMembers,
): (placed: CatalogPartition, topic: CatalogTopic) => CatalogPartition {
  const load = new Map<string, number>();
  for (const { partitions } of catalog.topics) {
    for (const { replicas, move } of partitions) {
      for (const node of [...replicas, ...(move?.to === undefined ? [] : [move.to])]) {
        load.set(node, (load.get(node) ?? 0) + 1);
      }
    }
  }
  return (placed, topic) => withMove(placed, topic, catalog, load);
}

/** The nodes for new replicas: those that are not drained, or all members when these are too few. */
export function placeable(members: readonly CatalogMember[], count: number): readonly CatalogMember[] {
  const staying = members.filter(({ state }) => state === 'member');
  const willing = staying.filter(({ isDrained }) => !isDrained);
  return willing.length >= count ? willing : staying;
}

export function withMove(
  placed: CatalogPartition,
  topic: CatalogTopic,
  { members }: CatalogMembers,
  load: Map<string, number>,
): CatalogPartition {
  if (placed.move !== undefined) return placed;
  const leaving = members.find(({ id, state }) => state === 'leaving' && placed.replicas.includes(id));
  const isShort = leaving === undefined && placed.replicas.length < replicasWanted(placed, topic);
  const to = leaving !== undefined || isShort ? targetFor(placed, leaving, members, load) : undefined;
  // A former target may be a voter by now, so its group must remove it even when no other node replaces it. The move
  // names it, so that a late report of another move does not match this one.
  const from = leaving?.id ?? (to === undefined ? placed.formerTargets?.at(-1) : undefined);
  if (from === undefined && to === undefined) return placed;
  if (to !== undefined) load.set(to, (load.get(to) ?? 0) + 1);
  return { ...placed, move: { from, to } };
}

/** The replacement of the leaving node, else the node with the fewest replicas; undefined when every node has one. */
function targetFor(
  { replicas }: CatalogPartition,
  leaving: CatalogMember | undefined,
  members: readonly CatalogMember[],
  load: ReadonlyMap<string, number>,
): string | undefined {
  const free = members.filter(({ id, state }) => state === 'member' && !replicas.includes(id));
  if (free.some(({ id }) => id === leaving?.replacedBy)) return leaving?.replacedBy;
  const candidates = placeable(free, 1).map(({ id }) => id);
  return candidates.sort((a, b) => (load.get(a) ?? 0) - (load.get(b) ?? 0) || (a < b ? -1 : 1))[0];
}
