/** What all parts of a run with two clusters share: time, processes, faults and the findings. */

import type { LogError } from '../../../src/protocol/index.ts';
import { Recorder } from '../../../src/tools/crash-lab/history/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { type ClientWorld, failure, SimClient } from '../clients/client-world.ts';
import { describeCluster } from '../end/describe-cluster.ts';
import type { Fault, FaultWorld } from '../faults/fault.ts';
import { NETWORK_FAULTS } from '../faults/network-faults.ts';
import { LivenessFailure, type SimulationOptions } from '../simulation.ts';
import { Anomalies } from '../workloads/anomalies.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import { Scheduler } from '../world/scheduler.ts';
import { Journal } from './journal.ts';
import { RegionsPlan } from './plan.ts';
import { Region } from './region.ts';

/** Time limit of each step of the operator. It covers the 30 s for which a dead process holds a schedule. */
const STEP_MS = 60_000;
const POLL_MS = 50;
/** Faults are this much rarer than with one cluster, because each of them can stop a region of one node. */
const FAULT_SPACING = 2;

export class World {
  readonly scheduler: Scheduler = new Scheduler();
  readonly journal: Journal = new Journal(this.scheduler);
  readonly anomalies: Anomalies = new Anomalies('regions');
  readonly effects: Record<string, number> = {};
  readonly plan: RegionsPlan;
  readonly random: Prng;
  readonly regions: readonly Region[];
  /** The first error, which ends the run. */
  failure: { readonly error: unknown } | undefined;
  readonly #onTrace: SimulationOptions['onTrace'];
  #faultsUntilMs = 0;

  constructor(options: SimulationOptions) {
    this.#onTrace = options.onTrace;
    this.plan = new RegionsPlan(options);
    this.random = this.plan.stream('operator');
    this.regions = this.plan.clusters.map((settings) => new Region(this, this.plan.stream(settings.name), settings));
    for (const region of this.regions) for (const fault of this.plan.faults) this.#schedule(region, fault);
  }

  /** The time on every wall clock. */
  get nowMs(): number {
    return trueTimeMs(this.scheduler);
  }

  get hasFaults(): boolean {
    return this.scheduler.nowMs < this.#faultsUntilMs;
  }

  /** Lets faults strike for a while. They pause after that, so that each step of the operator can end. */
  allowFaults(forMs: number): void {
    this.#faultsUntilMs = this.scheduler.nowMs + forMs;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.scheduler.in(ms, 'world', undefined, resolve));
  }

  /** Polls until no problem is left. @throws LivenessFailure with the last problem. */
  async settle(problemOf: () => string | undefined | Promise<string | undefined>): Promise<void> {
    const endMs = this.scheduler.nowMs + STEP_MS;
    for (let problem = await problemOf(); problem !== undefined; problem = await problemOf()) {
      if (this.scheduler.nowMs >= endMs) throw this.stuck(`after ${STEP_MS} ms, ${problem}`);
      await this.sleep(POLL_MS);
    }
  }

  stuck(problem: string): LivenessFailure {
    const clusters = this.regions.map(({ cluster, view }) => describeCluster(cluster, view));
    return new LivenessFailure([problem, ...clusters].join('\n'));
  }

  clientWorld({ cluster }: Region): ClientWorld {
    return { cluster, recorder: new Recorder(), isHealed: false, isOver: false, acked: new Map(), done: this.effects };
  }

  newClient(region: Region, name: string): SimClient {
    return new SimClient(this.clientWorld(region), name, this.random.below(2 ** 31));
  }

  kill({ process }: SimClient): void {
    process.end();
    for (const { cluster } of this.regions) cluster.clients.processOver(process);
  }

  /**
   * Runs a command in a new process, again and again until it succeeds.
   * @param killMs In a run with `interrupt`, attempts may be killed within this time.
   */
  async command<T>(region: Region, name: string, run: (it: SimClient) => Promise<T>, killMs?: number): Promise<T> {
    let result: T | undefined;
    await this.settle(async () => {
      const it = this.newClient(region, name);
      const outcomes = [
        run(it).then(
          (value) => {
            result = value;
            return undefined;
          },
          (error: unknown) => {
            failure(error);
            return `${name} has failed: ${(error as LogError).message}`;
          },
        ),
      ];
      if (killMs !== undefined && this.plan.has('interrupt') && this.random.chance(0.5))
        outcomes.push(this.sleep(this.random.below(killMs)).then(() => `${name} was killed`));
      const problem = await Promise.race(outcomes);
      this.kill(it);
      if (problem === undefined) return undefined;
      this.trace(() => problem);
      this.count(`${name} repeated`);
      return problem;
    });
    return result as T;
  }

  count(effect: string): void {
    this.effects[effect] = (this.effects[effect] ?? 0) + 1;
  }

  fail(error: unknown): void {
    this.failure ??= { error };
  }

  trace(line: () => string): void {
    this.#onTrace?.(`${this.scheduler.nowMs.toFixed(3).padStart(10)} ${line()}`);
  }

  #schedule(region: Region, fault: Fault): void {
    const { cluster, harm, nodeIds } = region;
    if (nodeIds.length === 1 && NETWORK_FAULTS.includes(fault)) return;
    const random = this.plan.stream(`${region.name} ${fault.name}`);
    const later: FaultWorld['later'] = (ms, act) => void this.scheduler.in(ms, 'world', undefined, act);
    const world = { cluster, harm, nodeIds, clientNames: ['mirror', 'save', 'promote'], needsClocks: true, later };
    const next = (): void =>
      later(FAULT_SPACING * fault.everyMs * (0.3 + 1.4 * random.next()), () => {
        if (this.hasFaults && fault.strike(world, random)) {
          this.trace(() => `FAULT ${fault.name} in ${region.name}`);
          this.count(fault.name);
        }
        next();
      });
    next();
  }
}
