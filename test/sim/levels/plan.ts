/** What a seed decides about the feature level of its cluster. */
import { FEATURE_LEVEL, OPTIONS_LEVEL } from '../../../src/protocol/feature-level.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { Workload } from '../workloads/workload.ts';

export const LEVEL_KINDS = ['upgrade', 'held-level', 'interrupted-founding'] as const;

/** The levels of the earlier releases, weighted toward the first and the latest. */
export const EARLIER_LEVELS: readonly number[] = [0, 0, 5, 9, 10, 10];

export interface LevelPlan {
  readonly kinds: readonly (typeof LEVEL_KINDS)[number][];
  readonly initialLevel: number;
  /** The node whose `featureLevelMax` holds the initial level. */
  readonly holder: string | undefined;
  /** Also used during the run. */
  readonly random: Prng;
}

/** `recent` decides whether a cluster whose workloads need level 12 starts there, or at the newest level. */
export function planLevels(
  { random, recent }: Readonly<Record<'random' | 'recent', Prng>>,
  nodeIds: readonly string[],
  workloads: readonly Pick<Workload, 'levelMin' | 'preparedLevel'>[],
  without: readonly string[],
): LevelPlan {
  const [isUpgraded, isHeld, isInterrupted] = LEVEL_KINDS.map((kind) => random.chance(0.35) && !without.includes(kind));
  const [earlier, holder] = [random.pick(EARLIER_LEVELS), random.pick(nodeIds)];
  const needed = workloads.map(({ levelMin = 0, preparedLevel = 0 }) => Math.max(levelMin, isHeld ? preparedLevel : 0));
  const lowest = Math.max(earlier, ...needed);
  const mayStartLow = lowest < OPTIONS_LEVEL || (!isHeld && recent.chance(0.5));
  const initialLevel = isUpgraded && mayStartLow ? lowest : FEATURE_LEVEL;
  const isOn = {
    upgrade: initialLevel < FEATURE_LEVEL,
    'held-level': initialLevel < FEATURE_LEVEL && isHeld,
    'interrupted-founding': isInterrupted && nodeIds.length >= 3,
  };
  const kinds = LEVEL_KINDS.filter((kind) => isOn[kind]);
  return { kinds, initialLevel, holder: isOn['held-level'] ? holder : undefined, random };
}
