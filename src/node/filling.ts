/**
 * The health check `replicas`. Orchestrators stop the next node as soon as this one is ready, so it must first vote in
 * the groups that depend on it: those whose replica it has lost, or takes over from a removed node.
 */
import type { Catalog, CatalogPartition } from '../machines/index.ts';
import type { NodeContext } from './context.ts';

export type FillingParts = Pick<NodeContext, 'nodeId' | 'host' | 'routes'>;

export class Filling {
  readonly #parts: FillingParts;
  /** The node has had all its replicas since its start. Later copies must not take it out of service. */
  #wasFilled = false;

  constructor(parts: FillingParts) {
    this.#parts = parts;
  }

  /**
   * The number of replicas that readiness waits for. The catalog must be current, and the logs on the disk open.
   * Nothing is copied without a leader or onto a full disk, so waiting would only keep clients from other topics.
   */
  count(): number {
    if (this.#wasFilled) return 0;
    const { nodeId, host, routes } = this.#parts;
    const all = host.catalog.topics().flatMap(({ partitions }) => partitions);
    const own = all.filter(({ replicas }) => replicas.includes(nodeId));
    const missing = [
      ...own.filter(({ groupId }) => host.get(groupId)?.status.rejoining !== undefined),
      ...all.filter((placed) => inherits(nodeId, placed, host.catalog)),
    ];
    // A replacement joins first, and has no replicas to wait for until the old node is removed.
    this.#wasFilled = missing.length === 0 && own.length > 0;
    return host.diskHealth.isFull ? 0 : missing.filter(({ groupId }) => routes.leader(groupId) !== undefined).length;
  }
}

/** Whether `node` gets a replica of a removed node, by the move under way or by one that has yet to begin. */
function inherits(node: string, { replicas, move }: CatalogPartition, catalog: Catalog): boolean {
  if (replicas.includes(node)) return false;
  return replicas.some((id) => {
    const { state, replacedBy } = catalog.node(id) ?? {};
    return state === 'leaving' && (move?.from === id ? move.to : replacedBy) === node;
  });
}
