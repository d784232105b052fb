/** All faults, the requirements of each group, and the order in which a run injects them. */

import { whyNoImages } from './disks.ts';
import { CORRUPTIONS } from './faults/corruption.ts';
import type { Fault, FaultGroup } from './faults/fault.ts';
import { FLUSH_ERRORS, whyNoInjection } from './faults/flush-error.ts';
import { FULL_DISKS } from './faults/full-disk.ts';
import { HANGING_FLUSHES } from './faults/hanging-flush.ts';
import { KILLS } from './faults/kill.ts';
import { LYING_DISKS, whyNoLies } from './faults/lying-disk.ts';
import { NAMESPACES } from './faults/namespace.ts';
import { PACKET_FILTERS, PARTITIONS } from './faults/network.ts';
import { OLD_COPIES } from './faults/old-copy.ts';
import { PAUSES } from './faults/pause.ts';
import { POWER_CUTS } from './faults/power.ts';
import type { NetworkKind } from './lab.ts';
import { whyNoNamespaces } from './namespaces.ts';
import { whyNoPacketFilter } from './packet-filter.ts';
import type { Prng } from './prng.ts';

export const FAULTS: readonly Fault[] = [
  ...KILLS,
  ...PAUSES,
  ...POWER_CUTS,
  ...PARTITIONS,
  ...PACKET_FILTERS,
  ...NAMESPACES,
  ...CORRUPTIONS,
  ...OLD_COPIES,
  ...FULL_DISKS,
  ...FLUSH_ERRORS,
  ...HANGING_FLUSHES,
  ...LYING_DISKS,
];

/** @returns why the faults of a group cannot run on this machine; undefined if they can. */
export function whyNot(group: FaultGroup): string | undefined {
  if (group === 'power cut' || group === 'full disk') return whyNoImages();
  if (group === 'packet filter') return whyNoPacketFilter();
  if (group === 'namespace') return whyNoNamespaces();
  if (group === 'lying disk') return whyNoImages() ?? whyNoLies();
  return group === 'flush error' ? whyNoInjection() : undefined;
}

/** Network that a group requires. The other groups work with both. */
const NETWORKS: Readonly<Partial<Record<FaultGroup, NetworkKind>>> = {
  partition: 'relays',
  'packet filter': 'relays',
  namespace: 'namespaces',
};

/** Minimum number of events by group. */
export type Goals = ReadonlyMap<FaultGroup, number>;

/**
 * Selects the next fault: from the group that is furthest from its goal, or if all goals are met, from the group with
 * the fewest faults so far. Within a group all faults are used once, in random order, before one is repeated.
 */
export class FaultSelector {
  readonly #random: Prng;
  readonly #goals: Goals;
  readonly #groups: readonly { readonly name: FaultGroup; readonly faults: readonly Fault[]; left: Fault[] }[];
  readonly #events = new Map<FaultGroup, number>();
  readonly #picks = new Map<FaultGroup, number>();

  constructor(random: Prng, faults: readonly Fault[], goals: Goals) {
    this.#random = random;
    this.#goals = goals;
    const names = [...new Set(faults.map(({ group }) => group))];
    this.#groups = names.map((name) => ({ name, faults: faults.filter(({ group }) => group === name), left: [] }));
  }

  get areGoalsMet(): boolean {
    return this.#groups.every(({ name }) => this.#share(name) >= 1);
  }

  /** Selects faults for one cluster. The first one that requires a certain network determines the network. */
  together(count: number): { readonly faults: readonly Fault[]; readonly network: NetworkKind } {
    const faults: Fault[] = [];
    let network: NetworkKind | undefined;
    while (faults.length < count) {
      const fault = this.next(network);
      faults.push(fault);
      network ??= NETWORKS[fault.group];
    }
    return { faults, network: network ?? 'relays' };
  }

  /** @param network Network of the cluster; undefined if it is not determined yet. */
  next(network?: NetworkKind): Fault {
    const possible = this.#groups.filter(({ name }) => !network || (NETWORKS[name] ?? network) === network);
    const lagging = possible.filter(({ name }) => this.#share(name) < 1);
    const candidates = lagging.length > 0 ? lagging : possible;
    const rank =
      lagging.length > 0 ? (name: FaultGroup) => this.#share(name) : (name: FaultGroup) => this.#picksOf(name);
    const least = Math.min(...candidates.map(({ name }) => rank(name)));
    const group = this.#random.pick(candidates.filter(({ name }) => rank(name) === least));
    if (group.left.length === 0) group.left = [...group.faults];
    const fault = group.left.splice(this.#random.below(group.left.length), 1)[0]!;
    this.#picks.set(group.name, this.#picksOf(group.name) + 1);
    return fault;
  }

  /** Counts a fault that had an effect. */
  happened({ group, events }: Pick<Fault, 'group' | 'events'>): void {
    this.#events.set(group, (this.#events.get(group) ?? 0) + events);
  }

  #picksOf(group: FaultGroup): number {
    return this.#picks.get(group) ?? 0;
  }

  /** Progress towards the goal of a group. At least 1 if the goal is met or there is none. */
  #share(group: FaultGroup): number {
    const goal = this.#goals.get(group);
    return goal === undefined ? 1 : (this.#events.get(group) ?? 0) / goal;
  }
}
