/**
 * Operations on topics and their partitions: create, list, describe, change, delete, transfer, trim, snapshot. A change
 * is a command in the catalog's log, which its leader proposes on behalf of this node. Reads are answered from this
 * node's replica of the catalog.
 */

import { onLogError } from '../../base/background.ts';
import { sleep } from '../../base/sleep.ts';
import { type AnswerOf, ask, CALLS, type CallServer, type ClusterCalls, type Leaders } from '../../cluster/index.ts';
import {
  type ArchiveCandidate,
  areFirstOffsets,
  CATALOG_GROUP,
  type CatalogCommand,
  type CatalogOutcome,
  type CatalogPartition,
  type CatalogTopic,
  type CompactionObstacle,
  compactionOptionsOf,
  configured,
  isInternalName,
  mirrorOf,
  obstacleToCompaction,
  RETENTION_HOLD_MS_MAX,
  RETENTION_HOLDS_MAX,
  replicasAfterMove,
} from '../../machines/index.ts';
import { type InternalTopic, type ReadLevels, waitApplied } from '../../node/index.ts';
import type { Partition } from '../../partition/index.ts';
import {
  type ArchivedPart,
  checkedGrowths,
  type FieldsOf,
  type Handlers,
  LogError,
  PARTITIONS_PER_TOPIC_MAX,
  type PartitionInfo,
  RETENTION_NAMES,
  type ResultOf,
  type Retention,
  relatedTopicsOf,
  retentionFrom,
  SCHEDULES_TOPIC,
  settingsIn,
  type TOPIC_OPERATIONS,
  TOPICS_MAX,
  type TopicInfo,
  type TopicRef,
  topicNameProblem,
} from '../../protocol/index.ts';
import { expectOnePartition } from '../../protocol/read-defaults.ts';
import { settingsVersionOf } from '../../protocol/settings-version.ts';
import { withoutStreams } from '../appends/append-errors.ts';
import { declaringSizeLimit, type SettingsCommand } from '../appends/kafka-size-limit.ts';
import { checkReplay } from '../appends/replay-check.ts';
import { setGrowths } from '../copies/copied-growths.ts';
import { setDemotion } from '../copies/demotion.ts';
import { expectWriter } from '../copies/mirrored-topic.ts';
import { describedMark, type PromotionParts, promote } from '../copies/promotion.ts';
import { failAsUnknown, LeaderRequests } from '../leaders/leader-requests.ts';
import { limitReached } from '../limit-reached.ts';
import { expectCurrentCatalog } from '../nodes/catalog-sync.ts';
import type { ReadScheduler } from '../reads/read-scheduler.ts';
import { type ArchiveCheckParts, expectArchivable, expectStores } from './archive-checks.ts';
import { GrowthTails } from './growth-tails.ts';
import { expectOrderlyGrowth, expectUnmovedKeys } from './key-order-checks.ts';
import { PartitionCounts } from './partition-counts.ts';
import { defaultReplicas, internalReplicas, memberCount, shortRelatedTopics } from './replica-counts.ts';
import { topicNamedBy } from './topic-changes.ts';
import { TopicLeader, type TopicLeaderParts } from './topic-leader.ts';

export interface TopicsParts extends TopicLeaderParts {
  readonly options: ArchiveCheckParts['options'] & TopicLeaderParts['options'];
  readonly levels: ReadLevels;
  readonly leaders: Leaders;
  readonly scheduler: ReadScheduler;
}

type StatusOf = AnswerOf<'status'>['groups'][number];

const SCHEDULES = { name: SCHEDULES_TOPIC, partitions: 1, streams: true } as const;
/** Time limit of a whole operation: finding the leader, the change, and the first elections of a new topic. */
export const OPERATION_TIMEOUT_MS = 10_000;
const PREFER_MS = 2_000;
const FENCE_MS = 1_000;
const RETRY_MS = 50;
/** How many topics are described in one event-loop tick. Each may have hundreds of partitions. */
const TOPICS_PER_TICK = 100;
const STATUS_MS = 1_000;
/** How long a listing waits for leaders. Kafka clients list topics to replace a leader that hangs. */
const LISTING_STATUS_MS = 100;
const UNFENCED = 'a partition has not confirmed the new partition count; its next leader reads it from the catalog';
const OBSTACLES: Readonly<Record<CompactionObstacle, string>> = {
  archive: 'it is archived, and compaction cannot rewrite archived records.',
  streams: 'it has streams, which would keep only their last records.',
  queues: 'it has work queues, whose waiting jobs could be removed. Delete the queues first.',
  'job-options': 'it has had jobs with options. Use another topic.',
  'dead-letters': 'a work queue sends its dead letters there. Change the deadLetters of that queue first.',
};

/** The streams feature handles `enableStreams`. */
export class Topics implements Handlers<Omit<typeof TOPIC_OPERATIONS, 'enableStreams'>> {
  readonly calls: CallServer;
  readonly counts: PartitionCounts;
  readonly #parts: TopicsParts;
  readonly #leader: TopicLeader;
  readonly #requests: LeaderRequests<ClusterCalls>;
  readonly #catalogRequests: LeaderRequests<ClusterCalls>;
  readonly #growthTails: GrowthTails;

  constructor(parts: TopicsParts) {
    this.#parts = parts;
    this.#leader = new TopicLeader(parts);
    this.#growthTails = new GrowthTails({ ...parts, topics: this });
    this.calls = this.#leader.calls;
    this.counts = new PartitionCounts(parts.host);
    this.#requests = new LeaderRequests(parts, this.calls, CALLS);
    this.#catalogRequests = new LeaderRequests({ ...parts, peers: parts.catalogPeers }, this.calls, CALLS);
  }

