/**
 * Brings nodes that the catalog lists, but whose data directory belongs to no cluster yet, into the cluster. Founding
 * nodes receive the bootstrap entry, and nodes that were added later receive the cluster id.
 */
import type { Bootstrap } from '../../cluster/index.ts';
import { CATALOG_GROUP, type CatalogNode } from '../../machines/index.ts';
import type { NodeContext } from '../../node/index.ts';

const RETRY_MS = 200;

export class Invitations {
  readonly #context: NodeContext;
  readonly #bootstrap: Bootstrap;
  /** Connected nodes that may need an invitation. */
  readonly #pending = new Set<string>();
  /** Nodes that accepted one since they connected. */
  readonly #accepted = new Set<string>();

  constructor(context: NodeContext, bootstrap: Bootstrap) {
    this.#context = context;
    this.#bootstrap = bootstrap;
  }

  peerUp(peer: string): void {
    this.#accepted.delete(peer);
    this.#pending.add(peer);
  }

  catalogChanged(): void {
    for (const { id, isUp, clusterId } of this.#context.peers.list) {
      if (isUp && clusterId === undefined && !this.#accepted.has(id)) this.#pending.add(id);
    }
  }

  /** Sends the pending invitations. One that fails is sent again. */
  tick(): void {
    const { env, host, peers, routes } = this.#context;
    const { founding, nodes } = host.catalog;
    if (founding === undefined) return;
    for (const id of this.#pending) {
      this.#pending.delete(id);
      const peer = peers.list.find((candidate) => candidate.id === id);
      const isPeer = (node: CatalogNode): boolean => node.id === id && node.diskUuid === peer?.diskUuid;
      if (peer?.diskUuid === undefined || peer.clusterId !== undefined || !nodes.some(isPeer)) continue;
      const { clusterId: join, nodes: founders } = founding.birth;
      const sent = founders.some(isPeer)
        ? this.#bootstrap.sendFirstEntry(id, founding)
        : this.#bootstrap.welcome(id, { join, diskUuid: peer.diskUuid });
      void sent.then((isAccepted) => {
        if (isAccepted) this.#accepted.add(id);
        else env.timers.after(RETRY_MS, () => this.#pending.add(id));
        // The invited node can vote now, so this one need not wait for an election timeout.
        if (isAccepted && routes.leader(CATALOG_GROUP) === undefined) host.get(CATALOG_GROUP)?.campaign();
      });
    }
  }
}
