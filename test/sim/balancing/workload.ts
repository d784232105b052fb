/**
 * An operator balances, stops, empties nodes, moves replicas away and back, and changes their number. Every partition
 * of the run takes part, so the oracles of the other workloads check queues, streams and delayed records on the move.
 */
import { hasWork } from '../../../src/broker/balancing/survey.ts';
import { CATALOG_GROUP, isInternalName, replicasWanted } from '../../../src/machines/index.ts';
import type { FieldsOf, OperationName } from '../../../src/protocol/index.ts';
import { failure, type SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { type View, Violation } from '../invariants/view.ts';
import type { Workload } from '../workloads/workload.ts';
import { MoveOracle } from './move-oracle.ts';

const NAME = 'balancing';
/** A topic of one or two replicas, in which no majority covers a mistake. */
const SMALL = 'wandering';
const SETTLE_MS = 60_000;
/** No fault delays a request for this long on its way into the catalog's log. */
const IN_FLIGHT_MS = 3_000;

export const BALANCING: Workload = {
  name: NAME,
  chance: 0.12,
  // These changes bypass the catalog.
  excludes: ['direct-changes'],
  settleMs: 2 * SETTLE_MS,
  shape: (random) => ({ nodesMin: 4, zones: random.pick([0, 0, 2, 3]), chaosMsMin: 6_000 }),
  create({ random, kinds, view, isIntact, hasLog }) {
    const oracle = new MoveOracle(view, hasLog);
    const run = async (it: SimClient): Promise<void> => {
      const operator = new Operator(it, oracle, view(), kinds.includes('member-changes'), isIntact);
      // Without an operator, zones must move nothing.
      if (random.chance(0.9)) await operator.work();
      await it.waitFor(() => it.world.isOver, Number.POSITIVE_INFINITY);
      await operator.finish();
    };
    return { invariants: [oracle.invariant], run };
  },
};

class Operator {
  readonly #it: SimClient;
  readonly #oracle: MoveOracle;
  readonly #view: View;
  /** An emptied node may be the only one that could take the replicas of a leaving one. */
  readonly #hasMemberChanges: boolean;
  /** By group: the node that its last move left. */
  readonly #left = new Map<number, string>();
  /** The topics that were asked to go from three replicas to two, with the times of the requests in flight. */
  readonly #reduced = new Map<string, Set<number>>();
  readonly #isIntact: (group: number) => boolean;

  constructor(
    it: SimClient,
    oracle: MoveOracle,
    view: View,
    hasMemberChanges: boolean,
    isIntact: (group: number) => boolean,
  ) {
    this.#isIntact = isIntact;
    this.#it = it;
    this.#oracle = oracle;
    this.#view = view;
    this.#hasMemberChanges = hasMemberChanges;
  }

  async work(): Promise<void> {
    const { random, world, sdk } = this.#it;
    // A run justifies any move, so some seeds have none.
    const runOrMove = random.chance(0.6) ? () => this.#start() : () => this.#move();
    runOrMove();
    await retry(this.#it, ['TOPIC_EXISTS'], () => sdk.admin.createTopic({ name: SMALL, replicas: 1 }));
    const acts = [
      () => this.#move(),
      () => this.#move(),
      () => this.#move(SMALL),
      () => this.#move(SMALL),
      runOrMove,
      () => this.#ask('stopBalance', {}),
      () => this.#empty(),
      () => this.#changeReplicas(),
      ...(random.chance(0.6) ? [() => this.#changeBetweenThreeAndTwo()] : []),
    ];
    while (!world.isHealed) {
      this.#endReductions();
      random.pick(acts)();
      await this.#it.sleep(20 + random.below(250));
    }
  }

  /** All that was asked for must come to an end, once every node may take replicas again. */
  async finish(): Promise<void> {
    const { scheduler } = this.#it.process;
    for (const endMs = scheduler.nowMs + SETTLE_MS; ; await this.#it.sleep(200)) {
      const { catalog } = this.#view;
      const emptied = catalog.nodes.filter(({ isEmptied, state }) => isEmptied && state === 'member');
      if (emptied.length === 0 && !hasWork(catalog)) break;
      for (const { id } of emptied) this.#ask('drainNode', { node: id, drained: false });
      if (scheduler.nowMs > endMs)
        throw new Violation(`moves do not end: ${JSON.stringify([catalog.balance, catalog.moving])}`);
    }
    for (const [effect, count] of Object.entries(this.#oracle.effects)) this.#it.world.done[effect] = count;
  }

  #start(): void {
    this.#oracle.runRequested();
    this.#ask('startBalance', {});
  }

  #move(name?: string): void {
    const { random } = this.#it;
    const { catalog } = this.#view;
    const topic = catalog.topic(name ?? '') ?? random.pick(catalog.topics().filter((one) => !isInternalName(one.name)));
    const { partition, groupId, replicas } = random.pick(topic.partitions);
    const free = catalog.nodes.map(({ id }) => id).filter((id) => !replicas.includes(id));
    if (free.length === 0) return;
    const from = random.pick(replicas);
    const back = free.find((id) => id === this.#left.get(groupId));
    const to = back !== undefined && random.chance(0.7) ? back : random.pick(free);
    this.#left.set(groupId, from);
    this.#oracle.moveRequested(groupId, from, to);
    this.#ask('moveReplica', { topic: topic.name, partition, from, to });
  }

  #empty(): void {
    if (this.#hasMemberChanges) return;
    const { nodes } = this.#view.catalog;
    const emptied = nodes.find(({ isEmptied }) => isEmptied);
    if (emptied === undefined) this.#ask('emptyNode', { node: this.#it.random.pick(nodes).id });
    else if (this.#it.random.chance(0.4)) this.#ask('drainNode', { node: emptied.id, drained: false });
  }

  #changeReplicas(): void {
    if (this.#it.random.chance(0.3)) this.#ask('setReplicas', { topic: SMALL, replicas: 2 });
    else this.#ask('reduceReplicas', { topic: SMALL, replicas: 1, force: true });
  }

  /** Reduces a topic of another client, whose oracle then checks its records, or restores its third replica. */
  #changeBetweenThreeAndTwo(): void {
    const { random, process } = this.#it;
    const topic = random.pick(
      this.#view.catalog.topics().filter(({ name }) => !isInternalName(name) && name !== SMALL),
    );
    const { name, partitions } = topic;
    if (replicasWanted(partitions[0]!, topic) !== 3) {
      if (this.#reduced.has(name)) this.#ask('setReplicas', { topic: name, replicas: 3 });
      return;
    }
    // One of two replicas that has lost its log cannot rejoin, because the other one is no majority.
    if (!partitions.every(({ groupId }) => this.#isIntact(groupId))) return;
    for (const { groupId } of partitions) this.#view.reducedGroups.add(groupId);
    const { nowMs } = process.scheduler;
    const requests = this.#reduced.get(name) ?? new Set();
    this.#reduced.set(name, requests.add(nowMs));
    this.#ask('reduceReplicas', { topic: name, replicas: 2, force: true }, () => requests.delete(nowMs));
  }

  /** Damage resumes once no request is in flight, and the catalogs of all nodes agree that three replicas stay. */
  #endReductions(): void {
    const { groups, reducedGroups } = this.#view;
    const { replicas, commit } = groups.get(CATALOG_GROUP)!;
    const isAgreed = [...replicas.values()].every(
      (one) => one.commit === commit && one.observed.log.lastIndex === commit,
    );
    if (reducedGroups.size === 0 || !isAgreed) return;
    const { catalog } = this.#view;
    for (const [name, requests] of this.#reduced) {
      const topic = catalog.topic(name);
      if (topic === undefined || this.#it.process.scheduler.nowMs < Math.max(...requests) + IN_FLIGHT_MS) continue;
      for (const placed of topic.partitions) {
        const isDropping = placed.move !== undefined && placed.move.to === undefined;
        if (replicasWanted(placed, topic) >= 3 && !isDropping) reducedGroups.delete(placed.groupId);
      }
    }
  }

  /** Asks any node in its own process, and does not wait: requests overlap, as those of several operators would. */
  #ask<Name extends OperationName>(name: Name, fields: FieldsOf<Name>, onDone?: () => void): void {
    const running = [...this.#it.world.cluster.running()];
    if (running.length === 0) return;
    const { process, broker } = this.#it.random.pick(running);
    this.#it.countOperation();
    const done = (): void => {
      this.#it.count(name);
      onDone?.();
    };
    process?.in(0, 'client', () => void broker.api.run(name, fields).then(done, failure));
  }
}
