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
 * Below BALANCING_LEVEL, replan() chooses the moves for leaving nodes and for partitions with too few replicas.
 * Released versions apply the same entries, so its results must never change. From that level on, the balancer chooses.
 */

import { BALANCING_LEVEL } from '../../protocol/feature-level.ts';
import { withoutContradicted } from './declarations.ts';
import { type Applying, replicasWanted, withoutTarget } from './moves.ts';
import type {
  CatalogMember,
  CatalogMembers,
  CatalogMove,
  CatalogNode,
  CatalogOutcome,
  CatalogPartition,
  CatalogTopic,
} from './types.ts';

export type { CatalogMember, CatalogMove };

export type MemberCommand =
  | { readonly kind: 'add-node'; readonly id: string; readonly diskUuid: string; readonly peerAddress: string }
  | { readonly kind: 'node-joined'; readonly id: string }
  | {
      readonly kind: 'remove-node';
      readonly id: string;
      readonly by?: string | undefined;
      /** The node is down. If it is leaving already, moves that wait for it are redirected. Needs BALANCING_LEVEL. */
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
      /** The node's replicas move away too. Needs BALANCING_LEVEL. */
      readonly isEmptied?: true;
    }
  | {
      readonly kind: 'set-replicas';
      readonly name: string;
      readonly replicas: number;
      /** The number may be below the present one. Needs BALANCING_LEVEL. */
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

/** The nodes for new replicas: those that are not drained, or all members when these are too few. */
export function placeable(members: readonly CatalogMember[], count: number): readonly CatalogMember[] {
  const staying = members.filter(({ state }) => state === 'member');
  const willing = staying.filter(({ isDrained }) => !isDrained);
  return willing.length >= count ? willing : staying;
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
  const load = new Map<string, number>();
  for (const { partitions } of catalog.topics) {
    for (const { replicas, move } of partitions) {
      for (const node of [...replicas, ...(move?.to === undefined ? [] : [move.to])]) {
        load.set(node, (load.get(node) ?? 0) + 1);
      }
    }
  }
  catalog.topics = catalog.topics.map((topic) => ({
    ...topic,
    partitions: topic.partitions
      .map(change)
      .map((placed) => (catalog.level >= BALANCING_LEVEL ? placed : withMove(placed, topic, catalog, load))),
  }));
}

function withMove(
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
