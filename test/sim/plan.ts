/**
 * What a seed switches on: the number and kind of machines, faults, clients and operations. All of it is chosen before
 * the run begins, and always in the same order, whatever is left out or was added later. So a seed stays the same run
 * over the years.
 */

import { createHash } from 'node:crypto';
import type { BrokerOptions } from '../../src/api/index.ts';
import { Prng } from '../raft/support/prng.ts';
import { ARCHIVE, ARCHIVE_KINDS, type ArchivePlan, planArchive } from './archive/plan.ts';
import type { SimTopic } from './clients/client-world.ts';
import { IN_PROCESS, type InProcessKind, LATER_IN_PROCESS } from './clients/in-process.ts';
import { LATER_OPERATIONS, NEW_OPERATIONS, OPERATIONS } from './clients/operators.ts';
import { NODE_FAILURE } from './end/node-failure.ts';
import { FAULT_GENERATIONS, FAULTS, NAMED_FAULTS } from './faults/all.ts';
import type { Fault } from './faults/fault.ts';
import { JOURNAL_FAULTS } from './faults/journal-faults.ts';
import { LASTING_FAULTS } from './faults/lasting-faults.ts';
import { SLOW_DISKS, SlowDisks } from './faults/slow-disks.ts';
import { COORDINATED, type CoordinatedKind } from './groups/kinds.ts';
import { ERASING } from './invariants/erased-bytes-vanish.ts';
import { JOURNAL_KINDS, planJournal } from './journal-plan.ts';
import {
  brokerOptions,
  bucketOptions,
  compactionSettings,
  FEATURES,
  type Feature,
  featureOptions,
  packingOptions,
} from './node-features.ts';
import { UPGRADE } from './upgrade.ts';
import { WORKLOADS } from './workloads/all.ts';
import type { Shape, Workload } from './workloads/workload.ts';
import type { ClusterSettings } from './world/cluster.ts';

export interface PlanOptions {
  readonly seed: number;
  /** Duration of the faults, ms. Default: chosen by the seed. */
  readonly chaosMs?: number;
  /** Kinds of faults and operations to leave out. */
  readonly without?: readonly string[];
  /** Maximum number of nodes. */
  readonly nodes?: number;
}

const ARCHIVE_CHANCE = 0.15;
const SCRUB = { scrub: { periodMs: 200, bytesPerSecond: 1024 * 1024 } };

/** All kinds that a seed may switch on and `without` may leave out. */
export const KINDS: readonly string[] = [
  ...[...FAULTS, ...LASTING_FAULTS].map(({ name }) => name),
  ...[...OPERATIONS, 'create-topics', ...LATER_OPERATIONS, ...NEW_OPERATIONS],
  ...FEATURES,
  ...[...IN_PROCESS, ...LATER_IN_PROCESS],
  ...['scrub', 'compaction', 'packing', 'erasing', 'interrupted-change', 'single-founder', 'small-buckets'],
  'trim-deleted',
  'bulk-load',
  'ordinary-records',
  SLOW_DISKS,
  NODE_FAILURE,
  ...COORDINATED,
  'interrupted-founding',
  UPGRADE,
  ...JOURNAL_KINDS,
  ...ARCHIVE_KINDS,
  ...WORKLOADS.map(({ name }) => name),
];

/** Beside a workload, the basic clients are this much slower, so that such a seed costs about as much as any other. */
const WORKLOAD_SLOWDOWN = 3;

/** The kinds that add the clients of one feature. */
export const FEATURE_CLIENTS: readonly string[] = [...WORKLOADS.map(({ name }) => name), ...COORDINATED];

/** A run on slow disks lasts for minutes. It omits these clients, so that it costs about as much as any other. */
const BUSY_CLIENTS = [...FEATURE_CLIENTS, 'scrub', 'compaction', ARCHIVE];

/** The random stream of a seed that has this name. */
export function namedStream(seed: number, name: string): Prng {
  return new Prng(createHash('sha256').update(`${seed} ${name}`).digest().readUInt32BE(0));
}

