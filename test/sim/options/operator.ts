/** Sets up the topic. While its jobs run, it redrives the dead ones, creates another queue and adds a partition. */
import { isRefusal, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { none } from '../queues/settling.ts';
import type { OptionsOracle } from './oracle.ts';
import { type Scenario, TOPIC } from './scenario.ts';
import type { QueueRules } from './story.ts';

/** Each change begins within this time. */
const CHANGE_MS = 4_000;

export async function createQueue(it: SimClient, scenario: Scenario, rules: QueueRules): Promise<void> {
  const { random, sdk } = it;
  const settings = {
    ...rules,
    holdMs: SESSION_MS,
    ...(scenario.hasSteps && { steps: true }),
    ...(random.chance(0.3) && { history: true }),
    ...(!scenario.hasRedrives && random.chance(0.7) && { deadLetters: false as const }),
    ...(random.chance(0.2) && { share: 'key' as const }),
  };
  await retry(it, [], () => sdk.admin.ensureQueue({ topic: TOPIC, ...settings }));
}

export interface OperatorParts {
  readonly it: SimClient;
  readonly scenario: Scenario;
  readonly oracle: OptionsOracle;
  isEnding(): boolean;
}

export class Operator {
  /** Whether it has yet to add its partition. */
  isGrowing: boolean;
  readonly #parts: OperatorParts;

  constructor(parts: OperatorParts) {
    this.#parts = parts;
    this.isGrowing = parts.scenario.addsPartition;
  }

  async run(): Promise<void> {
    // After a growth, a new queue over named jobs is refused.
    await Promise.all([this.#redrive(), this.#createLater().then(() => this.#grow())]);
  }

  async #redrive(): Promise<void> {
    const { it, scenario, isEnding } = this.#parts;
    const queues = scenario.queues.concat(scenario.laterQueue ?? []);
    for (; scenario.hasRedrives && !isEnding(); await it.sleep(it.random.below(1_500))) {
      await it.sdk.admin.redriveQueue(TOPIC, it.random.pick(queues).name).catch(none);
    }
  }

  async #createLater(): Promise<void> {
    const { it, scenario } = this.#parts;
    if (scenario.laterQueue === undefined) return;
    await it.sleep(it.random.below(2 * CHANGE_MS));
    await createQueue(it, scenario, scenario.laterQueue);
  }

  async #grow(): Promise<void> {
    const { it, scenario, oracle, isEnding } = this.#parts;
    let mayHaveGrown = false;
    for (await it.sleep(it.random.below(CHANGE_MS)); this.isGrowing && !isEnding(); await it.sleep(100)) {
      oracle.growing(true);
      try {
        await it.sdk.admin.setPartitions(TOPIC, scenario.topic.partitions + 1, { anyOrder: true });
        this.isGrowing = false;
        it.count('partition added beside job options');
      } catch (error) {
        mayHaveGrown ||= !isRefusal(error);
        oracle.growing(mayHaveGrown);
      }
    }
  }
}
