/** Sends a read to another node, because this node has no replica or its replica lags. */
import { ask, type CallOf } from '../../cluster/index.ts';
import type { NodeContext, ReadLevels, Route } from '../../node/index.ts';
import { type ErrorCode, LogError, READ_LEVEL_MS, splitBatches } from '../../protocol/index.ts';
import { hasLaterLoss } from '../../protocol/lineage.ts';
import type { Caller, ReadResult } from '../api.ts';
import type { ReadScheduler } from './read-scheduler.ts';
import { type ForwardedRead, RemoteReads } from './remote-reads.ts';
import type { ReplicaReads } from './replica-reads.ts';
import type { StartOffsets } from './start-offsets.ts';

/** Added to the long-poll time of a remote read to get the timeout of its call. */
export const CALL_SLACK_MS = 5_000;
/**
 * The limits of a remote read while this node's replica catches up over the same link. An abandoned response still
 * crosses that link, so repeating large pages would starve the replica.
 */
const CATCH_UP_PAGE_BYTES = 64 * 1024;
const CATCH_UP_SLACK_MS = 25_000;
const TRANSIENT: ReadonlySet<ErrorCode> = new Set(['CONNECTION', 'NO_LEADER', 'NOT_LEADER', 'NOT_YET'] as const);

export interface ForwardingParts extends NodeContext {
  readonly levels: ReadLevels;
  readonly scheduler: ReadScheduler;
}

export class Forwarding {
  readonly #parts: ForwardingParts;
  readonly #replicas: ReplicaReads;
  readonly #starts: StartOffsets;
  readonly remote: RemoteReads;

  constructor(parts: ForwardingParts, replicas: ReplicaReads, starts: StartOffsets) {
    this.#parts = parts;
    this.#replicas = replicas;
    this.#starts = starts;
    this.remote = new RemoteReads(parts, (route, request, caller) => this.#readThere(route, request, caller));
  }

  /** A read from another node may wait there for records, so it takes memory only when they have arrived. */
  read(route: Route, request: ForwardedRead, caller: Caller): Promise<ReadResult> {
    const { memory } = request;
    const read = (part: ForwardedRead): Promise<ReadResult> =>
      part.isRemote ? this.remote.read(route, part, caller) : this.#readThere(route, part, caller);
    if (memory === undefined) return read(request);
    let { start } = request;
    return memory.read(request.bytesMax, true, async (bytesMax) => {
      const result = await read({ ...request, start, bytesMax });
      if (start.kind === 'latest') start = { kind: 'offset', offset: result.fromOffset };
      return result;
    });
  }

  async #readThere(route: Route, request: ForwardedRead, caller: Caller | undefined): Promise<ReadResult> {
    const { env, routes, levels } = this.#parts;
    const { start, waitMs, level, token, stream, isContinued, isSource, codecs, unlessStranded, isPoll } = request;
    const isLimited = start.kind === 'offset' && this.#replicas.isCatchingUp(route);
    const bytesMax = isLimited ? Math.min(request.bytesMax, CATCH_UP_PAGE_BYTES) : request.bytesMax;
    // An invalid request would fail on every node, so it is not forwarded.
    levels.check(route, request);
    const { partition } = route.partition;
    const where = { topicId: route.topic.id, partition, start, bytesMax, waitMs, level, token, unlessStranded, isPoll };
    const { archive } = route.topic;
    const archived = { isPrompt: archive && request.isPrompt, isCheck: archive && request.isCheck };
    const view = { stream, isContinued, isSource, ...archived };
    const seenTerm = this.#starts.checkLineage(route, request);
    const call = { ...where, ...view, codecs, seenTerm, isKafka: request.isRemote || undefined };
    if (request.leader !== undefined) return this.#readOn(request.leader, route, call, request, caller);
    const follower = routes.followerInZone(route.partition);
    if (follower !== undefined) {
      const startMs = env.clock.monotonicMs();
      try {
        return await this.#readOn(follower, route, { ...call, unlessStranded: true }, request, caller);
      } catch (error) {
        // The zone is only a preference, so after any failure of this follower the read goes to the leader.
        if (!LogError.is(error)) throw error;
        call.waitMs = Math.max(0, waitMs - Math.floor(env.clock.monotonicMs() - startMs));
      }
    }
    const deadlineMs = env.clock.monotonicMs() + call.waitMs + READ_LEVEL_MS;
    const failed = new Set<string>();
    for (;;) {
      const node = routes.replica(route.partition, failed);
      if (node === undefined) throw routes.withoutReplica(route);
      try {
        return await this.#readOn(node, route, call, request, caller);
      } catch (error) {
        failed.add(node);
        // The node is stopping or starting. A read has no effect, so it is retried on the next replica.
        const isTransient = LogError.is(error) && TRANSIENT.has(error.code);
        const isLast = routes.replica(route.partition, failed) === undefined;
        if (!isTransient || isLast || env.clock.monotonicMs() >= deadlineMs) throw error;
      }
    }
  }

  async #readOn(
    node: string,
    route: Route,
    call: CallOf<'read'>,
    request: ForwardedRead,
    caller: Caller | undefined,
  ): Promise<ReadResult> {
    const timeoutMs =
      call.waitMs + READ_LEVEL_MS + (this.#replicas.isCatchingUp(route) ? CATCH_UP_SLACK_MS : CALL_SLACK_MS);
    const { peers, routes } = this.#parts;
    const { groupId } = route.partition;
    const asked = ask(peers, node, 'read', call, { timeoutMs });
    // A leader that hangs would hold up all partitions of a Kafka fetch.
    const isRaced = request.leader === node || (request.isRemote === true && routes.leader(groupId) === node);
    const { head, bytes } = await (isRaced ? routes.unlessLedByOther(groupId, node, asked) : asked);
    if (this.#starts.isFromSource(route, request.seen)) await this.#starts.confirmLineage(route, request);
    this.#starts.checkAtEarliest(route, request, head.earliest);
    const known = this.#starts.lineageOf(route);
    // A replica learns the timeline of its loss before it opens, but this node's catalog may lack it.
    const lineage = head.lineage !== undefined && hasLaterLoss(head.lineage, known) ? head.lineage : known;
    return this.#parts.scheduler.run(caller, () => ({
      ...head,
      lineage,
      batches: bytes.length === 0 ? [] : splitBatches(bytes),
    }));
  }
}