export class Plan {
  /** Also used during the run. */
  readonly random: Prng;
  readonly cluster: ClusterSettings;
  readonly clusterSeed: number;
  /** The machine that disk faults aim at first. */
  readonly unlucky: string;
  readonly topics: readonly SimTopic[];
  readonly faults: readonly { readonly fault: Fault; readonly random: Prng }[];
  readonly operations: readonly string[];
  readonly features: readonly Feature[];
  readonly inProcess: readonly InProcessKind[];
  readonly coordinated: readonly CoordinatedKind[];
  readonly workloads: readonly { readonly workload: Workload; readonly random: Prng }[];
  /** Whether the topic of the stream clients has `retention.trimDeleted`. */
  readonly trimsDeleted: boolean;
  readonly archive: ArchivePlan | undefined;
  readonly slowDisks: SlowDisks | undefined;
  /** The random stream for crashes while the cluster is founded; undefined: there are none. */
  readonly foundingCrashes: Prng | undefined;
  /** The random stream for growing the cluster from one node; undefined: all nodes found it. */
  readonly growth: Prng | undefined;
  /** The random stream for the upgrade from the previous feature level; undefined: the cluster is new. */
  readonly upgrade: Prng | undefined;
  /** The random stream for the failure of one node after all other checks; undefined: there is none. */
  readonly nodeFailure: Prng | undefined;
  readonly chaosMs: number;
  /**
   * The random stream for interrupting a membership change at the end of the faults; undefined: none is interrupted.
   */
  readonly interruption: Prng | undefined;
  /** Average time between two calls of a client, ms. */
  readonly paceMs: number;
  /** Whether ordinary records use the names of `named-jobs` as their keys. */
  readonly #hasOrdinaryRecords: boolean;

