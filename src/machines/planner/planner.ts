/**
 * Plans which replicas move, and which replica is the preferred leader. Pure: nodes and partitions in, moves out. No
 * state machine calls it, so its rules may change with each release.
 *
 *   1. Required moves: replicas leave nodes that are removed or emptied, and partitions get their number of replicas.
 *
 * Only a balancing run continues with:
 *
 *   2. Replicas that share a zone are separated, then those that share a machine. No later step undoes that.
 *   3. A disk above 80 % gives up its largest replicas, down to 70 %.
 *   4. The numbers of replicas are evened out (even-replicas.ts).
 *   5. The preferred leaders are evened out (even-leaders.ts).
 */
import { type Chunked, sortedInChunks } from '../../base/chunks.ts';
import { diskLimit } from './disk-limit.ts';
import { evenLeaders } from './even-leaders.ts';
import { evenReplicas } from './even-replicas.ts';
import {
  cheapest,
  crowding,
  fits,
  type Item,
  Layout,
  mayMove,
  move,
  ofTopic,
  type PlanNode,
  type PlanPartition,
  type Site,
} from './layout.ts';

export type { PlanNode, PlanPartition };

export interface PlannedMove {
  readonly groupId: number;
  /** The node that loses its replica, or undefined if a replica is added. */
  readonly from: string | undefined;
  /** The node that gets a replica, or undefined if a replica is removed. */
  readonly to: string | undefined;
  readonly bytes: number;
  /** Step 1 asks for it, so it does not need a balancing run. */
  readonly isRequired: boolean;
}

export interface PlannedLoad {
  readonly replicas: number;
  readonly leaders: number;
  readonly bytes: number;
}

export interface Plan {
  /** The moves, required ones first. */
  readonly moves: readonly PlannedMove[];
  /** New preferred leaders, for the replicas as they are after the moves. */
  readonly leaders: readonly { readonly groupId: number; readonly node: string }[];
  /** Required moves that no node can take at the moment. */
  readonly unplaced: number;
  /** The groups that keep a replica on a leaving or emptied node, because no other node can take it. */
  readonly stranded: readonly number[];
  /** The load of each node before and after the plan. */
  readonly before: ReadonlyMap<string, PlannedLoad>;
  readonly after: ReadonlyMap<string, PlannedLoad>;
}

/** Steps 2 and 3 fill no disk above FILL. Replicas leave a disk above RELIEVE until it is at FILL. */
const FILL = 0.7;
const RELIEVE = 0.8;
const NEVER = Number.POSITIVE_INFINITY;
/** What adding a partition to a table costs, in steps of Layout.worked(). */
const ITEM_STEPS = 10;

export function* plan(nodes: readonly PlanNode[], partitions: Iterable<PlanPartition>, isRun: boolean): Chunked<Plan> {
  const layout = new Layout(nodes);
  for (const partition of partitions) {
    layout.add(partition);
    if (layout.worked(ITEM_STEPS)) yield;
  }
  const before = yield* loadsOf(layout);
  let unplaced = 0;
  const stranded: number[] = [];
  for (const item of layout.items) {
    const isDue = item.of.isMoving !== true && needsMove(item);
    if (isDue) unplaced += makeRequiredMoves(layout, item);
    if (isDue && item.sites.some(isGivingUp)) stranded.push(item.of.groupId);
    if (layout.worked(isDue ? nodes.length : 1)) yield;
  }
  // A step may free the disk space that an earlier one lacked. Repeating them leaves nothing for a second run.
  for (let hasMoved = isRun; hasMoved;) {
    const counts = [yield* spread(layout), yield* relieve(layout), yield* evenReplicas(layout)];
    hasMoved = counts.some((count) => count > 0);
  }
  const required: PlannedMove[] = [];
  const optional: PlannedMove[] = [];
  for (const item of layout.items) {
    for (const planned of movesOf(item)) (planned.isRequired ? required : optional).push(planned);
    if (layout.worked(ITEM_STEPS)) yield;
  }
  const leaders = isRun ? yield* evenLeaders(layout) : [];
  return { moves: required.concat(optional), leaders, unplaced, stranded, before, after: yield* loadsOf(layout) };
}

function* loadsOf(layout: Layout): Chunked<ReadonlyMap<string, PlannedLoad>> {
  const { sites, items } = layout;
  const loads = new Map(sites.map(({ node, size, bytes }) => [node.id, { replicas: size, leaders: 0, bytes }]));
  for (const item of items) {
    // A drained or leaving node leads only where no other replica can.
    const leader = item.sites.find(({ node }) => node.state === undefined) ?? item.sites[0]!;
    loads.get(leader.node.id)!.leaders += 1;
    if (layout.worked(1)) yield;
  }
  return loads;
}

function isGivingUp({ node: { state } }: Site): boolean {
  return state === 'leaving' || state === 'emptied';
}

function needsMove({ sites, of }: Item): boolean {
  return sites.length !== of.replicasWanted || sites.some(isGivingUp);
}

