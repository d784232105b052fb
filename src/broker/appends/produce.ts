/**
 * Appends: checks and admits a batch, finds the leader, and appends it there.
 *
 * Until the batch is handed to a leader, every failure has the outcome 'none'. After that, a lost leader or link means
 * 'unknown'. A batch with a producer tuple is then sent to the next leader, which deduplicates it against its log. A
 * batch without one is never sent twice.
 *
 * Every small request pays for this path, so its steps call each other, and only those that must wait are async:
 *
 *     append -> MergedAppends -> #send -> #try -> #appendHere or #appendThere -> succeed
 *                                          ^                 |
 *                                      #tryLater  <-  #onFailedTry -> fail
 */

import assert from 'node:assert';
import type { TimerHandle } from '../../base/env.ts';
import { LazyTimers } from '../../base/lazy-timers.ts';
import { sleep } from '../../base/sleep.ts';
import { type AnswerOf, ask, type CallOf } from '../../cluster/index.ts';
import type { Catalog, CatalogTopic } from '../../machines/index.ts';
import type { NodeContext, Route } from '../../node/index.ts';
import {
  crc32c,
  isWorthKeeping,
  type Partition,
  type ShortSequence,
  type WantedVersion,
} from '../../partition/index.ts';
import { arrivalOf, codecIn, withHeaderOf } from '../../protocol/compressed-batch.ts';
import { type CopiedHeader, checkCopiedBatch, offsetsIn } from '../../protocol/copied-batch.ts';
import { type AnyBatch, copyOf, HollowBatch, headOf, wholeOf, withWholeBatch } from '../../protocol/hollow-batch.ts';
import {
  APPEND_TIMEOUT_MS,
  type BatchHeader,
  checkProducedBatch,
  type Etag,
  LogError,
  lastOffsetOf,
  mayShareSlab,
  type ProducerTuple,
  readBatchHeader,
  STORED_BATCH_BYTES_MAX,
  withEtag,
  withLostRecord,
} from '../../protocol/index.ts';
import { etagIn, lineageOf, timelineNumberAt } from '../../protocol/lineage.ts';
import { isOutdatedCount } from '../../protocol/refusals.ts';
import type { RecordCondition } from '../../protocol/stream-versions.ts';
import type { AppendRequest, AppendResult, Caller } from '../api.ts';
import { expectAppender, expectTimes, keptTimesOf } from '../copies/mirrored-topic.ts';
import { asUnknown, failAsUnknown, isLeaderLost } from '../leaders/leader-requests.ts';
import type { Shedding } from '../nodes/shedding.ts';
import type { ReadScheduler } from '../reads/read-scheduler.ts';
import type { Admission } from './admission.ts';
import { answerOf, withoutStreams } from './append-errors.ts';
import { AppendTurns, type Turn } from './append-turns.ts';
import { isClusterProducer } from './cluster-producers.ts';
import { answeredLineage, partsOf, withoutEtags } from './etag-check.ts';
import { type JobAppend, type JobGate, mayHaveMarks, mayHaveOptions } from './job-appends.ts';
import { type AdmittedAppend, MergedAppends } from './merged-appends.ts';
import {
  type BatchLimits,
  checkBatch,
  expectMarkedValues,
  keepsCompressed,
  storedBatchOf,
  takesHollow,
} from './record-check.ts';
import { confirmOutcome } from './same-records.ts';

export interface ProduceParts extends NodeContext {
  readonly batchBytesMax: number;
  readonly admission: Admission;
  readonly shedding: Shedding;
  readonly scheduler: ReadScheduler;
  jobGate(): JobGate;
}

/** The state of one append across its retries. */
interface Attempt {
  readonly append: AdmittedAppend;
  readonly producer: ProducerTuple | undefined;
  /** The timer of the deadline; undefined once the append has its result. */
  timer: TimerHandle | undefined;
  /** The deadline of the append, in monotonic time. */
  readonly deadlineMs: number;
  /** The monotonic time until which an unsent batch waits for a leader. */
  readonly leaderByMs: number;
  /** A leader may already have the batch, so every failure from now on is 'unknown'. */
  isSent: boolean;
  /** The value of `isSent` before the latest try. */
  wasSent: boolean;
  /** The bytes were handed to a peer or a log, and must no longer be modified, whatever the result was. */
  isFrozen: boolean;
}

