/**
 * Work queues on any node: their settings are in the catalog, their state in the partitions of the topic. A request for
 * work goes to the leader of its partition.
 */

import { oneATurn } from '../../base/pieces.ts';
import { askAll, expectAppended, LeaderRequests, REQUEST_MS } from '../../broker/leader-requests.ts';
import { limitReached } from '../../broker/limit-reached.ts';
import { expectWriter } from '../../broker/mirrored-topic.ts';
import type { OnTopics } from '../../broker/on-topics.ts';
import type { RemovalClock } from '../../broker/removal-clock.ts';
import { RunningTime, TICK_MS } from '../../broker/running-time.ts';
import { decodeCall, encodeCall, type SteeredJobs } from '../../cluster/index.ts';
import {
  areFirstOffsets,
  CATALOG_GROUP,
  type CatalogQueue,
  type CatalogTopic,
  COMMAND_TRAITS,
  EXPIRY_START_LEVEL,
} from '../../machines/index.ts';
import type { TopicLog, TopicMachine } from '../../node/index.ts';
import { crc32c } from '../../partition/index.ts';
import {
  answerStreamOf,
  DEAD_LETTER_HEADER,
  encodeRecordBatch,
  type FieldsOf,
  type Handlers,
  IN_HAND_MAX,
  type JobList,
  type JobRange,
  LogError,
  nameProblem,
  ORIGIN_HEADER,
  patchBatch,
  QUEUE_HEADER,
  type QUEUE_OPERATIONS,
  QUEUES_PER_TOPIC_MAX,
  type QueueInfo,
  type QueueOverview,
  type QueueSettings,
  READ_BYTES_MAX,
  type ResultOf,
  splitBatches,
  stepsTopicOf,
  type TakeBody,
  topicNameProblem,
  WAIT_MS_MAX,
} from '../../protocol/index.ts';
import type { Streams } from '../streams/streams.ts';
import { adoptLetters } from './adoption.ts';
import { EarlierLetters } from './dead-letters/earlier-letters.ts';
import { readDeadLetter, recordIn } from './dead-letters/letters.ts';
import type { Relays } from './dead-letters/relays.ts';
import { JobOperations } from './job-operations.ts';
import { JobStreams } from './job-streams.ts';
import { type JobsView, jobsOf, stateOf } from './jobs.ts';
import { joinedLog } from './joined-log.ts';
import type { KeyRules } from './keyed-candidates.ts';
import { LostLetters } from './lost-letters.ts';
import {
  ARCHIVE_PREFIX,
  encodeQueueCommand,
  JOBS_LEVEL,
  type OffsetRange,
  type Queue,
  type Queues as QueueMachine,
  REDRIVE,
  rangesOf,
} from './machine/index.ts';
import { QueueLeader, type TakeResult } from './queue-leader.ts';
import type { Slots } from './rate.ts';
import { changedSettings, differencesOf, expectQueue, newSettings, settingsOf } from './settings.ts';
import { hasAgeFilter, type Steered, steerJobs } from './steering.ts';
import { queueVersionOf } from './versions.ts';

export interface QueuesParts extends OnTopics {
  readonly relays: Relays;
  readonly streams: Streams;
  readonly removalClock: RemovalClock;
}

/** A partition that this node leads. */
interface Led {
  readonly groupId: number;
  readonly machine: QueueMachine;
  readonly log: TopicLog;
  readonly queues: Map<string, QueueLeader>;
  /** Queues whose earlier dead letters are being looked for. */
  readonly adopting: Map<string, Promise<void>>;
  /** Deleted queues whose state is being removed. */
  readonly closing: Map<string, Promise<void>>;
  readonly earlier: EarlierLetters;
}

const NO_JOBS = { waiting: 0, running: 0, postponed: 0, dead: 0, oldestSeconds: 0, donePerSecond: 0 };
/** Time limit of a change of settings, including the attempts that other changes have overtaken. */
const CHANGE_MS = 10_000;
/** For time slots, which are short. */
const SLOTS_MS = 1_000;
/** Between two attempts to store postponed jobs in a cluster with old nodes. */
const RAISE_MS = 60_000;
/** Queues of partitions that are described in one turn of the event loop. */
const QUEUES_AT_ONCE = 50;

export class Queues implements Handlers<typeof QUEUE_OPERATIONS> {
  readonly jobStreams: JobStreams;
  readonly #parts: QueuesParts;
  readonly #requests: LeaderRequests;
  /** By group. */
  readonly #led = new Map<number, Led>();
  readonly #time: RunningTime;
  readonly #nextTurn: () => Promise<void>;
  readonly #jobs: JobOperations;
  readonly #lostLetters: LostLetters;
  #seenTopics: number | undefined;
  #dueMs = 0;
  /** When postponed jobs may ask for the feature level again. */
  #raiseAtMs = 0;

