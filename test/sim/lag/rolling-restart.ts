/**
 * A rolling restart of a healthy cluster in which each node misses much, and then needs longer to catch up than an
 * append may take. The next node stops as soon as /readyz or canStop() allows it. No append of a client with default
 * settings may fail.
 */
import type { Client } from '../../../src/client/client.ts';
import { CONNECT_DEFAULTS } from '../../../src/client/connection/options.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { Violation } from '../invariants/view.ts';
import { EndReaders } from './end-readers.ts';
import { clientOf, isReady, type LaggingTopic } from './lagging-topic.ts';

const RECORD_BYTES = 4_000;
const CONCURRENT_APPENDS = 3;
const LINK_BYTES_PER_MS = [20, 40];
/** The longer time exceeds the 30 seconds for which readiness waits for a replica without progress. */
const CATCH_UP_MS = [15_000, 15_000, 15_000, 35_000];
/** The appends during a catch-up take a small part of the link. */
const SMALL_RECORD_BYTES = 50;
const APPEND_EVERY_MS = 200;
const READ_EVERY_MS = 2_000;
/** Time limit for a node to stop, or to become ready once it has had the time to catch up. */
const STEP_MS = 40_000;
/** A probe may come at any moment, so this is about as short as a change of leader. */
const POLL_MS = 5;
/** What the operator waits for before the second and the third node stop. */
const SIGNAL_ORDERS = [
  ['readyz', 'can-stop'],
  ['can-stop', 'readyz'],
] as const;

type Condition = () => boolean | Promise<boolean>;

export async function restartInTurn(it: SimClient, topic: LaggingTopic): Promise<void> {
  const { cluster } = it.world;
  cluster.heartbeatMs = CONNECT_DEFAULTS.heartbeatMs;
  const client = clientOf(it, [...cluster.nodes.keys()]);
  await client.admin.ensureTopic({ name: topic.name, replicas: 3 });
  await topic.append(client, SMALL_RECORD_BYTES);
  await new RollingRestart(it, topic, client).run();
  await client.close();
}

class RollingRestart {
  readonly #it: SimClient;
  readonly #topic: LaggingTopic;
  readonly #client: Client;
  #step = 'the beginning';
  #isDone = false;

  constructor(it: SimClient, topic: LaggingTopic, client: Client) {
    this.#it = it;
    this.#topic = topic;
    this.#client = client;
  }

  async run(): Promise<void> {
    const readers = new EndReaders(this.#it, this.#topic, () => this.#isDone);
    await Promise.all([this.#operate(), this.#keepAppending(), readers.run(READ_EVERY_MS)]);
  }

  async #operate(): Promise<void> {
    const it = this.#it;
    const { random, world } = it;
    const { cluster } = world;
    const { replicas } = this.#topic;
    const first = random.below(replicas.length);
    const nodeOf = (turn: number): string => replicas[(first + turn) % replicas.length]!;
    await this.#stop(nodeOf(0));
    for (const [turn, signal] of random.pick(SIGNAL_ORDERS).entries()) {
      const [returning, next] = [nodeOf(turn), nodeOf(turn + 1)];
      const [bytesPerMs, catchUpMs] = [random.pick(LINK_BYTES_PER_MS), random.pick(CATCH_UP_MS)];
      for (let bytes = 0; bytes < bytesPerMs * catchUpMs; bytes += CONCURRENT_APPENDS * RECORD_BYTES) {
        await Promise.all(Array.from({ length: CONCURRENT_APPENDS }, () => this.#append(RECORD_BYTES)));
      }
      cluster.network.slowNodes.set(returning, bytesPerMs);
      const mayGoOn = signal === 'readyz' ? () => isReady(cluster, returning) : () => this.#canStop(next);
      await Promise.all([this.#start(returning, mayGoOn, catchUpMs), this.#moveLeader(returning)]);
      await this.#stop(next, ` that ${signal} had allowed`);
      await this.#append(SMALL_RECORD_BYTES);
      it.count(`appends continued after ${signal}`);
      cluster.network.slowNodes.delete(returning);
    }
    await this.#start(nodeOf(2), () => isReady(cluster, nodeOf(2)), 0);
    this.#isDone = true;
  }

  /** For a moment, the returning node knows no leader. */
  async #moveLeader(returning: string): Promise<void> {
    const topic = this.#topic;
    await this.#it.sleep(1_000 + this.#it.random.below(2_000));
    const successor = topic.replicas.find((id) => id !== returning && id !== topic.leader)!;
    await orUndefined(this.#client.admin.transferLeader(topic.name, 0, successor));
  }

  /** The run has topics with two replicas, which no restart can spare. The operator accepts that they wait. */
  async #canStop(id: string): Promise<boolean> {
    const check = await orUndefined(this.#client.admin.canStop([id]));
    if (check === undefined) return false;
    return check.canStop || !check.atRisk.some(({ topic }) => topic === undefined || topic === this.#topic.name);
  }

  async #stop(id: string, reason = ''): Promise<void> {
    const { cluster } = this.#it.world;
    this.#step = `the stop of ${id}${reason}`;
    cluster.node(id).isKeptDown = true;
    cluster.shutDown(id, 0, true);
    await this.#until(() => !cluster.isUp(id), STEP_MS);
  }

  async #start(id: string, isDone: Condition, catchUpMs: number): Promise<void> {
    const { cluster } = this.#it.world;
    this.#step = `the start of ${id}`;
    cluster.node(id).isKeptDown = false;
    cluster.boot(id);
    // A reader may fetch the backlog over the same link.
    await this.#until(isDone, 2 * catchUpMs + STEP_MS);
  }

  async #until(isDone: Condition, withinMs: number): Promise<void> {
    const { scheduler } = this.#it.process;
    for (const endMs = scheduler.nowMs + withinMs; !(await isDone()); await this.#it.sleep(POLL_MS)) {
      if (scheduler.nowMs >= endMs)
        throw new Violation(`endless-restart in ${this.#topic.name}: ${this.#step} took over ${withinMs} ms`);
    }
  }

  async #keepAppending(): Promise<void> {
    for (; !this.#isDone; await this.#it.sleep(APPEND_EVERY_MS)) await this.#append(SMALL_RECORD_BYTES);
  }

  async #append(bytes: number): Promise<void> {
    this.#it.countOperation();
    await this.#topic.append(this.#client, bytes).catch((error: unknown) => {
      throw new Violation(`failed-append in ${this.#topic.name}: after ${this.#step}: ${error}`, { cause: error });
    });
  }
}
