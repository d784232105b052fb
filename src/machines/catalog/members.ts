/**
 * The members of the cluster, and the placement of replicas when a node joins or leaves. Pure functions of the
 * catalog's state: the same commands give the same members on every node.
 *
 *   add-node -> joining -- node-joined --> member -- remove-node --> leaving -- node-gone --> its id is used up
 *
 * One node joins or leaves at a time; from BALANCING_LEVEL on, one may join while another leaves. reassignment.ts
 * carries out the moves, and proposes 'moved' for each partition, then 'node-gone'. The id of a removed node is never
 * used again.
 *
 * The balancer chooses the moves. In logs below BALANCING_LEVEL, the catalog chose them (earlier-placement.ts).
 */

import { BALANCING_LEVEL } from '../../protocol/feature-level.ts';
import { withoutContradicted } from './declarations.ts';
import { earlierPlanner, withMove } from './earlier-placement.ts';
import { type Applying, withoutTarget } from './moves.ts';
import type {
  CatalogMember,
  CatalogMembers,
  CatalogMove,
  CatalogNode,
  CatalogOutcome,
  CatalogPartition,
} from './types.ts';

export type { CatalogMember, CatalogMove };

export type MemberCommand =
  | { readonly kind: 'add-node'; readonly id: string; readonly diskUuid: string; readonly peerAddress: string }
  | { readonly kind: 'node-joined'; readonly id: string }
  | {
      readonly kind: 'remove-node';
      readonly id: string;
      readonly by?: string | undefined;
      /** The node is down. If it is leaving already, moves that wait for it are redirected. */
      readonly isDown?: true | undefined;
    }
  | {
      readonly kind: 'moved';
      readonly groupId: number;
      readonly from?: string | undefined;
      readonly to?: string | undefined;
      /** The id of the move, if it has one. */
      readonly id?: number | undefined;
    }
  | { readonly kind: 'node-gone'; readonly id: string }
  | {
      readonly kind: 'drain-node';
      readonly id: string;
      readonly isDrained: boolean;
      /** The cluster drains the node itself, for a short time: see placement.ts. Changes nothing for the members. */
      readonly isPassing?: true;
      /** The node's replicas move away too. */
      readonly isEmptied?: true;
    }
  | {
      readonly kind: 'set-replicas';
      readonly name: string;
      readonly replicas: number;
      /** The number may be below the present one. */
      readonly mayReduce?: true;
    };

export interface MembersApplying extends Applying {
  /** Replicas by node, including those that are being copied to it. */
  readonly load: ReadonlyMap<string, number>;
  /** Only 'moved' was applied since the last replan(), so no other partition can be waiting for a move. */
  readonly isPlanned: boolean;
}

/** Every member votes in the group of the catalog, so their number is limited. */
export const MEMBERS_MAX = 64;

export function foundingMember({ id, diskUuid }: CatalogNode): CatalogMember {
  return { id, diskUuid, peerAddress: undefined, state: 'member', isDrained: false, replacedBy: undefined };
}

/**
 * Whether the node hosts the partition, is about to, or is a former target that must keep its log until the move is
 * done.
 */
export function isPlacedOn({ replicas, move, formerTargets = [] }: CatalogPartition, node: string): boolean {
  return replicas.includes(node) || move?.to === node || formerTargets.includes(node);
}

/** The replicas that a partition will have after its move. */
export function replicasAfterMove({ replicas, move }: CatalogPartition): readonly string[] {
  if (move === undefined) return replicas;
  const { from, to } = move;
  const comes = to === undefined ? [] : [to];
  return from === undefined ? [...replicas, ...comes] : replicas.flatMap((node) => (node !== from ? [node] : comes));
}

export function applyToMembers(
  catalog: CatalogMembers,
  command: MemberCommand,
  applying: MembersApplying,
): CatalogOutcome {
  switch (command.kind) {
    case 'add-node':
      return addNode(catalog, command);
    case 'node-joined':
      return nodeJoined(catalog, command.id);
    case 'remove-node':
      return removeNode(catalog, command, applying.index);
    case 'moved':
      return moved(catalog, command, applying);
    case 'node-gone':
      return nodeGone(catalog, command.id);
    case 'drain-node':
      return drainNode(catalog, command);
    case 'set-replicas':
      return setReplicas(catalog, command);
    default:
      return command satisfies never;
  }
}

