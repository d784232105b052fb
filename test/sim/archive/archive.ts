/**
 * The archive of one cluster in a run: its store, its oracle, and the operator who archives the topics of the other
 * clients. Their oracles apply unchanged. One further topic has several partitions and retention, and is recreated.
 */

import { utf8 } from '../../../src/client/records/codec.ts';
import type { CatalogTopic } from '../../../src/machines/catalog/types.ts';
import { type ArchiveSettings, mayHaveLoss } from '../../../src/protocol/index.ts';
import { parseName } from '../../../storage/archive/index.ts';
import type { Log, SegmentInfo } from '../../../storage/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import type { Invariant, View } from '../invariants/view.ts';
import { none, settle } from '../queues/settling.ts';
import { fromRange } from '../workloads/ranges.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { SimCluster } from '../world/cluster.ts';
import { ArchiveOracle, type Committed } from './oracle.ts';
import { problemWithoutStore } from './outage.ts';
import { type ReadTarget, readSomewhere, readThrough } from './readers.ts';
import { ArchiveRestores } from './restore.ts';
import { SimStore, type StoreParts } from './store.ts';

export const OWN_TOPIC = 'archived';
/** The plain topics of all clients that add neither a queue nor compaction later, and need no switch to streams. */
const ELIGIBLE = new RegExp(
  `^(${[
    ...[OWN_TOPIC, 't', 'u', 'grown', 'topics-\\d+', 'work', 'side', 'kafka', 'clicks', 'wandering'],
    ...['invoices', 'digests', '(delayed|outbox)-(growing|recreated)', 'transfers(-accounts|-audit)?'],
    ...['feed', 'payments', 'reminders', 'sales-invoices'],
  ].join('|')})$`,
);
const RETENTIONS = [{}, {}, { maxRecords: 20 }, { maxBytes: 48 * 1024 }, { maxAgeMs: 2_000 }] as const;
/** A limit on age up to this one passes while the end of a run waits, even for records from the future. */
const SHORT_MS = 1_000;
/** Three segments may wait for a snapshot. Two more end where neither an object nor the leader's segment does. */
const WAITING_SEGMENTS_MAX = 5;
const PROGRESS_MS = 40_000;

/** Nodes refuse appends below 5% of free space, and evict early below twice as much. */
const FREE_SHARE = { full: 0.04, rejection: 0.05, nearlyFull: 0.085, margin: 0.1 };

interface Replica {
  readonly topic: CatalogTopic;
  readonly partition: number;
  readonly node: string;
  readonly isLeader: boolean;
  readonly log: Log;
  readonly committed: Committed;
}

export interface ArchiveParts extends StoreParts {
  view(): View;
  /** Whether a node has stopped its replica because of damage. */
  isStopped(node: string, group: number): boolean;
  fail(error: unknown): void;
}

export class Archive {
  readonly invariants: readonly Invariant[];
  readonly #parts: ArchiveParts;
  readonly #store: SimStore;
  readonly #oracle: ArchiveOracle;
  #made = 0;
  #restores: ArchiveRestores | undefined;

