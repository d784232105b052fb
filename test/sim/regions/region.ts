/** One of the two clusters, with the invariants that watch its replicas. */
import type { Catalog } from '../../../src/machines/catalog/catalog.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { Archive } from '../archive/archive.ts';
import { DamageReports } from '../damage-reports.ts';
import { lineText } from '../end/describe-cluster.ts';
import { Harm } from '../faults/harm.ts';
import { allInvariants } from '../invariants/all.ts';
import { recoveryIsFaithful } from '../invariants/recovery-is-faithful.ts';
import { View } from '../invariants/view.ts';
import { type ClusterSettings, SimCluster } from '../world/cluster.ts';
import { type CommittedPartition, CommittedRecords } from './committed-records.ts';
import { tornBundles } from './torn-bundles.ts';
import type { World } from './world.ts';

export class Region {
  readonly name: string;
  readonly cluster: SimCluster;
  readonly view: View;
  readonly harm: Harm;
  readonly archive: Archive | undefined;
  readonly #committed: CommittedRecords;

  constructor(world: World, random: Prng, settings: ClusterSettings & { readonly name: string }) {
    const fail = (error: unknown): void => world.fail(error);
    this.name = settings.name;
    this.#committed = new CommittedRecords(world.scheduler);
    const recovery = recoveryIsFaithful((node) => this.cluster.node(node).faults);
    const watchers = [...this.#committed.invariants, tornBundles(world, this)];
    this.archive =
      world.plan.archive &&
      new Archive({
        plan: world.plan.archive,
        view: () => this.view,
        hasFaults: () => world.hasFaults,
        isStopped: () => false,
        count: (effect) => world.count(effect),
        trace: (line) => world.trace(line),
        fail,
      });
    this.view = new View([...allInvariants(), recovery, ...watchers, ...(this.archive?.invariants ?? [])], fail);
    this.cluster = new SimCluster(world.scheduler, random.below(2 ** 31), settings, {
      onLine: (process, line) => {
        world.trace(() => `${process.name} ${lineText(line)}`);
        if (!process.isOver) damageReports.check(process.name, line);
      },
      onUnexpectedEnd: ({ id }, error) => fail(new Error(`${id} ended by itself: ${error}`, { cause: error })),
      onGone: ({ id }) => this.view.forget(id),
    });
    this.archive?.attach(this.cluster);
    this.harm = new Harm(settings.nodeIds[0]!, this.view, (node) => this.cluster.nodes.has(node));
    const damageReports = new DamageReports({ cluster: this.cluster, harm: this.harm, view: this.view, fail });
  }

  get nodeIds(): readonly string[] {
    return [...this.cluster.nodes.keys()];
  }

  get isReady(): boolean {
    return [...this.cluster.nodes.values()].every(({ broker }) => broker?.api.readiness().every(({ isOk }) => isOk));
  }

  /** Starts the nodes that are down, with the disks that they had. */
  start(): void {
    for (const node of this.cluster.nodes.values()) {
      node.isKeptDown = false;
      this.cluster.boot(node.id);
    }
  }

  /** Cuts the power of a node until the next start(). */
  powerOff(id: string): void {
    this.cluster.node(id).isKeptDown = true;
    this.cluster.end(id, 'power');
  }

  topic(name: string): ReturnType<Catalog['topic']> {
    return this.view.catalog.topic(name);
  }

  partitionsOf(topic: string): readonly CommittedPartition[] {
    const partitions = this.topic(topic)?.partitions ?? [];
    return partitions.map(({ groupId, partition }) => this.#committed.of(groupId, partition));
  }

  /** Whether a mirror owns the topic. */
  isCopy(topic: string): boolean {
    const mirror = this.topic(topic)?.mirror;
    return mirror !== undefined && mirror.isPromoted !== true;
  }
}
