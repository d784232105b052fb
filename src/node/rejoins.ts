/**
 * Sends and answers the requests of replicas that lost what they may have promised. Replicas of this node ask their
 * leader to readmit them; leaders on this node notify followers whose disks lost acknowledged entries (R19, R21).
 * src/partition/repair/rejoining.ts and docs/internals/raft.md, "Rejoining", explain the steps and why they are safe.
 */

import { type AnswerOf, ask, CALLS, type CallOf, type CallServer, type Leaders, serveCalls } from '../cluster/index.ts';
import { isMember, type LostAcks, type Partition } from '../partition/index.ts';
import { LogError } from '../protocol/index.ts';
import type { NodeContext } from './context.ts';
import type { Watchlist } from './watchlists.ts';

export interface RejoinsParts extends Pick<NodeContext, 'env' | 'metrics' | 'peers' | 'host'> {
  readonly leaders: Pick<Leaders, 'get'>;
}

const PERIOD_MS = 500;
const CALL_TIMEOUT_MS = 10_000;

/** A marker whose entry a leader has committed. */
interface Requested {
  readonly marker: string;
  readonly term: number;
  /** The index of that entry. If it is applied here and the marker was not seen, a snapshot has replaced the entry. */
  readonly index: number;
}

export class Rejoins {
  readonly calls: CallServer = serveCalls(
    { rejoin: CALLS.rejoin, 'lost-acks': CALLS['lost-acks'] },
    {
      rejoin: (request, _, from) => this.#onRejoin(from, request),
      'lost-acks': (request, _, from) => {
        this.#onLostAcks(from, request);
        return {};
      },
    },
  );
  readonly #parts: RejoinsParts;
  readonly #pending: Watchlist<Partition>;
  /** The last answered request of each group. */
  readonly #requested = new Map<number, Requested>();
  readonly #requesting = new Set<number>();
  /** The followers of each group that have yet to learn of their loss. */
  readonly #toNotify = new Map<number, Set<string>>();
  #dueMs = 0;

  constructor(parts: RejoinsParts) {
    this.#parts = parts;
    this.#pending = parts.host.watchlists.create();
  }

  /** A leader on this node found that a follower's disk lost entries that it had acknowledged. */
  found(groupId: number, { peer, acked, lastIndex }: LostAcks): void {
    const { env, metrics } = this.#parts;
    const what = `${peer} acked entries up to ${acked} and now ends at ${lastIndex}: its disk lost them`;
    env.logger.error({ group: groupId, peer, acked, lastIndex }, what);
    metrics.add('logdrive_raft_lost_acks_total', 1, { peer });
    const peers = this.#toNotify.get(groupId) ?? new Set();
    this.#toNotify.set(groupId, peers.add(peer));
    this.#notify(groupId, peers);
  }

  /** A replica of this node lost its log, or has rejoined. */
  changed(groupId: number, isRejoining: boolean): void {
    const { metrics, env } = this.#parts;
    if (isRejoining) metrics.add('logdrive_wal_lost_logs_total');
    else env.logger.info({ group: groupId }, 'a replica has rejoined, and can vote again');
  }

  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + PERIOD_MS;
    for (const partition of this.#pending.round()) {
      const { groupId, rejoining } = partition;
      const marker = rejoining.poll();
      if (marker === undefined) this.#requested.delete(groupId);
      else if (this.#requested.get(groupId)?.marker === marker) rejoining.committed(marker);
      // The call may have closed the partition.
      if (marker !== undefined && !partition.isClosed) this.#request(partition, marker);
      if (!rejoining.isPending) this.#pending.dismiss(partition);
    }
    for (const [groupId, peers] of this.#toNotify) this.#notify(groupId, peers);
  }

  #request(partition: Partition, marker: string): void {
    const { peers, env, leaders } = this.#parts;
    const { groupId, term } = partition;
    // The leader of an idle group sends nothing, and a replica that may not campaign does not wake it up.
    const leader = partition.leader ?? leaders.get(groupId)?.leader;
    if (leader === undefined || this.#requesting.has(groupId)) return;
    const requested = this.#requested.get(groupId);
    // The entry is in flight. The request is repeated if it does not arrive, or under another leader.
    if (requested?.marker === marker && requested.term === term && requested.index > partition.status.appliedIndex)
      return;
    this.#requesting.add(groupId);
    ask(peers, leader, 'rejoin', { groupId, marker }, { timeoutMs: CALL_TIMEOUT_MS })
      .then(({ head }) => this.#requested.set(groupId, { marker, term, index: head.index }))
      .catch((error: unknown) => {
        if (!LogError.is(error)) throw error;
        env.logger.debug({ group: groupId, leader, err: error }, 'a request to rejoin failed; retrying');
      })
      .finally(() => this.#requesting.delete(groupId));
  }

  #notify(groupId: number, lost: Set<string>): void {
    const { peers, host, env } = this.#parts;
    const partition = host.get(groupId);
    for (const peer of lost) {
      if (partition?.rejoining.isUnaware(peer) !== true) {
        lost.delete(peer);
        continue;
      }
      // The catalog on the old disk may be from before compaction was turned on, and this node's may lag as well.
      const hasCompacted = partition.cleaner === partition.compactor && partition.compactor.compactedByAll > 0;
      const call = { groupId, term: partition.term, ...(hasCompacted && { hasCompacted }) };
      ask(peers, peer, 'lost-acks', call, { timeoutMs: CALL_TIMEOUT_MS }).catch((error: unknown) => {
        if (!LogError.is(error)) throw error;
        env.logger.debug(
          { group: groupId, peer, err: error },
          'could not notify a node that its disk lost entries; retrying',
        );
      });
    }
    if (lost.size === 0) this.#toNotify.delete(groupId);
  }

  /** A replica on another node asks this leader to readmit it. */
  async #onRejoin(from: string, { groupId, marker }: CallOf<'rejoin'>): Promise<AnswerOf<'rejoin'>> {
    const partition = this.#parts.host.get(groupId);
    if (partition?.isReadyLeader !== true) throw new LogError('NOT_LEADER');
    if (!isMember(partition.membership.current, from)) {
      throw new LogError('INVALID', `${from} is not a replica of group ${groupId}.`);
    }
    const outcome = await partition.rejoining.propose(from, marker);
    if (outcome.kind !== 'appended') throw new LogError('NOT_YET', 'The log does not accept the marker at the moment.');
    // The entry is committed by now, which the requesting replica relies on.
    return { index: outcome.index };
  }

  /** A leader on another node reports that this node lost entries that it had acknowledged. */
  #onLostAcks(from: string, { groupId, term, hasCompacted }: CallOf<'lost-acks'>): void {
    const { host } = this.#parts;
    const partition = host.get(groupId);
    // Only the leader of the current term can know. A report of an older term has been dealt with since.
    if (partition === undefined || partition.term !== term || partition.leader !== from) return;
    const reason = `the disk lost entries this replica had acked to ${from}`;
    // An old copy of a compacted log may hold records that were deleted since. If the others have forgotten the
    // deletion, what they send would never remove them.
    const isCompacted = hasCompacted === true || host.catalog.topicOfGroup(groupId)?.compaction !== undefined;
    if (isCompacted) partition.rejoining.discardLog(reason);
    else partition.rejoining.start(reason);
  }
}
