/** Turns the catalog and the inventories of the nodes into the planner's input. */
import type { Chunked } from '../../base/chunks.ts';
import {
  type Catalog,
  type CatalogMember,
  type CatalogTopic,
  isGivingUp,
  isMovable,
  type Plan,
  type PlanNode,
  type PlanPartition,
  plan,
  replicasAfterMove,
  replicasWanted,
} from '../../machines/index.ts';
import { topicsWithExtraReplicas } from '../topics/replica-counts.ts';
import type { Inventory } from './inventory.ts';

export interface Survey extends Plan {
  /** The size of the largest replica, by group. */
  readonly sizes: ReadonlyMap<number, number>;
}

const LOGS_WITHOUT_PAUSE = 200;

export function* survey(
  catalog: Catalog,
  inventories: ReadonlyMap<string, Inventory>,
  isRun: boolean,
): Chunked<Survey> {
  // The catalog can change at every yield, so its topics are copied.
  const topics = [...catalog.topics()];
  const members = catalog.nodes.filter(({ state }) => state !== 'joining');
  const nodes = members.map((member) => planNode(member, inventories.get(member.id)));
  const sizes = new Map<number, number>();
  for (const { logs } of inventories.values()) {
    for (const { groupId, bytes } of logs) sizes.set(groupId, Math.max(bytes, sizes.get(groupId) ?? 0));
    if (logs.length > LOGS_WITHOUT_PAUSE) yield;
  }
  return { ...(yield* plan(nodes, planPartitions(topics, topicsWithExtraReplicas(catalog), sizes), isRun)), sizes };
}

/** Describes a node for the planner. */
function planNode(member: CatalogMember, inventory: Inventory | undefined): PlanNode {
  const { id, replacedBy, isEmptied, isDrained } = member;
  const { zone, machine } = inventory ?? member;
  const state = member.state === 'leaving' ? 'leaving' : isEmptied ? 'emptied' : isDrained ? 'drained' : undefined;
  const { storedBytes = 0, spareBytes = 0, diskFreeBytes = 0, diskTotalBytes = 0 } = inventory ?? {};
  return {
    id,
    zone,
    machine,
    state,
    replacedBy,
    capacityBytes: storedBytes + spareBytes,
    otherBytes: Math.max(0, diskTotalBytes - diskFreeBytes - storedBytes),
    isDown: inventory === undefined,
    isFull: inventory?.isFull,
  };
}

function* planPartitions(
  topics: readonly CatalogTopic[],
  reducible: ReadonlySet<CatalogTopic>,
  sizes: ReadonlyMap<number, number>,
): Iterable<PlanPartition> {
  for (const topic of topics) {
    for (const placed of topic.partitions) {
      yield {
        groupId: placed.groupId,
        topicId: topic.id,
        replicas: replicasAfterMove(placed),
        replicasWanted: replicasWanted(placed, topic),
        bytes: sizes.get(placed.groupId) ?? 0,
        isMoving: !isMovable(placed),
        avoidsEmptied: reducible.has(topic),
      };
    }
  }
}

/** Whether replicas are moving, or will move without another request. */
export function hasWork(catalog: Catalog): boolean {
  if (catalog.balance !== undefined || catalog.moving.length > 0) return true;
  if (catalog.nodes.some((member) => isGivingUp(member) && catalog.loadOf(member.id).replicas > 0)) return true;
  const members = catalog.nodes.filter(({ state }) => state === 'member').length;
  return catalog
    .topics()
    .some((topic) =>
      topic.partitions.some((placed) => placed.replicas.length !== Math.min(replicasWanted(placed, topic), members)),
    );
}

/** Returns why a balancing run cannot continue, or undefined if it can. */
export function obstacleToRun(catalog: Catalog, inventories: ReadonlyMap<string, Inventory>): string | undefined {
  for (const { id, state } of catalog.nodes) {
    if (state !== 'member') return `Node "${id}" is ${state}.`;
    if (!inventories.has(id)) return `Node "${id}" is down or does not answer.`;
  }
  return undefined;
}
