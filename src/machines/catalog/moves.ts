/**
 * The commands that move replicas between nodes that stay. From BALANCING_LEVEL on, the catalog chooses no nodes
 * itself: its leader plans (planner.ts) and writes the result into these commands. They were planned from an earlier
 * state, so each item is checked again here, and one that no longer fits is skipped.
 */
import type {
  BalanceRun,
  CatalogMember,
  CatalogMembers,
  CatalogOutcome,
  CatalogPartition,
  CatalogTopic,
} from './types.ts';

export interface WantedMove {
  readonly groupId: number;
  /** The node that loses its replica. If it is absent, the partition gets one more replica. */
  readonly from?: string | undefined;
  /** The node that gets a replica. If it is absent, the partition has one replica less. */
  readonly to?: string | undefined;
  /** The catalog index that `to` had applied when it reported that it has no log of the partition. */
  readonly vacantAt?: number | undefined;
  /**
   * The request that the balancer planned it for: a run, or a change of a node or of the number of replicas. The move
   * is skipped if that request was withdrawn meanwhile. Absent: an operator asked for this very move.
   */
  readonly reason?: 'run' | 'required' | undefined;
}

/** A partition and one of its nodes. */
export interface GroupNode {
  readonly groupId: number;
  readonly node: string;
}

export type MoveCommand =
  | { readonly kind: 'move-replicas'; readonly moves: readonly WantedMove[] }
  | { readonly kind: 'cancel-moves'; readonly targets: readonly GroupNode[] }
  | { readonly kind: 'prefer-leaders'; readonly leaders: readonly GroupNode[] }
  | {
      readonly kind: 'describe-node';
      readonly id: string;
      readonly zone?: string | undefined;
      readonly machine?: string | undefined;
    }
  /** Starts a run, or changes its rate if `run` has one. Without `run`, ends it. */
  | { readonly kind: 'set-balance'; readonly run?: BalanceRun | undefined };

/** What a command needs besides the state. */
export interface Applying {
  /** The index of the command's entry. */
  readonly index: number;
  /** Replaces one partition. False: there is no such group, or `change` returned undefined. */
  update(
    groupId: number,
    change: (placed: CatalogPartition, topic: CatalogTopic) => CatalogPartition | undefined,
  ): boolean;
}

/** The number of replicas that a partition should have. */
export function replicasWanted({ replicas, founders = replicas }: CatalogPartition, topic: CatalogTopic): number {
  return topic.replicas ?? founders.length;
}

/** Whether an operator has asked for all replicas of the node to move away. */
export function isGivingUp(member: CatalogMember | undefined): boolean {
  return member?.state === 'leaving' || member?.isEmptied === true;
}

/** Whether another move may begin: none is under way, or only one that reverts a canceled move. */
export function isMovable({ move, replicas }: CatalogPartition): boolean {
  return move === undefined || (move.to === undefined && !replicas.includes(move.from!));
}

/**
 * Reverts the move of a partition. Its target may be a voter by now, so it keeps its log until the group has removed
 * it again, which is a move of its own.
 */
export function withoutTarget(placed: CatalogPartition, target: string, index: number): CatalogPartition {
  const formerTargets = [...(placed.formerTargets ?? []), target];
  return { ...placed, move: { from: target, to: undefined, id: index }, formerTargets };
}

export function applyToMoves(catalog: CatalogMembers, command: MoveCommand, applying: Applying): CatalogOutcome {
  const { index, update } = applying;
  switch (command.kind) {
    case 'move-replicas':
      return forEach(command.moves, (move) =>
        update(move.groupId, (placed, topic) => begin(catalog, placed, topic, move, index)),
      );
    case 'cancel-moves':
      return forEach(command.targets, ({ groupId, node }) =>
        update(groupId, (placed) => (placed.move?.to === node ? withoutTarget(placed, node, index) : undefined)),
      );
    case 'prefer-leaders':
      return forEach(command.leaders, ({ groupId, node }) => update(groupId, (placed) => preferring(placed, node)));
    case 'describe-node': {
      const { id, zone, machine } = command;
      const at = catalog.members.findIndex((member) => member.id === id);
      if (at < 0) return 'not-found';
      catalog.members[at] = { ...catalog.members[at]!, zone, machine };
      return 'done';
    }
    case 'set-balance':
      catalog.balance = command.run && {
        bytesPerSecond: command.run.bytesPerSecond ?? catalog.balance?.bytesPerSecond,
      };
      return 'done';
    default:
      return command satisfies never;
  }
}

