/** Describes a plan, and the moves that are under way, for operators. */
import type { Catalog, CatalogPartition, Plan } from '../../machines/index.ts';
import type { BalancePlan, BalanceStatus, MovingReplica, NodeBalance } from '../../protocol/index.ts';
import { dueRaises } from '../topics/replica-counts.ts';
import { bytesOf } from './balancer.ts';
import type { Inventory, LogReport } from './inventory.ts';
import { hasWork } from './survey.ts';

const MOVES_LISTED_MAX = 1_000;

/** Describes a plan. @param bytesPerSecond The rate limit of each sending node. */
export function describePlan(catalog: Catalog, plan: Plan, bytesPerSecond: number): BalancePlan {
  const { moves, leaders, before, after } = plan;
  // The leader of a partition sends its copies, and all leaders send at the same time.
  const sent = new Map<string | undefined, number>();
  for (const { groupId, bytes } of moves) {
    const leader = catalog.replicasOf(groupId)?.[0];
    sent.set(leader, (sent.get(leader) ?? 0) + bytes);
  }
  return {
    moves: moves.length,
    leaderChanges: leaders.length,
    bytes: bytesOf(moves),
    seconds: Math.ceil(Math.max(0, ...sent.values()) / bytesPerSecond),
    nodes: [...before].map(([node, load]) => ({ node, before: load, after: after.get(node)! })),
  };
}

/** Describes the moves in progress. @param inventories They must include the logs of the moving partitions. */
export function describeStatus(
  catalog: Catalog,
  inventories: ReadonlyMap<string, Inventory>,
  bytesPerSecond: number | undefined,
): BalanceStatus {
  const logs = new Map<number, Map<string, LogReport>>();
  for (const [node, inventory] of inventories) {
    for (const log of inventory.logs) logs.set(log.groupId, (logs.get(log.groupId) ?? new Map()).set(node, log));
  }
  const moves = catalog.moving.map((placed) => describeMove(catalog, placed, logs.get(placed.groupId) ?? new Map()));
  const isDone = !hasWork(catalog) && dueRaises(catalog).length === 0;
  const backlog = [...inventories.values()].find((inventory) => inventory.backlog !== undefined)?.backlog;
  const queued = isDone ? [] : backlog?.queued;
  const leftOf = (isCounted: (node: string | undefined) => boolean): Pick<NodeBalance, 'movesLeft' | 'bytesLeft'> => {
    if (queued === undefined) return {};
    const underWay = moves.map(({ to, bytes = 0, copiedBytes = 0 }) => ({
      node: to,
      moves: 1,
      bytes: bytes - copiedBytes,
    }));
    const left = [...queued, ...underWay].filter(({ node }) => isCounted(node));
    return { movesLeft: sum(left.map((one) => one.moves)), bytesLeft: sum(left.map((one) => one.bytes)) };
  };
  const nodes = catalog.nodes.map((member): NodeBalance => {
    const { id: node } = member;
    const inventory = inventories.get(node);
    const { zone, machine } = inventory ?? member;
    const { storedBytes: bytes, diskFreeBytes, diskTotalBytes } = inventory ?? {};
    const left = leftOf((receiver) => receiver === node);
    return { node, zone, machine, ...catalog.loadOf(node), bytes, diskFreeBytes, diskTotalBytes, ...left };
  });
  return {
    isRunning: catalog.balance !== undefined,
    isDone,
    bytesPerSecond: catalog.balance?.bytesPerSecond ?? bytesPerSecond,
    ...leftOf(() => true),
    waitsFor: isDone ? undefined : backlog?.waitsFor,
    moves: moves.slice(0, MOVES_LISTED_MAX),
    nodes,
  };
}

function describeMove(catalog: Catalog, placed: CatalogPartition, logs: ReadonlyMap<string, LogReport>): MovingReplica {
  const { groupId, partition, move } = placed;
  const { from, to } = move!;
  const leader = [...logs.values()].find(({ isInSync }) => isInSync !== undefined);
  const bytes = to === undefined ? 0 : leader?.bytes;
  const copied = to === undefined ? 0 : logs.get(to)?.bytes;
  const copiedBytes = copied === undefined || bytes === undefined ? undefined : Math.min(copied, bytes);
  const { name: topic } = catalog.topicOfGroup(groupId)!;
  return { topic, partition, from, to, bytes, copiedBytes, stalledMs: leader?.stalledMs };
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
