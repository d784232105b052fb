/**
 * Requests entries that are damaged on this node from its peers, and answers such requests. The result also names the
 * replicas that did not respond: an entry is lost only if all other replicas have responded and none has it (R19).
 * Nodes that left the cluster do not count. The requesting node may have been away when they left, so the responses
 * name them.
 */

import type { Env } from '../base/env.ts';
import {
  type AnswerOf,
  ask,
  CALLS,
  type CallOf,
  type CallServer,
  type Peers,
  serveCalls,
  WithBytes,
} from '../cluster/index.ts';
import { CATALOG_GROUP } from '../machines/index.ts';
import {
  decodeEntries,
  type EntryId,
  type LogEntry,
  type Supply,
  sameChain,
  type WantedEntry,
} from '../partition/index.ts';
import type { Host } from './host.ts';

const CALL_TIMEOUT_MS = 2_000;

export interface EntryRequestsParts {
  readonly nodeId: string;
  readonly dependencies: { readonly env: Pick<Env, 'logger'>; readonly peers: Pick<Peers, 'list' | 'call' | 'learn'> };
  readonly host: Pick<Host, 'catalog' | 'members' | 'canSupply' | 'committed' | 'readEntry'>;
}

export class EntryRequests {
  readonly calls: CallServer = serveCalls(
    { 'fetch-entry': CALLS['fetch-entry'] },
    { 'fetch-entry': (request) => this.#supply(request) },
  );
  readonly #parts: EntryRequestsParts;

  constructor(parts: EntryRequestsParts) {
    this.#parts = parts;
  }

  /**
   * Tries one peer after the other, also those without a replica: a node that is about to get one may have the entry
   * already.
   */
  async fetch(groupId: number, wanted: WantedEntry, from?: 'majority'): Promise<Supply> {
    const { peers, env } = this.#parts.dependencies;
    if (groupId === CATALOG_GROUP) this.#meetMembers();
    const others = new Set(this.#otherReplicas(groupId));
    const unreachable = new Set(others);
    const committedCopies = new Map<string, LogEntry>();
    const { index } = wanted;
    const call = { groupId, ...wanted };
    let isTrimmed = false;
    let committed: EntryId | undefined;
    for (const peer of peers.list) {
      if (!peer.isUp) continue;
      try {
        const { head, bytes } = await ask(peers, peer.id, 'fetch-entry', call, { timeoutMs: CALL_TIMEOUT_MS });
        for (const id of head.gone ?? []) {
          unreachable.delete(id);
          // A partition keeps its size, because another replica replaces the one that left.
          if (groupId === CATALOG_GROUP) others.delete(id);
        }
        const entry = bytes.length === 0 ? undefined : decodeEntries(bytes, undefined)[0];
        if (entry !== undefined && entry.header.index === index && entry.header.groupId === groupId) {
          if (from !== 'majority') return { entry, isCommitted: head.isCommitted };
          if (head.isCommitted) committedCopies.set(peer.id, entry);
        }
        const agreed = majorityCopy(committedCopies, others);
        if (agreed !== undefined) return { entry: agreed, isCommitted: true };
        if (entry === undefined && head.isFinal) unreachable.delete(peer.id);
        isTrimmed ||= head.isTrimmed;
        if (head.committed !== undefined && head.committed.index > (committed?.index ?? 0)) committed = head.committed;
      } catch (error) {
        env.logger.warn({ group: groupId, index, peer: peer.id, err: error }, 'a node could not supply an entry');
      }
    }
    return { entry: undefined, unreachable: [...unreachable], isTrimmed, committed };
  }

  /** Answers the request of a peer. */
  async #supply({ groupId, index, witness }: CallOf<'fetch-entry'>): Promise<WithBytes<AnswerOf<'fetch-entry'>>> {
    const { host } = this.#parts;
    // A log that is being opened, cannot be opened, or is closed during the request may hold the entry nevertheless.
    const couldSupply = host.canSupply(groupId);
    const found = await host.readEntry(groupId, { index, witness });
    const isFinal = couldSupply && host.canSupply(groupId);
    const { gone } = host.catalog;
    if (found === undefined || found === 'trimmed') {
      const isTrimmed = found === 'trimmed';
      const committed = host.committed(groupId);
      const none = { isCommitted: false, isFinal, isTrimmed, gone, ...(committed !== undefined && { committed }) };
      return new WithBytes(none, []);
    }
    const { isCommitted, entry } = found;
    return new WithBytes({ isCommitted, isFinal, isTrimmed: false, gone }, [entry.headerBytes, entry.payload]);
  }

  /**
   * The replicas according to the catalog. For the catalog itself, and for groups that it does not know yet, all peers
   * and all members count, also members that are not connected as peers.
   */
  #otherReplicas(groupId: number): readonly string[] {
    const { host, nodeId, dependencies } = this.#parts;
    const everybody = [...dependencies.peers.list, ...host.members].map(({ id }) => id);
    return (host.catalog.holdersOf(groupId) ?? everybody).filter((id) => id !== nodeId);
  }

  /**
   * A catalog that waits for a damaged entry is not open. Only the catalog knows the addresses of members that were
   * added later, and one of them may have the entry. They are connected at a later attempt.
   */
  #meetMembers(): void {
    const { host, dependencies } = this.#parts;
    for (const { id, peerAddress } of host.members)
      if (peerAddress !== undefined) dependencies.peers.learn(id, peerAddress);
  }
}

/** Returns the copy on which a majority of the group agrees. The group consists of `others` and this node. */
function majorityCopy(byNode: ReadonlyMap<string, LogEntry>, others: ReadonlySet<string>): LogEntry | undefined {
  const copies = [...others].flatMap((id) => byNode.get(id) ?? []);
  return copies.find((copy) => {
    const equal = copies.filter(({ header }) => sameChain(header.chain, copy.header.chain));
    return 2 * equal.length > others.size + 1;
  });
}