/** The delay between two attempts to reach a known leader. */
const RETRY_MS = 20;
/**
 * How long an append waits for a leader if its client retries, because the client may send records without a key to
 * another partition. HTTP clients rely on the full timeout.
 */
const LEADER_WAIT_MS = 1_000;
/** How often an append that waits for a leader checks whether its topic was deleted. */
const TOPIC_CHECK_MS = 100;

export class Produce {
  readonly #parts: ProduceParts;
  /** The catalog index that this node knew of at the first append of its latest term as leader, by replica. */
  readonly #floors = new WeakMap<Partition, { readonly term: number; readonly index: number }>();
  readonly #turns: AppendTurns;
  readonly #merged: MergedAppends;
  readonly #deadlines: LazyTimers;

  constructor(parts: ProduceParts) {
    this.#parts = parts;
    const { env, batchBytesMax } = parts;
    this.#turns = new AppendTurns(env.timers);
    this.#merged = new MergedAppends({ env, batchBytesMax, send: (append) => this.#send(append) });
    this.#deadlines = new LazyTimers(env);
  }

  /** Reserves the place of an append that is not ready for append() yet. The caller ends the turn if it fails. */
  takeTurn({ topic, partition }: AppendRequest<AnyBatch>, caller: Caller): Turn {
    return this.#turns.take(caller, this.#parts.routes.partition(topic, partition).partition.groupId);
  }

  /** @param reserved The result of takeTurn(). */
  append(given: AppendRequest<AnyBatch>, caller: Caller, reserved?: Turn): Promise<AppendResult> {
    return new Promise((resolve, reject) => {
      const { env, host, routes, admission, scheduler } = this.#parts;
      const route = routes.partition(given.topic, given.partition);
      const request = this.#needsRecords(given, route.topic) ? withWholeBatch(given) : given;
      const checked = this.#check(request, route, caller);
      const batch = storedBatchOf(route, request, caller);
      const header = batch === request.batch ? checked : readBatchHeader(headOf(batch));
      admission.admit(caller, batch.byteLength, route.topic.id);
      scheduler.onAppend();
      const append: AdmittedAppend = {
        request,
        route,
        batch,
        header,
        caller,
        turn: reserved ?? this.#turns.takeIfBehind(caller, route.partition.groupId),
        admittedMs: env.clock.monotonicMs(),
        onAnswer: (answer) => {
          this.#release(append);
          resolve(resultOf(append, answer, host.catalog));
        },
        onFailure: (error) => {
          this.#release(append);
          const conflict = withEtag(error, (version) => etagNow(route, version, host.catalog));
          reject(withLostRecord(conflict, partsOf(request.ifVersion)));
        },
      };
      this.#merged.add(append);
    });
  }

