/**
 * Evens out the preferred leaders, which copies nothing. Two nodes may share no partition, so a leadership is passed
 * along a chain of nodes: each one in between gives one away and gets another.
 */
import type { Chunked } from '../../base/chunks.ts';
import type { Item, Layout, Site } from './layout.ts';

interface Leader {
  readonly site: Site;
  leads: number;
  /** The partitions that it leads, by the nodes that could lead them instead. Entries are not removed at once. */
  readonly offers: Map<Leader, Item[]>;
}

/** Reorders the replicas of the layout, and returns the partitions whose first replica changed. */
export function* evenLeaders(layout: Layout): Chunked<{ readonly groupId: number; readonly node: string }[]> {
  const leaders = new Map(layout.open.map((site): [Site, Leader] => [site, { site, leads: 0, offers: new Map() }]));
  const lead = (item: Item): void => {
    const leader = leaders.get(item.sites[0]!);
    if (leader === undefined) return;
    leader.leads += 1;
    for (const site of item.of.isMoving === true ? [] : item.sites.slice(1)) {
      const other = leaders.get(site);
      if (other === undefined) continue;
      if (!leader.offers.has(other)) leader.offers.set(other, []);
      leader.offers.get(other)!.push(item);
    }
  };
  for (const item of layout.items) {
    lead(item);
    if (layout.worked(10)) yield;
  }
  const firstLeaders = new Map<Item, Site>();
  for (const givers = [...leaders.values()]; givers.length > 0;) {
    const from = givers.reduce((most, other) => (other.leads > most.leads ? other : most));
    const { chain, steps } = chainFrom(from);
    if (chain.length === 0) givers.splice(givers.indexOf(from), 1);
    for (const [giver, taker] of chain) {
      const item = offerOf(giver, taker)!;
      if (!firstLeaders.has(item)) firstLeaders.set(item, giver.site);
      item.sites.unshift(...item.sites.splice(item.sites.indexOf(taker.site), 1));
      giver.leads -= 1;
      lead(item);
    }
    if (layout.worked(givers.length + 2 * steps)) yield;
  }
  const changes = [];
  for (const [{ of, sites }, first] of firstLeaders) {
    if (sites[0] !== first) changes.push({ groupId: of.groupId, node: sites[0]!.node.id });
    if (layout.worked(5)) yield;
  }
  return changes;
}

/** A partition that `giver` leads and `taker` could lead. */
function offerOf(giver: Leader, taker: Leader): Item | undefined {
  const offered = giver.offers.get(taker)!;
  while (offered.length > 0 && offered.at(-1)!.sites[0] !== giver.site) offered.pop();
  return offered.at(-1);
}

/** A shortest chain to a node that leads at least two fewer, last link first. Empty: there is none. */
function chainFrom(from: Leader): { readonly chain: readonly [Leader, Leader][]; readonly steps: number } {
  const previous = new Map<Leader, Leader | undefined>([[from, undefined]]);
  let end: Leader | undefined;
  let steps = 0;
  for (const giver of previous.keys()) {
    steps += giver.offers.size;
    for (const taker of giver.offers.keys()) {
      const isBetter = taker.leads < (end?.leads ?? from.leads - 1);
      if (isBetter && offerOf(giver, taker) !== undefined) end = taker;
    }
    if (end !== undefined) {
      previous.set(end, giver);
      break;
    }
    for (const taker of giver.offers.keys()) {
      if (!previous.has(taker) && offerOf(giver, taker) !== undefined) previous.set(taker, giver);
    }
  }
  const chain: [Leader, Leader][] = [];
  for (let taker = end; taker !== undefined && taker !== from; taker = previous.get(taker)) {
    chain.push([previous.get(taker)!, taker]);
  }
  return { chain, steps };
}
