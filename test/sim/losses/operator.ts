/** The operator of a run with losses. It knows only what nodes list, and accepts all of that. */
import type { LogEndInfo } from '../../../src/protocol/index.ts';
import { acceptEnd } from '../../../storage/index.ts';
import { Violation } from '../invariants/view.ts';
import { DATA_PATH } from '../world/cluster.ts';
import type { World } from './world.ts';

export class Operator {
  /** What the nodes have listed since the last outage, by node and log. */
  readonly seen: Map<string, LogEndInfo> = new Map();
  readonly #accepted = new Set<string>();
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  reset(): void {
    this.seen.clear();
    this.#accepted.clear();
  }

  /** @param waitingLog A log that is accepted even if it only waits for another replica. */
  async attend(waitingLog?: number): Promise<void> {
    const world = this.#world;
    for (const node of world.plan.cluster.nodeIds) {
      const { logs = [] } = (await world.call(node, (api) => api.run('listLogEnds', {}))) ?? {};
      const health = world.healthOf(node);
      for (const end of logs.filter(({ state, log }) => state !== 'waiting' || log === waitingLog)) {
        const key = `${node}/${end.log}`;
        if (this.#accepted.has(key)) throw new Violation(`the accepted loss of ${key} has returned`);
        const isProven = end.lostEntries > 0;
        if (isProven && health?.includes(`${end.log} (the log has lost at least ${end.lostEntries} `) === false)
          throw new Violation(`the health check omits the loss of ${key}: ${health}`);
        this.seen.set(key, end);
        if (await this.#accept(node, end)) this.#accepted.add(key);
      }
    }
  }

  async #accept(node: string, { log, lostEntries, state }: LogEndInfo): Promise<boolean> {
    const world = this.#world;
    const { cluster, plan } = world;
    const machine = cluster.node(node);
    if (state === 'stopped' && plan.random.chance(0.2) && cluster.restart(node, 'kill', 10)) {
      world.count('accepted offline');
      return await acceptEnd(machine.disk, DATA_PATH, log);
    }
    const isInterrupted = plan.has('interrupt') && plan.random.chance(0.5);
    if (isInterrupted) machine.crashIn = { calls: 1 + plan.random.below(120), how: 'power', downMs: 10 };
    const result = await world.call(node, (api) => api.run('acceptLogEnd', { node, log, lostEntries }));
    if (result !== undefined) world.count(`accepted while ${state}`);
    return result !== undefined;
  }
}
