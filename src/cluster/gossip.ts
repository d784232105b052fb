/**
 * Status messages between nodes: which groups a node leads, whether it accepts leaderships, which of its followers lag,
 * and the addresses of the members. With them, nodes without a replica find the leader of a group. The addresses matter
 * to a node that was down while another one was added, or that was started with a part of --peers: the unknown node may
 * lead the catalog.
 *
 * Changes are sent at the next tick, and the whole status every few seconds in case a message was lost. The whole list
 * at each change would cost a million entries while a thousand groups elect their leaders. The leaders are hints: a
 * node that does not lead answers NOT_LEADER.
 */
import type { Env } from '../base/env.ts';
import { LogError } from '../protocol/index.ts';
import type { NodeAddress } from './call-fields.ts';
import { ask, type CallOf } from './calls.ts';
import type { ClusterClock } from './cluster-clock.ts';
import type { Leaders, Leadership } from './leaders.ts';
import type { Peers } from './peers.ts';
import { RelayedNodes } from './relayed-nodes.ts';

export interface GossipParts {
  readonly nodeId: string;
  readonly env: Env;
  readonly clock: Pick<ClusterClock, 'ownMs' | 'learn'>;
  readonly peers: Peers;
  readonly leaders: Leaders;
  /** False while this node wants no leadership: it drains, or its disk is full. */
  mayLead(): boolean;
  /** Only slow flushes keep this node from leading, and they still end. */
  isOnlySlow(): boolean;
  /** This node has no space for appends. */
  isFull(): boolean;
  members(): readonly NodeAddress[];
  /** The members in the catalog of a peer. */
  onMembers(nodes: readonly NodeAddress[]): void;
  /** The followers that lag in the groups that this node leads. */
  lagging(): Lagging;
  onLagging(peer: string, lagging: Lagging): void;
  isDeleted(groupId: number): boolean;
  /** The leader that this node's own replica of a group follows. */
  followedLeader(groupId: number): string | undefined;
}

type Status = Omit<CallOf<'status'>, 'groups' | 'unlinked'>;
type Lagging = NonNullable<Status['lagging']>;

const PERIOD_MS = 5_000;
const CALL_TIMEOUT_MS = 2_000;

export class Gossip {
  readonly relayed: RelayedNodes;
  readonly #parts: GossipParts;
  /** Peers that accept no leadership at the moment. */
  readonly #unwilling = new Set<string>();
  readonly #onlySlow = new Set<string>();
  /** The state of this node at the last tick. */
  #wasOnlySlow = false;
  /** Whether a peer has no space for appends, as it reported last. */
  readonly #full = new Map<string, boolean>();
  /** Peers whose messages failed with INTERNAL, such as nodes of another version; logged once for each link. */
  readonly #incompatible = new Set<string>();
  #dueMs = 0;
  /** Whether the next tick sends a status, and the groups that this node leads since the last one. */
  #hasNews = false;
  #newlyLed = new Set<number>();

  constructor(parts: GossipParts) {
    this.#parts = parts;
    this.relayed = new RelayedNodes(parts.peers, parts.leaders);
  }

  /** Notes that this node now leads a group, or that its willingness to lead changed. The next tick sends the news. */
  hasNews(groupId?: number): void {
    this.#hasNews = true;
    if (groupId !== undefined) this.#newlyLed.add(groupId);
  }

  isWilling(peer: string): boolean {
    return !this.#unwilling.has(peer);
  }

  isOnlySlow(peer: string): boolean {
    return this.#onlySlow.has(peer);
  }

  /** Whether the peer has no space for appends; undefined when it has not reported that. */
  isFull(peer: string): boolean | undefined {
    return this.#full.get(peer);
  }