  constructor(parts: ArchiveParts) {
    this.#parts = parts;
    const store = new SimStore(parts);
    const oracle = new ArchiveOracle({ ...parts, store });
    store.onRequest = (node, { kind }) => oracle.requested(node, kind);
    store.onRemoval = (node, name) => oracle.removing(node, name);
    [this.#store, this.#oracle, this.invariants] = [store, oracle, oracle.invariants];
  }

  /** Gives the nodes their store. */
  attach(cluster: SimCluster): void {
    this.#store.attach(cluster);
  }

  /** Changes the settings of topics until `isHealed`, and reads them until `isOver`. */
  async work(it: SimClient): Promise<void> {
    await Promise.all([this.#configure(it), this.#read(it)]);
  }

  /** Appends records that fill a segment soon to the further topic, until `isHealed`. */
  async write(it: SimClient): Promise<void> {
    const { sdk, random, world } = it;
    for (; !world.isHealed; await it.sleep(random.below(150))) {
      const partition = random.below(this.#oracle.catalog.topic(OWN_TOPIC)?.partitions.length ?? 1);
      const records = Array.from({ length: 1 + random.below(3) }, () => ({
        partition,
        value: `${this.#made++} `.padEnd(random.pick([10, 1_000, 1_500]), 'archived '),
      }));
      it.countOperation();
      await sdk.topic(OWN_TOPIC, utf8).appendBatch(records).catch(none);
    }
  }

  /** Creates the further topic, and sometimes deletes and recreates it during the faults. */
  async create(it: SimClient): Promise<void> {
    const { sdk, random, world } = it;
    for (;;) {
      const archive = random.chance(0.5) && { archive: settingsOf(random) };
      const spec = { name: OWN_TOPIC, partitions: 1 + random.below(3), retention: random.pick(RETENTIONS), ...archive };
      await retry(it, ['TOPIC_EXISTS'], () => sdk.admin.createTopic(spec));
      await it.waitFor(() => world.isHealed, 1_500 + random.below(12_000));
      if (world.isHealed) return;
      await retry(it, ['TOPIC_NOT_FOUND'], () => sdk.admin.deleteTopic(OWN_TOPIC));
      it.count('archived topic recreated');
    }
  }

  /** On the healthy cluster: due segments leave the disks, every node serves all records, and the store is swept. */
  async conclude(it: SimClient): Promise<void> {
    const { admin } = it.sdk;
    const sweptMs = PROGRESS_MS + 2 * this.#parts.plan.store.deleteAfterMs;
    this.#releaseClaims(it.world.cluster);
    for (const { name } of this.#archived.filter(({ archive }) => archive?.isPaused))
      await retry(it, [], () => admin.setArchive(name, { isPaused: false }));
    await settle(it, () => this.#archived.flatMap((topic) => this.#backlogsOf(it, topic))[0], PROGRESS_MS);
    await this.#expectQuietTopicsEvicted(it);
    await this.#expectRelief(it);
    this.#restores = new ArchiveRestores({ ...this.#parts, oracle: this.#oracle, store: this.#store }, this.#archived);
    await this.#expectServiceWithoutStore(it);
    for (const topic of this.#archived) await this.#readOnEveryReplica(it, topic);
    await settle(it, () => this.#trimmedObjects().map((name) => `the store keeps the trimmed ${name}`)[0], sweptMs);
    const { objects, partials } = this.#store.shared;
    // A claim ends with the name of its node. The claim of a removed node may stay.
    const isUnwanted = (name: string): boolean =>
      !this.#store.overdue.has(name) &&
      (parseName(name) !== undefined || it.world.cluster.nodes.has(name.split('-').at(-1)!));
    const problem = async (): Promise<string | undefined> => {
      // A change of the settings whose response was lost may still arrive.
      for (const { name } of this.#archived) await retry(it, ['TOPIC_NOT_FOUND'], () => admin.deleteTopic(name));
      const left = [...objects.keys(), ...[...partials].map(({ name }) => name)].find(isUnwanted);
      return left && `the store keeps ${left} without an archived topic`;
    };
    await settle(it, problem, sweptMs);
  }

  /** Restores one of the topics that conclude() has deleted, from the objects that the store had before. */
  async restore(it: SimClient): Promise<void> {
    await this.#restores!.check(it);
  }

  get #archived(): readonly CatalogTopic[] {
    return [...this.#oracle.catalog.topics()].filter(({ archive }) => archive !== undefined);
  }

  /** Turns the archive on soon or late, changes its settings, and seals segments, because most topics are small. */
  async #configure(it: SimClient): Promise<void> {
    const { sdk, random, world } = it;
    const change = async ({ name, archive, partitions }: CatalogTopic): Promise<void> => {
      if (random.chance(archive === undefined || archive.isPaused === true ? 0.5 : 0.08)) {
        const isPaused = archive !== undefined && archive.isPaused !== true && random.chance(0.5);
        await sdk.admin.setArchive(name, { localMs: null, localBytes: null, ...settingsOf(random), isPaused });
        it.count(isPaused ? 'archive paused' : 'archive set');
      } else if (random.chance(0.3)) await sdk.admin.snapshot(name, random.below(partitions.length));
    };
    const changes = new Map<string, Promise<unknown>>();
    if (random.chance(0.2)) await it.sleep(random.below(2_000));
    for (; !world.isHealed; await it.sleep(random.below(400))) {
      for (const topic of this.#oracle.catalog.topics()) {
        const { name, compaction, streams } = topic;
        if (!ELIGIBLE.test(name) || (compaction ?? streams) !== undefined || changes.has(name)) continue;
        const changed = change(topic).catch(none);
        changes.set(
          name,
          changed.then(() => changes.delete(name)),
        );
      }
    }
    await Promise.all(changes.values());
  }

  /** A read runs inside its node, and never ends if the node dies. */
  async #read(it: SimClient): Promise<void> {
    const { random, world } = it;
    for (; !world.isOver; await it.sleep(random.below(100))) {
      const [topics, nodes] = [this.#archived, [...world.cluster.running()]];
      if (topics.length === 0 || nodes.length === 0) continue;
      const [topic, { id, process }] = [random.pick(topics), random.pick(nodes)];
      const target = this.#targetOf(it, id, topic, random.below(topic.partitions.length));
      process!.in(0, 'client', () => void readSomewhere(target, random).catch(this.#parts.fail));
    }
  }

  /** The running replicas of the unpaused partitions that can upload. */
  get #replicas(): readonly Replica[] {
    const { view, isStopped } = this.#parts;
    const { groups } = view();
    return this.#archived
      .filter(({ archive }) => archive!.isPaused !== true)
      .flatMap((topic) =>
        topic.partitions.flatMap(({ partition, groupId, replicas }) => {
          if (replicas.some((node) => isStopped(node, groupId))) return [];
          return replicas.flatMap((node) => {
            const replica = groups.get(groupId)?.replicas.get(node);
            if (replica === undefined) return [];
            const isLeader = replica.core?.role === 'leader';
            return { topic, partition, node, isLeader, log: replica.observed.log, committed: this.#oracle.of(groupId) };
          });
        }),
      );
  }

  /** With a short limit on age, every record leaves the disks, although no further append seals its segment. */
  async #expectQuietTopicsEvicted(it: SimClient): Promise<void> {
    const tails = new Map(this.#replicas.map(({ committed }) => [committed, committed.tail]));
    const keepsOldRecords = ({ topic, log, committed }: Replica): boolean =>
      (topic.archive!.localMs ?? Infinity) <= SHORT_MS &&
      Math.max(log.firstOffset, committed.logStart) < (tails.get(committed) ?? 0);
    const problem = (): string | undefined => {
      const replica = this.#replicas.find(keepsOldRecords);
      return replica && `${nameOf(replica)} keeps due records from offset ${replica.log.firstOffset} on`;
    };
    await settle(it, problem, PROGRESS_MS);
  }

  /**
   * A full or nearly full disk gets its margin back, or else keeps no record of a topic with a local limit. Only a full
   * follower makes its leader seal, so any other follower may keep a sealed segment that is not listed yet.
   */
  async #expectRelief(it: SimClient): Promise<void> {
    const { random, world } = it;
    const holders = this.#replicas.filter((replica) => oldestLimitedSegment(replica) !== undefined);
    if (holders.length === 0) return;
    const { id, disk } = world.cluster.node(random.pick(holders).node);
    const freeShare = random.pick([FREE_SHARE.full, FREE_SHARE.nearlyFull]);
    disk.capacityBytes = Math.ceil(disk.usedBytes() / (1 - freeShare));
    const hasFree = (share: number): boolean => disk.usedBytes() <= disk.capacityBytes * (1 - share);
    const problemOf = (replica: Replica): string | undefined => {
      const segment = oldestLimitedSegment(replica);
      if (segment === undefined) return undefined;
      const isFull = !hasFree(FREE_SHARE.rejection);
      const awaitsLeader = !replica.isLeader && segment.isSealed && segment.nextOffset > replica.committed.end;
      if (awaitsLeader && !isFull) return undefined;
      const what = `${segment.isSealed ? 'a sealed' : 'its active'} segment from offset ${segment.firstOffset} on`;
      return `${nameOf(replica)} keeps ${what}, and its disk is ${isFull ? 'full' : 'nearly full'}`;
    };
    const problem = (): string | undefined => {
      if (hasFree(FREE_SHARE.margin)) return undefined;
      return this.#replicas.flatMap((replica) => (replica.node === id && problemOf(replica)) || [])[0];
    };
    await settle(it, problem, PROGRESS_MS);
    disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    it.count('archive relief');
  }

  async #expectServiceWithoutStore(it: SimClient): Promise<void> {
    this.#store.isAway = true;
    await settle(it, async () => {
      const replicas = this.#replicas.filter(({ node }) => it.world.cluster.node(node).broker);
      const problems = await Promise.all(
        replicas.map(({ topic, partition, node, log }) =>
          problemWithoutStore({
            ...this.#targetOf(it, node, topic, partition),
            topic: topic.name,
            mayHaveLoss: mayHaveLoss(topic),
            baseTerm: log.termAt(log.firstIndex - 1)!,
          }),
        ),
      );
      return problems.find((problem) => problem !== undefined);
    });
    this.#store.isAway = false;
  }

  async #readOnEveryReplica(it: SimClient, topic: CatalogTopic): Promise<void> {
    for (const { partition, groupId, replicas } of topic.partitions) {
      for (const node of replicas.filter((id) => !this.#parts.isStopped(id, groupId))) {
        await settle(it, async () => {
          if (it.world.cluster.node(node).broker === undefined) return `${node} is down`;
          const target = this.#targetOf(it, node, topic, partition);
          const offset = await readThrough({ ...target, count: () => undefined });
          return offset === undefined ? undefined : `${target.where} cannot be read at offset ${offset}`;
        });
      }
    }
  }

  #targetOf({ world }: SimClient, node: string, topic: CatalogTopic, partition: number): ReadTarget {
    const { view, count } = this.#parts;
    const { groupId } = topic.partitions[partition]!;
    return {
      api: world.cluster.node(node).broker!.api,
      where: `${topic.name}/${partition} on ${node}`,
      topicId: topic.id,
      partition,
      committed: this.#oracle.of(groupId),
      localOffset: view().groups.get(groupId)?.replicas.get(node)?.observed.log.firstOffset ?? 0,
      count,
    };
  }

  /** Describes the sealed segments that a leader has not uploaded, and the due ones that a replica keeps. */
  #backlogsOf({ process }: SimClient, { name, archive, partitions }: CatalogTopic): string[] {
    const { view, isStopped, plan } = this.#parts;
    return partitions.flatMap(({ partition, groupId, replicas }) =>
      replicas.flatMap((node) => {
        const replica = view().groups.get(groupId)?.replicas.get(node);
        if (replica === undefined || isStopped(node, groupId) || archive!.isPaused === true) return [];
        const { log } = replica.observed;
        const [where, { end }] = [`${name}/${partition} on ${node}`, this.#oracle.of(groupId)];
        const segments = log.segments();
        if (replica.core?.role === 'leader' && segments.at(-1)!.firstOffset > end)
          return `${where} has sealed segments beyond the list's end ${end}`;
        const bytes = dueBytes(log, archive!, trueTimeMs(process.scheduler));
        const segmentBytes = Math.max(plan.options.segmentBytes, ...segments.map((segment) => segment.bytes));
        if (bytes <= WAITING_SEGMENTS_MAX * segmentBytes) return [];
        return `${where} keeps ${bytes} due bytes from offset ${log.firstOffset} on`;
      }),
    );
  }

  #trimmedObjects(): string[] {
    return [...this.#store.shared.objects.keys()].filter((name) => {
      const key = parseName(name);
      return key !== undefined && key.nextOffset <= this.#oracle.of(key.groupId).logStart;
    });
  }

  /**
   * A node that has forgotten one of its claims looks like a copy, which stops all deletions. The operator releases the
   * claims only if a fault can have caused that.
   */
  #releaseClaims({ endings, nodes }: SimCluster): void {
    const wasSetBack = endings['old disk restored'] > 0 || [...nodes.values()].some((n) => n.faults.hasLostFlushedData);
    if (!wasSetBack && !this.#store.wasUnmounted) return;
    const { objects } = this.#store.shared;
    for (const name of objects.keys()) if (parseName(name) === undefined) objects.delete(name);
  }
}

function nameOf({ topic, partition, node }: Replica): string {
  return `${topic.name}/${partition} on ${node}`;
}

/** The oldest segment with readable records, if the topic has a local limit. */
function oldestLimitedSegment({ topic: { archive }, log, committed }: Replica): SegmentInfo | undefined {
  if ((archive!.localMs ?? archive!.localBytes) === undefined) return undefined;
  return log.segments().find(({ firstOffset, nextOffset }) => nextOffset > Math.max(firstOffset, committed.logStart));
}

/** Draws settings from their whole range, and mostly those that take effect within a run. */
function settingsOf(random: Prng): ArchiveSettings {
  const localMs = random.pick([1, 300, SHORT_MS, fromRange(random, 1, Number.MAX_SAFE_INTEGER)]);
  const localBytes = random.pick([1, 1, 20_000, fromRange(random, 1, Number.MAX_SAFE_INTEGER)]);
  return random.pick([{ localMs }, { localBytes }, { localMs, localBytes }]);
}

/** The size of the oldest sealed segments that either limit lets go. */
function dueBytes(log: Log, { localMs = Infinity, localBytes = Infinity }: ArchiveSettings, nowMs: number): number {
  const segments = log.segments();
  const total = segments.reduce((sum, { bytes }) => sum + bytes, 0);
  let due = 0;
  for (const { isSealed, bytes, lastAppendTimeMs } of segments) {
    const isOld = localMs <= SHORT_MS || lastAppendTimeMs + localMs < nowMs;
    if (!isSealed || (!isOld && total - due - bytes < localBytes)) break;
    due += bytes;
  }
  return due;
}
