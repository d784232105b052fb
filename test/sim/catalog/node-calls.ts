/**
 * Changes the catalog through one node, and checks that all nodes obey. The calls run inside the nodes, so the workload
 * chooses who decides each request.
 */
import type { BrokerApi } from '../../../src/api/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import type { Anomalies } from '../workloads/anomalies.ts';
import { Contact } from './contact.ts';

export type NodeCall<T> = (api: BrokerApi) => Promise<T>;

/** A change whose call has returned. */
export interface Change {
  readonly what: string;
  readonly node: string;
  readonly beganMs: number;
}

const CALL_MS = 1_500;
/** Time for a heartbeat to cross a link that has recovered, with a retransmission. */
const HEARTBEAT_MS = 400;
/** Time for news of a change to reach a node through a peer that has to fetch it first. */
const SPREAD_MS = 1_000;
/** Time limit for a change to take effect while the lasting fault is the only one. */
const EFFECT_MS = 6_000;
const PROBES = 8;

export class NodeCalls {
  readonly #it: SimClient;
  readonly #anomalies: Anomalies;
  readonly #contact: Contact;

  constructor(it: SimClient, anomalies: Anomalies) {
    this.#it = it;
    this.#anomalies = anomalies;
    this.#contact = new Contact(it.world.cluster, () => it.world.isOver);
  }

  get nodes(): readonly string[] {
    return [...this.#it.world.cluster.nodes.keys()];
  }

  /** Resolves with undefined if the call fails, or the node does not answer in time. */
  on<T>(node: string, call: NodeCall<T>): Promise<T | undefined> {
    const { process, broker } = this.#it.world.cluster.node(node);
    if (process === undefined || broker === undefined) return Promise.resolve(undefined);
    const own = this.#it.process;
    return new Promise((resolve, reject) => {
      own.in(CALL_MS, 'timer', () => resolve(undefined));
      process.in(0, 'client', () => {
        orUndefined(call(broker.api)).then(
          (result) => process.isOver || own.in(0, 'client', () => resolve(result)),
          (error: unknown) => process.isOver || reject(error),
        );
      });
    });
  }

  onAny<T>(call: NodeCall<T>): Promise<T | undefined> {
    return this.on(this.#it.random.pick(this.nodes), call);
  }

  /** Tries nodes until one makes the change. @param doneCode The refusal that means that it was made before. */
  async change(what: string, call: NodeCall<object>, doneCode?: string): Promise<Change> {
    const it = this.#it;
    const unlessDone = (error: unknown): object => {
      if (LogError.is(error) && error.code === doneCode) return {};
      throw error;
    };
    for (;;) {
      const change = { what, node: it.random.pick(this.nodes), beganMs: it.process.scheduler.nowMs };
      if ((await this.on(change.node, (api) => call(api).catch(unlessDone))) !== undefined) return change;
      await it.sleep(20 + it.random.below(100));
    }
  }

  /**
   * Sends requests to every node, at once and from time to time. Only an isolated node may ignore the change.
   * @param isStale Sends one request, and tells whether it was decided without the change.
   */
  async expectObeyed(change: Change, kind: string, isStale: NodeCall<boolean>): Promise<void> {
    const it = this.#it;
    const probe = async (node: string): Promise<void> => {
      const sentMs = it.process.scheduler.nowMs;
      const wasStale = await this.on(node, isStale);
      const sinceMs = Math.max(change.beganMs, sentMs - SPREAD_MS) - HEARTBEAT_MS;
      const isBound = !it.world.isOver && this.#contact.hasReached(change.node, node, sinceMs);
      if (isBound) it.count('request checked after a catalog change');
      if (wasStale !== true) return;
      if (isBound) this.#anomalies.add(kind, `${node} ignored at ${sentMs} that ${change.node} had ${change.what}`);
      else it.count('stale answer of an isolated node');
    };
    const probes: Promise<void>[] = [];
    for (let round = 0; round < PROBES && !it.world.isOver; round += 1) {
      probes.push(...this.nodes.map(probe));
      await it.sleep(it.random.below(800));
    }
    await Promise.all(probes);
  }

  /** Polls until the condition holds. It must do so in time, although the lasting fault continues. */
  async expectSoon(kind: string, problem: string, holds: () => Promise<boolean | undefined>): Promise<void> {
    const it = this.#it;
    const { scheduler } = it.process;
    const endMs = scheduler.nowMs + EFFECT_MS;
    // The calls overlap, because one that needs the broken link takes until its time limit.
    const polls: Promise<void>[] = [];
    let hasHeld = false;
    const poll = async (): Promise<void> => {
      if ((await holds()) === true) hasHeld = true;
    };
    while (!hasHeld && scheduler.nowMs < endMs) {
      polls.push(poll());
      await it.sleep(150);
    }
    if (!hasHeld) this.#anomalies.add(kind, `${problem} at ${scheduler.nowMs}`);
    await Promise.all(polls);
  }
}