  constructor(options: PlanOptions) {
    const { seed } = options;
    this.slowDisks = SlowDisks.plan(namedStream(seed, SLOW_DISKS), options.without);
    const omitted = [...(options.without ?? []), ...(this.slowDisks === undefined ? [] : BUSY_CLIENTS)];
    this.workloads = WORKLOADS.map((workload) => ({ workload, random: namedStream(seed, workload.name) })).filter(
      ({ workload, random }) => random.chance(workload.chance) && !omitted.includes(workload.name),
    );
    const without = [...omitted, ...this.workloads.flatMap(({ workload }) => workload.excludes ?? [])];
    const random = new Prng(seed);
    this.random = random;
    const shapes = this.workloads.map(({ workload, random }) => workload.shape?.(random));
    const shape: Shape = Object.assign({}, ...shapes);
    const size = Math.max(random.pick([3, 3, 3, 3, 5]), shape.nodesMin ?? 0);
    const nodeIds = Array.from({ length: Math.min(size, options.nodes ?? size) }, (_, at) => `n${at + 1}`);
    // Features that were added later use streams of their own, so that older seeds stay the same runs where these are
    // off.
    const later = new Prng(seed * 64 + 63);
    const features = FEATURES.filter(() => later.chance(0.4)).filter((name) => !without.includes(name));
    this.features = features;
    const latest = new Prng(seed * 64 + 62);
    const isOn = (name: string): boolean => latest.chance(0.4) && !without.includes(name);
    const inProcessRandom = new Prng(seed * 64 + 57);
    this.inProcess = [
      ...IN_PROCESS.filter(isOn).filter((name) => name !== 'direct-changes' || !features.includes('member-changes')),
      ...LATER_IN_PROCESS.filter(() => inProcessRandom.chance(0.3)).filter((name) => !without.includes(name)),
    ];
    const isScrubbed = isOn('scrub');
    const compaction = without.includes('compaction') ? undefined : compactionSettings(new Prng(seed * 64 + 61));
    this.topics = [
      { name: 't', replicas: Math.min(3, nodeIds.length) },
      { name: 'u', replicas: Math.min(2, nodeIds.length) },
    ].map((topic) => (compaction?.topics.includes(topic.name) === true ? { ...topic, compaction } : topic));
    const interruption = new Prng(seed * 64 + 60);
    this.interruption = interruption.chance(0.4) && !without.includes('interrupted-change') ? interruption : undefined;
    const share = random.pick([0.15, 0.3, 0.5]);
    const chances: readonly (readonly [Prng, number])[] = [
      [random, share],
      [later, share],
      [latest, 0.5],
      [interruption, 0.25],
      [new Prng(seed * 64 + 58), 0.3],
      [namedStream(seed, 'end-damage'), 0.2],
    ];
    const journal = planJournal(namedStream(seed, 'journal'), without);
    const lasting = namedStream(seed, 'lasting-fault');
    // Chosen and numbered for every kind, also for those left out, so that the others stay the same.
    this.faults = FAULT_GENERATIONS.flatMap((faults, generation) => {
      const [stream, chance] = chances[generation]!;
      return faults.filter(() => stream.chance(chance));
    })
      .concat(lasting.chance(shape.lastingFaultChance ?? 0.1) ? lasting.pick(LASTING_FAULTS) : [])
      .map((fault, number) => ({ fault, random: new Prng(seed * 64 + number) }))
      .concat(
        [...NAMED_FAULTS].flatMap(([fault, chance]) => {
          const stream = namedStream(seed, fault.name);
          return stream.chance(chance) ? { fault, random: stream } : [];
        }),
      )
      .filter(({ fault }) => !without.includes(fault.name))
      .filter(({ fault }) => journal.kinds.length > 0 || !JOURNAL_FAULTS.includes(fault))
      // Leases need clocks with a bounded drift.
      .filter(({ fault }) => fault.name !== 'clock-drift' || !features.includes('leases'));
    const latestYet = new Prng(seed * 64 + 59);
    const newest = new Prng(seed * 64 + 56);
    this.operations = [
      ...[...OPERATIONS, 'create-topics'].filter(() => random.chance(0.6)),
      ...LATER_OPERATIONS.filter(() => latestYet.chance(0.4)),
      ...NEW_OPERATIONS.filter(() => newest.chance(0.3)),
    ]
      .filter((name) => !without.includes(name))
      // Direct membership changes restore the first membership at the end.
      .filter((name) => name !== 'more-replicas' || !this.inProcess.includes('direct-changes'))
      .filter((name) => name !== 'remove-first' || features.includes('member-changes'));
    const coordinated = new Prng(seed * 64 + 55);
    const hasDrift = this.faults.some(({ fault }) => fault.name === 'clock-drift');
    this.coordinated = COORDINATED.filter(() => coordinated.chance(0.15))
      .filter((name) => !without.includes(name))
      // Owners of a lock and workers measure their silence themselves.
      .filter((name) => name === 'groups' || name === 'streams' || !hasDrift);
    const isErasing = new Prng(seed * 64 + 54).chance(0.5) && !without.includes('erasing');
    const chaosMs = Math.max(random.pick([1_500, 3_000, 6_000]), ...shapes.map((each) => each?.chaosMsMin ?? 0));
    this.archive = planArchive(namedStream(seed, ARCHIVE), ARCHIVE_CHANCE, without);
    this.chaosMs = options.chaosMs ?? chaosMs;
    const paceMs = random.pick([15, 40, 120]) * (this.workloads.length > 0 ? WORKLOAD_SLOWDOWN : 1);
    this.paceMs = Math.max(paceMs, (this.slowDisks?.flushMs ?? 0) / 2);
    this.clusterSeed = random.below(2 ** 31);
    const founding = namedStream(seed, 'levels');
    // The third draw of this stream decides, so that the recorded seeds keep their plans.
    const isInterrupted = [1, 2, 3].map(() => founding.chance(0.35))[2]! && !without.includes('interrupted-founding');
    this.foundingCrashes = isInterrupted && nodeIds.length >= 3 ? founding : undefined;
    const growth = namedStream(seed, 'single-founder');
    // An interrupted founding needs several founders.
    const mayGrow = this.foundingCrashes === undefined && !without.includes('single-founder');
    this.growth = mayGrow && growth.chance(0.25) ? growth : undefined;
    const upgrade = namedStream(seed, UPGRADE);
    this.upgrade = upgrade.chance(0.25) && !without.includes(UPGRADE) ? upgrade : undefined;
    const bulk = namedStream(seed, 'bulk-load');
    const hasBulk = bulk.chance(0.25) && !without.includes('bulk-load');
    // A window of a few entries would overload a slow disk.
    const unitBytes = bulk.pick([1024, 2048, 8192]) * (this.slowDisks === undefined ? 1 : 8);
    this.cluster = {
      nodeIds,
      hasSingleFounder: this.growth !== undefined,
      zones: shape.zones,
      journal,
      bulkUnitBytes: hasBulk ? unitBytes : undefined,
      broker: {
        ...brokerOptions(random),
        ...featureOptions(features, later),
        ...(isScrubbed && SCRUB),
        ...(!without.includes('packing') && packingOptions(namedStream(seed, 'packing'))),
        ...(this.coordinated.includes('streams') && isErasing && ERASING),
        ...(!without.includes('small-buckets') && bucketOptions(namedStream(seed, 'small-buckets'))),
        // Only one read from the disk fits into this memory for readers.
        ...(hasBulk && { backlogBytesMax: Math.max(16 * 1024, 2 * unitBytes), readBytesMax: 4 * 1024 * 1024 }),
        ...compaction?.options,
        ...this.archive?.options,
        // A new segment takes several flushes, so tiny ones would overload a slow disk.
        ...(this.slowDisks !== undefined && { segmentBytes: 128 * 1024 }),
        ...mergedOptions(this.workloads.map(({ workload, random }) => workload.options?.(random) ?? {})),
      },
      latencyMs: random.pick([0.3, 1, 5]),
      flushMs: random.pick([0.3, 2, 8]),
    };
    const mayTrim = this.coordinated.includes('streams');
    this.trimsDeleted = mayTrim && new Prng(seed * 64 + 52).chance(0.4) && !without.includes('trim-deleted');
    const nodeFailure = namedStream(seed, NODE_FAILURE);
    this.nodeFailure = nodeFailure.chance(0.3) && !without.includes(NODE_FAILURE) ? nodeFailure : undefined;
    const mayHaveOrdinary = this.workloads.some(({ workload }) => workload.name === 'named-jobs');
    this.#hasOrdinaryRecords =
      mayHaveOrdinary && namedStream(seed, 'ordinary-records').chance(0.4) && !without.includes('ordinary-records');
    this.unlucky = random.pick(nodeIds);
  }