  tick(): void {
    this.#leader.placement.tick(this.#parts.host.get(CATALOG_GROUP));
    this.#growthTails.tick();
    this.counts.tick();
  }

  /** Whether the catalog refused a replica count because a node was removed while the command was in flight. */
  #hasShrunk(outcome: CatalogOutcome, replicas: number): boolean {
    return outcome === 'invalid' && memberCount(this.#parts.host.catalog) < replicas;
  }

  async createTopic(request: FieldsOf<'createTopic'>): Promise<TopicInfo> {
    const { routes } = this.#parts;
    const {
      name,
      partitions = 1,
      retention = {},
      firstOffsets,
      streamsFrom,
      streams: hasStreams,
      mirror,
      timelines,
      archive,
      kafka,
    } = request;
    routes.expectMember();
    const nodes = memberCount(this.#parts.host.catalog);
    const replicas = request.replicas ?? defaultReplicas(this.#parts.host.catalog);
    const problem = topicNameProblem(name);
    if (problem !== undefined) throw invalid(problem);
    if (!isCount(partitions, PARTITIONS_PER_TOPIC_MAX)) {
      throw invalid(`A topic has 1 to ${PARTITIONS_PER_TOPIC_MAX} partitions, not ${partitions}.`);
    }
    if (!isCount(replicas, nodes)) {
      throw invalid(`A partition has 1 to ${nodes} replicas in this cluster of ${nodes}, not ${replicas}.`);
    }
    for (const offsets of [firstOffsets, streamsFrom]) {
      if (offsets === undefined || areFirstOffsets(offsets, partitions)) continue;
      throw invalid(`First offsets are whole numbers up to 2^52, one for each of the ${partitions} partitions.`);
    }
    // A copy has the setting of its source, because the records of that source must keep their meaning.
    const keepsEmpty = request.compaction?.keepsEmpty ?? mirror === undefined;
    const compaction = request.compaction && { ...request.compaction, keepsEmpty: keepsEmpty || undefined };
    const streams: true | undefined = hasStreams === true ? true : undefined;
    if (streams && compaction !== undefined) {
      throw invalid('A topic has streams or compaction: compaction keeps only the last record of each stream.');
    }
    if ((mirror === undefined) !== (timelines === undefined) || mirror?.isPromoted === true) {
      throw invalid('A topic that is created as a copy needs both mirror and timelines, and is not promoted yet.');
    }
    const growths = request.growths && checkedGrowths(request.growths, partitions);
    if (growths !== undefined && mirror === undefined) throw invalid('Only a copy takes the growths of its source.');
    const deadlineMs = this.#deadline();
    if (!streams && needsStreams(retention)) throw withoutStreams(name);
    const planned = { name, compaction, streams };
    if (archive !== undefined) await this.#expectNewArchivedTopic(planned);
    const policies = { retention, compaction, firstOffsets, streams, streamsFrom, archive, kafka } as const;
    const copy = { mirror, timelines, growths };
    const command = { kind: 'create-topic', name, partitions, replicas, ...policies, ...copy } as const;
    let outcome = await this.change(command, deadlineMs);
    // The topic would have had the number of one of its timelines as its id.
    while (outcome === 'changed') outcome = await this.change(command, deadlineMs);
    if (this.#hasShrunk(outcome, replicas)) return await this.createTopic(request);
    if (outcome === 'exists') throw topicExists(name);
    if (outcome === 'too-many') throw tooManyTopics();
    if (outcome === 'invalid' && archive !== undefined) expectArchivable(this.#parts, planned);
    if (outcome !== 'done') throw invalid(`The catalog refused topic "${name}": ${outcome}.`);
    await this.#waitForLeaders(name, 0, deadlineMs);
    return this.describeTopic({ topic: name });
  }

  /** The catalog would refuse the same topics, but without naming the cause. */
  async #expectNewArchivedTopic(planned: ArchiveCandidate): Promise<void> {
    const { host } = this.#parts;
    if (host.catalog.topic(planned.name) !== undefined) throw topicExists(planned.name);
    if (host.catalog.topics().length >= TOPICS_MAX) throw tooManyTopics();
    expectArchivable(this.#parts, planned);
    await expectStores(this.#parts);
  }

  /** Resolves once the partitions of a topic that were just created, from `first` on, have a leader. */
  async #waitForLeaders(name: string, first: number, deadlineMs: number): Promise<void> {
    const { routes } = this.#parts;
    const topic = routes.topic({ name });
    for (const placed of topic.partitions.slice(first)) {
      const { groupId, partition } = placed;
      await routes.waitForLeader(groupId, deadlineMs - this.#now());
      if (routes.leader(groupId) !== undefined) continue;
      // The partition exists, but its first election has not finished.
      const why = routes.lackOfSpace({ topic, partition: placed })?.message ?? '';
      throw new LogError('TIMEOUT', `Partition ${partition} of topic "${name}" has no leader yet. ${why}`.trimEnd());
    }
  }

  async setPartitions(fields: FieldsOf<'setPartitions'>): Promise<object> {
    const { topic: name, partitions, anyOrder } = fields;
    const { routes } = this.#parts;
    const before = routes.topic({ name });
    const deadlineMs = this.#deadline();
    let outcome: CatalogOutcome;
    do {
      const topic = routes.topic({ name });
      expectTopicId(topic, before.id);
      outcome = await this.#grow(topic, fields, deadlineMs);
    } while (outcome === 'changed');
    if (outcome === 'not-found') throw topicNotFound(name);
    if (outcome !== 'done')
      throw invalid(`The catalog refused ${partitions} partitions for topic "${name}": ${outcome}.`);
    if (anyOrder !== true && mirrorOf(before) === undefined) await this.#confirmGrowth(before, deadlineMs);
    else if (partitions > before.partitions.length) await this.#tryFence(before);
    await this.#waitForLeaders(name, before.partitions.length, deadlineMs);
    return { topic: name, partitions };
  }

  /** Fences the last growth unless it has tails, so that a repeated call succeeds no earlier than the first would. */
  async #confirmGrowth({ id, name }: CatalogTopic, deadlineMs: number): Promise<void> {
    const growth = this.#parts.host.catalog.topicById(id)?.growths?.at(-1);
    if (growth === undefined || growth.tails !== undefined) return;
    await this.fenceCount(id, growth.from, deadlineMs).catch(
      onLogError((cause) => {
        const what = `Topic "${name}" has its new partitions, but an earlier partition has not confirmed them`;
        const remedy = "If its leader is cut off, stop that node or the topic's writers. Then repeat the call.";
        throw new LogError('TIMEOUT', `${what} (${cause.message}). ${remedy}`, { outcome: 'unknown', cause });
      }),
    );
  }

  /** A leader that lacks the new catalog needs the fence. A partition without a leader must not fail this growth. */
  async #tryFence({ id, name, partitions }: CatalogTopic): Promise<void> {
    await this.fenceCount(id, partitions.length).catch(
      onLogError((err) => this.#parts.env.logger.warn({ topic: name, err }, UNFENCED)),
    );
  }

  /**
   * Makes the partitions below `end` refuse records that were placed by fewer partitions than the topic has now. See
   * count-fence.ts.
   * @throws LogError if one of them has not committed its fence in time.
   */
  async fenceCount(topicId: number, end: number, deadlineMs: number = this.#now() + FENCE_MS): Promise<void> {
    const { catalog } = this.#parts.host;
    const topic = catalog.topicById(topicId);
    const all = topic?.partitions ?? [];
    const fields = { partitions: all.length, marks: topic?.growths !== undefined };
    const fence = ({ groupId }: CatalogPartition): Promise<unknown> =>
      this.#requests.send(groupId, 'fence-count', { groupId, ...fields }, deadlineMs);
    await Promise.all(all.slice(0, end).map(fence));
  }

  async checkReplay(fields: FieldsOf<'checkReplay'>): Promise<ResultOf<'checkReplay'>> {
    const topic = this.#parts.routes.topic({ name: fields.topic });
    return await checkReplay(this.#requests, topic, fields, this.#deadline());
  }

  /** The outcome is 'changed' if the command was built from an outdated state of the topic or the cluster. */
  async #grow(topic: CatalogTopic, fields: FieldsOf<'setPartitions'>, deadlineMs: number): Promise<CatalogOutcome> {
    const { partitions, replicaOrders } = fields;
    const { features } = this.#parts;
    const { name } = topic;
    const { length: count, 0: first } = topic.partitions;
    if (topic.streams ?? topic.wasSwitched)
      throw invalid(`Topic "${name}" has streams: with more partitions a stream would be in two.`);
    const limited = topic.queues?.find(({ concurrency }) => concurrency !== undefined);
    if (limited !== undefined && partitions > 1) {
      throw invalid(`Queue "${limited.name}" has a concurrency limit, which needs one partition. Remove it first.`);
    }
    if (partitions < count) throw invalid(`Topic "${name}" has ${count} partitions, and none can be removed.`);
    if (partitions > PARTITIONS_PER_TOPIC_MAX) {
      throw invalid(`A topic has at most ${PARTITIONS_PER_TOPIC_MAX} partitions, not ${partitions}.`);
    }
    await expectOrderlyGrowth(this.#parts, topic, fields);
    const nodes = memberCount(this.#parts.host.catalog);
    const replicas = Math.min(topic.replicas ?? replicasAfterMove(first!).length, nodes);
    const compacted = topic.compaction && ({ evenIfCompacted: true } as const);
    // The catalog's leader replaces these nodes with its own choice, and keeps only their order.
    const orders = replicaOrders?.slice(0, partitions - count).map((order) => order.split(',', replicas));
    const ordered = orders && { nodes: orders };
    const command = { kind: 'set-partitions', name, partitions, replicas, ...compacted, ...ordered } as const;
    const [version] = features().flatMap((feature) => feature.versionFor?.(command, topic) ?? []);
    for (const feature of features()) await feature.beforeGrowth?.(topic, partitions);
    const outcome = await this.change(command, deadlineMs, version);
    return this.#hasShrunk(outcome, replicas) ? 'changed' : outcome;
  }

  async deleteTopic({ topic }: FieldsOf<'deleteTopic'>): Promise<object> {
    this.#parts.routes.expectMember();
    const outcome = await this.change({ kind: 'delete-topic', name: topic }, this.#deadline());
    if (outcome === 'not-found') throw topicNotFound(topic);
    return { topic };
  }

  /** One entry deletes all of them, so no crash leaves a part. It also deletes what deleteTopic() has left. */
  async deleteTopicWithRelated({ topic }: FieldsOf<'deleteTopicWithRelated'>): Promise<object> {
    this.#parts.routes.expectMember();
    const outcome = await this.change({ kind: 'delete-topic', name: topic, withRelated: true }, this.#deadline());
    if (outcome === 'not-found') throw topicNotFound(topic);
    if (outcome === 'done') return { topic };
    // The error does not name the other topic, because the caller may not know it.
    const what = `A queue of another topic sends its dead letters to "${relatedTopicsOf(topic).join('" or "')}"`;
    throw invalid(`${what}, so nothing was deleted. Change its deadLetters, or delete the topics one by one.`);
  }

  /** Replaces all retention limits, or merges the given ones. Maintenance applies them in its next round. */
  async setRetention(fields: FieldsOf<'setRetention'>): Promise<object> {
    const { routes } = this.#parts;
    routes.expectMember();
    const { topic } = fields;
    const retention = retentionFrom((name) => fields[name]);
    if (needsStreams(retention) && routes.topic({ name: topic }).streams !== true) throw withoutStreams(topic);
    const merge = fields.raiseOnly === true ? 'higher' : fields.keepOmitted === true && 'given';
    // A merge also needs the switches that are turned off.
    const given = Object.fromEntries(RETENTION_NAMES.map((name) => [name, fields[name]]));
    const partial = merge && ({ merge, retention: given } as const);
    const outcome = await this.#changeSettings({ kind: 'set-retention', name: topic, retention, ...partial });
    if (outcome === 'not-found') throw topicNotFound(topic);
    return partial ? { topic } : { topic, retention };
  }

  /** Changes the given settings, all or none. */
  async configureTopic(fields: FieldsOf<'configureTopic'>): Promise<object> {
    const { topic: name, retention, compaction, archive, kafka, ifVersion } = fields;
    const { routes } = this.#parts;
    routes.expectMember();
    const topic = routes.topic({ name });
    const limits = retentionFrom((setting) => retention?.[setting] ?? undefined);
    if (needsStreams(limits) && topic.streams !== true) throw withoutStreams(name);
    // The catalog and its leader check all this too, but without naming the cause.
    this.#expectCompatible(fields);
    if (compaction !== undefined && topic.compaction === undefined && fields.evenIfGrown !== true) {
      await expectUnmovedKeys(topic, () => this.requestStatus(topic.partitions));
      expectTopicId(routes.topic({ name }), topic.id);
    }
    if (archive !== undefined && topic.archive === undefined) {
      if (ifVersion !== undefined && ifVersion !== settingsVersionOf(topic)) throw settingsChanged(name);
      await expectStores(this.#parts);
      expectTopicId(routes.topic({ name }), topic.id);
    }
    if (fields.validateOnly === true) return { topic: name };
    const command = { kind: 'configure-topic', name, retention, compaction, archive, kafka } as const;
    const outcome = await this.#changeSettings(command, ifVersion);
    if (outcome === 'done') return { topic: name };
    if (outcome === 'changed') throw settingsChanged(name);
    if (outcome === 'not-found') throw topicNotFound(name);
    // A concurrent request has created an obstacle.
    this.#expectCompatible(fields);
    throw invalid(`The catalog refused the settings of topic "${name}": ${outcome}.`);
  }

  /** A command that depends on the present settings is computed again if another change has come first. */
  async #changeSettings(command: SettingsCommand, ifVersion?: string): Promise<CatalogOutcome> {
    const deadline = this.#deadline();
    for (;;) {
      const topic = this.#parts.host.catalog.topic(command.name);
      const declaring = topic && declaringSizeLimit(topic, command);
      if (topic === undefined || declaring === undefined) return await this.change(command, deadline, ifVersion);
      const version = settingsVersionOf(topic);
      if ((ifVersion ?? version) !== version) return 'changed';
      const outcome = await this.change(declaring, deadline, version);
      if (outcome !== 'changed') return outcome;
    }
  }

  #expectCompatible({ topic: name, compaction, archive }: FieldsOf<'configureTopic'>): void {
    const { routes, host } = this.#parts;
    const topic = routes.topic({ name });
    const obstacle = compaction && obstacleToCompaction(topic, host.catalog.topics());
    if (obstacle !== undefined) throw invalid(`Topic "${name}" cannot be compacted: ${OBSTACLES[obstacle]}`);
    if (archive !== undefined) expectArchivable(this.#parts, configured(topic, { compaction }));
  }

  async holdRetention({ topic, holder, leaseMs }: FieldsOf<'holdRetention'>): Promise<object> {
    const { routes } = this.#parts;
    routes.expectMember();
    if (leaseMs > RETENTION_HOLD_MS_MAX) throw invalid(`leaseMs must be at most ${RETENTION_HOLD_MS_MAX}.`);
    await expectCurrentCatalog(this.#parts);
    const topicId = routes.topic({ name: topic }).id;
    const outcome = await this.change({ kind: 'hold-retention', topicId, holder, leaseMs });
    if (outcome === 'not-found') throw topicNotFound(topic);
    if (outcome === 'done') return { topic };
    throw limitReached(`Topic "${topic}"`, RETENTION_HOLDS_MAX, 'retention holds', 'wait until a backup has ended');
  }

  async setMirror({ topic, mirror, again, timelines, topicId }: FieldsOf<'setMirror'>): Promise<object> {
    this.#parts.routes.expectMember();
    if (timelines !== undefined && mirror.isPromoted === true) {
      throw invalid('Only a copy takes the timelines of its source. To promote it, use promoteTopic.');
    }
    const id = topicId ?? this.#parts.host.catalog.topic(topic)?.id;
    const command = { kind: 'set-mirror', name: topic, mirror, again, timelines, topicId } as const;
    const outcome = await this.change(command, this.#deadline());
    if (outcome === 'changed') {
      // A copy with a history becomes writable only with a new timeline.
      await this.promoteTopic({ topic, topicId: id });
      return { topic, mirror };
    }
    if (outcome === 'not-found') throw topicNotFound(topic);
    if (outcome === 'exists') throw new LogError('FORBIDDEN', `Topic "${topic}" was promoted: it is no copy any more.`);
    if (outcome !== 'done') throw new LogError('PRODUCER_FENCED', `Another mirror copies topic "${topic}" now.`);
    return { topic, mirror };
  }

  async setGrowths(fields: FieldsOf<'setGrowths'>): Promise<object> {
    await setGrowths(this.#promotionParts(fields.topic), fields);
    return fields;
  }

  async promoteTopic(fields: FieldsOf<'promoteTopic'>): Promise<TopicInfo> {
    await promote(this.#promotionParts(fields.topic), fields);
    return await this.describeTopic(fields);
  }

  async setDemotion(fields: FieldsOf<'setDemotion'>): Promise<object> {
    await setDemotion(this.#promotionParts(fields.topic), fields, this.#parts.features());
    return fields;
  }

  #promotionParts(name: string): PromotionParts {
    const { env, host, routes } = this.#parts;
    const deadlineMs = this.#deadline();
    const finalTail = async (groupId: number): Promise<number> => {
      const catalogIndex = host.get(CATALOG_GROUP)?.reads.appliedIndex;
      if (catalogIndex === undefined) throw new LogError('NOT_YET', 'This node is recovering its catalog.');
      return (await this.#requests.send(groupId, 'final-tail', { groupId, catalogIndex }, deadlineMs)).head.tail;
    };
    const topic = (): CatalogTopic => routes.topic({ name });
    const change = (command: CatalogCommand): Promise<CatalogOutcome> => this.change(command, deadlineMs);
    return { random: env.random, nowMs: () => env.clock.nowMs(), topic, change, finalTail };
  }

  /** Resolves when the change is committed. The new replicas are created and catch up afterward. */
  async setReplicas({ topic, replicas }: FieldsOf<'setReplicas'>): Promise<object> {
    const { host, routes } = this.#parts;
    const { partitions } = routes.topic({ name: topic });
    const members = host.catalog.nodes.filter(({ state }) => state === 'member');
    const emptied = members.filter(({ isEmptied }) => isEmptied).map(({ id }) => `"${id}"`);
    if (replicas > members.length - emptied.length && replicas <= members.length) {
      const remedy = `End the drain of ${emptied.join(' or ')}, or add a node.`;
      throw invalid(`Topic "${topic}" would need an emptied node for ${replicas} replicas. ${remedy}`);
    }
    const outcome = await this.change({ kind: 'set-replicas', name: topic, replicas }, this.#deadline());
    if (outcome === 'done') {
      await this.#raiseRelated(topic, replicas).catch(failAsUnknown);
      return { topic, replicas };
    }
    if (outcome === 'not-found') throw topicNotFound(topic);
    const most = memberCount(this.#parts.host.catalog);
    if (replicas > most) throw invalid(`The cluster has ${most} nodes: no topic can have ${replicas} replicas.`);
    const fewest = Math.max(...partitions.map((placed) => replicasAfterMove(placed).length));
    throw invalid(
      `Topic "${topic}" has ${fewest} replicas, and none is taken from a node that stays: not ${replicas}. Use reduceReplicas.`,
    );
  }

  /** A related topic that was deleted or raised meanwhile needs nothing more, so the outcomes do not matter. */
  async #raiseRelated(served: string, replicas: number): Promise<void> {
    const { catalog } = this.#parts.host;
    const topic = catalog.topic(served);
    for (const { name } of topic === undefined ? [] : shortRelatedTopics(catalog, topic)) {
      await this.change({ kind: 'set-replicas', name, replicas });
    }
  }

  /** Creates an internal topic unless it exists. */
  async ensureInternal(topic: Pick<InternalTopic, 'name' | 'partitions' | 'streams'>): Promise<CatalogTopic> {
    const { name, partitions, streams } = topic;
    const { host, routes } = this.#parts;
    routes.expectMember();
    const known = host.catalog.topic(name);
    if (known !== undefined) return known;
    const replicas = internalReplicas(host.catalog);
    const outcome = await this.change({ kind: 'create-internal-topic', name, partitions, replicas, streams });
    if (this.#hasShrunk(outcome, replicas)) return await this.ensureInternal(topic);
    const made = host.catalog.topic(name);
    if (outcome === 'too-many') throw tooManyTopics();
    if (made === undefined)
      throw new LogError('INTERNAL', `the catalog refused the internal topic ${name}: ${outcome}`);
    return made;
  }

  /** Describes a topic with the offsets that its leaders report. */
  async describeTopic({ topic: name }: FieldsOf<'describeTopic'>): Promise<TopicInfo> {
    // Like every internal topic, this one is created on first use.
    if (name === SCHEDULES.name) await this.ensureInternal(SCHEDULES);
    const topic = this.#parts.routes.topic({ name });
    const known = await this.requestStatus(topic.partitions);
    const description = this.#description(topic, known);
    const partitions = description.partitions.map((partition, at) => {
      const { storedBytes, diskBytes, archived } = known.get(topic.partitions[at]!.groupId) ?? {};
      return storedBytes === undefined || diskBytes === undefined
        ? partition
        : { ...partition, storedBytes, diskBytes, ...(archived && { archived }) };
    });
    return { ...description, partitions };
  }

  get relayed(): TopicsParts['gossip']['relayed'] {
    return this.#parts.gossip.relayed;
  }

  /** Describes a topic without asking another node, and includes the leaders that only peers reach. */
  locate(ref: TopicRef): TopicInfo {
    const topic = this.#parts.routes.topic(ref);
    const described = this.#description(topic, new Map());
    const partitions = described.partitions.map((partition, at) => {
      return { ...partition, leader: this.relayed.leaderOf(topic.partitions[at]!.groupId) };
    });
    return { ...described, partitions };
  }

  /** Lists topics with the offsets of this node's replicas, or 0 where it has none. */
  async listTopics(): Promise<ResultOf<'listTopics'>> {
    const { routes, host, scheduler } = this.#parts;
    routes.expectMember();
    const wanted = host.catalog.topics().filter(({ name }) => !isInternalName(name));
    // A listing must not count as a reader of every partition, so leaders answer for replicas that may lack a notice.
    const placed = wanted.flatMap(({ partitions }) => partitions);
    const outdated = placed.filter(({ groupId }) => host.get(groupId)?.mayLackNotice === true);
    const known = outdated.length === 0 ? new Map() : await this.requestStatus(outdated, LISTING_STATUS_MS);
    const topics: TopicInfo[] = [];
    for (let at = 0; at < wanted.length; at += TOPICS_PER_TICK) {
      const some = wanted.slice(at, at + TOPICS_PER_TICK);
      topics.push(...(await scheduler.run(undefined, () => some.map((topic) => this.#description(topic, known)))));
    }
    return { topics };
  }

  /** Resolves when `to` leads. */
  async transferLeader({ topic, partition, to }: FieldsOf<'transferLeader'>): Promise<object> {
    const { nodeId, routes, env, peers, host } = this.#parts;
    const { groupId, replicas } = routes.partition({ name: topic }, partition).partition;
    if (!replicas.includes(to))
      throw invalid(`Node "${to}" has no replica of partition ${partition} of topic "${topic}".`);
    if (to !== nodeId && !peers.isUp(to)) throw new LogError('NODE_DOWN', `Node "${to}" is down.`);
    if (host.catalog.node(to)?.isDrained === true) throw invalid(`Node "${to}" is drained: it takes no leaderships.`);
    const deadlineMs = this.#deadline();
    for (;;) {
      const wasLeader = routes.leader(groupId) === to;
      // The request is repeated on the new leader, so that it keeps the leadership.
      await this.#requests.send(groupId, 'transfer', { groupId, to }, deadlineMs);
      if (wasLeader && routes.leader(groupId) === to) break;
      if (this.#now() >= deadlineMs) throw new LogError('TIMEOUT', `Node "${to}" did not take over in time.`);
      await sleep(env.timers, RETRY_MS);
    }
    if (replicas[0] !== to) await this.#preferLeader(groupId, to);
    return { topic, partition, leader: to };
  }

  /** Makes a transfer outlast restarts. The transfer itself needs no majority in the catalog, and stands without it. */
  async #preferLeader(groupId: number, node: string): Promise<void> {
    try {
      await this.change({ kind: 'prefer-leaders', leaders: [{ groupId, node }] }, this.#now() + PREFER_MS);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      this.#parts.env.logger.warn(
        { group: groupId, err: error },
        'a transferred leadership lasts only until a restart',
      );
    }
  }

  /** Advances the earliest readable offset on all replicas, at most to the tail. */
  async trim({ topic, partition: named, before, mirrorEpoch, topicId }: FieldsOf<'trim'>): Promise<object> {
    const partition = named ?? 0;
    const route = this.#parts.routes.partition({ name: topic }, partition);
    if (named === undefined) expectOnePartition(route.topic);
    expectTopicId(route.topic, topicId);
    // A promotion finishes the trims of the mirror that it has fenced.
    if (route.topic.isPromoting !== true || mirrorEpoch !== undefined) expectWriter(route.topic, mirrorEpoch);
    const { groupId } = route.partition;
    // A copy only repeats the trims of its source, and gets the source's mark.
    const isCopy = mirrorEpoch !== undefined || route.topic.isPromoting === true;
    if (!isCopy && this.#lacksMark(route.topic)) {
      const { earliest } = (await this.describeTopic({ topic })).partitions[partition]!;
      if (before > earliest) await this.beforeLoss(route.topic);
    }
    await this.#requests.send(groupId, 'trim', { groupId, before }, this.#deadline());
    return { topic, partition, before };
  }

  async markLostRecords({ topic: name, topicId }: FieldsOf<'markLostRecords'>): Promise<object> {
    const topic = this.#parts.routes.topic({ name });
    expectTopicId(topic, topicId);
    await this.beforeLoss(topic);
    return { topic: name };
  }

  /**
   * Marks a topic before a trim that may remove records of existing streams, so that folds no longer trust its log. A
   * crash in between leaves a mark without a loss, but never a loss without the mark.
   * @returns undefined if the trim need not wait.
   */
  beforeLoss(topic: CatalogTopic | undefined): Promise<unknown> | undefined {
    if (topic === undefined || !this.#lacksMark(topic)) return undefined;
    return this.change({ kind: 'lose-records', topicId: topic.id });
  }

  #lacksMark({ streams, wasSwitched, hasLostRecords }: CatalogTopic): boolean {
    const hasStreams = (streams ?? wasSwitched) === true;
    return hasStreams && hasLostRecords !== true;
  }

  async takeSnapshot({ topic, partition }: FieldsOf<'takeSnapshot'>): Promise<ResultOf<'takeSnapshot'>> {
    const { groupId } = this.#parts.routes.partition({ name: topic }, partition).partition;
    const { head } = await this.#requests.send(groupId, 'snapshot', { groupId }, this.#deadline());
    const { index, nextOffset } = head;
    const location = { topic, partition };
    return { ...location, index, nextOffset };
  }

  /**
   * Has the catalog's leader append a command. Resolves with its outcome once it is applied here and announced to
   * the other nodes, so that every later request finds the change. A command that names a topic applies to the one that
   * has that name here and now. If that topic is deleted first, the outcome is 'not-found'.
   * @param ifVersion The version of the user, issuer, queue or topic that the command is based on. If a queue or topic
   *   has another one, the outcome is 'changed'.
   * @throws LogError VERSION_CONFLICT if a user or issuer has another version
   */
  async change(
    command: CatalogCommand,
    deadlineMs: number = this.#deadline(),
    ifVersion?: string,
  ): Promise<CatalogOutcome> {
    const name = topicNamedBy(command);
    const topicId = name === undefined ? undefined : this.#parts.host.catalog.topic(name)?.id;
    const call = { groupId: CATALOG_GROUP, command, ifVersion, topicId };
    const { head } = await this.#catalogRequests.send(CATALOG_GROUP, 'catalog', call, deadlineMs);
    const flushed = this.#applied(head.index, deadlineMs).then(() => this.#parts.catalogPeers.flushCommit(head.index));
    await Promise.all([flushed, this.#parts.catalogPeers.announce(head.index)]);
    return head.outcome;
  }

  /** Resolves when this node's catalog has applied the entry at `index`. */
  async #applied(index: number, deadlineMs: number): Promise<void> {
    const { host, env } = this.#parts;
    for (;;) {
      const catalog = host.get(CATALOG_GROUP);
      if (catalog !== undefined) await waitApplied(env.timers, catalog, index, deadlineMs - this.#now());
      if (catalog !== undefined && catalog.reads.appliedIndex >= index) return;
      if (this.#now() >= deadlineMs)
        throw new LogError('TIMEOUT', 'The change was made, but this node has not received it yet.');
      // The catalog's log is being reset, or the node is stopping.
      await sleep(env.timers, RETRY_MS);
    }
  }

  /** Returns the leaders' offsets by group. It sends one request per node, and omits nodes that do not answer. */
  async requestStatus(
    partitions: Iterable<CatalogPartition>,
    timeoutMs: number = STATUS_MS,
  ): Promise<ReadonlyMap<number, StatusOf>> {
    const { nodeId, routes, peers } = this.#parts;
    const byLeader = new Map<string, number[]>();
    const known = new Map<number, StatusOf>();
    for (const { groupId } of partitions) {
      const leader = routes.leader(groupId);
      const here = this.statusOf(groupId);
      if (leader === nodeId && here !== undefined) known.set(groupId, here);
      else if (leader !== undefined && leader !== nodeId) {
        const groups = byLeader.get(leader);
        if (groups === undefined) byLeader.set(leader, [groupId]);
        else groups.push(groupId);
      }
    }
    const asked = [...byLeader].map(async ([leader, groups]) => {
      const { head } = await ask(peers, leader, 'status', this.#parts.gossip.about(groups), { timeoutMs });
      for (const status of head.groups) known.set(status.groupId, status);
    });
    await Promise.allSettled(asked);
    return known;
  }

  #description(topic: CatalogTopic, known: ReadonlyMap<number, StatusOf>): TopicInfo {
    const partitions = topic.partitions.map((placed): PartitionInfo => {
      const { partition, groupId, replicas, streamsFrom, move } = placed;
      const leadership = this.#parts.leaders.get(groupId);
      const status = known.get(groupId) ?? (this.#parts.routes.isHosted(placed) ? this.statusOf(groupId) : undefined);
      // A lagging replica may not know where streams begin. Its tail is a lower bound, unless it has lost entries.
      const lowerBound =
        status?.isDamaged === true ? (this.#parts.host.readable(groupId)?.streamsFromMin ?? 0) : status?.tail;
      const switchedFrom = topic.streams && (status?.streamsFrom ?? lowerBound);
      const from = topic.wasSwitched === true ? switchedFrom : streamsFrom;
      const isStreamsFromFinal = topic.wasSwitched !== true || status?.streamsFrom !== undefined;
      return {
        partition,
        leader: leadership?.leader,
        term: leadership?.term ?? 0,
        replicas,
        ...(move && { move: { from: move.from, to: move.to } }),
        earliest: status?.earliest ?? 0,
        tail: status?.tail ?? 0,
        state: status === undefined ? 'unknown' : status.isDamaged ? 'damaged' : 'ok',
        ...(leadership?.leader === undefined && status !== undefined && this.#unconfirmedEnd(status)),
        ...(from !== undefined && { streamsFrom: from, isStreamsFromFinal }),
        ...(topic.wasSwitched === true && topic.streams !== true && { isStreamsFromFinal: false }),
      };
    });
    const { name, id, retention, streams, mirror, timelines, isPromoting, demotion, demotionEpoch } = topic;
    const copy = {
      ...(mirror && describedMark(mirror)),
      ...(timelines && { timelines }),
      ...(isPromoting && { isPromoting }),
    };
    const demoted = { ...(demotion && { demotion }), ...(demotionEpoch !== undefined && { demotionEpoch }) };
    const flags = {
      ...(streams && { streams }),
      ...(topic.hasJobOptions && { hasJobOptions: topic.hasJobOptions }),
      ...(topic.hasLostRecords && { hasLostRecords: topic.hasLostRecords }),
    };
    const settings = { retention, ...compactionInfoOf(topic), ...(topic.kafka && { kafka: topic.kafka }) };
    const archive = topic.archive && { archive: topic.archive };
    const layout = { ...(topic.growths && { growths: topic.growths }), ...this.#resizing(topic) };
    return { name, id, partitions, ...settings, ...archive, ...layout, ...flags, ...copy, ...demoted };
  }

  #resizing({ replicas, partitions }: CatalogTopic): Pick<TopicInfo, 'targetReplicas'> {
    if (replicas === undefined) return {};
    const targetReplicas = Math.min(replicas, memberCount(this.#parts.host.catalog));
    return partitions.some((placed) => placed.replicas.length !== targetReplicas) ? { targetReplicas } : {};
  }

  /** Describes what this node's replica has, or has provably lost, beyond its tail. */
  #unconfirmedEnd({ groupId, tail }: StatusOf): Partial<Pick<PartitionInfo, 'storedTail' | 'state'>> {
    const { host } = this.#parts;
    const storedTail = host.readable(groupId)?.storedTail ?? 0;
    const rejoining = host.get(groupId)?.rejoining;
    const hasLoss = rejoining?.isInDoubt === true && rejoining.foundEnd.loss !== undefined;
    return { ...(storedTail > tail && { storedTail }), ...(hasLoss && { state: 'damaged' }) };
  }

  /** Returns the offsets of a group that this node hosts. */
  statusOf(groupId: number): StatusOf | undefined {
    const { host } = this.#parts;
    if (host.breakage(groupId) !== undefined) return { groupId, earliest: 0, tail: 0, isDamaged: true, cleanOffset: 0 };
    const partition = host.get(groupId);
    if (partition === undefined && host.lostEntry(groupId) !== undefined) {
      const { reads, streamsFrom } = host.readable(groupId) ?? {};
      const { earliest = 0, tail = 0 } = reads ?? {};
      return { groupId, earliest, tail, isDamaged: true, cleanOffset: 0, streamsFrom };
    }
    if (partition === undefined) return undefined;
    const { earliest, tail, damage, rejoining, bytes: storedBytes, diskBytes } = partition.status;
    // The files of a log that was lost are kept until the replica has rejoined.
    const cleanOffset = rejoining === undefined ? partition.cleaner.cleanOffset : 0;
    // A rejoining replica starts at offset 0. Reported as intact, it would look like an emptied topic.
    const isDamaged = damage.length > 0 || rejoining !== undefined;
    return {
      groupId,
      earliest,
      tail,
      isDamaged,
      cleanOffset,
      ...partition.removals.report,
      streamsFrom: partition.streamsFrom,
      storedBytes,
      diskBytes,
      ...(host.catalog.topicOfGroup(groupId)?.archive && { archived: archivedPartOf(partition) }),
    };
  }

  #now(): number {
    return this.#parts.env.clock.monotonicMs();
  }

  #deadline(): number {
    return this.#now() + OPERATION_TIMEOUT_MS;
  }
}

function archivedPartOf({ archive, reads }: Partition): ArchivedPart {
  const { end, bytes, count, localOffset } = archive;
  // The first segment may still hold trimmed records.
  return { nextOffset: end, bytes, objects: count, firstLocalOffset: Math.max(localOffset, reads.earliest) };
}

function needsStreams(retention: Partial<Retention>): boolean {
  return settingsIn(retention).some((setting) => setting.needsStreams);
}

function isCount(value: number, max: number): boolean {
  return Number.isSafeInteger(value) && value >= 1 && value <= max;
}

export function topicNotFound(name: string): LogError {
  return new LogError('TOPIC_NOT_FOUND', `There is no topic "${name}".`, { details: { topic: name } });
}

/** @throws LogError TOPIC_NOT_FOUND if the caller means another topic of this name. */
export function expectTopicId({ id, name }: CatalogTopic, expectedId: number | undefined): void {
  if (expectedId === undefined || expectedId === id) return;
  throw new LogError('TOPIC_NOT_FOUND', `Topic "${name}" was deleted and created again.`, { details: { topic: name } });
}

function topicExists(name: string): LogError {
  return new LogError('TOPIC_EXISTS', `Topic "${name}" exists.`, { details: { topic: name } });
}

function settingsChanged(name: string): LogError {
  return new LogError('VERSION_CONFLICT', `The settings of topic "${name}" have changed.`);
}

function tooManyTopics(): LogError {
  return limitReached('The cluster', TOPICS_MAX, 'topics', 'delete one, or use streams, of which a topic has millions');
}

function invalid(what: string): LogError {
  return new LogError('INVALID', what);
}

function compactionInfoOf({ compaction, compactionEpoch }: CatalogTopic): Partial<TopicInfo> {
  const compactionOptions = compactionOptionsOf(compaction);
  return {
    compaction: compaction && { tombstoneRetentionMs: compaction.tombstoneRetentionMs },
    ...(compactionOptions && { compactionOptions }),
    ...(compactionEpoch !== undefined && { compactionEpoch }),
  };
}