  /** Whether a hollow batch must be expanded: its topic has just changed, or the checks will refuse it for its size. */
  #needsRecords({ batch }: AppendRequest<AnyBatch>, topic: CatalogTopic): boolean {
    const { batchBytesMax } = this.#parts;
    return batch instanceof HollowBatch && (batch.byteLength > batchBytesMax || !takesHollow(topic));
  }

  #check(request: AppendRequest<AnyBatch>, route: Route, { protocol }: Caller): BatchHeader {
    assertCompatibleFields(request);
    const { batch, producer, ifVersion, mirrorEpoch } = request;
    const work = request.isLowPriority === true ? 'appends of clients with low priority' : 'appends';
    this.#parts.shedding.expect(work, route.topic.id, protocol);
    expectAppender(route.topic, request);
    const origin = { mirrorEpoch, wasAdmitted: isClusterProducer(producer) };
    const header =
      batch instanceof HollowBatch
        ? readBatchHeader(batch.head)
        : checkBatch(route, batch, this.#limitsOf(request), origin);
    // The node's own appends were accepted earlier, and an embedded client checks its records itself.
    const isNew = mirrorEpoch === undefined && protocol !== 'kafka' && protocol !== 'in-process';
    if (isNew && !(batch instanceof HollowBatch)) expectMarkedValues(route.topic, batch);
    if (offsetsIn(header) > header.recordCount) this.#expectThinnedAllowed(request);
    expectTimes(route.topic, request, (header as CopiedHeader).bundled?.length ?? 1);
    if (ifVersion !== undefined && 'bundled' in header) throw new LogError('INVALID', 'A bundle cannot use ifVersion.');
    if (ifVersion !== undefined && route.topic.streams !== true) throw withoutStreams(route.topic.name);
    if (Array.isArray(ifVersion)) this.#expectVersionList(ifVersion);
    return header;
  }

  #expectVersionList(versions: readonly RecordCondition[]): void {
    if (versions.length > 0 && versions.every(([, version]) => typeof version === 'string' || version >= 0)) return;
    const what = 'ifVersions has pairs of a record and a version, and excludes ifVersion.';
    throw new LogError('INVALID', `${what} ifEtags has one entry for each version.`);
  }

  #release({ turn, caller, batch, route }: AdmittedAppend): void {
    turn?.end();
    this.#parts.admission.release(caller, batch.byteLength, route.topic.id);
    this.#parts.scheduler.onAnswered();
  }

  /** Gets an admitted batch to the leader, within its time limit. */
  #send(append: AdmittedAppend): void {
    const { request, admittedMs, turn } = append;
    const { producer } = request;
    const timeoutMs = Math.min(request.timeoutMs ?? APPEND_TIMEOUT_MS, APPEND_TIMEOUT_MS);
    const isRetriedByClient = producer !== undefined && request.timeoutMs !== undefined;
    const deadlineMs = admittedMs + timeoutMs;
    const attempt: Attempt = {
      append,
      producer,
      timer: this.#deadlines.at(deadlineMs, () => fail(attempt, this.#timeoutError(attempt, timeoutMs))),
      deadlineMs,
      leaderByMs: admittedMs + (isRetriedByClient ? Math.min(timeoutMs, LEADER_WAIT_MS) : timeoutMs),
      isSent: false,
      wasSent: false,
      isFrozen: false,
    };
    if (turn?.ready === undefined) this.#try(attempt);
    else void turn.ready.then(() => this.#try(attempt));
  }

  /** Appends a batch that another node forwarded. It is never forwarded again. */
  async onForwarded(head: CallOf<'append'>, bytes: Uint8Array): Promise<AnswerOf<'append'>> {
    // A forwarded call does not name its client, so all of them count as one sender. The cluster's own are not ordered.
    const turn =
      head.jobOrigin !== undefined
        ? this.#turns.take(this, head.groupId)
        : isClusterProducer(head.producer)
          ? undefined
          : this.#turns.takeIfBehind(this, head.groupId);
    try {
      if (turn?.ready !== undefined) await turn.ready;
      const answer = await this.#appendForwarded(head, bytes, turn);
      const lineage = head.hasStreams ? answeredLineage(this.#parts, head.groupId, head.catalogIndex) : undefined;
      return lineage === undefined ? answer : { ...answer, lineage };
    } finally {
      turn?.end();
    }
  }

  async #appendForwarded(
    head: CallOf<'append'>,
    sent: Uint8Array,
    turn: Turn | undefined,
  ): Promise<AnswerOf<'append'>> {
    const limits = this.#limitsOf(head);
    const isCompressed = head.mirrorEpoch === undefined && codecIn(sent) !== 0;
    const arrival = isCompressed ? arrivalOf(sent, limits.batchBytesMax, crc32c) : undefined;
    const bytes = arrival?.plain ?? sent;
    const check = head.mirrorEpoch === undefined ? checkProducedBatch : checkCopiedBatch;
    const header = check(bytes, limits, crc32c);
    const { host, lag } = this.#parts;
    const partition = host.get(head.groupId);
    if (partition === undefined || partition.role !== 'leader') throw new LogError('NOT_LEADER');
    const { catalogIndex = 0, partitions = 0, hasStreams = false, mirrorEpoch } = head;
    // Neither node has the latest change, which may be the promotion that fences this mirror.
    if (mirrorEpoch !== undefined && Math.max(catalogIndex, lag.appliedIndex) < lag.knownIndex) {
      throw new LogError('NOT_LEADER');
    }
    this.#expectFloor(partition, Math.max(catalogIndex, lag.appliedIndex));
    // The newer of the two catalogs decides, so a leader that is behind still serves current nodes.
    const layout = catalogIndex > lag.appliedIndex ? { partitions, hasStreams } : undefined;
    const topic = host.catalog.topicOfGroup(head.groupId);
    if (topic !== undefined && layout === undefined) expectAppender(topic, head);
    const { producer } = head;
    const wanted = withoutEtags(this.#parts, head.ifVersion, head.groupId, catalogIndex);
    const demands = {
      ...conditionsOf(head, wanted, Math.max(partitions, topic?.partitions.length ?? 0), head.appendTimes),
      layout,
    };
    const origin = jobOriginOf(head, bytes);
    if (origin !== undefined)
      return await this.#appendJobs(partition, { origin, batch: bytes, header, producer, demands, turn });
    turn?.end();
    const compressed = topic && this.#compressedFormOf(bytes, { arrival }, topic);
    const outcome = await partition.append(bytes, header, producer, demands, compressed);
    if (outcome.kind !== 'appended' || !outcome.isDuplicate) return answerOf(outcome, producer, bytes);
    return await confirmOutcome(partition, outcome, { batch: bytes, header, producer, demands });
  }

  async #appendJobs(partition: Partition, append: JobAppend): Promise<AnswerOf<'append'>> {
    const { outcome, ...placed } = await this.#parts.jobGate().appendJobs(partition, append);
    return { ...answerOf(outcome, append.producer, append.batch), ...placed };
  }

  /**
   * An earlier leader may have reported its tail as final, for a demotion that this node has heard of but not applied.
   * Changes during the term hold up no append, because this leader applies them before it reports a tail.
   * @param catalogIndex The index of the catalog with which the batch is checked.
   * @throws LogError NOT_LEADER, so that the sender catches up and checks the batch again.
   */
  #expectFloor(partition: Partition, catalogIndex: number): void {
    const { knownIndex } = this.#parts.lag;
    const { term } = partition;
    let floor = this.#floors.get(partition);
    if (floor?.term !== term) {
      floor = { term, index: knownIndex };
      this.#floors.set(partition, floor);
    }
    // The known index falls when no peer offers the missing entries any more.
    if (catalogIndex < Math.min(floor.index, knownIndex)) throw new LogError('NOT_LEADER');
  }

  #expectThinnedAllowed({ ifVersion }: AppendRequest<AnyBatch>): void {
    if (ifVersion !== undefined) throw new LogError('INVALID', 'A copied batch with gaps cannot use ifVersion.');
  }

  /** Returns the limits for a batch. Copies and the cluster's own batches were admitted earlier, under any limit. */
  #limitsOf({ producer, mirrorEpoch }: Partial<Pick<AppendRequest, 'producer' | 'mirrorEpoch'>>): BatchLimits {
    const wasStored = isClusterProducer(producer) || mirrorEpoch !== undefined;
    return wasStored ? { batchBytesMax: STORED_BATCH_BYTES_MAX } : this.#parts;
  }

  #try(attempt: Attempt): void {
    // The client has received a timeout, which may have said that nothing was appended, so the batch must stay unsent.
    // The deadline alone does not show this: a timer may fire before the clock reaches its time.
    if (attempt.timer === undefined) return;
    const { nodeId, routes } = this.#parts;
    const { route, turn } = attempt.append;
    attempt.wasSent = attempt.isSent;
    const topic = this.#currentTopic(attempt);
    if (topic === undefined) return;
    try {
      const leader = routes.leader(route.partition.groupId);
      const { onlyAt = leader } = attempt.append.request;
      if (onlyAt !== leader) throw new LogError('NOT_LEADER');
      // Later appends continue after this synchronous step, which forwards the batch or finds no leader.
      if (leader !== nodeId) turn?.end();
      if (leader === nodeId) this.#appendHere(attempt, topic);
      else if (leader !== undefined) this.#follow(attempt, this.#appendThere(attempt, leader, topic));
      else if (this.#leaderWaitMs(attempt) > 0) void this.#tryLater(attempt, 0);
      else fail(attempt, this.#timeoutError(attempt, 0));
    } catch (error) {
      this.#onFailedTry(attempt, error);
    }
  }

  #follow(attempt: Attempt, tried: Promise<AnswerOf<'append'>>): void {
    tried.then(
      (answer) => succeed(attempt, answer),
      (error: unknown) => this.#onFailedTry(attempt, error),
    );
  }

  #onFailedTry(attempt: Attempt, error: unknown): void {
    if (!LogError.is(error)) {
      fail(attempt, error);
      return;
    }
    if (error.outcome === 'none') attempt.isSent = attempt.wasSent;
    const isSafe = error.outcome === 'none' || attempt.producer !== undefined;
    const { redirect, onlyAt } = attempt.append.request;
    if (isLeaderLost(error) && isSafe && !redirect && onlyAt === undefined) void this.#tryLater(attempt, RETRY_MS);
    // This try had no effect. An earlier one may have had one, unless a count fence rules that out.
    else fail(attempt, attempt.wasSent && !isOutdatedCount(error) ? asUnknown(error) : error);
  }

  async #tryLater(attempt: Attempt, delayMs: number): Promise<void> {
    const { routes, env, lag } = this.#parts;
    const { groupId } = attempt.append.route.partition;
    try {
      if (delayMs > 0) await sleep(env.timers, delayMs);
      this.#expectNotStopped(attempt);
      await routes.waitForLeader(groupId, Math.min(this.#leaderWaitMs(attempt), TOPIC_CHECK_MS));
      // A node that was cut off hears of a leader and of a newer catalog together.
      if (!lag.isCurrent) await (attempt.isSent ? lag.wait().catch(failAsUnknown) : lag.wait());
      if (attempt.deadlineMs <= env.clock.monotonicMs()) throw this.#timeoutError(attempt, 0);
      this.#try(attempt);
    } catch (error) {
      fail(attempt, error);
    }
  }

  #leaderWaitMs({ isSent, deadlineMs, leaderByMs }: Attempt): number {
    return (isSent ? deadlineMs : leaderByMs) - this.#parts.env.clock.monotonicMs();
  }

  /**
   * Checks the topic again: it may have been deleted, made a mirror or promoted while the append waited for a leader.
   * @returns undefined if the append has failed for that reason.
   */
  #currentTopic(attempt: Attempt): CatalogTopic | undefined {
    const { route, request } = attempt.append;
    try {
      const { topic } = this.#parts.routes.partition({ id: route.topic.id }, route.partition.partition);
      expectAppender(topic, request);
      return topic;
    } catch (error) {
      fail(attempt, LogError.is(error) && attempt.isSent ? asUnknown(error) : error);
      return undefined;
    }
  }

  /** @throws LogError STORAGE_CORRUPT while no replica can lead; 'unknown' if the batch may have been in its log. */
  #expectNotStopped({ append: { route }, isSent }: Attempt): void {
    try {
      this.#parts.routes.expectNotStopped(route);
    } catch (error) {
      throw LogError.is(error) && isSent ? asUnknown(error) : error;
    }
  }

  #appendHere(attempt: Attempt, topic: CatalogTopic): void {
    const { request, route, header, turn, batch: given } = attempt.append;
    const partition = this.#parts.host.get(route.partition.groupId);
    if (partition === undefined) throw new LogError('NOT_LEADER');
    this.#expectFloor(partition, this.#parts.lag.appliedIndex);
    const wanted = withoutEtags(this.#parts, request.ifVersion, route.partition.groupId, 0);
    // The log may still serve a batch that it once held, and a link caches the checksum of one that it sent, so offsets
    // are written into a copy. slice() would not copy a Buffer.
    const batch = attempt.isFrozen || mayShareSlab(headOf(given)) ? copyOf(given) : given;
    attempt.isSent = true;
    attempt.isFrozen = true;
    const { producer } = request;
    const demands = conditionsOf(request, wanted, topic.partitions.length, keptTimesOf(topic, request));
    const origin = jobOriginOf(request, batch);
    if (origin !== undefined) {
      this.#follow(
        attempt,
        this.#appendJobs(partition, { origin, batch: wholeOf(batch), header, producer, demands, turn }),
      );
      return;
    }
    turn?.end();
    partition.append(batch, header, producer, demands, this.#compressedFormOf(given, request, route.topic)).then(
      (outcome) => {
        if (outcome.kind === 'appended' && !outcome.isDuplicate) succeed(attempt, outcome);
        else
          this.#follow(
            attempt,
            confirmOutcome(partition, outcome, { batch: wholeOf(batch), header, producer, demands }),
          );
      },
      (error: unknown) => this.#onFailedTry(attempt, error),
    );
  }

  /** Returns the bytes to store in place of a batch, if there are any. */
  #compressedFormOf(
    batch: AnyBatch,
    { arrival, mirrorEpoch }: Pick<AppendRequest, 'arrival' | 'mirrorEpoch'>,
    topic: CatalogTopic,
  ): Uint8Array | undefined {
    // A leader whose topic has changed since the admission expands the batch.
    if (batch instanceof HollowBatch) return batch.compressed;
    if (arrival?.plain !== batch || !keepsCompressed(topic)) return undefined;
    return mirrorEpoch === undefined && isWorthKeeping(arrival) ? arrival.compressed : undefined;
  }

  async #appendThere(attempt: Attempt, leader: string, topic: CatalogTopic): Promise<AnswerOf<'append'>> {
    const { peers, routes, env, lag } = this.#parts;
    const { request, route, batch, caller } = attempt.append;
    const { groupId } = route.partition;
    if (request.redirect) {
      const leaderUrl = routes.clientUrl(leader, caller);
      const details = leaderUrl === undefined ? { leader } : { leader, leaderUrl };
      throw new LogError('NOT_LEADER', `Node ${leader} leads this partition.`, { details });
    }
    const { producer, ifVersion, isAnywhere, isFence, mirrorEpoch, jobOrigin, shortSequence } = request;
    const [catalogIndex, partitions] = [lag.appliedIndex, topic.partitions.length];
    const hasStreams = topic.streams ?? topic.wasSwitched;
    const call = {
      groupId,
      producer,
      ifVersion,
      isAnywhere,
      isFence,
      mirrorEpoch,
      catalogIndex,
      partitions,
      hasStreams,
      jobOrigin,
      shortSequence,
      placedBy: request.placedBy,
      isCompared: request.isCompared,
      appendTimes: keptTimesOf(topic, request),
    };
    const timeoutMs = Math.max(1, attempt.deadlineMs - env.clock.monotonicMs());
    attempt.isSent = true;
    attempt.isFrozen = true;
    const compressed = this.#compressedFormOf(batch, request, topic);
    const sent = compressed === undefined ? wholeOf(batch) : withHeaderOf(headOf(batch), compressed, crc32c);
    const isOrdered = request.onlyAt !== undefined;
    const asked = ask(peers, leader, 'append', call, { timeoutMs, groupId, isOrdered, bytes: [sent] });
    // Only a batch that may be resent stops waiting when another node takes over.
    const mayBeResent = producer !== undefined || request.onlyAt !== undefined;
    return (await (mayBeResent ? routes.unlessLedByOther(groupId, leader, asked) : asked)).head;
  }

  #timeoutError(attempt: Attempt, timeoutMs: number): LogError {
    const { topic, partition } = attempt.append.route;
    const where = `partition ${partition.partition} of topic "${topic.name}"`;
    const details = { topic: topic.name, partition: partition.partition };
    // This error must not claim that nothing was appended: the client may have sent the batch elsewhere too.
    if (!attempt.isSent) return this.#parts.routes.withoutLeader(partition.groupId);
    const what = timeoutMs === 0 ? 'in time' : `within ${timeoutMs} ms`;
    return new LogError('TIMEOUT', `A majority of ${where} did not confirm ${what}.`, { details });
  }
}

