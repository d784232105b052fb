/**
 * Brings a replica to the read level that a request needs (docs/internals/raft.md, R7 and R8):
 *
 *   any           nothing is needed
 *   atLeast       the replica has applied the token's record, and it is the record that the token means
 *   linearizable  the leader's read index, confirmed by a round that began after the request, is applied
 *   lease         the same, but the leader's lease may replace the round
 *
 * All waits are limited. A level that is not reached in time is refused, and never lowered silently.
 */

import { sleep } from '../base/sleep.ts';
import { withDeadline } from '../base/waits.ts';
import { type AnswerOf, ask, type CallOf, type CallSender } from '../cluster/index.ts';
import { CATALOG_GROUP } from '../machines/index.ts';
import { ArchiveAway, type Replica } from '../partition/index.ts';
import {
  EPOCH_LIMIT,
  isReadToken,
  LogError,
  READ_LEVEL_MS,
  type ReadLevel,
  type ReadToken,
  type WantedLevel,
} from '../protocol/index.ts';
import type { NodeContext } from './context.ts';
import { NO_LEADER_RETRY_MS, type Route } from './routes.ts';
import { waitApplied, waitPast } from './waits.ts';

export interface ReadLevelsParts extends Omit<NodeContext, 'metrics'> {
  /** Calls the catalog's leader. */
  readonly catalogPeers: CallSender;
  /** This node takes leases. Without them level 'lease' is refused. */
  readonly hasLeases: boolean;
}

interface RoutedReplica {
  readonly route: Route;
  readonly partition: Replica;
}

interface ReachedLevel {
  readonly level: ReadLevel;
  /** The leader's tail when the request reached it, if the level has needed its confirmation. */
  readonly confirmedTail?: number;
}

/** Delay after a leader that could not answer. */
const RETRY_MS = 20;
/** The longest wait for the catalog's leader, and for this node to catch up with it. */
const CATALOG_WAIT_MS = 1_000;

export class ReadLevels {
  readonly #parts: ReadLevelsParts;
  /** The request for the catalog's read index that is in flight, and the one that starts after it. */
  #catalogRound: Promise<number> | undefined;
  #nextCatalogRound: Promise<number> | undefined;

  constructor(parts: ReadLevelsParts) {
    this.#parts = parts;
  }

  /** Checks that need no other node. @throws LogError INVALID, UNSUPPORTED, STALE_TOKEN */
  check({ topic, partition }: Route, { level, token }: WantedLevel): void {
    if ((level === 'atLeast') !== (token !== undefined)) {
      const what =
        level === 'atLeast' ? 'Level atLeast needs a token.' : `A read token needs level atLeast, not ${level}.`;
      throw new LogError('INVALID', what);
    }
    if (token !== undefined && !isReadToken(token)) throw new LogError('INVALID', 'The read token is malformed.');
    if (token !== undefined && (token.topicId !== topic.id || token.partition !== partition.partition)) {
      throw staleToken(
        `The read token is for topic ${token.topicId}, partition ${token.partition}, ` +
          `but the request reads topic ${topic.id} ("${topic.name}"), partition ${partition.partition}.`,
      );
    }
    if (level === 'lease' && !this.#parts.hasLeases) {
      throw new LogError(
        'UNSUPPORTED',
        'Leases are off on this node (raft.leaseReads). Use level linearizable instead.',
      );
    }
  }