/** Applies each item. The outcome is 'changed' if no item fits the state any more. */
function forEach<Item>(items: readonly Item[], apply: (item: Item) => boolean): CatalogOutcome {
  return items.filter(apply).length > 0 ? 'done' : 'changed';
}

function begin(
  { members, balance }: CatalogMembers,
  placed: CatalogPartition,
  topic: CatalogTopic,
  { from, to, vacantAt = 0, reason }: WantedMove,
  index: number,
): CatalogPartition | undefined {
  const { replicas, formerTargets = [], movedAt = 0 } = placed;
  const memberOf = (id: string | undefined): CatalogMember | undefined => members.find((one) => one.id === id);
  if (!isMovable(placed) || (reason === 'run' && balance === undefined)) return undefined;
  if (from !== undefined && !replicas.includes(from)) return undefined;
  const wanted = replicasWanted(placed, topic);
  if (to === undefined) {
    const isSpare = replicas.length > wanted || (memberOf(from)?.state === 'leaving' && replicas.length > 1);
    return isSpare ? { ...placed, move: { from, to, id: index } } : undefined;
  }
  if (memberOf(to)?.state !== 'member' || replicas.includes(to)) return undefined;
  if (from === undefined && replicas.length >= wanted) return undefined;
  if (from !== undefined && reason === 'required' && !isGivingUp(memberOf(from))) return undefined;
  // A node that has not seen the partition leave would remove the new log when it does. A former target never left.
  if (vacantAt < movedAt && !formerTargets.includes(to)) return undefined;
  const others = formerTargets.filter((node) => node !== to);
  return { ...placed, move: { from, to, id: index }, formerTargets: others.length === 0 ? undefined : others };
}

function preferring(placed: CatalogPartition, leader: string): CatalogPartition | undefined {
  const { replicas, founders = replicas } = placed;
  if (!replicas.includes(leader)) return undefined;
  return { ...placed, founders, replicas: [leader, ...replicas.filter((node) => node !== leader)] };
}

/** @see commandProblem in catalog.ts */
export function isWellFormedMoveCommand(command: MoveCommand): boolean {
  const isText = (value: unknown): boolean => typeof value === 'string' && value !== '';
  const isTextOrAbsent = (value: unknown): boolean => value === undefined || isText(value);
  const areAll = <Item extends { groupId: number }>(
    items: readonly Item[],
    isWellFormed: (item: Item) => boolean,
  ): boolean =>
    Array.isArray(items) && items.every((item) => Number.isSafeInteger(item?.groupId) && isWellFormed(item));
  switch (command.kind) {
    case 'move-replicas':
      return areAll(
        command.moves,
        ({ from, to, vacantAt = 0 }) =>
          isText(from ?? to) && [from, to].every(isTextOrAbsent) && Number.isSafeInteger(vacantAt),
      );
    case 'cancel-moves':
      return areAll(command.targets, ({ node }) => isText(node));
    case 'prefer-leaders':
      return areAll(command.leaders, ({ node }) => isText(node));
    case 'describe-node':
      return isText(command.id) && [command.zone, command.machine].every(isTextOrAbsent);
    case 'set-balance': {
      const { bytesPerSecond = 1 } = command.run ?? {};
      return command.run !== null && Number.isSafeInteger(bytesPerSecond) && bytesPerSecond > 0;
    }
  }
}
