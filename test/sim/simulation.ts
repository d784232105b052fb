/**
 * One run of the simulator: it takes a seed and returns a report, or throws the first broken promise. Clients work
 * while faults occur, and the invariants check every step. Then some nodes recover and must make progress, then all. At
 * the end the history checker examines what clients saw, and all replicas are compared (docs/internals/simulation.md).
 */

import { CATALOG_GROUP } from '../../src/machines/catalog/catalog.ts';
import { REST_FACTOR } from '../../src/node/compaction.ts';
import { FEATURE_LEVEL, LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import { type Counts, checkHistory, describeAnomalies, Recorder } from '../../src/tools/crash-lab/history/index.ts';
import { Prng } from '../raft/support/prng.ts';
import { Archive } from './archive/archive.ts';
import { StallOracle } from './archive/stalls.ts';
import { type ClientWorld, type PlatformChange, SimClient } from './clients/client-world.ts';
import type { DirectChanges } from './clients/direct-changes.ts';
import { startInProcessClients } from './clients/in-process.ts';
import { changeMembers, type Machines, machinesOf } from './clients/member-changes.ts';
import { addPartitions, addReplicas, createTopics, OPERATIONS, operate } from './clients/operators.ts';
import { readAnywhere, subscribe } from './clients/readers.ts';
import { returnLate } from './clients/returning-reader.ts';
import { appendBatches, produce } from './clients/writers.ts';
import { DamageReports } from './damage-reports.ts';
import { Doubts } from './doubts.ts';
import { compareReplicas } from './end/compare-replicas.ts';
import { describeCluster, lineText } from './end/describe-cluster.ts';
import { effectsOf, effectsOn } from './end/effects.ts';
import { hasMajorities, interruptChange, isFinished } from './end/interrupted-change.ts';
import { type CompactedGroup, cleanRecords, isCompacted, passesMs } from './end/is-compacted.ts';
import { isConverged } from './end/is-converged.ts';
import { isPlaced } from './end/is-placed.ts';
import { obsoleteFilesAreGone } from './end/is-swept.ts';
import { catalogIsWitnessed } from './end/is-witnessed.ts';
import { failOneNode, NODE_FAILURE, NODE_FAILURE_MS } from './end/node-failure.ts';
import type { Fault } from './faults/fault.ts';
import { Harm } from './faults/harm.ts';
import { groupFiles } from './faults/log-files.ts';
import { foundCluster } from './founding.ts';
import { TOPIC as CONSUMED_TOPIC, GROUP, useGroup } from './groups/consumers.ts';
import { GroupOracle } from './groups/group-oracle.ts';
import { useLock } from './groups/locks.ts';
import { allInvariants } from './invariants/all.ts';
import { backlogsAreBounded } from './invariants/backlogs-are-bounded.ts';
import { erasedBytesVanish } from './invariants/erased-bytes-vanish.ts';
import { LoggedRecords } from './invariants/logged-records.ts';
import { recoveryIsFaithful } from './invariants/recovery-is-faithful.ts';
import { type GroupView, View, Violation } from './invariants/view.ts';
import { COMPRESSED_TOPIC } from './kafka/compressed-topic.ts';
import { dropsTombstones } from './node-features.ts';
import { interruptedCatchUps } from './oracle/interrupted-catch-ups.ts';
import { namedStream, Plan, type PlanOptions } from './plan.ts';
import { KeyOracle } from './queues/key-oracle.ts';
import { LetterOracle } from './queues/letter-oracle.ts';
import { QueueOracle } from './queues/queue-oracle.ts';
import { DEAD_TOPIC, JOBS_TOPIC, QUEUE, useQueue } from './queues/work.ts';
import { useStreams } from './streams/chats.ts';
import { IndexComparison } from './streams/index-comparison.ts';
import { CHATS_TOPIC } from './streams/names.ts';
import { StreamOracle } from './streams/stream-oracle.ts';
import { UPGRADE, upgrade } from './upgrade.ts';
import type { WorkloadRun } from './workloads/workload.ts';
import { SimCluster, type SimNode } from './world/cluster.ts';
import { guarded } from './world/guard.ts';
import { observed } from './world/observer.ts';
import type { LogLine, SimProcess } from './world/process.ts';
import { Scheduler } from './world/scheduler.ts';
import { quietProcess } from './world/unhandled-rejections.ts';

export interface SimulationOptions extends PlanOptions {
  /** Runs two clusters instead of one (regions/simulation.ts). */
  readonly regions?: boolean;
  /** Damages groups of one and two replicas instead (losses/simulation.ts). */
  readonly losses?: boolean;
  /** Receives each line of the trace. */
  readonly onTrace?: (line: string) => void;
}

/** The cluster made no progress. A broken safety promise is a Violation, and any other error is a crash. */
export class LivenessFailure extends Error {
  override readonly name = 'LivenessFailure';
}

export interface Report {
  readonly seed: number;
  readonly traceHash: number;
  readonly events: number;
  readonly counts: Readonly<Record<string, number>>;
  readonly simulatedMs: number;
  readonly nodes: number;
  readonly acked: number;
  /** The counts of the history checker. A run with two clusters has none. */
  readonly refused?: number;
  readonly unknown?: number;
  readonly reads?: number;
  readonly trimmed?: number;
  readonly checks: number;
  /** How often faults and operations took effect. */
  readonly effects: Readonly<Record<string, number>>;
}

const START_MS = 10_000;
const RECOVERY_MS = 40_000;
const CONCLUSION_MS = 600_000;
const STEP_MS = 20;
const LEADS = 'leads a partition';
/** Each of their records has to be handled. */
const KEPT_TOPICS = [CONSUMED_TOPIC, JOBS_TOPIC, DEAD_TOPIC];
/** Topics whose records no workload reads back. */
const DISPOSABLE = /^(topics-\d+|archived|grown|tuned|\.coordinator|(delayed|outbox|catalog)-(growing|recreated))$/;

/** Runs a seed to its end, synchronously. It must be called in a new event-loop tick (scheduler.ts). */
export function simulate(options: SimulationOptions): Report {
  const simulation = new Simulation(options);
  return quietProcess(simulation.scheduler, () =>
    guarded(() =>
      observed(
        () => simulation.view,
        () => simulation.scheduler.current?.name,
        () => simulation.run(),
      ),
    ),
  );
}

class Simulation {
  readonly scheduler = new Scheduler();
  readonly #groupOracle = new GroupOracle(GROUP);
  readonly #logged = new LoggedRecords();
  readonly #keyOracle = new KeyOracle(
    QUEUE,
    this.#logged,
    (group) => this.#partitionOf(JOBS_TOPIC, group) !== undefined,
  );
  readonly #queueOracle = new QueueOracle(
    QUEUE,
    this.#keyOracle,
    (partition) => this.#groupsOf(JOBS_TOPIC)[partition]!,
  );
  readonly #letterOracle = new LetterOracle(this.#logged, {
    partitionOf: (group) => this.#partitionOf(JOBS_TOPIC, group),
    isOfLetters: (group) => this.#partitionOf(DEAD_TOPIC, group) !== undefined,
    reopensOf: (partition, offset) => this.#queueOracle.reopensOf(partition, offset),
  });
  readonly #streamOracle = new StreamOracle(
    this.#logged,
    (group) => this.#partitionOf(CHATS_TOPIC, group) !== undefined,
  );
  readonly #doubts = new Doubts({
    cluster: () => this.#cluster,
    view: () => this.view,
    fail: (error) => this.#failed(error),
  });
  readonly view: View;
  readonly #workloads: readonly { readonly name: string; readonly random: Prng; readonly run: WorkloadRun }[];
  readonly #options: SimulationOptions;
  readonly #plan: Plan;
  readonly #archive: Archive | undefined;
  readonly #stalls: StallOracle | undefined;
  readonly #cluster: SimCluster;
  readonly #harm: Harm;
  readonly #world: ClientWorld;
  readonly #effects: Record<string, number> = {};
  readonly #clientNames: string[] = [];
  readonly #damageReports: DamageReports;
  readonly #machines: Machines;
  /** The topics in the order of their ids, which is also the order of their groups. */
  readonly #made: { readonly name: string; readonly id: number }[] = [];
  #directChanges: DirectChanges | undefined;
  #clientsAtWork = 0;
  #isChaos = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(options: SimulationOptions) {
    this.#options = options;
    const plan = new Plan(options);
    this.#plan = plan;
    this.#workloads = plan.workloads.map(({ workload, random }) => ({
      name: workload.name,
      random,
      run: workload.create({
        random,
        stream: (name) => namedStream(options.seed, name),
        logged: this.#logged,
        options: plan.cluster.broker,
        kinds: plan.kinds,
        view: () => this.view,
        isIntact: (group) => this.#isIntact(group),
        hasLog: (node, group) => groupFiles(this.#cluster.node(node), [group]).length > 0,
        newClient: (name, change) => this.#newClient(name, random, change),
        fail: (error) => this.#failed(error),
      }),
    }));
    this.#archive =
      plan.archive &&
      new Archive({
        plan: plan.archive,
        view: () => this.view,
        // The store's faults outlast those of the nodes, because no append may wait for the store.
        hasFaults: () => !this.#world.isOver,
        isStopped: (node, group) => this.#damageReports.lost(node).includes(group),
        count: (effect) => this.#count(effect),
        trace: (line) => this.#trace(line),
        fail: (error) => this.#failed(error),
      });
    this.view = new View(
      [
        ...allInvariants(),
        backlogsAreBounded(this.#plan.cluster.broker.backlogBytesMax),
        this.#doubts.invariant,
        recoveryIsFaithful((node) => this.#cluster.node(node).faults),
        erasedBytesVanish({
          logged: this.#logged,
          hasStreams: (group) =>
            [CHATS_TOPIC, COMPRESSED_TOPIC].some((topic) => this.#partitionOf(topic, group) !== undefined),
          node: (id) => this.#cluster.node(id),
          count: (effect) => this.#count(effect),
        }),
        interruptedCatchUps((group, interruption) => {
          const partition = this.#made.find(({ name }) => this.#groupsOf(name).includes(group))?.name;
          if (partition !== undefined)
            this.#world.recorder.note({ kind: 'catchUpInterrupted', partition, ...interruption });
        }),
        ...[this.#groupOracle.invariant, this.#queueOracle.invariant],
        ...[this.#logged.invariant, this.#streamOracle.invariant],
        ...[this.#keyOracle.invariant, this.#letterOracle.invariant],
        ...this.#workloads.flatMap(({ run }) => run.invariants ?? []),
        ...(this.#archive?.invariants ?? []),
      ],
      (error) => this.#failed(error),
    );
    this.#cluster = new SimCluster(this.scheduler, plan.clusterSeed, plan.cluster, {
      onLine: (process, line) => this.#line(process, line),
      onUnexpectedEnd: (node, error) => this.#endedByItself(node, error),
      onGone: ({ id }) => this.view.forget(id),
    });
    this.#archive?.attach(this.#cluster);
    this.#stalls = plan.archive && new StallOracle(this.#cluster, plan.archive.store.deleteAfterMs);
    this.view.onPartition = (node, partition) => this.#cluster.node(node).partitions.set(partition.groupId, partition);
    this.view.onForgedEntry = (node) => {
      this.#cluster.node(node).faults.hasForgedEntry = true;
    };
    this.#harm = new Harm(plan.unlucky, this.view, (node) => this.#cluster.nodes.has(node));
    this.#cluster.mayLosePower = (node) => !node.faults.hasIgnoredFlush || this.#harm.isRedundant(node.id);
    this.#cluster.onLostFlushes = ({ id }) => this.#harm.noteSilentLoss(id);
    // In a group of fewer than three replicas, the loss of one could lose the data.
    this.#machines = machinesOf(
      this.#cluster,
      this.#harm,
      this.view,
      !plan.operations.includes('create-topics'),
      namedStream(options.seed, 'identity'),
    );
    const fail = (violation: Violation): void => this.#failed(violation);
    this.#damageReports = new DamageReports({ cluster: this.#cluster, harm: this.#harm, view: this.view, fail });
    const recorder = new Recorder();
    const done = {};
    const slowRequestMs = plan.slowDisks?.requestMs;
    this.#world = {
      cluster: this.#cluster,
      recorder,
      slowRequestMs,
      isHealed: false,
      isOver: false,
      acked: new Map(),
      done,
    };
    this.scheduler.onCrash = (error, process) => this.#crashed(error, process);
    const comparison = new IndexComparison(
      this.view,
      this.#logged,
      (node) => this.#cluster.nodes.get(node)?.partitions,
    );
    this.scheduler.afterEach = () => comparison.check(this.scheduler.current?.name, (error) => this.#failed(error));
  }

  run(): Report {
    const { scheduler } = this;
    const ids = [...this.#cluster.nodes.keys()];
    this.#trace(
      () =>
        `seed ${this.#options.seed}: ${ids.length} nodes, faults ${this.#plan.faults.map(({ fault }) => fault.name)}`,
    );
    foundCluster({
      cluster: this.#cluster,
      crashes: this.#plan.foundingCrashes,
      growth: this.#plan.growth,
      level: this.#plan.upgrade === undefined ? FEATURE_LEVEL : LEVEL_MIN,
      isReady: (nodes) => this.#isReady(nodes),
      until: (condition, what) => {
        if (!condition() && !this.#runUntil(condition, START_MS)) this.#until(condition, what, STEP_MS);
      },
    });
    this.#createTopics();
    this.#prepareWorkloads();
    this.#plan.slowDisks?.begin({
      cluster: this.#cluster,
      groups: [...this.view.groups.values()],
      runFor: (ms) => this.#runFor(ms),
      until: (condition, what, withinMs) => this.#until(condition, what, withinMs),
    });
    this.#startClients();
    const machines = [...this.#cluster.nodes.values()].map(({ faults }) => faults);
    this.#cluster.bulkLoad?.begin(machines);
    this.#isChaos = true;
    for (const { fault, random } of this.#plan.faults) this.#schedule(fault, random);
    this.#runFor(this.#plan.chaosMs);
    this.#isChaos = false;
    this.#trace(() => 'the faults have ended');
    this.#cluster.bulkLoad?.endThrottling(machines);
    this.#healQuorum();
    this.#plan.slowDisks?.end(this.#cluster);
    this.#healAll();
    this.#checkReplicas();
    for (const { run } of this.#workloads) run.check?.();
    const { compacted, forgotten, ...verdict } = this.#checkClients();
    this.#concludeWorkloads();
    this.#concludeArchive();
    if (this.#plan.nodeFailure !== undefined) {
      this.#startClient(NODE_FAILURE, failOneNode, this.#plan.nodeFailure);
      this.#until(() => this.#clientsAtWork === 0, 'clients continue without one node', NODE_FAILURE_MS);
    }
    return {
      seed: this.#options.seed,
      traceHash: scheduler.traceHash,
      events: scheduler.events,
      counts: scheduler.counts,
      simulatedMs: scheduler.nowMs,
      nodes: ids.length,
      ...verdict,
      checks: this.view.checks,
      effects: this.#allEffects({ compacted, forgotten }),
    };
  }

  // What happens.

  #createTopics(): void {
    const client = new SimClient(this.#world, 'founder', this.#plan.random.below(2 ** 31));
    let left = this.#plan.topics.length;
    client.process.in(0, 'client', () => {
      for (const { name, replicas, compaction } of this.#plan.topics) {
        const { recorder } = this.#world;
        if (compaction !== undefined)
          recorder.note({ kind: 'compacted', partition: name, dropsTombstones: dropsTombstones(compaction) });
        const op = recorder.begin({ kind: 'create', client: 'founder', partition: name });
        const policy = compaction && { tombstoneRetentionMs: compaction.tombstoneRetentionMs };
        const created = client.sdk.admin.ensureTopic({ name, replicas, ...(policy && { compaction: policy }) });
        created.then(
          ({ id }) => {
            recorder.end(op, { kind: 'done' });
            // The responses arrive in any order.
            this.#made.push({ name, id: Number(id) });
            this.#made.sort((a, b) => a.id - b.id);
            left -= 1;
          },
          (error: unknown) => this.#failed(error),
        );
      }
    });
    this.#until(() => left === 0, 'the topics exist', START_MS);
    client.process.end();
  }

  #prepareWorkloads(): void {
    for (const { name, random, run } of this.#workloads) {
      if (run.prepare !== undefined) this.#startClient(name, run.prepare, random);
    }
    this.#until(() => this.#clientsAtWork === 0, 'the workloads are prepared', START_MS);
  }

  #concludeWorkloads(): void {
    for (const { name, random, run } of this.#workloads) {
      if (run.conclude === undefined) continue;
      this.#startClient(name, run.conclude, random);
      this.#until(() => this.#clientsAtWork === 0, `the workload ${name} concludes`, CONCLUSION_MS);
    }
  }

  /** This deletes the archived topics, so it follows every check of their records. */
  #concludeArchive(): void {
    const archive = this.#archive;
    if (archive === undefined) return;
    this.#startClient(
      'archivist',
      async (it) => {
        await archive.conclude(it);
        await this.#stalls!.check(it);
        await archive.restore(it);
      },
      this.#plan.archive!.random,
    );
    this.#until(() => this.#clientsAtWork === 0, 'the archive concludes', CONCLUSION_MS);
  }

  #startClients(): void {
    const paceMs = this.#plan.paceMs;
    const operations = OPERATIONS.filter((name) => this.#plan.operations.includes(name));
    for (const simTopic of this.#plan.topics) {
      const { name: topic } = simTopic;
      this.#startClient(`p-${topic}`, (it) => produce(it, simTopic, paceMs));
      this.#startClient(`b-${topic}`, (it) => appendBatches(it, simTopic, paceMs));
      this.#startClient(`f-${topic}`, (it) => subscribe(it, topic));
      this.#startClient(`v-${topic}`, (it) => readAnywhere(it, topic, 4 * paceMs));
      this.#startClient(`o-${topic}`, (it) => operate(it, topic, operations));
      if (simTopic.compaction !== undefined && dropsTombstones(simTopic.compaction))
        this.#startClient(`r-${topic}`, (it) => returnLate(it, topic), namedStream(this.#options.seed, `r-${topic}`));
    }
    const { features, operations: kinds } = this.#plan;
    const mayRemoveFirst = kinds.includes('remove-first');
    if (features.includes('member-changes'))
      this.#startClient('members', (it) => changeMembers(it, this.#machines, mayRemoveFirst));
    if (kinds.includes('create-topics')) this.#startClient('creator', createTopics);
    if (kinds.includes('more-replicas')) this.#startClient('replicas', (it) => addReplicas(it, 'u'));
    if (kinds.includes('more-partitions')) this.#startClient('partitions', addPartitions);
    if (this.#plan.upgrade !== undefined)
      this.#startClient(UPGRADE, (it) => upgrade(it, this.view, this.#plan.chaosMs), this.#plan.upgrade);
    const { coordinated } = this.#plan;
    if (coordinated.includes('groups'))
      this.#startClient('group', (it) => useGroup(it, this.#groupOracle, (name) => this.#newClient(name, it.random)));
    if (coordinated.includes('locks'))
      this.#startClient('lock', (it) => useLock(it, (name) => this.#newClient(name, it.random)));
    if (coordinated.includes('queues'))
      this.#startClient('queue', (it) =>
        useQueue(it, this.#queueOracle, this.#letterOracle, (name) => this.#newClient(name, it.random)),
      );
    const trims = new Prng(this.#options.seed * 64 + 53);
    this.#streamOracle.trimsDeleted = this.#plan.trimsDeleted;
    if (coordinated.includes('streams'))
      this.#startClient('streams', (it) =>
        useStreams(
          it,
          this.#streamOracle,
          (name) => this.#newClient(name, it.random),
          new Prng(this.#options.seed * 64 + 54).chance(0.5),
          trims.chance(0.3) ? trims : undefined,
        ),
      );
    for (const { name, random, run } of this.#workloads) this.#startClient(name, (it) => run.run(it), random);
    const archive = this.#archive;
    if (archive !== undefined) {
      const work = async (it: SimClient) =>
        void (await Promise.all([archive.create(it), archive.write(it), archive.work(it)]));
      this.#startClient('archivist', work, this.#plan.archive!.random);
    }
    this.#directChanges = startInProcessClients({
      inProcess: this.#plan.inProcess,
      world: this.#world,
      topics: this.#plan.topics.map((topic) => ({ ...topic, group: this.#groupOf(topic.name)!.id })),
      seed: this.#options.seed,
      paceMs,
      hasLeases: this.#plan.features.includes('leases'),
      mayTrim: (group) => this.#mayTrim(this.view.catalog.topicOfGroup(group)?.name ?? ''),
      mayVoteOut: (group) => this.#isIntact(group),
    });
  }

  #isIntact(group: number): boolean {
    return this.#harm.damagedNodes(group).length === 0;
  }

  #isDamaged(node: string): boolean {
    return this.#harm.damagedGroups(node).length > 0;
  }

  /** Whether no oracle needs the records of this topic. Workloads keep state in records, also in internal topics. */
  #mayTrim(topic: string): boolean {
    if (topic === CHATS_TOPIC && this.#streamOracle.trimsDeleted) return false;
    return this.#workloads.length === 0
      ? !KEPT_TOPICS.includes(topic)
      : topic === CHATS_TOPIC || DISPOSABLE.test(topic);
  }

  #startClient(name: string, work: (it: SimClient) => Promise<void>, random = this.#plan.random): void {
    const client = this.#newClient(name, random);
    this.#clientsAtWork += 1;
    client.process.in(0, 'client', () => {
      work(client)
        .then(() => client.sdk.close())
        .then(
          () => {
            this.#clientsAtWork -= 1;
          },
          (error: unknown) => this.#failed(error),
        );
    });
  }

  #newClient(name: string, random: Prng, change?: PlatformChange): SimClient {
    if (!this.#clientNames.includes(name)) this.#clientNames.push(name);
    return new SimClient(this.#world, name, random.below(2 ** 31), change);
  }

  #schedule(fault: Fault, random: Prng): void {
    const { scheduler } = this;
    const cluster = this.#cluster;
    const world = {
      cluster,
      harm: this.#harm,
      get nodeIds(): readonly string[] {
        return [...cluster.nodes.keys()];
      },
      clientNames: this.#clientNames,
      needsClocks: false,
      later: (ms: number, act: () => void) => {
        scheduler.in(ms, 'world', undefined, () => {
          if (this.#isChaos) act();
        });
      },
    };
    const next = (): void => {
      world.later(fault.everyMs * (0.3 + 1.4 * random.next()), () => {
        const hasStruck = fault.strike(world, random);
        this.#trace(() => `${hasStruck ? 'FAULT' : 'fault without effect'} ${fault.name}`);
        if (hasStruck) this.#count(fault.name);
        next();
      });
    };
    next();
  }

  #count(effect: string): void {
    this.#effects[effect] = (this.#effects[effect] ?? 0) + 1;
  }

  // Healing.

  get #quorumRecoveryMs(): number {
    return RECOVERY_MS + (this.#plan.slowDisks?.recoveryMs ?? 0);
  }

  #healQuorum(): void {
    const ids = this.#interruptChange() ?? this.#healSome();
    this.#world.isHealed = true;
    const before = new Map(this.#world.acked);
    // Checked each time, because a membership change in a log is known only when its node has opened it.
    const waiting = (): readonly string[] =>
      this.#plan.topics
        .map(({ name }) => name)
        .filter((name) => (this.#world.acked.get(name) ?? 0) <= (before.get(name) ?? 0) + 3)
        .filter((name) => this.#hasMajority(name, ids));
    this.#until(
      () => waiting().length === 0,
      () => `appends to ${waiting()} are acknowledged by ${ids}`,
      this.#quorumRecoveryMs,
    );
  }

  /** Lets a majority or all nodes recover; the others stay down. */
  #healSome(): readonly string[] {
    const ids = [...this.#cluster.nodes.keys()];
    const majority = Math.floor(ids.length / 2) + 1;
    // The other nodes may hold the only good copies of damaged data, so the majority must not need a damaged disk.
    const isEnough = ids.filter((id) => !this.#isDamaged(id)).length >= majority;
    const healed = ids
      .map((id) => ({ id, draw: this.#isDamaged(id) ? 1 : this.#plan.random.next() }))
      .sort((a, b) => a.draw - b.draw)
      // During a membership change, a majority of the machines may be no majority of the voters.
      .slice(0, this.#plan.random.chance(0.5) && isEnough && !this.#machines.isChanging ? majority : ids.length)
      .map(({ id }) => id);
    this.#trace(() => `healing ${healed}`);
    this.#healNodes(healed);
    for (const id of ids) if (!healed.includes(id)) this.#cluster.keepDown(id);
    return healed;
  }

  /** See interruptChange(). Undefined if no change begins, or not in this run. */
  #interruptChange(): readonly string[] | undefined {
    const { interruption: random, topics } = this.#plan;
    if (random === undefined || (this.#directChanges === undefined && !this.#machines.isChanging)) return undefined;
    this.#healNodes([...this.#cluster.nodes.keys()]);
    const catalog = this.view.groups.get(CATALOG_GROUP)!;
    const cut = interruptChange({
      cluster: this.#cluster,
      random,
      catalog,
      groups: [catalog, ...topics.flatMap(({ name }) => this.#groupOf(name) ?? [])],
      isDamaged: (node) => this.#isDamaged(node),
      begin: () => {
        this.#directChanges?.change();
        return this.#directChanges !== undefined || this.#machines.isChanging;
      },
      runUntil: (condition) => this.#runUntil(condition, STEP_MS),
    });
    if (cut === undefined) return undefined;
    const { group, left } = cut;
    this.#trace(() => `a change of group ${group.id} is interrupted: ${left} are left`);
    // A later change may need other nodes.
    this.#until(
      () => isFinished(group, left) || !hasMajorities([group], left),
      () => `the change of group ${group.id} is finished by ${left}`,
      this.#quorumRecoveryMs,
    );
    this.#world.done['change interrupted'] = 1;
    return left;
  }

  #healNodes(ids: readonly string[]): void {
    this.#cluster.network.heal();
    this.#cluster.forge = undefined;
    for (const id of ids) this.#cluster.heal(id);
    this.#until(
      () => ids.every((id) => !this.#cluster.node(id).isStopping),
      'no node is stopping',
      this.#quorumRecoveryMs,
    );
    for (const id of ids) {
      this.#cluster.boot(id);
      this.#cluster.updatePeers(id);
    }
  }

  #healAll(): void {
    // The limit of 'chunked-snapshots' is as low as 10 kB/s, at which one log alone can outlast the deadlines below.
    this.#cluster.copySpeedup = 100;
    const ids = [...this.#cluster.nodes.keys()];
    for (const id of ids) this.#cluster.node(id).isKeptDown = false;
    this.#healNodes(ids);
    // Members may change until the current membership change is finished.
    this.#until(() => this.#isReady([...this.#cluster.nodes.keys()]), 'every node is ready after healing', RECOVERY_MS);
    this.#world.recorder.note({ kind: 'healed' });
    const before = new Map(this.#world.acked);
    this.#until(
      () => this.#plan.topics.every(({ name }) => (this.#world.acked.get(name) ?? 0) > (before.get(name) ?? 0) + 3),
      'appends to every topic are acknowledged after healing',
      RECOVERY_MS,
    );
    this.#world.isOver = true;
    const settleMs = Math.max(RECOVERY_MS, ...this.#plan.workloads.map(({ workload }) => workload.settleMs ?? 0));
    this.#until(() => this.#clientsAtWork === 0, 'every client has its responses', settleMs);
    this.#until(() => this.#isConverged(), 'all replicas end with the same entry', RECOVERY_MS);
    this.#until(() => isPlaced(this.view), 'every partition is where the catalog has it', RECOVERY_MS);
    this.#untilCompacted();
    this.#until(catalogIsWitnessed(this.#cluster), 'every witness is current', START_MS);
    this.#until(obsoleteFilesAreGone(this.#cluster), 'every obsolete file is deleted', RECOVERY_MS);
  }

  #hasMajority(topic: string, ids: readonly string[]): boolean {
    const group = this.#groupOf(topic);
    return group === undefined || hasMajorities([group], ids);
  }

  #groupOf(topic: string): GroupView | undefined {
    const groups = [...this.view.groups.values()].filter(({ id }) => id > 0);
    // These topics were created first, so their groups are the first ones.
    return groups.sort((a, b) => a.id - b.id)[this.#made.findIndex(({ name }) => name === topic)];
  }

  #groupsOf(topic: string): readonly number[] {
    return this.view.catalog.topic(topic)?.partitions.map(({ groupId }) => groupId) ?? [];
  }

  #partitionOf(topic: string, group: number): number | undefined {
    return this.view.catalog.topic(topic)?.partitions.find(({ groupId }) => groupId === group)?.partition;
  }

  #isReady(ids: readonly string[]): boolean {
    return ids.every((id) => {
      const { broker } = this.#cluster.node(id);
      const mayWait = this.#damageReports.lost(id).length > 0;
      return broker?.api.readiness().every(({ isOk, name }) => isOk || (name === 'logs' && mayWait)) === true;
    });
  }

  #isConverged(): boolean {
    this.#damageReports.forgetMoved();
    return isConverged(this.view.groups.values(), {
      exists: (node) => this.#cluster.nodes.has(node),
      mayDiffer: (node, group) => this.#damageReports.lost(node).includes(group),
    });
  }

  /** Compaction may need many passes, so this waits as long as there is progress. */
  #untilCompacted(): void {
    const groups = this.#plan.topics.flatMap(({ name, compaction }): CompactedGroup[] => {
      const group = this.#groupOf(name)?.id;
      if (compaction === undefined || group === undefined) return [];
      const mayBeStuck = (id: string, isDamaged: boolean): boolean =>
        this.#isDamaged(id) && (isDamaged || this.#damageReports.lost(id).includes(group));
      return [{ group, compaction, mayBeStuck }];
    });
    const isDone = (): boolean => groups.every((group) => isCompacted(this.#cluster, group));
    while (!isDone()) {
      const clean = cleanRecords(this.#cluster, groups);
      const isOn = (): boolean => isDone() || cleanRecords(this.#cluster, groups) > clean;
      // A pass for tombstones alone waits for a multiple of the last pass, which took at most as long as the run.
      const restMs = REST_FACTOR * this.#cluster.scheduler.nowMs;
      this.#until(
        isOn,
        'every log is compacted',
        RECOVERY_MS + restMs + passesMs(this.#cluster, groups, this.#plan.cluster.broker),
      );
    }
  }

  // Final checks.

  #checkReplicas(): void {
    let isDone = false;
    const isLost = (node: string): boolean => this.#damageReports.lost(node).length > 0;
    const isDamaged = (node: string): boolean => this.#cluster.node(node).faults.isDamaged && this.#isDamaged(node);
    compareReplicas(this.#cluster, this.#plan.topics, this.#world.recorder, isLost, isDamaged).then(
      () => {
        isDone = true;
      },
      (error: unknown) => this.#failed(error),
    );
    this.#until(() => isDone, 'every replica can be read', RECOVERY_MS);
  }

  #checkClients(): Omit<Counts, 'seen'> {
    const { anomalies, counts } = checkHistory(this.#world.recorder.events);
    if (anomalies.length > 0) throw new Violation(`what clients saw breaks promises:\n${describeAnomalies(anomalies)}`);
    const { seen: _, ...others } = counts;
    return others;
  }

  #allEffects({ compacted, forgotten }: Pick<Counts, 'compacted' | 'forgotten'>): Record<string, number> {
    return {
      ...this.#effects,
      ...this.#world.done,
      ...this.#doubts.effects,
      ...this.#harm.effects,
      ...effectsOf(this.view),
      ...effectsOn(this.#cluster),
      'record compacted': compacted,
      'tombstone removed': forgotten,
    };
  }

  // Running.

  #runFor(ms: number): void {
    const endMs = this.scheduler.nowMs + ms;
    this.scheduler.run(endMs, () => this.#failure !== undefined);
    this.#throwFailure();
  }

  /** Runs until the event after which the condition holds. Returns false if it does not hold in time. */
  #runUntil(condition: () => boolean, ms: number): boolean {
    let hasCome = false;
    this.scheduler.run(this.scheduler.nowMs + ms, () => {
      hasCome = condition();
      return hasCome || this.#failure !== undefined;
    });
    this.#throwFailure();
    return hasCome;
  }

  #until(condition: () => boolean, what: string | (() => string), withinMs: number): void {
    const endMs = this.scheduler.nowMs + withinMs;
    while (!condition()) {
      if (this.scheduler.nowMs >= endMs) {
        const missed = typeof what === 'string' ? what : what();
        throw new LivenessFailure(`not within ${withinMs} ms: ${missed}\n${describeCluster(this.#cluster, this.view)}`);
      }
      this.#runFor(STEP_MS);
    }
  }

  #failed(error: unknown): void {
    this.#failure ??= { error };
  }

  #throwFailure(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** Code of a process threw or left a promise rejected. This would end a production process. */
  #crashed(error: unknown, process: SimProcess | undefined): void {
    // Errors of a process that has already ended do not matter.
    if (process?.isOver === true) return;
    this.#failed(error);
  }

  #endedByItself(node: SimNode, error: unknown): void {
    this.#failed(new Error(`${node.id} ended by itself: ${error}`, { cause: error }));
  }

  #line(process: SimProcess, line: LogLine): void {
    this.#trace(() => `${process.name} ${lineText(line)}`);
    // The process may have been ended by its disk in this tick.
    if (process.isOver) return;
    if (line.message === LEADS)
      this.#directChanges?.elected(process.name, (line.fields as { readonly group: number }).group);
    this.#doubts.check(line);
    this.#damageReports.check(process.name, line);
  }

  #trace(line: () => string): void {
    this.#options.onTrace?.(`${this.scheduler.nowMs.toFixed(3).padStart(10)} ${line()}`);
  }
}
