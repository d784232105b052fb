/**
 * Serves bounded reads, subscriptions and tail queries. It returns committed records only, from this node's replica
 * (replica-reads.ts) or else from a node that has one (forwarding.ts). Read levels are in read-levels.ts, and the rules
 * for lagging replicas are in leader-tails.ts.
 */
import { onLogError } from '../../base/background.ts';
import { type AnswerOf, type CallOf, WithBytes } from '../../cluster/index.ts';
import { NO_LEADER_RETRY_MS, notYet, type ReadLevels, type Route, waitForStream, waitPast } from '../../node/index.ts';
import { PLAIN_LIMIT, type Replica } from '../../partition/index.ts';
import {
  LogError,
  otherLog,
  READ_BYTES_MAX,
  READ_LEVEL_MS,
  type ReadLevel,
  type SeenLog,
  seenIn,
  type TopicRef,
  WAIT_MS_MAX,
} from '../../protocol/index.ts';
import { expectOnePartition } from '../../protocol/read-defaults.ts';
import type { Caller, Reader, ReadRequest, ReadResult, SubscribeRequest, TailRequest, TailResult } from '../api.ts';
import { CatchUpReader, type CatchUpReaders, REMOTE_POLLS_MAX } from './catch-up-reader.ts';
import { Forwarding } from './forwarding.ts';
import { KafkaReads } from './kafka-reads.ts';
import { LeaderTails, type Reached } from './leader-tails.ts';
import type { ReadScheduler } from './read-scheduler.ts';
import { expectOrigin, LocalReader, type ReadSource, RemoteReader } from './readers.ts';
import { ReplicaReads, type ReplicaReadsParts } from './replica-reads.ts';
import { StartOffsets } from './start-offsets.ts';
import { appendedSince } from './start-time.ts';

export interface FetchParts extends ReplicaReadsParts {
  readonly levels: ReadLevels;
}

/** The long-poll time of each request of a RemoteReader. */
const REMOTE_WAIT_MS = 10_000;
/** The long-poll time of a CatchUpReader, which checks between its polls whether its replica has caught up. */
const CATCH_UP_WAIT_MS = 2_000;

export class Fetch {
  readonly #parts: FetchParts;
  readonly scheduler: ReadScheduler;
  readonly kafka: KafkaReads;
  readonly #starts: StartOffsets;
  readonly #replicas: ReplicaReads;
  readonly #forwarding: Forwarding;
  readonly #leaderTails: LeaderTails;
  readonly #catchUpReaders: CatchUpReaders;

  constructor(parts: FetchParts) {
    this.#parts = parts;
    this.scheduler = parts.scheduler;
    this.#starts = new StartOffsets(parts);
    this.#replicas = new ReplicaReads(parts, this.#starts);
    this.#forwarding = new Forwarding(parts, this.#replicas, this.#starts);
    this.kafka = new KafkaReads(parts, this.#replicas, this.#forwarding.remote);
    this.#leaderTails = new LeaderTails(parts);
    this.#catchUpReaders = { timers: parts.env.timers, remotePolls: 0, polling: 0 };
  }

  read(given: ReadRequest, caller: Caller): Promise<ReadResult> {
    const request = given.stream === undefined ? given : { ...given, isContinued: continuesStream(given) };
    const { start, memory } = request;
    // A caller that asks for the last records expects them in one page.
    if (start.kind === 'last' && memory !== undefined) memory.mayShorten = false;
    const reading =
      start.kind === 'timestamp' ? this.#readSince(start.timestampMs, request, caller) : this.#read(request, caller);
    const { catalog } = this.#parts.host;
    const topic = 'name' in request.topic ? catalog.topic(request.topic.name) : catalog.topicById(request.topic.id);
    if (topic?.compaction === undefined) return reading;
    const keepsEmpty = topic.compaction.keepsEmpty === true;
    return reading.then((page) => ({ ...page, keepsEmpty }));
  }

  async #readSince(timeMs: number, request: ReadRequest, caller: Caller): Promise<ReadResult> {
    const { clock } = this.#parts.env;
    let waitMs = Math.min(request.waitMs, WAIT_MS_MAX);
    const deadlineMs = clock.monotonicMs() + waitMs;
    for (;;) {
      const page = await this.#read({ ...request, waitMs }, caller);
      const result = appendedSince(timeMs, page);
      waitMs = Math.floor(deadlineMs - clock.monotonicMs());
      if (result === page || result.batches.length > 0 || waitMs <= 0 || request.signal?.aborted) return result;
    }
  }