  /**
   * Waits until the replica has reached the level. Resolves with the level that was reached.
   * @param waitMs How long the caller can wait; at least READ_LEVEL_MS are used if needed.
   * @param signal Cuts a long wait for a leader short, so that the caller can turn to another node.
   * @throws LogError NOT_YET, NO_LEADER (both retriable), STORAGE_CORRUPT, or an error of check().
   */
  async reach(
    { route, partition }: RoutedReplica,
    wanted: WantedLevel,
    waitMs: number,
    signal?: AbortSignal,
  ): Promise<ReachedLevel> {
    this.check(route, wanted);
    if (wanted.level === 'any') return { level: 'any' };
    const deadlineMs = this.#nowMs() + Math.max(waitMs, READ_LEVEL_MS);
    if (wanted.token !== undefined) {
      await this.#reachToken(route, partition, wanted.token, deadlineMs);
      return { level: 'atLeast' };
    }
    const { index, level, tail } = await this.confirmedIndex(route, wanted.level === 'lease', deadlineMs, signal);
    await waitApplied(this.#parts.env.timers, partition, index, deadlineMs - this.#nowMs());
    if (partition.reads.appliedIndex < index) throw notYet(partition, undefined);
    return { level, confirmedTail: tail };
  }

  /** Requests the read index from the known leader, by a round that begins now. It does not retry. @throws LogError */
  async requestReadIndex(groupId: number, waitMs: number): Promise<AnswerOf<'read-index'>> {
    await this.#parts.routes.waitForLeader(groupId, waitMs);
    return this.#ask({ groupId, mayLease: false }, READ_LEVEL_MS);
  }

  async isLeaderConfirmed(groupId: number): Promise<boolean> {
    try {
      await this.requestReadIndex(groupId, 0);
      return true;
    } catch (error) {
      if (!LogError.is(error)) throw error;
      return false;
    }
  }

  /**
   * Waits until this node's catalog has every change that was committed before the call. A node can lead a partition
   * while its catalog lags by any amount, so it calls this before it removes data because of what the catalog says.
   * @throws LogError if the catalog has no reachable leader, or this node does not catch up in time.
   */
  async catchUpWithCatalog(): Promise<void> {
    const { env, host, routes, lag } = this.#parts;
    await routes.waitForLeader(CATALOG_GROUP, CATALOG_WAIT_MS);
    const index = await this.#catalogIndex();
    const catalog = host.get(CATALOG_GROUP);
    if (catalog !== undefined) await waitApplied(env.timers, catalog, index, CATALOG_WAIT_MS);
    if ((catalog?.reads.appliedIndex ?? 0) < index)
      throw new LogError('NOT_YET', 'The catalog on this node lags behind. Try again.');
    // A later change may have been announced while the read index was on its way.
    await lag.wait();
  }

  /** The catalog's read index, from a request that starts after this call. Calls during a request share the next. */
  #catalogIndex(): Promise<number> {
    if (this.#nextCatalogRound !== undefined) return this.#nextCatalogRound;
    const begin = (): Promise<number> => {
      this.#nextCatalogRound = undefined;
      this.#catalogRound = this.#ask({ groupId: CATALOG_GROUP, mayLease: false }, READ_LEVEL_MS)
        .then(({ index }) => index)
        .finally(() => {
          this.#catalogRound = undefined;
        });
      return this.#catalogRound;
    };
    if (this.#catalogRound === undefined) return begin();
    this.#nextCatalogRound = this.#catalogRound.then(begin, begin);
    return this.#nextCatalogRound;
  }

  /**
   * Confirms the read index on the leader itself.
   * @throws LogError NOT_LEADER if it does not lead, or is replaced before the confirmation.
   */
  async readIndexHere({ groupId, mayLease }: CallOf<'read-index'>): Promise<AnswerOf<'read-index'>> {
    const partition = this.#parts.host.get(groupId);
    if (partition === undefined) throw new LogError('NOT_LEADER');
    const wasReady = partition.isReadyLeader;
    const before = { earliest: partition.reads.earliest, tail: partition.reads.tail };
    const outcome = await partition.readIndex(mayLease);
    if (outcome.kind !== 'confirmed') throw new LogError('NOT_LEADER');
    const { index, term, level } = outcome;
    // That tail has every record acknowledged before the request, and a reader at 'latest' gets all later ones.
    if (wasReady) return { index, term, level, ...before };
    // A tail that is too low would be reported as a loss of records.
    if (partition.reads.appliedIndex < index)
      await waitApplied(this.#parts.env.timers, partition, index, READ_LEVEL_MS);
    if (partition.reads.appliedIndex < index) throw notYet(partition, undefined);
    const { earliest, tail } = partition.reads;
    return { index, term, level, earliest, tail };
  }

  async #ask(call: CallOf<'read-index'>, timeoutMs: number): Promise<AnswerOf<'read-index'>> {
    const { nodeId, env, peers, catalogPeers, routes } = this.#parts;
    const leader = routes.leader(call.groupId);
    if (leader === undefined) throw routes.noLeader('The partition has no leader to ask for its commit index.');
    // The leader's own request ends with its term at the latest: without a majority it steps down.
    if (leader === nodeId) return withDeadline(env.timers, timeoutMs, this.readIndexHere(call), tooLate);
    const asked = ask(call.groupId === CATALOG_GROUP ? catalogPeers : peers, leader, 'read-index', call, { timeoutMs });
    return (await routes.unlessLedByOther(call.groupId, leader, asked)).head;
  }

  /**
   * Requests the read index from the leader, by a round that begins now, and retries while leaders change.
   * @throws LogError
   */
  async confirmedIndex(
    route: Route,
    mayLease: boolean,
    deadlineMs: number,
    signal?: AbortSignal,
  ): Promise<AnswerOf<'read-index'>> {
    const { env, routes } = this.#parts;
    const { groupId } = route.partition;
    const soonestMs = Math.min(deadlineMs, this.#nowMs() + READ_LEVEL_MS);
    for (;;) {
      routes.expectNotStopped(route);
      const leftMs = deadlineMs - this.#nowMs();
      try {
        await routes.waitForLeader(groupId, Math.min(leftMs, READ_LEVEL_MS));
        return await this.#ask({ groupId, mayLease }, Math.max(1, deadlineMs - this.#nowMs()));
      } catch (error) {
        if (!LogError.is(error) || !error.retriable) throw error;
        if ((signal?.aborted ? soonestMs : deadlineMs) - this.#nowMs() <= RETRY_MS) {
          const what = `No leader was confirmed by a majority (${error.message.replace(/\.$/, '')}).`;
          throw routes.noLeader(what);
        }
      }
      await sleep(env.timers, RETRY_MS);
    }
  }

  async #reachToken(route: Route, partition: Replica, token: ReadToken, deadlineMs: number): Promise<void> {
    const { offset } = token;
    if (partition.reads.tail <= offset && (await this.#isImpossible(route, partition, token, deadlineMs))) {
      const what = `Offset ${offset} of term ${token.term} was never committed in topic "${route.topic.name}", or is lost.`;
      throw await lostRecord({ route, partition }, token, what);
    }
    if (partition.reads.tail <= offset) throw notYet(partition, offset);
    const laterTerm = partition.reads.termAfterArchived(offset);
    // A later entry of the same term vouches for an archived record, so a reader of the log needs no store.
    if (laterTerm !== undefined && laterTerm % EPOCH_LIMIT === token.term % EPOCH_LIMIT) return;
    const outcome = await partition.reads.termOf(offset);
    if (outcome.kind === 'busy' && outcome.archiveProblem !== undefined) throw new ArchiveAway(outcome.archiveProblem);
    // 'trimmed': nothing is left to compare with, or to read. Closed or damaged: the read that follows reports it.
    if (outcome.kind !== 'term' || outcome.term % EPOCH_LIMIT === token.term % EPOCH_LIMIT) return;
    throw await lostRecord(
      { route, partition },
      token,
      `Offset ${offset} of topic "${route.topic.name}" was appended in term ${outcome.term}, not ${token.term}: ` +
        'the read token belongs to a different history of the topic.',
    );
  }

  /**
   * Waits for the token's record. True: it certainly does not exist. A leader that is confirmed after the request has
   * every record that was acknowledged before, so a record at or above its tail never was.
   */
  async #isImpossible(route: Route, partition: Replica, token: ReadToken, deadlineMs: number): Promise<boolean> {
    const { timers } = this.#parts.env;
    const isDone = new AbortController();
    const leftMs = deadlineMs - this.#nowMs();
    const waited = waitPast(timers, partition, token.offset, leftMs, isDone.signal).then(() => false);
    const checked = this.#ask({ groupId: route.partition.groupId, mayLease: false }, leftMs).then(
      ({ tail, term }) => tail <= token.offset || term % EPOCH_LIMIT < token.term % EPOCH_LIMIT,
      // No leader could answer: the record may still come.
      () => false,
    );
    try {
      return await Promise.race([waited, checked.then((isCertain) => isCertain || waited)]);
    } finally {
      isDone.abort();
    }
  }

  #nowMs(): number {
    return this.#parts.env.clock.monotonicMs();
  }
}

