/**
 * Operations on nodes: add, remove, replace, drain and list. This node checks each request first, but the catalog
 * decides; a refusal changes nothing. reassignment.ts carries out the decision, and cluster() shows its progress.
 */

import type { Env } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import {
  type ClientUrls,
  type Leaders,
  type NodeAddress,
  newDiskOf,
  type PeerDescription,
  type PeerHandler,
  type Peers,
  removalOf,
  urlFor,
} from '../../cluster/index.ts';
import {
  CATALOG_GROUP,
  type Catalog,
  type CatalogCommand,
  type CatalogOutcome,
  isPlacedOn,
  MEMBERS_MAX,
} from '../../machines/index.ts';
import type { Host, Routes } from '../../node/index.ts';
import { LEVEL_MIN, PREVIOUS_RELEASE } from '../../protocol/feature-level.ts';
import {
  type ClusterInfo,
  FEATURE_LEVEL,
  type FieldsOf,
  type Handlers,
  LogError,
  type MemberInfo,
  type NODE_OPERATIONS,
  type NodeInfo,
  nodeIdProblem,
} from '../../protocol/index.ts';
import { raiseTokenFloor } from '../copies/token-floor.ts';
import { asUnknown } from '../leaders/leader-requests.ts';
import { limitReached } from '../limit-reached.ts';
import { topicsWithExtraReplicas } from '../topics/replica-counts.ts';

export interface NodeOperationsParts {
  readonly self: Omit<NodeInfo, 'url' | 'partitionsLed' | 'isUp' | 'state'> & ClientUrls;
  readonly env: Env;
  readonly peers: Peers;
  readonly host: Host;
  readonly leaders: Leaders;
  readonly routes: Routes;
  clusterId(): string | undefined;
  change(command: CatalogCommand): Promise<CatalogOutcome>;
  availableUpgrade(): ClusterInfo['upgrade'];
  /** Whether a node has reported that it has no space for appends. */
  isFull(node: string): boolean;
}

/** Time limit for the answer of a node that is being added. */
const ANSWER_MS = 3_000;
/** Time limit for a replacement to join. After it, the caller has to repeat the request. */
const JOIN_MS = 8_000;
const POLL_MS = 20;
const PEER_ADDRESS = /^(?:\[[0-9a-fA-F:.]+\]|[^\s:]+):(\d{1,5})$/;
const PORT_MAX = 65_535;
/** The suffix in the id of a node that lost its disk, as in `n1.2`. */
const DISK_SUFFIX = /\.\d+$/;