/** Only the node sets `shortSequence` and `isFence`, so a violation is a bug and not a client's mistake. */
function assertCompatibleFields(request: AppendRequest<AnyBatch>): void {
  const { producer, shortSequence, isFence, redirect, onlyAt, ifVersion, mirrorEpoch, jobOrigin } = request;
  assert(isFence !== true || producer !== undefined, 'a fence names its producer');
  if (shortSequence === undefined) return;
  assert(producer !== undefined, 'a Kafka sequence has a producer');
  assert(redirect !== (onlyAt !== undefined), 'a Kafka batch is tried once, at one node');
  assert((ifVersion ?? mirrorEpoch ?? jobOrigin ?? isFence) === undefined, 'a Kafka batch is a plain append');
}

function succeed(attempt: Attempt, answer: AnswerOf<'append'>): void {
  if (end(attempt)) attempt.append.onAnswer(answer);
}

function fail(attempt: Attempt, error: unknown): void {
  if (end(attempt)) attempt.append.onFailure(error);
}

/** Returns false if the append has its result already. */
function end(attempt: Attempt): boolean {
  const { timer } = attempt;
  attempt.timer = undefined;
  timer?.cancel();
  return timer !== undefined;
}

function resultOf({ route, header }: AdmittedAppend, answer: AnswerOf<'append'>, catalog: Catalog): AppendResult {
  const { topic, partition } = route;
  const { recordCount } = header;
  const { baseOffset, appendTimeMs, term, isDuplicate, partly, nextSequence, offsets, duplicates } = answer;
  return {
    topicId: topic.id,
    topic: topic.name,
    partition: partition.partition,
    recordCount,
    offsetCount: offsetsIn(header) > recordCount ? offsetsIn(header) : undefined,
    baseOffset,
    appendTimeMs,
    term,
    isDuplicate,
    partly,
    nextSequence,
    offsets,
    duplicates,
    timeline: topic.streams === true ? timelineOf(route, recordCount, answer, catalog) : undefined,
  };
}

