/** The cluster of a run with losses, and the means to call its nodes. */

import type { BrokerApi } from '../../../src/api/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { Recorder } from '../../../src/tools/crash-lab/history/index.ts';
import { SimClient } from '../clients/client-world.ts';
import { lineText } from '../end/describe-cluster.ts';
import { LivenessFailure, type SimulationOptions } from '../simulation.ts';
import { type ClusterSettings, SimCluster } from '../world/cluster.ts';
import { Scheduler } from '../world/scheduler.ts';
import { LossesPlan } from './plan.ts';

const LOST = 'a log has lost flushed entries at its end';
const LEADS = 'leads a partition';
const STEP_MS = 20_000;
/** A call to a process that has ended never returns. */
const CALL_MS = 3_000;
const POLL_MS = 20;

export class World {
  readonly scheduler: Scheduler = new Scheduler();
  readonly effects: Record<string, number> = {};
  readonly plan: LossesPlan;
  readonly cluster: SimCluster;
  /** The losses that nodes have logged. */
  readonly reports: { readonly node: string; readonly log: number; readonly entries: number }[] = [];
  /** The elections that nodes of `cluster` have won, oldest first. */
  readonly elections: { readonly node: string; readonly log: number; readonly term: number }[] = [];
  /** The first error, which ends the run. */
  failure: { readonly error: unknown } | undefined;
  readonly #onTrace: SimulationOptions['onTrace'];
  /** For each call that has not returned, whether its process still runs. */
  readonly #calls = new Set<() => boolean>();

  constructor(options: SimulationOptions) {
    this.#onTrace = options.onTrace;
    this.plan = new LossesPlan(options);
    this.cluster = this.newCluster(this.plan.cluster);
  }

  newCluster(settings: ClusterSettings): SimCluster {
    return new SimCluster(this.scheduler, this.plan.random.below(2 ** 31), settings, {
      onLine: ({ name: node }, line) => {
        this.trace(() => `${node} ${lineText(line)}`);
        const { group: log, entries, term } = line.fields as { group: number; entries: number; term: number };
        if (line.message === LOST) this.reports.push({ node, log, entries });
        if (line.message === LEADS && settings === this.plan.cluster) this.elections.push({ node, log, term });
      },
      onUnexpectedEnd: (_, error) => this.fail(error),
      onGone: () => undefined,
    });
  }

  newClient(name: string, cluster: SimCluster = this.cluster): SimClient {
    const state = { recorder: new Recorder(), isHealed: false, isOver: false, acked: new Map(), done: this.effects };
    return new SimClient({ cluster, ...state }, name, this.plan.random.below(2 ** 31));
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.scheduler.in(ms, 'world', undefined, resolve));
  }

  /** Sends one request. Resolves with undefined if it is refused or not answered. */
  async call<T>(
    id: string,
    request: (api: BrokerApi) => Promise<T>,
    cluster: SimCluster = this.cluster,
  ): Promise<T | undefined> {
    const { broker } = cluster.node(id);
    if (broker === undefined) return undefined;
    try {
      const answer = request(broker.api);
      const isRunning = (): boolean => cluster.node(id).broker === broker;
      const forget = (): boolean => this.#calls.delete(isRunning);
      this.#calls.add(isRunning);
      answer.then(forget, forget);
      return await Promise.race([answer, this.sleep(CALL_MS).then(() => undefined)]);
    } catch (error) {
      if (!LogError.is(error) || error.code === 'INTERNAL') throw error;
      this.trace(() => `${id} refuses: ${error.message}`);
      return undefined;
    }
  }

  /** Waits for the calls that were given up. After a loss, such an append would store its lost record again. */
  async endCalls(): Promise<void> {
    await this.until('the end of all calls', async () => ![...this.#calls].some((is) => is()) || undefined);
  }

  /** Repeats a request on any node. @throws LivenessFailure */
  ask<T>(what: string, request: (api: BrokerApi) => Promise<T>, cluster: SimCluster = this.cluster): Promise<T> {
    return this.until(what, () => this.call(this.plan.random.pick([...cluster.nodes.keys()]), request, cluster));
  }

  /** Repeats an attempt until it has a result. @throws LivenessFailure */
  async until<T>(what: string, attempt: () => Promise<T | undefined>): Promise<T> {
    for (const endMs = this.scheduler.nowMs + STEP_MS; this.scheduler.nowMs < endMs; await this.sleep(POLL_MS)) {
      const result = await attempt();
      if (result !== undefined) return result;
    }
    const health = this.plan.cluster.nodeIds.map((id) => `${id}: ${this.healthOf(id)}`);
    throw new LivenessFailure([`waited ${STEP_MS} ms for ${what}`, ...health].join('\n'));
  }

  /** The check `partitions` of /readyz?verbose. */
  healthOf(id: string): string | undefined {
    const checks = this.cluster.node(id).broker?.api.readiness();
    return checks?.find(({ name }) => name === 'partitions')?.detail;
  }

  /** Whether wrong clocks have let the log reuse terms up to `term`, after the first `elections` elections. */
  hasReusedTerm(log: number, term: number, elections: number): boolean {
    if (!this.plan.has('wrong-clocks')) return false;
    return this.elections.slice(elections).some((election) => election.log === log && election.term <= term);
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
}
