/**
 * Changes the membership of groups without the catalog: two changes without waiting, and one at the moment when a
 * leader is elected. Most of them are refused. At the end the membership is restored to that of the catalog.
 */
import type { MembershipTarget } from '../../../src/partition/index.ts';
import {
  count,
  type GroupTopic,
  type InProcess,
  inProcessOf,
  type LocalReplica,
  leadersOf,
  repeatUntilHealed,
  replicasOf,
} from './in-process-client.ts';

const RESTORE_MS = 100;
const LOOK_MS = 6;

export class DirectChanges {
  readonly #context: InProcess;
  /** False while only one machine may hold a good copy: no voter is removed then. */
  readonly #mayVoteOut: (group: number) => boolean;
  /** The nodes that were seen with a replica, by group. */
  readonly #hosts = new Map<number, Set<string>>();

  constructor(context: InProcess, mayVoteOut: (group: number) => boolean) {
    this.#context = context;
    this.#mayVoteOut = mayVoteOut;
  }

  start(paceMs: number): void {
    const { random, topics, world } = this.#context;
    let dueMs = 0;
    repeatUntilHealed(this.#context, () => {
      for (const topic of topics) {
        // A change that a deposed leader begins must be truncated later.
        const deposed = leadersOf(replicasOf(this.#context, topic))[1];
        if (deposed !== undefined && random.chance(0.3)) this.#change(topic, deposed, 1);
      }
      const { nowMs } = world.cluster.scheduler;
      if (nowMs < dueMs) return LOOK_MS;
      dueMs = nowMs + random.below(2 * paceMs);
      const topic = random.pick(topics);
      const leader = leadersOf(replicasOf(this.#context, topic))[0];
      if (leader !== undefined) this.#change(topic, leader, random.chance(0.5) ? 2 : 1);
      return LOOK_MS;
    });
    const restore = (): void => {
      world.cluster.scheduler.in(RESTORE_MS, 'world', undefined, () => {
        if (world.isHealed) for (const topic of topics) this.#restore(topic);
        restore();
      });
    };
    restore();
  }

  /** Begins one change of any topic with a leader; it may be refused. */
  change(): void {
    const topic = this.#context.random.pick(this.#context.topics);
    const leader = leadersOf(replicasOf(this.#context, topic))[0];
    if (leader !== undefined) this.#change(topic, leader, 1);
  }

  /** Called when a node has become leader and no entry of its term is committed. */
  elected(node: string, group: number): void {
    const topic = this.#context.topics.find((one) => one.group === group);
    if (topic === undefined || this.#context.world.isHealed) return;
    const replica = replicasOf(this.#context, topic).find((one) => one.node.id === node);
    if (replica !== undefined) this.#change(topic, replica, 1);
  }

  #change(topic: GroupTopic, replica: LocalReplica, changes: number): void {
    const hosts = this.#hostsOf(topic);
    if (hosts === undefined) return;
    const targets = Array.from({ length: changes }, () => this.#target(topic, hosts));
    inProcessOf(replica, () => {
      for (const target of targets) {
        if (replica.partition.membership.change(target).kind === 'begun') count(this.#context, 'direct change');
        else count(this.#context, 'direct change refused');
      }
    });
  }

  #target({ group }: GroupTopic, hosts: readonly string[]): MembershipTarget {
    const { random } = this.#context;
    if (!this.#mayVoteOut(group) || random.chance(0.4)) return { voters: hosts, learners: [] };
    const first = random.pick(hosts);
    const voters = hosts.filter((host) => host === first || random.chance(0.5));
    const learners = hosts.filter((host) => !voters.includes(host) && random.chance(0.5));
    return { voters, learners };
  }

  /** First as learner, then as voter, as in a reassignment. */
  #restore(topic: GroupTopic): void {
    const hosts = this.#hostsOf(topic);
    const replica = leadersOf(replicasOf(this.#context, topic))[0];
    if (hosts === undefined || replica?.partition.isReadyLeader !== true) return;
    inProcessOf(replica, () => {
      const { voters, votersOutgoing, learners } = replica.partition.membership.current;
      if (votersOutgoing.length > 0 || (voters.length === hosts.length && learners.length === 0)) return;
      const missing = hosts.filter((host) => !voters.includes(host) && !learners.includes(host));
      const target =
        missing.length > 0 ? { voters, learners: [...learners, ...missing] } : { voters: hosts, learners: [] };
      replica.partition.membership.change(target);
    });
  }

  /** Undefined until all replicas were seen. */
  #hostsOf(topic: GroupTopic): readonly string[] | undefined {
    const hosts = this.#hosts.get(topic.group) ?? new Set();
    this.#hosts.set(topic.group, hosts);
    for (const { node } of replicasOf(this.#context, topic)) hosts.add(node.id);
    return hosts.size === topic.replicas ? [...hosts].sort() : undefined;
  }
}
