/**
 * Evens out the numbers of replicas, first within each topic and then over all topics. A replica moves only to a node
 * with at least two fewer, so each move lowers the sum of the squared numbers, and the search ends. Sizes only decide
 * which replica moves.
 */
import type { Chunked } from '../../base/chunks.ts';
import { diskLimit } from './disk-limit.ts';
import { cheapest, type Item, type Layout, mayMove, move, ofTopic, type Site } from './layout.ts';

/**
 * Evening out the counts fills no disk above this fraction, so that a disk that was just relieved is not filled again.
 */
const EVEN_FILL = 0.6;
/** The number of replicas that are compared for one move. */
const COMPARED = 16;

/** Returns the number of moves. */
export function* evenReplicas(layout: Layout): Chunked<number> {
  const topics = new Map<number, Item[]>();
  for (const item of layout.items) {
    const own = topics.get(item.of.topicId);
    if (own === undefined) topics.set(item.of.topicId, [item]);
    else own.push(item);
    if (layout.worked(2)) yield;
  }
  const meanFor = meansOf(layout);
  let moves = 0;
  // The partitions of one topic carry a similar load, and those of different topics do not.
  for (const own of [...topics.values()].filter(({ length }) => length > 1).sort((a, b) => b.length - a.length)) {
    moves += yield* evenTopic(layout, own, meanFor);
  }
  return moves + (yield* evenTotals(layout));
}

type MeanFor = (item: Item, from: Site) => number;

/** The number of replicas that a node should end with. A partition with one replica in every zone keeps its zones. */
function meansOf({ open }: Layout): MeanFor {
  const meanOf = (sites: readonly Site[]): number => sites.reduce((sum, { size }) => sum + size, 0) / sites.length;
  const all = meanOf(open);
  const zones = new Map(open.map(({ zone }) => [zone, meanOf(open.filter((site) => site.zone === zone))]));
  return (item, from) => (item.sites.length === zones.size ? zones.get(from.zone)! : all);
}

/** Moves only from above the mean to below it, so that no node gives a replica away and later needs another. */
function* evenTopic(layout: Layout, items: readonly Item[], meanFor: MeanFor): Chunked<number> {
  const held = layout.open.map((site) => ({ site, count: ofTopic(site, items[0]!) }));
  const bySite = new Map(held.map((one) => [one.site, one]));
  if (layout.worked(2 * held.length)) yield;
  let moves = 0;
  for (let movesBefore = -1; moves > movesBefore;) {
    movesBefore = moves;
    for (const item of items) {
      const surplusOf = (site: Site): number =>
        bySite.has(site) && site.size - 1 >= meanFor(item, site) ? bySite.get(site)!.count : 0;
      const from = bySite.get(cheapest(item.sites, (site) => -surplusOf(site))!);
      if (layout.worked(10)) yield;
      if (from === undefined || surplusOf(from.site) < 2) continue;
      const mean = meanFor(item, from.site);
      let to: typeof from | undefined;
      for (const one of held) {
        if (one.count > from.count - 2 || one.site.size + 1 > mean) continue;
        if (to !== undefined && (one.count - to.count || one.site.size - to.site.size) >= 0) continue;
        if (mayMove(item, from.site, one.site, EVEN_FILL)) to = one;
      }
      if (layout.worked(held.length)) yield;
      if (to === undefined) continue;
      move(item, from.site, to.site);
      from.count -= 1;
      to.count += 1;
      moves += 1;
    }
  }
  return moves;
}

/** A node that gives replicas away. */
interface Giver {
  readonly site: Site;
  /** The position in `site.held` at which the next search begins. */
  cursor: number;
  /** Nodes that can take none of its replicas. */
  readonly refusing: Set<Site>;
  /** Caches, for each zone, whether any of its replicas may go there. */
  readonly reaches: Map<number, boolean>;
}

/** Moves replicas from the fullest node to the emptiest one that can take one of them. */
function* evenTotals(layout: Layout): Chunked<number> {
  const order = layout.open.map((site): Giver => ({ site, cursor: 0, refusing: new Set(), reaches: new Map() }));
  order.sort((a, b) => b.site.size - a.site.size);
  /** Restores the order after the size of one node changed by one. */
  const reorder = (at: number, step: 1 | -1): void => {
    let last = at;
    while (order[last + step] !== undefined && step * (order[last + step]!.site.size - order[at]!.site.size) > 0) {
      last += step;
    }
    [order[at], order[last]] = [order[last]!, order[at]!];
  };
  let moves = 0;
  for (let top = 0; top < order.length;) {
    const from = order[top]!;
    const movesBefore = moves;
    for (let at = order.length - 1; moves === movesBefore && from.site.size - order[at]!.site.size >= 2; at -= 1) {
      const to = order[at]!.site;
      if (!mayReach(from, to.zone) || from.refusing.has(to)) continue;
      const item = pick(from, to);
      if (layout.worked(item === undefined ? from.site.held.length : 4 * COMPARED)) yield;
      if (item === undefined) {
        from.refusing.add(to);
        continue;
      }
      move(item, from.site, to);
      reorder(at, -1);
      reorder(top, 1);
      moves += 1;
    }
    if (layout.worked(order.length + (moves === movesBefore ? from.site.held.length : 0))) yield;
    if (moves === movesBefore) top += 1;
  }
  return moves;
}

/** With a replica in every zone, none can change its zone. That is found out once, not for each pair of nodes. */
function mayReach({ site, reaches }: Giver, zone: number): boolean {
  let isReached = reaches.get(zone);
  if (isReached === undefined) {
    const othersIn = ({ sites }: Item, wanted: number): number =>
      sites.reduce((sum, other) => sum + (other !== site && other.zone === wanted ? 1 : 0), 0);
    isReached = site.held.some(
      (item) => item.sites.includes(site) && othersIn(item, zone) <= othersIn(item, site.zone),
    );
    reaches.set(zone, isReached);
  }
  return isReached;
}

/** The best of the next few replicas that may move. */
function pick(giver: Giver, to: Site): Item | undefined {
  const { site: from } = giver;
  const candidates: Item[] = [];
  for (let left = from.held.length; left > 0 && candidates.length < COMPARED; left -= 1) {
    giver.cursor = (giver.cursor + 1) % from.held.length;
    const item = from.held[giver.cursor]!;
    if (mayMove(item, from, to, EVEN_FILL)) candidates.push(item);
  }
  const movesLeft = (from.size - to.size) / 2;
  const room = Math.min((from.bytes - to.bytes) / 2, diskLimit(to.node, EVEN_FILL) - to.bytes);
  const idealBytes = Math.max(0, room / movesLeft);
  const meanBytes = from.bytes / from.size + 1;
  return cheapest(candidates, (item) => {
    // A replica that this plan has put here moves on for free. Next come uneven topics, and then the size.
    const saving = item.sitesBefore.includes(from) && !item.sitesBefore.includes(to) ? 0 : 1e6;
    const surplus = ofTopic(from, item) - ofTopic(to, item);
    const off = Math.abs(item.of.bytes - idealBytes);
    return off / (off + meanBytes) - saving - (surplus > 1 ? surplus : surplus - 1);
  });
}