function addNode(
  { members, gone, level }: CatalogMembers,
  { id, diskUuid, peerAddress }: Extract<MemberCommand, { kind: 'add-node' }>,
): CatalogOutcome {
  if (gone.includes(id)) return 'used-up';
  if (members.some((member) => member.id === id)) return 'exists';
  // Two names on one disk would be counted as two copies of what is there once.
  if (members.some((member) => member.diskUuid === diskUuid)) return 'invalid';
  // A removal may be waiting for the disk space of the new node.
  const mayLeave = level >= BALANCING_LEVEL;
  if (members.some(({ state }) => state === 'joining' || (state === 'leaving' && !mayLeave))) return 'busy';
  if (members.length >= MEMBERS_MAX) return 'too-many';
  members.push({ id, diskUuid, peerAddress, state: 'joining', isDrained: false, replacedBy: undefined });
  return 'done';
}

function nodeJoined(catalog: CatalogMembers, id: string): CatalogOutcome {
  const outcome = update(catalog, id, 'joining', { state: 'member' });
  if (outcome === 'done') replan(catalog);
  return outcome;
}

function update(
  { members }: CatalogMembers,
  id: string,
  state: CatalogMember['state'],
  change: Partial<CatalogMember>,
): CatalogOutcome {
  const at = members.findIndex((member) => member.id === id);
  if (at < 0) return 'not-found';
  if (members[at]!.state !== state) return 'busy';
  members[at] = { ...members[at]!, ...change };
  return 'done';
}

/** A node stays emptied until its drain ends. */
function drainNode(catalog: CatalogMembers, command: Extract<MemberCommand, { kind: 'drain-node' }>): CatalogOutcome {
  const { id, isDrained, isEmptied } = command;
  const wasEmptied = catalog.members.find((member) => member.id === id)?.isEmptied;
  const change = (isEmptied ?? wasEmptied) && { isEmptied: isDrained || undefined };
  return update(catalog, id, 'member', { isDrained, ...change });
}

function removeNode(
  catalog: CatalogMembers,
  { id, by, isDown }: Extract<MemberCommand, { kind: 'remove-node' }>,
  index: number,
): CatalogOutcome {
  const { members, topics } = catalog;
  const member = members.find((other) => other.id === id);
  if (member === undefined) return 'not-found';
  if (member.state === 'leaving') {
    if (member.replacedBy !== by) return 'busy';
    if (isDown === true) replan(catalog, (placed) => droppingInstead(placed, id, index) ?? placed);
    return 'done';
  }
  const staying = members.filter((other) => other.id !== id && other.state === 'member');
  if (staying.length === 0) return 'last';
  if (by !== undefined && !staying.some((other) => other.id === by)) return 'invalid';
  // A node that cannot finish joining or taking replicas must be removable, because other changes wait for it.
  const isAwaited = member.state === 'joining' || topics.some(({ partitions }) => partitions.some(isMovingTo(id)));
  const isBusy = members.some((other) => other.id !== id && other.state !== 'member');
  if (isBusy && !isAwaited && isDown !== true) return 'busy';
  update(catalog, id, member.state, { state: 'leaving', replacedBy: by });
  replan(catalog, (placed) => {
    if (placed.move?.to !== id) return placed;
    if (catalog.level >= BALANCING_LEVEL) return withoutTarget(placed, id, index);
    return { ...placed, move: undefined, formerTargets: [...(placed.formerTargets ?? []), id] };
  });
  return 'done';
}

/** A group cannot drop a live replica if the rest is not a majority, so it drops the one on the dead node instead. */
function droppingInstead(placed: CatalogPartition, dead: string, index: number): CatalogPartition | undefined {
  return dropsAnother(placed, dead) ? { ...placed, move: { from: dead, to: undefined, id: index } } : undefined;
}

/** Whether the move under way drops a replica without a replacement, and keeps the one on `node`. */
export function dropsAnother(placed: CatalogPartition, node: string): boolean {
  const kept = replicasAfterMove(placed);
  return kept.length < placed.replicas.length && kept.includes(node);
}