  /** The kinds of this run that can be left out. */
  get kinds(): readonly string[] {
    const faults = this.faults.map(({ fault }) => fault.name).concat(this.slowDisks === undefined ? [] : SLOW_DISKS);
    const compaction = this.topics.some((topic) => topic.compaction !== undefined) ? ['compaction'] : [];
    const packing = this.cluster.broker?.packAfterMs === undefined ? [] : ['packing'];
    const interruption = this.interruption === undefined ? [] : ['interrupted-change'];
    const clients = [...this.inProcess, ...this.coordinated, ...this.workloads.map(({ workload }) => workload.name)];
    if (this.nodeFailure !== undefined) clients.push(NODE_FAILURE);
    if (this.#hasOrdinaryRecords) clients.push('ordinary-records');
    const features = [...this.features, ...(this.growth === undefined ? [] : ['single-founder'])];
    if (this.foundingCrashes !== undefined) features.push('interrupted-founding');
    if (this.upgrade !== undefined) features.push(UPGRADE);
    const buckets = this.cluster.broker?.delayedIndexedMax === undefined ? [] : ['small-buckets'];
    const erasing = this.coordinated.includes('streams') && this.cluster.broker.eraseMs ? ['erasing'] : [];
    const storage = [...compaction, ...erasing, ...packing, ...buckets, ...this.cluster.journal.kinds];
    if (this.cluster.broker.scrub !== undefined) storage.push('scrub');
    storage.push(...(this.archive?.kinds ?? []));
    if (this.trimsDeleted) storage.push('trim-deleted');
    if (this.cluster.bulkUnitBytes !== undefined) storage.push('bulk-load');
    return [...faults, ...this.operations, ...features, ...clients, ...storage, ...interruption];
  }
}

/** Several workloads may scale down the limits of their own queues. */
function mergedOptions(all: readonly Partial<BrokerOptions>[]): Partial<BrokerOptions> {
  const queueLimits = new Map(all.flatMap((options) => [...(options.queueLimits ?? [])]));
  return Object.assign({}, ...all, { queueLimits });
}