/** @param offset The offset that is missing, if it is known. */
export function notYet(partition: Replica, offset: number | undefined): LogError {
  const appliedOffset = partition.reads.tail;
  const missing = offset === undefined ? 'but not all committed records yet' : `but not offset ${offset} yet`;
  const details = { ...(offset === undefined ? {} : { offset }), appliedOffset, retryAfterMs: NO_LEADER_RETRY_MS };
  return new LogError('NOT_YET', `This replica has applied offsets below ${appliedOffset}, ${missing}.`, { details });
}

/** The error for a token whose record is not in the log. It names the fork, if the log has one before that record. */
async function lostRecord(
  { route, partition: { reads } }: RoutedReplica,
  token: ReadToken,
  what: string,
): Promise<LogError> {
  const { partition, offset, term } = token;
  const end = await reads.endOfTerm(term, Math.min(offset + 1, reads.tail));
  if (end.kind !== 'offset' || end.offset > offset) return staleToken(what);
  const details = { topic: route.topic.name, partition, offset, resumeOffset: end.offset };
  return new LogError('STALE_TOKEN', `${what} Resume partition ${partition} at offset ${end.offset}.`, { details });
}

function staleToken(what: string): LogError {
  return new LogError('STALE_TOKEN', what);
}

function tooLate(): LogError {
  return new LogError('TIMEOUT', 'No majority answered in time.', { outcome: 'none' });
}
