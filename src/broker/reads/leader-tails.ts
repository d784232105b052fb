/**
 * Keeps a replica's tail from being taken for the end of the log. At every read level, 'latest' and 'last' count from a
 * tail that the leader has confirmed after the call, and fail without a leader. While a leader is reachable:
 *
 *   - a replica that is far behind reports such a tail with every read;
 *   - the leader serves a read whose start the replica does not reach within a moment.
 *
 * Other reads ask no leader, except for a commit notice that it has held back. Without a reachable leader, the replica
 * serves them what it has. One query waits for a leader, and later ones do not wait again until the replica has had a
 * leader.
 */
import { onLogError } from '../../base/background.ts';
import { endOfTick } from '../../base/waits.ts';
import { type NodeContext, notYet, type ReadLevels, type Route, waitPast } from '../../node/index.ts';
import { ArchiveAway, type Replica } from '../../partition/index.ts';
import { LogError, READ_LEVEL_MS, type ReadLevel } from '../../protocol/index.ts';
import { isFromTail } from '../../protocol/read-defaults.ts';
import type { ReadRequest } from '../api.ts';
import type { ReadSource } from './readers.ts';

interface LeaderTailsParts extends Pick<NodeContext, 'nodeId' | 'env' | 'host' | 'peers' | 'routes'> {
  readonly levels: ReadLevels;
}

export interface Reached {
  readonly level: ReadLevel;
  /** Undefined if the read can do without the leader's tail. */
  readonly leaderTail: number | undefined;
}

/** How long a read waits for a follower, which usually learns of a commit a moment after the client. */
const USUAL_LAG_MS = 100;

export class LeaderTails {
  readonly #parts: LeaderTailsParts;
  /** The followers that have sent a query in this event-loop tick, and the query that their later readers share. */
  readonly #ticks = new Map<Replica, { readonly ended: Promise<unknown>; shared?: Promise<number | undefined> }>();
  /** The term in which the last query of a replica has failed. */
  readonly #failedTerms = new WeakMap<Replica, number>();
  #hasAnyFailed = false;

  constructor(parts: LeaderTailsParts) {
    this.#parts = parts;
  }