export class NodeOperations
  implements Handlers<Omit<typeof NODE_OPERATIONS, 'overview' | 'listLogEnds' | 'acceptLogEnd'>>
{
  readonly #parts: NodeOperationsParts;
  /** Nodes that are being added through this one: they may connect before the catalog has them. */
  readonly #invited = new Set<string>();
  /** Nodes that were dialed because the catalog or a peer lists them. */
  readonly #dialed = new Set<string>();

  constructor(parts: NodeOperationsParts) {
    this.#parts = parts;
  }

  /** Returns true if the node may connect, or else the reason for the refusal. */
  admits(peer: Parameters<PeerHandler['admits']>[0]): true | string {
    const { host } = this.#parts;
    if (peer.featureLevel < LEVEL_MIN) {
      const steps = `stop all nodes and start them with this release, or first upgrade the cluster to ${PREVIOUS_RELEASE}`;
      return `node ${peer.nodeId} runs a release before ${PREVIOUS_RELEASE}, which cannot share a cluster with this one: ${steps}`;
    }
    const clusterId = this.#parts.clusterId();
    if (clusterId === undefined) return true;
    if (peer.clusterId !== undefined && peer.clusterId !== clusterId) {
      return `node ${peer.nodeId} belongs to cluster ${peer.clusterId}, this one to ${clusterId}`;
    }
    const { nodes } = host.catalog;
    if (nodes.length === 0) {
      // The members are unknown until the catalog is open. A node with this cluster's id has been a member, and may
      // have to supply entries of the catalog itself. Other nodes retry.
      return peer.clusterId === clusterId ? true : 'this node is still recovering its catalog';
    }
    const member = host.catalog.node(peer.nodeId);
    const { level } = host.catalog;
    const verdict =
      peer.featureLevel >= level ||
      `node ${peer.nodeId} supports feature level ${peer.featureLevel}, the cluster is at ${level}: upgrade it`;
    if (member?.diskUuid === peer.diskUuid) return verdict;
    if (host.catalog.isGone(peer.nodeId)) {
      return `${removalOf(peer.nodeId)} ${clusterId}; its id is never used again`;
    }
    if (member === undefined) {
      // A node gets the cluster's id when it becomes a member. If this node does not know it, it was added while this
      // one was down, and may lead the catalog by now: then only it can send the missing entries.
      const isNew = peer.clusterId === clusterId || this.#invited.has(peer.nodeId);
      return isNew
        ? verdict
        : `node ${peer.nodeId} is not a member of cluster ${clusterId}; logdrive cluster add makes it one`;
    }
    // The text omits the expected disk id, because the peer receives it and could pose as the member.
    return (
      `${newDiskOf(peer.nodeId)}: a known name with an empty disk is a stranger; start it under another id ` +
      'and let that replace it (logdrive cluster replace)'
    );
  }

  /** Resolves when the node is accepted; it is a full member once cluster() says so. */
  async addNode({ id, peerAddress }: FieldsOf<'addNode'>): Promise<object> {
    const { host, routes, peers, change } = this.#parts;
    routes.expectMember();
    const problem = nodeIdProblem(id);
    if (problem !== undefined) throw invalid(problem);
    if (!isPeerAddress(peerAddress)) {
      throw invalid(`"${peerAddress}" is not a node address: give host:port, as in its --peers.`);
    }
    if (host.catalog.node(id) !== undefined || host.catalog.isGone(id)) throw this.#exists(id);
    if (this.#invited.has(id)) throw busy(`Node "${id}" is being added already.`);
    this.#expectIdle();
    this.#invited.add(id);
    try {
      peers.learn(id, peerAddress);
      const { diskUuid } = await this.#waitForPeer(id, peerAddress);
      const outcome = await change({ kind: 'add-node', id, diskUuid, peerAddress });
      if (outcome !== 'done') throw this.#refusal(outcome, id);
      return { id, peerAddress, state: 'joining' };
    } finally {
      this.#invited.delete(id);
      await this.#forgetUnlessMember(id);
    }
  }

  /** Resolves when the removal is committed. The node's replicas move afterward, and its id is never reused. */
  async removeNode({ node: id }: FieldsOf<'removeNode'>): Promise<object> {
    this.#expectRemovable(id, undefined);
    await this.#remove(id, undefined);
    return { id, state: 'leaving' };
  }

  /** Removes a node and moves its replicas to `by`, which is added first unless it is a member. */
  async replaceNode({ node: id, by, peerAddress }: FieldsOf<'replaceNode'>): Promise<object> {
    const { host, env } = this.#parts;
    this.#parts.routes.expectMember();
    if (host.catalog.node(id) === undefined) throw this.#notFound(id);
    if (id === by) {
      throw invalid(`A node cannot replace itself: an id is used once. Start the new disk under another id.`);
    }
    const isNew = host.catalog.node(by) === undefined;
    if (isNew) {
      const address = peerAddress ?? this.#addressOfRenewed(id, by);
      if (address === undefined) {
        throw new LogError('NODE_NOT_FOUND', `Node "${by}" is not a member: give its peer address to add it.`);
      }
      // A partition that has a majority elects its leader while the new node joins.
      this.#expectLeaders(id, (replicas) => 2 * replicas.filter((other) => this.#isUp(other)).length > replicas.length);
      await this.addNode({ id: by, peerAddress: address });
    }
    const deadlineMs = env.clock.monotonicMs() + JOIN_MS;
    while (host.catalog.node(by)?.state === 'joining') {
      if (env.clock.monotonicMs() >= deadlineMs) {
        const what = `Node "${by}" is joining and has not caught up yet. Ask again to have it replace "${id}".`;
        throw new LogError('TIMEOUT', what);
      }
      await this.#pause();
    }
    try {
      this.#expectRemovable(id, by);
      await this.#remove(id, by);
    } catch (error) {
      // The new node stays a member. A retriable error keeps its outcome, or clients would not repeat the request.
      throw isNew && LogError.is(error) && !error.retriable ? asUnknown(error) : error;
    }
    return { id, state: 'leaving', by };
  }

  /** A drained node leads no partition and gets no new replicas. */
  async drainNode({ node: id, drained: isDrained = true }: FieldsOf<'drainNode'>): Promise<object> {
    const { host, routes, change } = this.#parts;
    routes.expectMember();
    const node = host.catalog.node(id);
    if (node === undefined) throw this.#notFound(id);
    const others = host.catalog.nodes.filter((other) => other.id !== id && other.state === 'member');
    if (isDrained && others.every((other) => other.isDrained)) {
      throw invalid(`Node "${id}" cannot be drained: no other node would be left to lead.`);
    }
    const outcome = await change({ kind: 'drain-node', id, isDrained });
    if (outcome !== 'done') throw this.#refusal(outcome, id);
    return { id, state: isDrained ? 'drained' : 'member' };
  }

  clusterTime(): { readonly nowMs: number } {
    return { nowMs: Math.floor(this.#parts.env.clock.nowMs()) };
  }

  async upgradeCluster({ level = FEATURE_LEVEL }: FieldsOf<'upgradeCluster'>): Promise<object> {
    const { host, routes, change } = this.#parts;
    routes.expectMember();
    if (level > FEATURE_LEVEL) {
      throw new LogError('UNSUPPORTED', `This release supports feature levels up to ${FEATURE_LEVEL}, not ${level}.`);
    }
    if (host.catalog.level < level) await change({ kind: 'raise-level', level });
    return { featureLevel: Math.max(level, host.catalog.level) };
  }

  async raiseFencingTokens(): Promise<object> {
    const { env, routes, change } = this.#parts;
    routes.expectMember();
    await raiseTokenFloor({ nowMs: () => env.clock.nowMs(), change });
    return {};
  }

  cluster(): ClusterInfo {
    return this.clusterFor({});
  }

  /** Describes the cluster with the URLs that `client` can use. */
  clusterFor(client: { readonly isTls?: boolean }): ClusterInfo {
    const { self, peers, routes, host, clusterId } = this.#parts;
    const nodes = [{ ...self, isUp: true }, ...peers.list]
      .map((node) => {
        const { id, peerAddress, kafkaAddress, kafkaSharedAddress, diskUuid, version, isUp } = node;
        const described = this.#describeNode({ id, url: urlFor(client, node), peerAddress, diskUuid, version, isUp });
        return {
          ...described,
          ...(kafkaAddress && { kafkaAddress }),
          ...(kafkaSharedAddress && { kafkaSharedAddress }),
        };
      })
      .sort((a, b) => (a.id < b.id ? -1 : 1));
    const upgrade = this.#parts.availableUpgrade();
    return {
      clusterId: clusterId(),
      nodeId: self.id,
      nodes,
      catalogLeader: routes.leader(CATALOG_GROUP),
      featureLevel: host.catalog.level,
      ...(upgrade && { upgrade }),
    };
  }

  fullNodes(): readonly string[] {
    const { self, peers, isFull } = this.#parts;
    return [self, ...peers.list].map(({ id }) => id).filter(isFull);
  }

  #describeNode(node: Omit<NodeInfo, 'partitionsLed' | 'state'>): MemberInfo {
    const { host, leaders } = this.#parts;
    const member = host.catalog.node(node.id);
    const state =
      member === undefined ? 'unknown' : member.isDrained && member.state === 'member' ? 'drained' : member.state;
    const { zone, machine, isEmptied } = member ?? {};
    const placement = { ...(zone && { zone }), ...(machine && { machine }), ...(isEmptied && { isEmptied }) };
    return { ...node, state, partitionsLed: node.isUp ? leaders.ledBy(node.id).length : 0, ...placement };
  }

  /** Connects to new members and forgets removed ones. It is called after each change of the catalog. */
  reconcile(): void {
    const { host, peers, self } = this.#parts;
    for (const { id, peerAddress } of host.catalog.nodes) {
      if (id === self.id || peerAddress === undefined) continue;
      this.#dialed.add(id);
      peers.learn(id, peerAddress);
    }
    for (const { id } of peers.list) {
      if (!host.catalog.isGone(id)) continue;
      this.#dialed.delete(id);
      peers.forget(id);
    }
  }

  /**
   * Returns the members' addresses, preferring those of the current peers. The catalog has none for founding members,
   * and the addresses of other members may have changed since they were added.
   */
  addresses(): readonly NodeAddress[] {
    const { host, peers } = this.#parts;
    const present = new Map(peers.list.map(({ id, peerAddress }) => [id, peerAddress]));
    return host.catalog.nodes.flatMap(({ id, peerAddress: added }) => {
      const peerAddress = present.get(id) ?? added;
      return peerAddress === undefined ? [] : [{ id, peerAddress }];
    });
  }

  /**
   * The members in a peer's catalog. One that this node does not know was added while this node was down, or is a
   * founder that its --peers leave out. It may lead the catalog by now, so it needs a connection. Removed nodes are
   * ignored.
   */
  heardOf(nodes: readonly NodeAddress[]): void {
    const { host, peers, self } = this.#parts;
    for (const { id, peerAddress } of nodes) {
      const isUnknown = id !== self.id && !this.#dialed.has(id) && !host.catalog.isGone(id);
      if (!isUnknown || nodeIdProblem(id) !== undefined || !isPeerAddress(peerAddress)) continue;
      this.#dialed.add(id);
      peers.learn(id, peerAddress);
    }
  }

  async #remove(id: string, by: string | undefined): Promise<void> {
    const isDown = !this.#isUp(id);
    const outcome = await this.#parts.change({ kind: 'remove-node', id, by, ...(isDown && { isDown }) });
    if (outcome !== 'done') throw this.#refusal(outcome, id);
  }

  /** Checks, without the catalog's leader, that the remaining nodes can continue without this one. */
  #expectRemovable(id: string, by: string | undefined): void {
    const { host, routes } = this.#parts;
    routes.expectMember();
    const node = host.catalog.node(id);
    if (node === undefined) throw this.#notFound(id);
    const staying = host.catalog.nodes.filter((other) => other.id !== id && other.state === 'member');
    if (staying.length === 0) throw this.#refusal('last', id);
    const up = staying.filter((other) => this.#isUp(other.id));
    if (up.length * 2 <= staying.length) {
      const upOf = `${up.length} of the ${staying.length}`;
      throw new LogError('NODE_DOWN', `Only ${upOf} nodes that would stay are up: no majority without "${id}".`);
    }
    if (by !== undefined && !this.#isUp(by)) throw new LogError('NODE_DOWN', `Node "${by}" is down.`);
    this.#expectLeaders(id);
    const reducible = topicsWithExtraReplicas(host.catalog);
    for (const topic of host.catalog.topics()) {
      if (reducible.has(topic)) continue;
      for (const placed of topic.partitions) {
        if (!isPlacedOn(placed, id)) continue;
        const which = `Partition ${placed.partition} of topic "${topic.name}"`;
        const free = staying.map((other) => other.id).filter((other) => !placed.replicas.includes(other));
        const targets = by !== undefined && free.includes(by) ? [by] : free;
        if (!placed.replicas.includes(id) || targets.length === 0 || !targets.every(this.#parts.isFull)) continue;
        const lack = `${which} can only move to a full disk (${targets.join(', ')})`;
        throw new LogError('STORAGE_FULL', `${lack}: free space or add a node before "${id}" is removed.`);
      }
    }
  }

  /** Only the leader of a partition can move it. */
  #expectLeaders(id: string, isExempt?: (replicas: readonly string[]) => boolean): void {
    const { host, routes } = this.#parts;
    for (const { name, partitions } of host.catalog.topics()) {
      const stuck = partitions.find(
        (placed) =>
          isPlacedOn(placed, id) && routes.leader(placed.groupId) === undefined && !isExempt?.(placed.replicas),
      );
      if (stuck === undefined) continue;
      const which = `Partition ${stuck.partition} of topic "${name}"`;
      throw new LogError('NODE_DOWN', `${which} has no leader, and so cannot be moved off "${id}".`);
    }
  }

  #isUp(id: string): boolean {
    return id === this.#parts.self.id || this.#parts.peers.isUp(id);
  }

  #expectIdle(): void {
    const { host, routes } = this.#parts;
    const other = host.catalog.nodes.find(({ state }) => state === 'joining');
    if (other === undefined) return;
    // The other change may have finished. An isolated node would not know, so the client should try another.
    if (routes.leader(CATALOG_GROUP) === undefined) throw routes.noLeader('This node knows no leader of the catalog.');
    throw busy(`Node "${other.id}" is ${other.state}: nodes join or leave one at a time.`);
  }

  /** Waits until the node connects under the expected id, and checks that it belongs to no cluster. */
  async #waitForPeer(id: string, address: string): Promise<{ readonly diskUuid: string }> {
    const { env } = this.#parts;
    const deadlineMs = env.clock.monotonicMs() + ANSWER_MS;
    for (;;) {
      const peer = this.#peer(id);
      if (peer?.isUp === true && peer.diskUuid !== undefined) {
        if (peer.clusterId === undefined) return { diskUuid: peer.diskUuid };
        throw invalid(`Node "${id}" belongs to cluster ${peer.clusterId} already: add one with an empty directory.`);
      }
      if (env.clock.monotonicMs() >= deadlineMs) {
        const why = peer?.lastError === undefined ? '' : ` (${peer.lastError})`;
        const remedy = 'Start it with --peers naming all nodes, itself included.';
        throw new LogError('NODE_DOWN', `Node "${id}" at ${address} does not answer${why}. ${remedy}`);
      }
      await this.#pause();
    }
  }

  /** Waits briefly for the catalog to list a node that was being added, and disconnects it otherwise. */
  async #forgetUnlessMember(id: string): Promise<void> {
    for (let left = 10; left > 0 && this.#parts.host.catalog.node(id) === undefined; left -= 1) await this.#pause();
    if (this.#parts.host.catalog.node(id) === undefined && !this.#dialed.has(id)) this.#parts.peers.forget(id);
  }

  /** Returns the address of a node that took a new id after losing its disk (nodeIdRenew): the one it had before. */
  #addressOfRenewed(id: string, by: string): string | undefined {
    const isRenewed = by.startsWith(`${id.replace(DISK_SUFFIX, '')}.`) && DISK_SUFFIX.test(by);
    return isRenewed ? this.addresses().find((node) => node.id === id)?.peerAddress : undefined;
  }

  #peer(id: string): PeerDescription | undefined {
    return this.#parts.peers.list.find((peer) => peer.id === id);
  }

  #pause(): Promise<void> {
    return sleep(this.#parts.env.timers, POLL_MS);
  }

  #exists(id: string): LogError {
    const what = this.#parts.host.catalog.isGone(id)
      ? `Node "${id}" was removed, and ids are never used again: start the new node under another one.`
      : `Node "${id}" is a member already. If its disk was lost, start it under another id and have that replace it.`;
    return new LogError('NODE_EXISTS', what);
  }

  #notFound(id: string): LogError {
    return nodeNotFound(this.#parts.host.catalog, id);
  }

  #refusal(outcome: CatalogOutcome, id: string): LogError {
    switch (outcome) {
      case 'exists':
      case 'used-up':
        return this.#exists(id);
      case 'not-found':
        return this.#notFound(id);
      case 'busy':
        return busy(`Node "${id}" cannot be changed now: nodes join or leave one at a time.`);
      case 'last':
        return invalid(`Node "${id}" is the last one: a cluster without a node has no log.`);
      case 'too-many':
        return limitReached('The cluster', MEMBERS_MAX, 'nodes', 'remove one first');
      default:
        return invalid(`The catalog refused the change of node "${id}": ${outcome}.`);
    }
  }
}

export function nodeNotFound({ nodes }: Catalog, id: string): LogError {
  const ids = nodes.map((node) => node.id).join(', ');
  return new LogError('NODE_NOT_FOUND', `There is no node "${id}"; the members are ${ids}.`);
}

function invalid(what: string): LogError {
  return new LogError('INVALID', what);
}

function busy(what: string): LogError {
  return new LogError('CHANGE_IN_FLIGHT', what);
}

/** Validates a peer address. Every node dials every member, so an invalid port would crash them all. */
function isPeerAddress(address: string): boolean {
  const port = Number(PEER_ADDRESS.exec(address)?.[1] ?? 0);
  return port >= 1 && port <= PORT_MAX;
}