  constructor(parts: QueuesParts) {
    this.#parts = parts;
    this.#requests = new LeaderRequests(parts, (_, body) => this.onRequest(body));
    this.jobStreams = new JobStreams({ ...parts, requests: this.#requests });
    this.#time = new RunningTime(parts.env.clock);
    this.#nextTurn = oneATurn(parts.env.timers);
    this.#lostLetters = new LostLetters({ ...parts, nextTurn: this.#nextTurn });
    this.#jobs = new JobOperations({ ...parts, requests: this.#requests, raise: () => this.#raise() });
  }

  /** See TopicMachine.lead. */
  lead(...[groupId, machine, own]: Parameters<TopicMachine['lead']>): () => void {
    const log = joinedLog(own, this.#parts.env.timers);
    const state = { machine: machine as QueueMachine, log };
    const scan = (queue: string, archive: string): Promise<void> => this.#adoptAll(led, queue, archive);
    const earlier = new EarlierLetters({ ...state, env: this.#parts.env, scan });
    const led: Led = { ...state, groupId, earlier, queues: new Map(), adopting: new Map(), closing: new Map() };
    const endRelay = this.#parts.relays.lead(groupId, led.machine, log);
    this.#led.set(groupId, led);
    this.#reconcile(led);
    return () => {
      endRelay();
      for (const queue of led.queues.values()) void queue.end();
      if (this.#led.get(groupId) === led) this.#led.delete(groupId);
    };
  }

  async take(request: Omit<TakeBody, 'kind'>, signal?: AbortSignal): Promise<TakeResult> {
    const { topic: ref, partition, queue, ...take } = request;
    const route = this.#parts.routes.partition(ref, partition);
    expectQueue(route.topic, queue);
    expectWriter(route.topic);
    // Otherwise a new leader forgets for how long.
    if (take.settle.some(({ how, delayMs }) => how === 'return' && delayMs !== undefined)) this.#raiseSoon();
    checkJobs('held', take.held);
    checkJobs('settled', take.settle);
    const waitMs = Math.min(take.waitMs, WAIT_MS_MAX);
    const bytesMax = Math.min(take.bytesMax, READ_BYTES_MAX);
    const { groupId } = route.partition;
    const here = this.#led.get(groupId)?.queues.get(queue);
    const topicId = route.topic.id;
    // Without a detour over bytes.
    if (here !== undefined) return { topicId, ...(await here.take({ ...take, waitMs, bytesMax }, signal)) };
    const call = { groupId, queue, take: { ...take, waitMs, bytesMax } };
    const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS + waitMs;
    const { head, bytes } = await this.#requests.send(groupId, 'take', call, deadlineMs);
    return { topicId, ...head, batches: bytes.length === 0 ? [] : splitBatches(bytes) };
  }

  /** From another node, for a partition that this one leads. */
  async onRequest(body: Uint8Array): Promise<readonly Uint8Array[]> {
    const { groupId, queue: name, take, deletedBy, isSlots, list, steer } = decodeCall(body, 'take').head;
    const led = this.#led.get(groupId);
    if (deletedBy !== undefined) {
      if (led === undefined || this.#catalogIndex < deletedBy) throw new LogError('NOT_LEADER');
      await this.#clear(led, name);
      return encodeCall({});
    }
    const queue = led?.queues.get(name);
    if (led === undefined || queue === undefined) throw new LogError('NOT_LEADER');
    if (isSlots === true) return encodeCall(queue.giveSlots());
    if (list !== undefined) {
      if (list.state === 'dead') await this.#adopt(led, name);
      return encodeCall({ jobs: jobsOf(this.#viewOf(led, queue, name), list.state, list.from, list.max) });
    }
    if (steer !== undefined) return encodeCall(await this.#steer(led, queue, name, steer));
    if (take === undefined) {
      const stopped = this.#parts.relays.troubleOf(groupId, name);
      const { usedAtMs = 0 } = led.machine.get(name) ?? {};
      const oldestSeconds = (await queue.oldestMs()) / 1_000;
      const [{ donePerSecond }, workers, { tail }] = [queue, [...queue.workers], led.log.reads];
      return encodeCall({ ...queue.info(), oldestSeconds, donePerSecond, stopped, workers, tail, usedAtMs });
    }
    const { batches, ...answer } = await queue.take(take);
    return encodeCall(answer, batches);
  }

  async createQueue(fields: FieldsOf<'createQueue'>): Promise<QueueInfo> {
    const { topic: name, queue } = fields;
    const problem = nameProblem('queue', queue);
    if (problem !== undefined) throw new LogError('INVALID', problem);
    const settings = newSettings(fields);
    const deadlineMs = this.#parts.env.clock.monotonicMs() + CHANGE_MS;
    let created: QueueSettings | undefined;
    do created = await this.#create(fields, settings, deadlineMs);
    while (created === undefined);
    if (created.deadLetters !== false) await this.#ensureDeadLetters(created.deadLetters);
    // A service that starts needs the queue, not the state of each partition.
    return await this.describeQueue({ topic: name, queue, partial: true });
  }

  /** @returns the settings of the queue, new or found; undefined if another caller has changed it meanwhile. */
  async #create(
    fields: FieldsOf<'createQueue'>,
    settings: QueueSettings,
    deadlineMs: number,
  ): Promise<QueueSettings | undefined> {
    const { topic: name, queue, firstOffsets } = fields;
    const topic = this.#parts.routes.topic({ name });
    if (topic.compaction !== undefined) {
      throw new LogError('INVALID', `Topic "${name}" is compacted: records that wait for a worker could be removed.`);
    }
    if (firstOffsets !== undefined && !areFirstOffsets(firstOffsets, topic.partitions.length)) {
      throw new LogError('INVALID', 'firstOffsets needs an offset for each partition.');
    }
    const known = this.find(name, queue);
    if (known !== undefined) {
      expectSame(known, fields);
      return known;
    }
    this.#checkDeadLetters(settings.deadLetters);
    await this.#clearAll(topic, queue);
    await this.#raiseForFirst();
    return (await this.#set(topic, { ...settings, firstOffsets }, deadlineMs)) ? settings : undefined;
  }

  /** What createQueue() answers for a queue that exists, to a caller that may not change it. */
  async findQueue(fields: FieldsOf<'createQueue'>): Promise<QueueInfo> {
    const { topic, queue } = fields;
    expectSame(expectQueue(this.#parts.routes.topic({ name: topic }), queue), fields);
    return await this.describeQueue({ topic, queue, partial: true });
  }

  find(topic: string, queue: string): CatalogQueue | undefined {
    return this.#parts.host.catalog.topic(topic)?.queues?.find(({ name }) => name === queue);
  }

  async setQueue(fields: FieldsOf<'setQueue'>): Promise<QueueInfo> {
    const { topic: name, queue } = fields;
    const { env, routes, topics } = this.#parts;
    const deadlineMs = env.clock.monotonicMs() + CHANGE_MS;
    for (;;) {
      const topic = routes.topic({ name });
      const { partitions: _, ...before } = expectQueue(topic, queue);
      const settings = changedSettings(before, fields);
      const { deadLetters, expiresAfterMs } = settings;
      this.#checkDeadLetters(deadLetters);
      // Below that level, the period starts again only in partitions whose leader sees the change.
      const isNewPeriod = expiresAfterMs !== undefined && expiresAfterMs !== before.expiresAfterMs;
      if (isNewPeriod && (await topics.tryRaiseLevel(EXPIRY_START_LEVEL))) settings.expirySetAtMs = env.clock.nowMs();
      if (!(await this.#set(topic, settings, deadlineMs))) continue;
      if (deadLetters !== false) await this.#ensureDeadLetters(deadLetters);
      return await this.describeQueue({ topic: name, queue, partial: true });
    }
  }

  /**
   * Replaces the settings of a queue if it is still as `read` has it.
   * @returns false if it is not. This node's catalog then has the newer state.
   */
  async #set(read: CatalogTopic, queue: Omit<CatalogQueue, 'partitions'>, deadlineMs: number): Promise<boolean> {
    const { name: topic } = read;
    const version = queueVersionOf(read, queue.name);
    const outcome = await this.#parts.topics.change({ kind: 'set-queue', topic, queue }, deadlineMs, version);
    if (outcome === 'changed') return false;
    if (outcome === 'cycle') {
      const what = `Dead letters of topic "${topic}" would come back to it from topic "${queue.deadLetters}".`;
      throw new LogError('INVALID', what);
    }
    if (outcome === 'too-many') {
      throw limitReached(`Topic "${topic}"`, QUEUES_PER_TOPIC_MAX, 'queues', 'delete one that is not used');
    }
    if (outcome !== 'done') throw new LogError('INVALID', `The catalog refused queue "${queue.name}": ${outcome}.`);
    return true;
  }

  /** The leaders notice within a tick that a queue was deleted. A new one of its name must not go on with its state. */
  async #clearAll({ partitions }: CatalogTopic, queue: string): Promise<void> {
    // Before there was any queue, leaders of the first release do not know the request.
    if (this.#parts.host.catalog.level < (COMMAND_TRAITS['set-queue'].level ?? 0)) return;
    const deadlineMs = this.#parts.env.clock.monotonicMs() + REQUEST_MS;
    const deletedBy = this.#catalogIndex;
    const cleared = partitions.map(({ groupId }) => {
      const call = { groupId, queue, deletedBy };
      return this.#requests.send(groupId, 'end-queue', call, deadlineMs);
    });
    await Promise.all(cleared);
  }

  async #clear(led: Led, name: string): Promise<void> {
    const topic = this.#parts.host.catalog.topicOfGroup(led.groupId);
    // Created by another caller meanwhile.
    if (topic?.queues?.some((queue) => queue.name === name)) return;
    this.#reconcile(led);
    await this.#close(led, name);
  }

  /**
   * Removes the state of a deleted queue. One call at a time: a second `close` could hit the next queue of its name.
   */
  #close(led: Led, name: string): Promise<void> {
    const running = led.closing.get(name) ?? this.#closeNow(led, name).finally(() => led.closing.delete(name));
    led.closing.set(name, running);
    return running;
  }

  #closeSoon(led: Led, name: string): void {
    this.#close(led, name).catch((error: unknown) => {
      // The next tick tries again. Any other error is a broken invariant.
      if (!LogError.is(error)) throw error;
      this.#seenTopics = undefined;
      this.#parts.env.logger.debug({ err: error, queue: name }, 'a deleted queue cannot be closed yet; retrying');
    });
  }

  async #closeNow(led: Led, name: string): Promise<void> {
    await led.queues.get(name)?.end();
    const queue = led.machine.get(name);
    if (queue === undefined) return;
    if (isLeaving(queue))
      throw new LogError('NOT_YET', `Rejected records of a deleted queue "${name}" are being moved.`);
    try {
      if (this.#isNew()) await led.earlier.archive(queue);
    } catch (error) {
      // Until it is closed, the queue holds back the retention that would free the disk.
      if (!LogError.is(error) || error.code !== 'STORAGE_FULL') throw error;
      const text = 'the disk is full: a later queue of this name may not find the dead letters of the deleted one';
      this.#parts.env.logger.warn({ queue: name }, text);
    }
    expectAppended(await led.log.propose(encodeQueueCommand({ kind: 'close', queue: name })));
  }

  /** Headers that mean something in the topic, and that only nodes write: of dead letters, and of those sent back. */
  headersOfNodes({ name, queues }: CatalogTopic): readonly string[] {
    const isFor = ({ deadLetters }: { readonly deadLetters: string | false }): boolean => deadLetters === name;
    const hasDeadLetters = this.#parts.host.catalog.topics().some((topic) => topic.queues?.some(isFor) === true);
    return [
      ...(queues === undefined ? [] : [ORIGIN_HEADER, QUEUE_HEADER]),
      ...(hasDeadLetters ? [DEAD_LETTER_HEADER] : []),
    ];
  }

  get #catalogIndex(): number {
    return this.#parts.host.get(CATALOG_GROUP)?.reads.appliedIndex ?? 0;
  }

  #checkDeadLetters(deadLetters: string | false): void {
    if (deadLetters === false) return;
    const problem = topicNameProblem(deadLetters);
    if (problem !== undefined) throw new LogError('INVALID', `${problem} Choose another topic for dead letters.`);
    if (this.#parts.host.catalog.topic(deadLetters)?.compaction === undefined) return;
    const what = `Topic "${deadLetters}" is compacted: it would keep one dead letter of each key.`;
    throw new LogError('INVALID', what);
  }

  /**
   * After the queue, so that one that is refused leaves no topic behind. One partition: dead letters are few, people
   * read them, and each partition is another log on every replica.
   */
  async #ensureDeadLetters(name: string): Promise<void> {
    if (this.#parts.host.catalog.topic(name) !== undefined) return;
    try {
      await this.#parts.topics.createTopic({ name, partitions: 1 });
    } catch (error) {
      // Of another queue that was created at the same time.
      if (!LogError.is(error) || error.code !== 'TOPIC_EXISTS') throw error;
    }
  }

  async deleteQueue({ topic, queue }: FieldsOf<'deleteQueue'>): Promise<object> {
    expectQueue(this.#parts.routes.topic({ name: topic }), queue);
    await this.#parts.topics.change({ kind: 'delete-queue', topic, name: queue });
    return { topic, queue };
  }

  /** Also shows that every partition has begun the queue: only its leader can answer. */
  async describeQueue({ topic: name, queue, partial = false }: FieldsOf<'describeQueue'>): Promise<QueueInfo> {
    const topic = this.#parts.routes.topic({ name });
    const settings = settingsOf(expectQueue(topic, queue));
    const { answers, missing } = await askAll(
      topic.partitions,
      this.#parts.env,
      partial,
      async ({ groupId, partition }, deadlineMs, options) => {
        const call = { groupId, queue };
        const { head } = await this.#requests.send(groupId, 'describe-queue', call, deadlineMs, options);
        return { partition, ...head };
      },
    );
    const workers = new Set(answers.flatMap((answer) => answer.workers));
    const partitions = answers.map(
      ({ workers: _workers, tail: _tail, usedAtMs: _usedAtMs, ...partition }) => partition,
    );
    return { topic: name, ...settings, workers: workers.size, partitions, ...(missing.length > 0 && { missing }) };
  }

  async #steer(led: Led, leader: QueueLeader, name: string, steer: SteeredJobs): Promise<Steered> {
    // Those of earlier versions are dead jobs too.
    if (steer.state === 'dead' || steer.offset !== undefined) await this.#adopt(led, name);
    const isDead = steer.offset !== undefined && stateOf(this.#viewOf(led, leader, name), steer.offset) === 'dead';
    if (steer.state === 'dead' || (steer.state === undefined && isDead)) await led.earlier.restore(name);
    // The letter that is named may be among those that are being moved.
    if (steer.copy !== undefined)
      await leader.arrival(led.machine.get(name)?.targets.get(steer.copy.group)?.inFlight ?? []);
    if (hasAgeFilter(steer) && steer.from === 0) await leader.arrival(leavingOf(led.machine.get(name)));
    return await steerJobs(
      {
        view: () => this.#viewOf(led, leader, name),
        monotonicMs: () => this.#parts.env.clock.monotonicMs(),
        nextTurn: this.#nextTurn,
        change: async (offsets) => {
          if (steer.to === undefined) {
            await leader.drop(rangesOf(offsets));
            return offsets.length;
          }
          // Only an answer asks for this, and for one job.
          if (steer.state === 'postponed') return await leader.answered(offsets[0]!);
          const jobs = await leader.reopen(rangesOf(offsets), steer.to);
          led.queues.get(steer.to || name)?.reopened(offsets);
          return jobs;
        },
        reasonIn: async (copy) => {
          const letter = await this.#parts.relays.readRecord(copy);
          return letter && readDeadLetter(letter)?.reason;
        },
      },
      steer,
    );
  }

  #viewOf({ machine, log }: Led, leader: QueueLeader, name: string): JobsView {
    const queue = machine.get(name);
    if (queue === undefined) throw new LogError('NOT_LEADER');
    const nameOf = (worker: string): string | undefined => leader.nameOf(worker);
    return { queue, tail: log.reads.tail, nowMs: this.#parts.env.clock.nowMs(), nameOf };
  }

  /** Dead letters of earlier versions, and of a backup, become dead jobs of their queue. */
  #adopt(led: Led, name: string): Promise<void> {
    const { adopting, machine } = led;
    if (machine.get(name)?.hasAdopted !== false) return Promise.resolve();
    const running = adopting.get(name) ?? this.#adoptAll(led, name).finally(() => adopting.delete(name));
    adopting.set(name, running);
    return running;
  }

  #adoptAll({ groupId, log }: Led, queue: string, target: string = queue): Promise<void> {
    const { relays, host } = this.#parts;
    return adoptLetters({ relays, log, groupId, catalog: host.catalog }, queue, target);
  }

  /** @throws LogError UNSUPPORTED while a node is too old. */
  async #raise(): Promise<void> {
    if (this.#isNew()) return;
    await this.#parts.topics.change({ kind: 'raise-level', level: JOBS_LEVEL });
  }

  /**
   * Without that level nobody counts dead letters. A cluster that has queues since an earlier version keeps its level
   * until a person asks for more, so that its upgrade can be undone.
   */
  async #raiseForFirst(): Promise<void> {
    if (this.#parts.host.catalog.topics().some(({ queues }) => queues !== undefined)) return;
    try {
      await this.#raise();
    } catch (error) {
      // A node is too old: the queue does without.
      if (!LogError.is(error) || error.code !== 'UNSUPPORTED') throw error;
    }
  }

  #raiseSoon(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (this.#isNew() || nowMs < this.#raiseAtMs) return;
    this.#raiseAtMs = nowMs + RAISE_MS;
    this.#raise().catch((error: unknown) => {
      if (!LogError.is(error)) throw error;
      this.#parts.env.logger.debug({ err: error }, 'postponed jobs are not stored yet');
    });
  }

  #isNew(): boolean {
    return this.#parts.host.catalog.level >= JOBS_LEVEL;
  }

  redriveQueue(fields: FieldsOf<'redriveQueue'>): Promise<ResultOf<'redriveQueue'>> {
    return this.#jobs.redrive(fields);
  }

  listJobs(fields: FieldsOf<'listJobs'>): Promise<JobList> {
    return this.#jobs.list(fields);
  }

  dropJobs(fields: FieldsOf<'dropJobs'>): Promise<ResultOf<'dropJobs'>> {
    return this.#jobs.drop(fields);
  }

  answerJob(fields: FieldsOf<'answerJob'>): Promise<object> {
    return this.#jobs.answer(fields);
  }

  async resolveDeadLetters(fields: FieldsOf<'resolveDeadLetters'>): Promise<ResultOf<'resolveDeadLetters'>> {
    const topic = this.#parts.routes.topic({ name: fields.topic });
    expectQueue(topic, fields.queue);
    return { records: await this.#parts.relays.decide(topic, fields) };
  }

  listQueues({ topic: name }: FieldsOf<'listQueues'>): ResultOf<'listQueues'> {
    const topic = this.#parts.routes.topic({ name });
    return { queues: (topic.queues ?? []).map(settingsOf) };
  }

  /** Of the partitions that this node leads. */
  async uses(): Promise<readonly QueueOverview[]> {
    let visits = 0;
    const uses = new Map<string, { -readonly [Name in keyof QueueOverview]: QueueOverview[Name] }>();
    for (const { groupId, queues } of [...this.#led.values()]) {
      const topic = queues.size === 0 ? undefined : this.#parts.host.catalog.topicOfGroup(groupId)?.name;
      if (topic === undefined) continue;
      for (const [queue, leader] of queues) {
        const key = `${topic} ${queue}`;
        const use = uses.get(key) ?? { topic, queue, ...NO_JOBS };
        const { held, waiting, leaving, dead = 0, lag } = leader.info();
        use.waiting += lag;
        use.running += held;
        use.postponed += waiting + leaving;
        use.dead += dead;
        use.oldestSeconds = Math.max(use.oldestSeconds, (await leader.oldestMs()) / 1_000);
        use.donePerSecond += leader.donePerSecond;
        uses.set(key, use);
        visits += 1;
        if (visits % QUEUES_AT_ONCE === 0) await this.#nextTurn();
      }
    }
    return [...uses.values()];
  }

  /** Called at every tick of the node. */
  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + TICK_MS;
    this.#time.tick();
    const { version } = this.#parts.host.catalog;
    const isNew = version !== this.#seenTopics;
    this.#seenTopics = version;
    for (const led of this.#led.values()) {
      if (isNew) this.#reconcile(led);
      for (const [name, queue] of led.queues) {
        queue.tick();
        if (this.#isNew() && led.machine.get(name)?.hasAdopted === false) this.#adoptSoon(led, name);
      }
    }
    if (this.#isNew()) this.#lostLetters.tick(this.#led.values());
    this.#parts.relays.tick();
  }

  /** The queue begins after that, if it has not yet. */
  #adoptSoon(led: Led, name: string): void {
    if (led.adopting.has(name)) return;
    this.#adopt(led, name)
      .catch((error: unknown) => {
        // The next tick tries again. Any other error is a broken invariant.
        if (!LogError.is(error)) throw error;
        this.#parts.env.logger.debug({ err: error, queue: name }, 'dead letters cannot be looked through; retrying');
      })
      .then(() => {
        if (this.#led.get(led.groupId) === led && !led.queues.has(name)) this.#reconcile(led);
      });
  }

  /** Begins and ends queues as the catalog has them. */
  #reconcile(led: Led): void {
    const { groupId, machine, queues } = led;
    const topic = this.#parts.host.catalog.topicOfGroup(groupId);
    if (topic === undefined) return;
    const wanted = new Set(topic.queues?.map(({ name }) => name));
    this.#parts.relays.know(groupId, topic.queues ?? []);
    for (const queue of machine.all()) {
      if (wanted.has(queue.name) || queue.name === REDRIVE || queue.name.startsWith(ARCHIVE_PREFIX)) continue;
      // What workers have rejected goes to the dead letters first.
      if (isLeaving(queue)) this.#seenTopics = undefined;
      else this.#closeSoon(led, queue.name);
    }
    for (const [name, queue] of queues) {
      // Markers are no work since the topic was switched to streams: its queues begin again.
      const settings = topic.queues?.find((other) => other.name === name);
      const rules = rulesOf(settings, topic.streams === true);
      const isOutdated = JSON.stringify(queue.rules) !== JSON.stringify(rules);
      if (wanted.has(name) && !isOutdated) continue;
      void queue.end().then(() => {
        if (queues.get(name) !== queue) return;
        queues.delete(name);
        if (this.#led.get(groupId) === led) this.#reconcile(led);
      });
    }
    for (const queue of topic.queues ?? []) {
      if (queues.has(queue.name) || led.adopting.has(queue.name)) continue;
      if (led.closing.has(queue.name)) {
        this.#seenTopics = undefined;
        continue;
      }
      const { partition } = topic.partitions.find((placed) => placed.groupId === groupId)!;
      if (machine.get(queue.name) !== undefined) this.#begin(led, topic, partition, queue.name);
      else {
        const begin = (): void => this.#begin(led, topic, partition, queue.name);
        const open = { kind: 'open', queue: queue.name, next: firstOf(queue, partition, led.log) } as const;
        if (!this.#isNew()) this.#propose(led, open, begin);
        else if (queue.firstOffsets !== undefined) {
          // Its dead letters are in the backup, so it needs no new archive.
          for (const command of led.earlier.forgetDelivered(queue.name, open.next)) this.#propose(led, command);
          this.#propose(led, open, () => this.#adoptSoon(led, queue.name));
        } else {
          // In one entry: the letters of an earlier queue of this name are not its own until a redrive asks for them.
          for (const command of led.earlier.beforeOpen(queue.name, open.next)) this.#propose(led, command);
          this.#propose(led, open);
          this.#propose(led, { kind: 'adopt', queue: queue.name, isLast: true, dead: [] }, begin);
        }
      }
    }
  }

  #begin(led: Led, { id: topicId, name: topic }: CatalogTopic, partition: number, name: string): void {
    if (this.#led.get(led.groupId) !== led || led.queues.has(name)) return;
    const { env, metrics, host } = this.#parts;
    const known = (): CatalogTopic | undefined => host.catalog.topicById(topicId);
    const settings = (): CatalogQueue | undefined => known()?.queues?.find((queue) => queue.name === name);
    const { machine, log } = led;
    const rules = rulesOf(settings(), known()?.streams === true);
    const [time, nextTurn] = [this.#time, this.#nextTurn];
    const parts = { env, metrics, time, nextTurn, machine, log, topic, partition, name, rules, settings };
    const leader = new QueueLeader({
      ...parts,
      isNew: () => this.#isNew(),
      level: () => host.catalog.level,
      tryRaiseLevel: (level) => this.#parts.topics.tryRaiseLevel(level),
      hasAnswer: async (offset, question) => {
        const stream = answerStreamOf(name, `${topicId}-${partition}-${offset}`, question);
        return (await this.#parts.streams.streamEnds(stepsTopicOf(topic), stream)) !== undefined;
      },
      askSlots: () => this.#askSlots(known(), name),
      removalClock: this.#parts.removalClock,
      endUnused: (sinceMs) => this.#endUnused(known(), name, sinceMs),
      mayStart: this.#starting(known, partition, name, log),
      readCopy: async (copy, offset) => {
        const letter = await this.#parts.relays.readRecord(copy);
        const record = letter && recordIn(letter);
        if (record === undefined) return undefined;
        const batch = encodeRecordBatch([record], { nowMs: record.timestampMs, crc32c, isStored: true });
        patchBatch(batch, offset, 0);
        return batch;
      },
    });
    led.queues.set(name, leader);
  }

  async #endUnused(topic: CatalogTopic | undefined, queue: string, sinceMs: number): Promise<void> {
    const { env, topics } = this.#parts;
    const { expirySetAtMs = 0 } = topic?.queues?.find(({ name }) => name === queue) ?? {};
    if (topic === undefined || expirySetAtMs > sinceMs) return;
    const { answers } = await askAll(topic.partitions, env, false, async ({ groupId }, deadlineMs) => {
      return (await this.#requests.send(groupId, 'describe-queue', { groupId, queue }, deadlineMs)).head;
    });
    const isUnused = answers.every(({ workers, usedAtMs = 0 }) => workers.length === 0 && usedAtMs <= sinceMs);
    if (!isUnused) return;
    // The period may have been changed or removed while the partitions were asked.
    const command = { kind: 'delete-queue', topic: topic.name, name: queue } as const;
    if ((await topics.change(command, undefined, queueVersionOf(topic, queue))) !== 'done') return;
    env.logger.info({ topic: topic.name, queue }, 'nobody has worked on the queue for its time: it is deleted');
  }

  /** Without the leader of the first partition, or with an old one, each partition has its part of the rate. */
  async #askSlots(topic: CatalogTopic | undefined, queue: string): Promise<Slots> {
    const { clock } = this.#parts.env;
    const groupId = topic?.partitions[0]?.groupId ?? 0;
    const { ratePerSecond = 1 } = topic?.queues?.find(({ name }) => name === queue) ?? {};
    const here = this.#led.get(groupId)?.queues.get(queue);
    if (here !== undefined) return here.giveSlots();
    try {
      const call = { groupId, queue, isSlots: true };
      const deadlineMs = clock.monotonicMs() + SLOTS_MS;
      return (await this.#requests.send(groupId, 'queue-slots', call, deadlineMs, { leaderWaitMs: 0 })).head;
    } catch (error) {
      if (!LogError.is(error)) throw error;
      return { count: 1, waitMs: (1_000 * (topic?.partitions.length ?? 1)) / ratePerSecond };
    }
  }

  /**
   * When partitions are added, keys move to them. So the jobs there wait until the other partitions have settled what
   * they had when the first of these jobs came.
   */
  #starting(
    topic: () => CatalogTopic | undefined,
    partition: number,
    queue: string,
    { reads }: TopicLog,
  ): () => Promise<boolean> {
    let tails: readonly number[] | undefined;
    return async () => {
      if (reads.tail === reads.earliest) return false;
      const before = (topic()?.partitions ?? []).filter((other) => other.partition < partition);
      const { answers } = await askAll(before, this.#parts.env, false, async ({ groupId }, deadlineMs) => {
        return (await this.#requests.send(groupId, 'describe-queue', { groupId, queue }, deadlineMs)).head;
      });
      tails ??= answers.map(({ tail = 0 }) => tail);
      return answers.every(({ firstOpen }, at) => firstOpen >= tails![at]!);
    };
  }

  #propose({ log }: Led, command: Parameters<typeof encodeQueueCommand>[0], then?: () => void): void {
    log.propose(encodeQueueCommand(command)).then((outcome) => {
      try {
        expectAppended(outcome);
        then?.();
      } catch (error) {
        // The next leader does it, or this one with the next change of the catalog.
        this.#seenTopics = undefined;
        this.#parts.env.logger.debug({ err: error }, 'a change of a work queue failed; retrying');
      }
    });
  }
}

/** Keys take turns also where a topic has streams: its log holds markers, which are no work. */
function rulesOf(queue: CatalogQueue | undefined, hasStreams: boolean): KeyRules | undefined {
  const { order, share, perKey = 0, ratePerKey } = queue ?? {};
  const isPlain = order === undefined && share === undefined && perKey === 0 && ratePerKey === undefined;
  const isOrdered = order === 'key';
  // An order leaves one place anyway, also for a dead letter that was sent back.
  return isPlain && !hasStreams ? undefined : { isOrdered, perKey: isOrdered ? 1 : perKey, ratePerKey };
}

function isLeaving({ unsent, targets }: Queue): boolean {
  return unsent.size > 0 || [...targets.values()].some(({ inFlight }) => inFlight !== undefined);
}

/** The rejected jobs whose dead letters have not been written yet. */
function leavingOf(queue: Queue | undefined): readonly OffsetRange[] {
  const leaving = [...(queue?.open ?? [])].filter(([, { reason }]) => reason !== undefined);
  return leaving.map(([offset]) => ({ first: offset, last: offset }));
}

/** The first record that a queue gives out. */
function firstOf({ from, partitions, firstOffsets }: CatalogQueue, partition: number, { reads }: TopicLog): number {
  const { tail, earliest } = reads;
  const restored = firstOffsets?.[partition];
  if (restored !== undefined) return Math.min(Math.max(restored, earliest), tail);
  // A partition that was added later has only records of the time after the queue began.
  return from === 'latest' && partition < partitions ? tail : earliest;
}

/** A worker has no more in a partition. Ranges could name any number. @throws LogError INVALID */
function checkJobs(what: string, ranges: readonly JobRange[]): void {
  const count = ranges.reduce((sum, { first, last }) => sum + Math.max(1, last - first + 1), 0);
  if (count <= IN_HAND_MAX) return;
  throw new LogError('INVALID', `A request names at most ${IN_HAND_MAX} ${what} jobs of a partition, not ${count}.`);
}

/** @throws LogError QUEUE_EXISTS */
function expectSame(queue: CatalogQueue, fields: FieldsOf<'createQueue'>): void {
  const differences = differencesOf(queue, fields);
  if (differences.length === 0) return;
  const what = `Queue "${queue.name}" of topic "${fields.topic}" exists with other settings: ${differences.join('; ')}.`;
  throw new LogError('QUEUE_EXISTS', what, { details: { topic: fields.topic } });
}