/** Step 1 for one partition. Returns the number of moves that have to wait for a node. */
function makeRequiredMoves({ sites }: Layout, item: Item): number {
  while (item.sites.length > item.of.replicasWanted) {
    const unwanted = (site: Site): number => (site.node.isDown === true ? 2 : isGivingUp(site) ? 1 : 0);
    const worth = (site: Site): number => -(unwanted(site) * 1e12 + crowding(item, site, site) * 1e7 + site.size);
    move(item, cheapest(item.sites, worth), undefined);
  }
  const missing = Array.from({ length: item.of.replicasWanted - item.sites.length }, () => undefined);
  let unplaced = 0;
  for (const from of [...item.sites.filter(isGivingUp), ...missing]) {
    const candidates = sites.filter((site) => site.node.state !== 'leaving' && !item.sites.includes(site));
    const to = requiredTarget(item, from, candidates);
    if (to !== undefined) move(item, from, to);
    else if (candidates.length > 0 || from?.node.state === 'emptied') unplaced += 1;
    // Every node that stays has a replica: the partition makes do with fewer until the cluster grows.
    else if (from !== undefined && item.sites.length > 1) move(item, from, undefined);
  }
  return unplaced;
}

function requiredTarget(item: Item, from: Site | undefined, candidates: readonly Site[]): Site | undefined {
  const replacement = candidates.find(({ node }) => node.id === from?.node.replacedBy);
  if (replacement?.node.isDown === true) return undefined;
  if (replacement !== undefined && fits(item, replacement, 1)) return replacement;
  // Emptying a node is a convenience, and fills no other one. A removal or a missing replica takes what there is.
  const isEmptying = from?.node.state === 'emptied';
  const avoidsEmptied = isEmptying || item.of.avoidsEmptied === true;
  return cheapest(candidates, (to) => {
    const { isDown, state } = to.node;
    if (isDown === true || !fits(item, to, isEmptying ? RELIEVE : 1) || (avoidsEmptied && state === 'emptied'))
      return NEVER;
    const reluctance = (state === 'emptied' ? 4 : state === 'drained' ? 2 : 0) + (fits(item, to, RELIEVE) ? 0 : 1);
    return reluctance * 1e12 + (fits(item, to, FILL) ? 0 : 1e6) + costOf(item, from, to);
  });
}

function costOf(item: Item, from: Site | undefined, to: Site): number {
  return crowding(item, from, to) * 1e7 + to.size + ofTopic(to, item) / 1e4;
}

function bestTarget({ open }: Layout, item: Item, from: Site): Site | undefined {
  return cheapest(open, (to) => (mayMove(item, from, to, FILL) ? costOf(item, from, to) : NEVER));
}

/** Step 2. Returns the number of moves. */
function* spread(layout: Layout): Chunked<number> {
  let moves = 0;
  // A search among all nodes is needed only where a replica shares a zone or a machine, and there is another one.
  const hasZones = layout.sites.some(({ zone }) => zone !== 0);
  const hasMachines = layout.sites.some(({ machine }) => machine !== 0);
  const isCrowded = ({ sites }: Item, site: Site): boolean =>
    sites.some(
      (other) =>
        other !== site && ((hasZones && other.zone === site.zone) || (hasMachines && other.machine === site.machine)),
    );
  for (const item of layout.items) {
    for (let hasMoved = item.of.isMoving !== true; hasMoved;) {
      const crowded = item.sites.filter((site) => isCrowded(item, site));
      crowded.sort((a, b) => crowding(item, b, b) - crowding(item, a, a) || b.size - a.size);
      hasMoved = crowded.some((from) => {
        const now = crowding(item, from, from);
        const isBetter = (to: Site): boolean => crowding(item, from, to) < now && fits(item, to, FILL);
        const to = cheapest(layout.open, (site) => (isBetter(site) ? costOf(item, from, site) : NEVER));
        if (to !== undefined) move(item, from, to);
        return to !== undefined;
      });
      if (hasMoved) moves += 1;
      if (layout.worked(ITEM_STEPS + crowded.length * layout.open.length)) yield;
    }
  }
  return moves;
}

/** Step 3. Returns the number of moves. */
function* relieve(layout: Layout): Chunked<number> {
  let moves = 0;
  for (const from of layout.sites) {
    if (from.bytes <= diskLimit(from.node, RELIEVE)) continue;
    for (const item of yield* sortedInChunks(from.held, (a, b) => b.of.bytes - a.of.bytes)) {
      if (from.bytes <= diskLimit(from.node, FILL) || item.of.bytes === 0) break;
      const to = bestTarget(layout, item, from);
      if (layout.worked(layout.open.length)) yield;
      if (to === undefined) continue;
      move(item, from, to);
      moves += 1;
    }
  }
  return moves;
}

/** The difference between where a partition was and where it is: a replica that was passed on moves only once. */
function movesOf({ of: { groupId, bytes }, sites, sitesBefore }: Item): PlannedMove[] {
  const going = sitesBefore.filter((site) => !sites.includes(site));
  const coming = sites.filter((site) => !sitesBefore.includes(site));
  const between = (from: Site | undefined, to: Site | undefined): PlannedMove => {
    const isRequired = from === undefined || to === undefined || isGivingUp(from);
    return { groupId, from: from?.node.id, to: to?.node.id, bytes: to === undefined ? 0 : bytes, isRequired };
  };
  // Replicas move within a zone where possible, so that no intermediate state has two replicas in one zone.
  const moves: PlannedMove[] = [];
  const others: Site[] = [];
  for (const from of going) {
    const at = coming.findIndex(({ zone }) => zone === from.zone);
    // A surplus replica that is down goes first: if a live one went first, the rest might not be a majority.
    if (from.node.isDown === true && !isGivingUp(from)) moves.unshift(between(from, undefined));
    else if (at < 0) others.push(from);
    else moves.push(between(from, coming.splice(at, 1)[0]));
  }
  for (const from of others) moves.push(between(from, coming.shift()));
  for (const to of coming) moves.push(between(undefined, to));
  return moves;
}