  peerDown(peer: string): void {
    this.#parts.onLagging(peer, []);
    // The peer may have space again once it is back.
    if (this.#full.has(peer)) this.#full.set(peer, false);
    this.#unwilling.delete(peer);
    this.#onlySlow.delete(peer);
    this.#incompatible.delete(peer);
  }

  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    const isDue = nowMs >= this.#dueMs;
    const isOnlySlow = this.#parts.isOnlySlow();
    if (isOnlySlow !== this.#wasOnlySlow) this.#hasNews = true;
    this.#wasOnlySlow = isOnlySlow;
    if (!isDue && !this.#hasNews) return;
    const news = isDue ? undefined : this.news();
    this.#hasNews = false;
    this.#newlyLed = new Set();
    if (isDue) this.#dueMs = nowMs + PERIOD_MS;
    void this.tellAll(news);
  }

  /** The groups that this node leads since the last status, and whether it accepts more. */
  news(): CallOf<'status'> {
    const { leaders, nodeId } = this.#parts;
    const leads = [...this.#newlyLed].flatMap((groupId) => {
      const known = leaders.get(groupId);
      return known?.leader === nodeId ? [{ groupId, term: known.term }] : [];
    });
    return { leads, ...this.#own(), groups: [], isNews: true };
  }

  /** Resolves when every connected peer has answered, or its timeout has passed. */
  async tellAll(call: CallOf<'status'> = this.call()): Promise<void> {
    const up = this.#parts.peers.list.filter(({ isUp }) => isUp);
    await Promise.all(up.map(({ id }) => this.exchange(id, call)));
  }

  /** Sends the status to one peer and learns the peer's. The answer to news may only have `mayLead`. */
  async exchange(peer: string, call: CallOf<'status'> = this.call()): Promise<void> {
    const { peers, env, leaders } = this.#parts;
    // Newer news may be processed before the answer, so the answer ends only leaderships that were known before it.
    const known = call.isNews === true ? [] : leaders.ledBy(peer);
    const unlinked = this.relayed.unlinked();
    try {
      const { head } = await ask(peers, peer, 'status', unlinked ? { ...call, unlinked } : call, {
        timeoutMs: CALL_TIMEOUT_MS,
      });
      this.learnFrom(peer, { ...head, isNews: true });
      this.#endUnlisted(peer, known, head.leads);
      this.relayed.learn(peer, head.relayed);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      const isNews = error.code === 'INTERNAL' && !this.#incompatible.has(peer);
      if (isNews) this.#incompatible.add(peer);
      env.logger[isNews ? 'warn' : 'debug'](
        { peer, err: error },
        'a node did not report which partitions it leads; retrying',
      );
    }
  }

  /** A request for the offsets of `groups`, without the list of all groups that this node leads. */
  about(groups: readonly number[]): CallOf<'status'> {
    return { ...this.news(), groups };
  }

  /** The whole status of this node. */
  call(): CallOf<'status'> {
    const { leaders, nodeId, members } = this.#parts;
    const leads = leaders.ledBy(nodeId);
    return { leads, ...this.#own(), groups: [], members: members() };
  }

  #own(): Pick<Status, 'mayLead' | 'isOnlySlow' | 'isFull' | 'clockMs' | 'lagging'> {
    const { mayLead, isOnlySlow, isFull, clock, lagging } = this.#parts;
    const fitness = { mayLead: mayLead(), ...(isOnlySlow() && { isOnlySlow: true }), isFull: isFull() };
    return { ...fitness, clockMs: clock.ownMs(), lagging: lagging() };
  }

  learnFrom(peer: string, { leads, mayLead, isOnlySlow, isFull, members, clockMs, isNews, lagging }: Status): void {
    this.#parts.onLagging(peer, lagging ?? []);
    if (clockMs !== undefined) this.#parts.clock.learn(peer, clockMs);
    if (members !== undefined) this.#parts.onMembers(members);
    if (mayLead) this.#unwilling.delete(peer);
    else this.#unwilling.add(peer);
    if (isOnlySlow === true) this.#onlySlow.add(peer);
    else this.#onlySlow.delete(peer);
    if (isFull !== undefined) this.#full.set(peer, isFull);
    for (const { groupId, term } of leads) this.learn(groupId, { term, leader: peer });
    if (isNews !== true) this.#endUnlisted(peer, this.#parts.leaders.ledBy(peer), leads);
  }

  /**
   * Ends the known leaderships that the peer no longer lists. When a leader steps down without a successor, no report
   * replaces it, so only its whole status shows the end.
   */
  #endUnlisted(peer: string, known: Status['leads'], leads: Status['leads']): void {
    const { leaders, followedLeader } = this.#parts;
    const listed = new Set(leads.map(({ groupId }) => groupId));
    for (const { groupId, term } of known) {
      if (listed.has(groupId) || leaders.get(groupId)?.term !== term) continue;
      // A replica may have heard of the leadership after the status was sent.
      if (followedLeader(groupId) !== peer) leaders.lost(groupId, peer);
    }
  }

  /** Ignores deleted groups, because a status sent before the deletion may arrive after it. */
  learn(groupId: number, news: Leadership): void {
    if (!this.#parts.isDeleted(groupId)) this.#parts.leaders.learn(groupId, news);
  }
}