function isMovingTo(id: string): (placed: CatalogPartition) => boolean {
  return ({ move }) => move?.to === id;
}

function moved(
  catalog: CatalogMembers,
  { groupId, from, to, id }: Extract<MemberCommand, { kind: 'moved' }>,
  { index, update, load, isPlanned }: MembersApplying,
): CatalogOutcome {
  const isBalancing = catalog.level >= BALANCING_LEVEL;
  const finished = (placed: CatalogPartition): CatalogPartition | undefined => {
    const { move } = placed;
    if (placed.groupId !== groupId || move === undefined || move.from !== from || move.to !== to) return undefined;
    // The same nodes may be named by a later move, which a late report of the earlier one must not end.
    if (move.id !== id) return undefined;
    return {
      ...placed,
      founders: placed.founders ?? placed.replicas,
      replicas: replicasAfterMove(placed),
      move: undefined,
      formerTargets: undefined,
      ...(isBalancing && { movedAt: index }),
    };
  };
  let isFound = false;
  if (isBalancing) isFound = update(groupId, finished);
  else if (isPlanned) {
    isFound = update(groupId, (placed, topic) => {
      const after = finished(placed);
      return after && withMove(after, topic, catalog, new Map(load));
    });
  } else {
    replan(catalog, (placed) => {
      const after = finished(placed);
      isFound ||= after !== undefined;
      return after ?? placed;
    });
  }
  // Another leader of the partition has reported this move already, or the target has changed since.
  return isFound ? 'done' : 'not-found';
}

function setReplicas(
  catalog: CatalogMembers,
  { name, replicas, mayReduce }: Extract<MemberCommand, { kind: 'set-replicas' }>,
): CatalogOutcome {
  const topic = catalog.topics.find((other) => other.name === name);
  if (topic === undefined) return 'not-found';
  const fewest = mayReduce ? 1 : Math.max(...topic.partitions.map((placed) => replicasAfterMove(placed).length));
  const most = catalog.members.filter(({ state }) => state === 'member').length;
  if (replicas < fewest || replicas > most) return 'invalid';
  catalog.topics = catalog.topics.map((other) =>
    other === topic ? withoutContradicted(topic, { ...topic, replicas }) : other,
  );
  replan(catalog);
  return 'done';
}

function nodeGone({ members, gone, topics }: CatalogMembers, id: string): CatalogOutcome {
  const at = members.findIndex((member) => member.id === id);
  if (at < 0) return 'not-found';
  const isNeeded = topics.some(({ partitions }) => partitions.some((placed) => isPlacedOn(placed, id)));
  if (members[at]!.state !== 'leaving' || isNeeded) return 'busy';
  members.splice(at, 1);
  gone.push(id);
  return 'done';
}

/**
 * Changes partitions. Below BALANCING_LEVEL, each one that has a replica on a leaving node, or too few replicas, then
 * gets a move.
 */
function replan(catalog: CatalogMembers, change = (placed: CatalogPartition): CatalogPartition => placed): void {
  const plan = catalog.level < BALANCING_LEVEL ? earlierPlanner(catalog) : undefined;
  catalog.topics = catalog.topics.map((topic) => ({
    ...topic,
    partitions: topic.partitions.map(change).map((placed) => plan?.(placed, topic) ?? placed),
  }));
}

/** @see commandProblem in catalog.ts */
export function isWellFormedMemberCommand(command: Readonly<Record<string, unknown>>): boolean {
  const isText = (value: unknown): boolean => typeof value === 'string' && value !== '';
  const { kind, id, diskUuid, peerAddress, by, groupId, from, to, isDrained, name, replicas } = command;
  switch (kind as MemberCommand['kind']) {
    case 'add-node':
      return isText(id) && isText(diskUuid) && isText(peerAddress);
    case 'remove-node':
      return isText(id) && (by === undefined || isText(by));
    case 'moved':
      return Number.isSafeInteger(groupId) && [from, to].every((node) => node === undefined || isText(node));
    case 'drain-node':
      return isText(id) && typeof isDrained === 'boolean';
    case 'set-replicas':
      return isText(name) && Number.isSafeInteger(replicas);
    default:
      return isText(id);
  }
}