  /**
   * Waits until the replica can serve the start of a read at the wanted level. The start 'latest' may remain beyond the
   * replica's tail, and the caller then continues at `leaderTail`.
   * @throws LogError NOT_YET if the replica lags, NO_LEADER, or another error of ReadLevels.reach().
   */
  async reach(
    source: ReadSource,
    request: Pick<ReadRequest, 'start' | 'stream' | 'level' | 'token' | 'signal'>,
    waitMs: number,
  ): Promise<Reached> {
    const { levels } = this.#parts;
    const { route, partition } = source;
    const { start, token } = request;
    const isConfirmed = request.level === 'linearizable' || request.level === 'lease';
    const needsEnd = isFromTail(start);
    levels.check(route, request);
    if (partition.isFarBehind && this.leaderOf(route) !== undefined) {
      const lacksToken = token !== undefined && token.offset >= partition.reads.tail;
      // The stream may have been deleted or trimmed in the records that the replica lacks.
      const beginsStream = start.kind === 'earliest' && request.stream !== undefined;
      if (isConfirmed || needsEnd || lacksToken || beginsStream) throw notYet(partition, token?.offset);
    }
    const lateCommit = partition.beginRead?.();
    const { level, confirmedTail } = await levels.reach(source, request, waitMs, request.signal);
    // By now, the replica's own tail may cover a record that the caller has appended right after the call.
    if (isConfirmed) return { level, leaderTail: start.kind === 'latest' ? confirmedTail : undefined };
    const leaderTail = needsEnd || partition.isFarBehind ? await this.#leaderTail(source) : undefined;
    if (needsEnd && leaderTail === undefined) this.#refuseWithoutLeader(route);
    // This wait follows the query, whose tail must not cover records that are appended after the call.
    if (lateCommit !== undefined) await lateCommit;
    const needed = (needsEnd ? leaderTail : undefined) ?? (start.kind === 'offset' ? start.offset : 0);
    if (needed > partition.reads.tail && (needsEnd || this.leaderOf(route) !== undefined)) {
      const lagMs = partition.isFarBehind ? 0 : USUAL_LAG_MS;
      await waitPast(this.#parts.env.timers, partition, needed - 1, lagMs, undefined);
      if (needed > partition.reads.tail && start.kind !== 'latest') throw notYet(partition, needed - 1);
    }
    return { level, leaderTail };
  }

  /**
   * Runs `here`, or `there` if the replica lags or cannot read the archive. Both are repeated once, because the leader
   * may just have failed. After waits for the archive, the client's request would time out first.
   */
  async hereOrAtLeader<T>(route: Route, here: () => Promise<T>, there: (leader: string) => Promise<T>): Promise<T> {
    for (let isLast = false; ; isLast = true) {
      try {
        return await here();
      } catch (error) {
        const leader = LogError.is(error) && error.code === 'NOT_YET' ? this.leaderOf(route) : undefined;
        if (leader === undefined) throw error;
        try {
          return await there(leader);
        } catch (failure) {
          if (isLast || error instanceof ArchiveAway || !LogError.is(failure) || !failure.retriable) throw failure;
        }
      }
    }
  }

  /** The other node that leads the partition, if this node reaches it. Reads that go only there cannot circle. */
  leaderOf({ partition: { groupId } }: Route): string | undefined {
    const { nodeId, host, peers, routes } = this.#parts;
    const replica = host.get(groupId);
    // An open replica notices a silent leader before the link closes.
    const leader = replica === undefined ? routes.leader(groupId) : replica.leader;
    return leader !== undefined && leader !== nodeId && peers.isUp(leader) ? leader : undefined;
  }

  /**
   * Returns a tail that covers every record acknowledged before the call, or undefined without a leader. No query waits
   * for an earlier one, because its tail would then cover a record that the caller appends right after the call.
   */
  #leaderTail(source: ReadSource): Promise<number | undefined> {
    const { partition } = source;
    const tick = this.#ticks.get(partition);
    if (tick !== undefined) {
      tick.shared ??= tick.ended.then(() => this.#query(source));
      return tick.shared;
    }
    // A leader shares the rounds that confirm it.
    if (partition.role !== 'leader') {
      this.#ticks.set(partition, {
        ended: endOfTick(this.#parts.env.timers).then(() => this.#ticks.delete(partition)),
      });
    }
    return this.#query(source);
  }

  async #query(source: ReadSource): Promise<number | undefined> {
    const { env, levels } = this.#parts;
    const { route, partition } = source;
    if (this.#isWithoutLeader(source)) return undefined;
    const deadlineMs = env.clock.monotonicMs() + READ_LEVEL_MS;
    const answer = await levels.confirmedIndex(route, false, deadlineMs).catch(onLogError(() => undefined));
    this.#hasAnyFailed ||= answer === undefined;
    if (answer === undefined) this.#failedTerms.set(partition, partition.term);
    else this.#failedTerms.delete(partition);
    return answer?.tail;
  }

  #refuseWithoutLeader(route: Route): never {
    const { routes } = this.#parts;
    routes.expectNotStopped(route);
    const details = { topic: route.topic.name, partition: route.partition.partition };
    const what =
      `Partition ${details.partition} of topic "${details.topic}" has no confirmed leader, so its end is unknown. ` +
      'A read at the level "any" needs no leader if it starts at "earliest" or at an offset.';
    throw routes.noLeader(what, details);
  }

  /** Whether waiting for a leader is known to be useless. */
  #isWithoutLeader({ route, partition }: ReadSource): boolean {
    if (partition.role === 'leader' || this.leaderOf(route) !== undefined) return false;
    if (this.#failedTerms.get(partition) === partition.term) return true;
    const { peers, routes } = this.#parts;
    // A node that has just started may still be opening its links.
    const mayBeStarting = !this.#hasAnyFailed && peers.list.some(({ diskUuid }) => diskUuid === undefined);
    return !mayBeStarting && !routes.mayReachLeader(route.partition);
  }
}