/** See AppendResult. The topic is looked up again, because a timeline may have begun while the append waited. */
function timelineOf(
  route: Route,
  recordCount: number,
  answer: AnswerOf<'append'>,
  catalog: Catalog,
): number | undefined {
  const topic = catalog.topicById(route.topic.id) ?? route.topic;
  const lineage = answer.lineage ?? (topic.timelines && lineageOf(topic, route.partition.partition, catalog.clusterId));
  if (lineage === undefined) return undefined;
  const offset = lastOffsetOf({ ...answer, recordCount });
  return offset === undefined ? undefined : timelineNumberAt(lineage, offset);
}

/** If this node's catalog lacks the record's timeline, the tag is that of a lost record, which the leader refuses. */
function etagNow({ topic, partition }: Route, version: number, catalog: Catalog): Etag {
  return etagIn(lineageOf(catalog.topicById(topic.id) ?? topic, partition.partition, catalog.clusterId), version);
}

function conditionsOf(
  {
    isAnywhere,
    isFence,
    mirrorEpoch,
    shortSequence,
    isCompared,
    placedBy,
    producer,
  }: AdmittedAppend['request'] | CallOf<'append'>,
  ifVersion: WantedVersion | undefined,
  partitions: number,
  appendTimes: readonly number[] | undefined,
): JobAppend['demands'] {
  const demands: JobAppend['demands'] = {
    ifVersion,
    isAnywhere,
    isCopy: mirrorEpoch !== undefined,
    appendTimes,
    isFence,
    isCompared,
    placedBy,
    isFromCluster: isClusterProducer(producer),
    partitions,
  };
  return shortSequence === undefined ? demands : { ...demands, shortSequence: shortSequence as ShortSequence };
}

/** The leader recognizes the records of an outbox by itself, because their sender may have an outdated catalog. */
function jobOriginOf(
  { jobOrigin, producer, isFence }: AdmittedAppend['request'] | CallOf<'append'>,
  batch: AnyBatch,
): JobAppend['origin'] | undefined {
  if (jobOrigin !== undefined) return jobOrigin === 'list' ? 'list' : 'job';
  if (isFence === true || !isClusterProducer(producer)) return undefined;
  // A marked job, which an old outbox may still hold, can replace a job that only the table of names knows.
  const whole = wholeOf(batch);
  return mayHaveOptions(whole) || mayHaveMarks(whole) ? 'delivery' : undefined;
}