  async #read(given: ReadRequest, caller: Caller): Promise<ReadResult> {
    const { clock, timers } = this.#parts.env;
    const route = this.#route(given.topic, given.partition, given);
    const waitMs = Math.min(Math.max(0, given.waitMs), WAIT_MS_MAX);
    const request = { ...given, waitMs, bytesMax: Math.min(given.bytesMax, READ_BYTES_MAX) };
    if (!this.#isReadHere(route, request)) return this.#forwarding.read(route, request, caller);
    const deadlineMs = clock.monotonicMs() + waitMs;
    const there = (leader: string): Promise<ReadResult> => {
      const leftMs = Math.max(0, Math.floor(deadlineMs - clock.monotonicMs()));
      return this.#forwarding.read(route, { ...request, waitMs: leftMs, leader }, caller);
    };
    const here = async (): Promise<ReadResult> => {
      const source = this.#replicas.source(route);
      const reached = await this.#leaderTails.reach(source, request, waitMs);
      const { leaderTail = 0 } = reached;
      const { start } = request;
      const { tail } = source.partition.reads;
      if (start.kind === 'latest' && leaderTail > tail) return this.#read(pinLatest(request, leaderTail), caller);
      // A caller may take an empty page for the end, unless it has asked to wait.
      const needsRecords = leaderTail > tail && (waitMs === 0 || start.kind === 'timestamp');
      const isNext = start.kind === 'offset' && start.offset === tail && request.stream === undefined;
      // The replica receives these records next, so they need not cross its link twice.
      if (needsRecords && isNext && this.#replicas.isCatchingUp(route)) {
        await waitPast(timers, source.partition, tail, READ_LEVEL_MS, request.signal);
      }
      const found = await this.#readLocal(source, request, caller, reached, needsRecords ? 0 : deadlineMs);
      const isUnconfirmed = reached.leaderTail === undefined && source.partition.isFarBehind;
      if (isUnconfirmed && request.isRemote) return { ...found, isTailOld: true };
      if (found.tail >= leaderTail) return found;
      const page = { ...found, tail: leaderTail };
      const leader = needsRecords && page.batches.length === 0 ? this.#leaderTails.leaderOf(route) : undefined;
      if (leader === undefined) return page;
      return there(leader).catch(
        onLogError((error) => {
          // The replica's tail is no offset of a later time.
          const isMisleading = start.kind === 'timestamp' && this.#leaderTails.leaderOf(route) !== undefined;
          if (!error.retriable || isMisleading) throw error;
          return page;
        }),
      );
    };
    return this.#leaderTails.hereOrAtLeader(route, here, there);
  }

