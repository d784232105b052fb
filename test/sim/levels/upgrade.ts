/** The operator of a cluster that starts below the newest feature level, and the oracle of that level. */
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { KEPT_EPOCH_LEVEL } from '../../../src/protocol/feature-level.ts';
import { FEATURE_LEVEL } from '../../../src/protocol/index.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { type Invariant, type View, Violation } from '../invariants/view.ts';
import type { LevelPlan } from './plan.ts';

/** The highest level to which the calls of a workload may raise the cluster. */
const AUTOMATIC_LEVEL_MAX = 10;

export class Upgrade {
  readonly #plan: LevelPlan;
  readonly #view: () => View;
  readonly #mayKeepEpochs: () => boolean;
  #holder: string | undefined;
  #mayBeUpgraded: boolean;
  #checkedIndex = 0;

  /** @param mayKeepEpochs Whether `kafka.afterAbort=continue` lets a producer raise the level. */
  constructor(plan: LevelPlan, view: () => View, mayKeepEpochs: () => boolean) {
    this.#plan = plan;
    this.#view = view;
    this.#mayKeepEpochs = mayKeepEpochs;
    this.#holder = plan.holder;
    this.#mayBeUpgraded = plan.initialLevel === FEATURE_LEVEL;
  }

  readonly invariant: Invariant = {
    applied: (group, { index }) => {
      if (group.id !== CATALOG_GROUP || index <= this.#checkedIndex) return;
      this.#checkedIndex = index;
      const holder = this.#holder;
      if (this.#mayBeUpgraded && holder === undefined) return;
      const { catalog } = this.#view();
      if (holder !== undefined && catalog.node(holder) !== undefined && catalog.level > this.#plan.initialLevel) {
        throw new Violation(`the feature level rose to ${catalog.level}, although ${holder} holds it`);
      }
      const automatic = this.#mayKeepEpochs() ? KEPT_EPOCH_LEVEL : AUTOMATIC_LEVEL_MAX;
      if (catalog.level > Math.max(this.#plan.initialLevel, automatic) && !this.#mayBeUpgraded) {
        throw new Violation(`the feature level rose to ${catalog.level} without an upgrade`);
      }
    },
  };

  /** Lifts the hold during the faults, and upgrades during or after them. */
  async run(it: SimClient, chaosMs: number): Promise<void> {
    const { random, world, sdk } = it;
    const upgrade = (): Promise<void> => {
      this.#mayBeUpgraded = true;
      return sdk.admin.upgradeCluster();
    };
    const holder = this.#holder;
    const premature = holder !== undefined && random.chance(0.5) ? orUndefined(upgrade()) : undefined;
    await it.sleep(random.below(chaosMs));
    if (holder !== undefined) {
      this.#holder = undefined;
      world.cluster.nodeOptions.delete(holder);
      world.cluster.restart(holder, 'kill', 10);
    }
    await premature;
    if (random.chance(0.25)) await it.waitFor(() => world.isOver, Number.POSITIVE_INFINITY);
    await retry(it, [], upgrade);
    const { level } = this.#view().catalog;
    if (level < FEATURE_LEVEL) throw new Violation(`an acknowledged upgrade left the feature level at ${level}`);
    it.count(world.isHealed ? 'upgrade after the faults' : 'upgrade during the faults');
  }
}
