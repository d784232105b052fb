/** The planner's working copy of the cluster: which node holds which replicas, and what that adds up to. */
import { diskLimit, type PlanDisk } from './disk-limit.ts';

export interface PlanNode extends PlanDisk {
  readonly id: string;
  readonly zone?: string | undefined;
  /** The node's machine. If it is absent, the node has a machine of its own. */
  readonly machine?: string | undefined;
  /** A drained node gets only replicas that no other node can take. The other two also give up those they have. */
  readonly state?: 'drained' | 'emptied' | 'leaving' | undefined;
  /** The node that gets the replicas of a leaving one. */
  readonly replacedBy?: string | undefined;
  readonly isDown?: boolean | undefined;
  /** It refuses appends for lack of space. */
  readonly isFull?: boolean | undefined;
}

export interface PlanPartition {
  readonly groupId: number;
  readonly topicId: number;
  /** The replicas as they will be after the current move. The first is the preferred leader. */
  readonly replicas: readonly string[];
  readonly replicasWanted: number;
  /** The size of one replica. */
  readonly bytes: number;
  /** A move is under way, so the plan leaves the partition alone. */
  readonly isMoving?: boolean | undefined;
  /** A replica waits for another node instead of going to an emptied one. */
  readonly avoidsEmptied?: boolean | undefined;
}

/** A node in the working copy. */
export interface Site {
  readonly node: PlanNode;
  /** Nodes in the same zone, or on the same machine, have the same number. */
  readonly zone: number;
  readonly machine: number;
  /** Every partition that is here or was here: entries are not removed. */
  readonly held: Item[];
  /** Replicas by topic id. */
  readonly ofTopic: Map<number, number>;
  size: number;
  bytes: number;
}

/** A partition in the working copy. */
export interface Item {
  readonly of: PlanPartition;
  readonly sites: Site[];
  readonly sitesBefore: readonly Site[];
}

/** A shared zone outweighs any number of shared machines. */
const ZONE_WEIGHT = 100;
/** Steps of work between two yields: a few milliseconds. */
const STEPS_PER_CHUNK = 20_000;

export class Layout {
  readonly sites: readonly Site[];
  /** The nodes that balancing may fill. */
  readonly open: readonly Site[];
  readonly items: Item[] = [];
  readonly #byId: ReadonlyMap<string, Site>;
  #steps = 0;

  constructor(nodes: readonly PlanNode[]) {
    this.sites = nodes.map((node, at) => ({
      node,
      zone: nodes.findIndex(({ zone }) => zone === node.zone),
      machine: node.machine === undefined ? at : nodes.findIndex(({ machine }) => machine === node.machine),
      held: [],
      ofTopic: new Map(),
      size: 0,
      bytes: 0,
    }));
    this.open = this.sites.filter(({ node }) => node.state === undefined && node.isDown !== true);
    this.#byId = new Map(this.sites.map((site) => [site.node.id, site]));
  }

  /** Counts work. True: it is time to yield. */
  worked(steps: number): boolean {
    this.#steps += steps;
    if (this.#steps < STEPS_PER_CHUNK) return false;
    this.#steps = 0;
    return true;
  }

  add(of: PlanPartition): void {
    const sites = of.replicas.map((id) => this.#byId.get(id)!);
    const item = { of, sites, sitesBefore: [...sites] };
    for (const site of sites) count(site, item, 1);
    this.items.push(item);
  }
}

/** Moves a replica. Without `from` it adds one, and without `to` it removes one. */
export function move(item: Item, from: Site | undefined, to: Site | undefined): void {
  const at = from === undefined ? item.sites.length : item.sites.indexOf(from);
  if (to === undefined) item.sites.splice(at, 1);
  else item.sites[at] = to;
  if (from !== undefined) count(from, item, -1);
  if (to !== undefined) count(to, item, 1);
}

function count(site: Site, item: Item, step: 1 | -1): void {
  site.size += step;
  site.bytes += step * item.of.bytes;
  site.ofTopic.set(item.of.topicId, ofTopic(site, item) + step);
  if (step > 0) site.held.push(item);
}

/** The replicas that a node has of the topic of `item`. */
export function ofTopic(site: Site, item: Item): number {
  return site.ofTopic.get(item.of.topicId) ?? 0;
}

/** How much a replica on `site`, in place of the one on `without`, would share with the others. */
export function crowding({ sites }: Item, without: Site | undefined, site: Site): number {
  let sum = 0;
  for (const other of sites) {
    if (other !== without)
      sum += (other.zone === site.zone ? ZONE_WEIGHT : 0) + (other.machine === site.machine ? 1 : 0);
  }
  return sum;
}

/** Whether a node has no replica of the partition, and would stay below that fraction of its disk with one. */
export function fits(item: Item, to: Site, share: number): boolean {
  return to.bytes + item.of.bytes < diskLimit(to.node, share) && to.node.isFull !== true && !item.sites.includes(to);
}

/** Whether a replica can move without filling `to` beyond that fraction, and without coming closer to the others. */
export function mayMove(item: Item, from: Site, to: Site, share: number): boolean {
  const isFree = item.of.isMoving !== true && item.sites.includes(from);
  return isFree && fits(item, to, share) && crowding(item, from, to) <= crowding(item, from, from);
}

/** The candidate with the lowest finite cost, the first among equals. */
export function cheapest<T>(candidates: readonly T[], costOf: (candidate: T) => number): T | undefined {
  let best: T | undefined;
  let least = Number.POSITIVE_INFINITY;
  for (const candidate of candidates) {
    const cost = costOf(candidate);
    if (cost >= least) continue;
    best = candidate;
    least = cost;
  }
  return best;
}