  /** Reads this node's replica, and waits at its tail until the deadline. */
  async #readLocal(
    source: ReadSource,
    request: ReadRequest,
    caller: Caller,
    { level, leaderTail }: Reached,
    deadlineMs: number,
  ): Promise<ReadResult> {
    const { clock, timers } = this.#parts.env;
    const { waitMs, bytesMax } = request;
    const { origin } = source.partition.reads;
    const result = await this.scheduler.run(caller, async () => {
      for (;;) {
        const offset = await this.#starts.resolve(source, request, leaderTail, Math.max(waitMs, READ_LEVEL_MS));
        try {
          return await this.#replicas.readHere(caller, source, offset, bytesMax, level, request.stream, request);
        } catch (error) {
          // A trim during the read has moved a start that the caller did not give as an offset.
          if (request.start.kind === 'offset' || !LogError.is(error) || error.code !== 'TRIMMED') throw error;
        }
      }
    });
    expectOrigin(source, origin);
    const leftMs = deadlineMs - clock.monotonicMs();
    if (result.batches.length > 0 || leftMs <= 0) return result;
    const { stream, signal } = request;
    let from = result.fromOffset;
    // A compaction gap may extend to the tail, so the wait starts after it.
    if (stream === undefined) await waitPast(timers, source.partition, result.nextOffset, leftMs, signal);
    else from = await waitForStream(timers, source.partition, stream, result.nextOffset, leftMs, signal);
    // This throws if the topic was deleted during the wait, instead of returning an empty result.
    const later = this.#replicas.refresh(source);
    expectOrigin(source, origin);
    const laterOrigin = later.partition.reads.origin;
    if (request.isFollowing && later.partition.reads.tail <= result.tail)
      this.#replicas.refuseIfStranded(later.partition);
    if (later.partition !== source.partition) await this.#replicas.checkReopened(source, later, from);
    // A replica that was reopened may have fewer records than the one that had reached the level.
    const laterLevel =
      later.partition === source.partition ? level : (await this.#parts.levels.reach(later, request, 0)).level;
    const page = await this.scheduler.run(caller, () =>
      this.#replicas.readHere(caller, later, from, bytesMax, laterLevel, stream, request),
    );
    expectOrigin(later, laterOrigin);
    return page;
  }

  async subscribe(request: SubscribeRequest, caller: Caller): Promise<Reader> {
    const { routes, shedding } = this.#parts;
    const route = routes.partition(request.topic, request.partition);
    shedding.expect('new subscriptions', route.topic.id);
    // The credit of a subscription counts plain bytes.
    const codecs = ((request.codecs ?? 0) | PLAIN_LIMIT) >>> 0;
    const wanted = { ...request, codecs };
    if (!this.#isServedHere(route)) {
      const current = (): Route => routes.partition({ id: route.topic.id }, route.partition.partition);
      return this.#pollingReader(route, wanted, REMOTE_WAIT_MS, (part) =>
        this.#forwarding.read(current(), part, caller),
      );
    }
    const here = async (): Promise<Reader> => {
      const source = this.#replicas.source(route);
      const { level, leaderTail } = await this.#leaderTails.reach(source, request, 0);
      if (leaderTail !== undefined && leaderTail > source.partition.reads.tail) {
        return this.#catchUpReader(route, pinLatest(wanted, leaderTail), caller);
      }
      // The wait is short, because a resuming client finds another replica faster than this one finds a leader.
      const offset = await this.#starts.resolve(source, request, leaderTail, NO_LEADER_RETRY_MS);
      return this.#localReader(source, offset, level, wanted, caller);
    };
    return this.#leaderTails.hereOrAtLeader(route, here, () => this.#catchUpReader(route, wanted, caller));
  }

  #localReader(
    source: ReadSource,
    offset: number,
    level: ReadLevel,
    request: SubscribeRequest,
    caller: Caller,
  ): Reader {
    const options = { ...request, isContinued: continuesStream(request) };
    const reader = new LocalReader(this.#replicas, source, offset, level, caller, options);
    // Refused now rather than at the first next(): a client receives TRIMMED as the response to its SUBSCRIBE.
    this.#replicas.checkRange(source, offset, request.stream);
    return reader;
  }

  async tail(
    ref: TopicRef,
    partition: number,
    caller: Caller,
    wanted: TailRequest = { level: 'linearizable' },
  ): Promise<TailResult> {
    const route = this.#route(ref, partition, wanted);
    const topicId = route.topic.id;
    const there = async (leader?: string): Promise<TailResult> => {
      const where = { topic: { id: topicId }, partition, start: { kind: 'last', count: 0 }, leader } as const;
      // Unlike a read from the tail, a poll needs no leader.
      const how = { ...wanted, bytesMax: 1, waitMs: 0, isPoll: wanted.level === 'any' || undefined };
      const found = await this.#forwarding.read(route, { ...where, ...how }, caller);
      const { earliest, tail, level, node, appliedOffset, term } = found;
      return { topicId, earliest, tail, level, node, appliedOffset, term };
    };
    const here = async (): Promise<TailResult> => {
      const source = this.#replicas.source(route);
      const request = { ...wanted, start: { kind: 'earliest' } } as const;
      const { level, leaderTail = 0 } = await this.#leaderTails.reach(source, request, 0);
      const { earliest, tail } = source.partition.reads;
      const { node, appliedOffset, term } = this.#replicas.stamp(source, level);
      return { topicId, earliest, tail: Math.max(tail, leaderTail), level, node, appliedOffset, term };
    };
    return this.#isReadHere(route, wanted) ? this.#leaderTails.hereOrAtLeader(route, here, there) : there();
  }

  /** Serves a read that a node without a replica forwarded. */
  async onForwarded(call: CallOf<'read'>, caller: Caller): Promise<WithBytes<AnswerOf<'read'>>> {
    const { topicId, unlessStranded, isPoll, seenTerm: term, ...rest } = call;
    const { routes } = this.#parts;
    const route = routes.partition({ id: topicId }, rest.partition);
    // A replica passes a read on only to its leader, so that no read circles.
    if (!routes.isHosted(route.partition)) throw routes.noLeader('The node asked has no replica of this partition.');
    const { partition } = this.#replicas.source(route);
    if (unlessStranded) this.#replicas.refuseIfStranded(partition);
    if (unlessStranded && partition.isFarBehind) throw routes.noLeader('This replica is far behind its leader.');
    const seen = term === undefined ? undefined : { lineage: this.#starts.lineageOf(route), term };
    const request = { ...rest, topic: { id: topicId }, seen, isFollowing: true };
    const { batches, lineage, ...answer } = await (isPoll ? this.#poll(route, call) : this.read(request, caller));
    return new WithBytes(route.topic.timelines === undefined ? answer : { ...answer, lineage }, batches);
  }

  /** Waits for a record at the start offset, if there is one, and returns only the replica's offsets. */
  async #poll(route: Route, { start, waitMs }: CallOf<'read'>): Promise<ReadResult> {
    const { timers } = this.#parts.env;
    const source = this.#replicas.source(route);
    const lateCommit = source.partition.beginRead?.();
    if (lateCommit !== undefined) await lateCommit;
    if (start.kind === 'offset') {
      await waitPast(timers, source.partition, start.offset, Math.min(waitMs, WAIT_MS_MAX), undefined);
    }
    const later = this.#replicas.refresh(source);
    return await this.#replicas.peekHere(later, later.partition.reads.tail, 1, 'any', undefined);
  }

  /** @throws LogError INVALID if the caller has to name a partition, STALE_TOKEN, or an error of Routes.partition(). */
  #route(ref: TopicRef, partition: number, { isUnnamed, token }: TailRequest): Route {
    const { routes } = this.#parts;
    if (isUnnamed) expectOnePartition(routes.topic(ref));
    if (token?.partition === partition) {
      const { id, name, partitions } = routes.topic(ref);
      // The token of another topic may have named a partition that this topic lacks.
      if (token.topicId !== id && partition >= partitions.length) throw otherLog(name, partition);
    }
    return routes.partition(ref, partition);
  }

  /** A stopped replica leaves its readers to another one if any is reachable. */
  #isServedHere({ partition }: Route): boolean {
    const { host, routes } = this.#parts;
    return routes.isHosted(partition) && (host.breakage(partition.groupId) === undefined || !routes.replica(partition));
  }

  /** While the local replica is being opened, reads go to another one if any is reachable. */
  #isReadHere(route: Route, { isRemote, start }: Partial<Pick<ReadRequest, 'isRemote' | 'start'>>): boolean {
    const { nodeId, host, routes } = this.#parts;
    const { partition } = route;
    const { groupId } = partition;
    if (!this.#isServedHere(route)) return false;
    if (isRemote && routes.leader(groupId) !== nodeId) {
      // A replica that catches up needs its link, so the records that it has, or receives next, are not fetched.
      return (
        this.#replicas.isCatchingUp(route) && start?.kind === 'offset' && start.offset <= host.get(groupId)!.reads.tail
      );
    }
    return host.readable(groupId) !== undefined || !host.opening.includes(groupId) || !routes.replica(partition);
  }

  async #pollingReader(
    route: Route,
    request: SubscribeRequest,
    waitMs: number,
    read: (request: ReadRequest) => Promise<ReadResult>,
  ): Promise<RemoteReader> {
    const { start, level, token, stream, codecs, memory } = request;
    const from = { topic: { id: route.topic.id }, partition: route.partition.partition, stream, codecs } as const;
    const first = await read({ ...from, start, seen: request.seen, bytesMax: 1, waitMs: 0, level, token });
    const ask = (
      offset: number,
      bytesMax: number,
      seen: SeenLog | undefined,
      isPrompt: boolean,
    ): Promise<ReadResult> => {
      const isContinued = offset > first.fromOffset || continuesStream(request);
      const rest = { waitMs, level: 'any', isContinued, isFollowing: true, isPrompt, memory } as const;
      return read({ ...from, start: { kind: 'offset', offset }, seen, bytesMax, ...rest });
    };
    return new RemoteReader(ask, first, stream !== undefined);
  }

  async #catchUpReader(route: Route, request: SubscribeRequest, caller: Caller): Promise<Reader> {
    const replica = (): Replica | undefined => this.#parts.host.readable(route.partition.groupId);
    const takeOver = async (polling: Reader, hasMoved: boolean): Promise<Reader | undefined> => {
      const [partition, offset] = [replica(), polling.position];
      if (partition === undefined || partition.isFarBehind) return undefined;
      if (partition.reads.tail < polling.tail || !this.#isServedHere(route)) return undefined;
      const source = this.#replicas.refresh({ route, partition });
      const position = { start: { kind: 'offset', offset }, seen: seenIn(polling.stamp()) } as const;
      await this.#starts.resolve(source, position, undefined, NO_LEADER_RETRY_MS);
      const isContinued = hasMoved || continuesStream(request);
      return this.#localReader(source, offset, 'any', { ...request, isContinued }, caller);
    };
    const isStranded = (): boolean => {
      const partition = replica();
      return partition !== undefined && this.#replicas.isStranded(partition);
    };
    const isFarBelow = (offset: number): boolean =>
      this.#replicas.isCatchingUp(route) && replica()!.reads.tail < offset;
    // These clients repeat a refused subscription on another node if they know one, which is faster than waiting here.
    if (caller.protocol === 'websocket' && this.#replicas.isCatchingUp(route)) {
      const { start } = request;
      const needsLevel = request.level !== 'any' && (start.kind === 'earliest' || start.kind === 'offset');
      if (needsLevel) await this.#parts.levels.reach(this.#replicas.source(route), request, 0);
      const isAhead = start.kind === 'offset' && isFarBelow(start.offset);
      if (isAhead && this.#catchUpReaders.polling >= REMOTE_POLLS_MAX) throw notYet(replica()!, start.offset);
    }
    const open = (): Promise<RemoteReader> =>
      this.#pollingReader(route, request, CATCH_UP_WAIT_MS, (part) => this.#read(part, caller));
    return CatchUpReader.open(open, { isFarBelow, isStranded, takeOver }, this.#catchUpReaders);
  }
}

/** Fixes 'latest' at a confirmed tail. A later tail would skip the records that were appended after the call. */
function pinLatest<T extends Pick<ReadRequest, 'start'>>(request: T, tail: number): T {
  return request.start.kind === 'latest' ? { ...request, start: { kind: 'offset', offset: tail } } : request;
}

/** See StreamView. A reader that names its log has reached its offset by reading, so it stays with that stream. */
function continuesStream({ isContinued, seen }: Pick<SubscribeRequest, 'isContinued' | 'seen'>): boolean {
  return isContinued ?? seen !== undefined;
}
