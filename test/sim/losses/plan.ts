/** What a seed with damage to groups of one and two replicas switches on. */
import type { Prng } from '../../raft/support/prng.ts';
import { planJournal } from '../journal-plan.ts';
import { namedStream, type PlanOptions } from '../plan.ts';
import type { ClusterSettings } from '../world/cluster.ts';

/**
 * - `catalog-end`: the catalog is damaged too, in clusters of one or two nodes.
 * - `partial-outage`: some nodes keep running while the others are damaged.
 * - `interrupt`: nodes lose power again while they recover, and while or just after an end is accepted.
 */
export const LOSS_KINDS: readonly string[] = ['catalog-end', 'partial-outage', 'interrupt'];

export class LossesPlan {
  readonly kinds: readonly string[];
  /** No new outage begins after this time. */
  readonly chaosMs: number;
  readonly cluster: ClusterSettings;
  readonly random: Prng;

  constructor({ seed, without = [], nodes, chaosMs = 8_000 }: PlanOptions) {
    const random = namedStream(seed, 'losses');
    this.random = random;
    this.kinds = LOSS_KINDS.filter((kind) => random.chance(0.6) && !without.includes(kind));
    this.chaosMs = chaosMs;
    const drawn = random.pick([1, 1, 2, 2, 3]);
    this.cluster = {
      nodeIds: Array.from({ length: nodes ?? drawn }, (_, at) => `n${at + 1}`),
      journal: planJournal(namedStream(seed, 'losses journal'), without),
      broker: {},
      latencyMs: random.pick([0.3, 1, 5]),
      flushMs: random.pick([0.3, 2, 8]),
    };
  }

  has(kind: string): boolean {
    return this.kinds.includes(kind);
  }
}
