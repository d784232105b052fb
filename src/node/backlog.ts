/**
 * The health check `backlog`. Orchestrators stop the next node as soon as this one is ready, and commits then depend on
 * this node. So after a start, each replica must first store what was committed when it first heard from a leader.
 *
 * The node serves requests meanwhile. Once it has been ready, this check stays ok: a node that falls behind later is
 * still better than none, and its leaders report the lag.
 */
import type { NodeContext } from './context.ts';

export type BacklogParts = Pick<NodeContext, 'nodeId' | 'env' | 'host' | 'routes'>;

/** A replica without progress for this long is not waited for. */
const PROGRESS_MS = 30_000;
/** How long a replica waits to learn of a leader. A link to a node with a new address takes up to five seconds. */
const LEADER_MS = 10_000;

export class Backlog {
  readonly #parts: BacklogParts;
  /** The time of the first count. */
  #sinceMs: number | undefined;
  #wasReady = false;

  constructor(parts: BacklogParts) {
    this.#parts = parts;
  }

  /**
   * The number of replicas that readiness waits for. The catalog must be current, and the logs on the disk open.
   * @param isOtherwiseReady All other checks that count are ok.
   */
  count(isOtherwiseReady: boolean): number {
    if (this.#wasReady) return 0;
    const { nodeId, env, host } = this.#parts;
    const nowMs = env.clock.monotonicMs();
    this.#sinceMs ??= nowMs;
    const sinceMs = this.#sinceMs;
    const placed = host.diskHealth.isFull ? [] : host.catalog.topics().flatMap(({ partitions }) => partitions);
    const own = placed.filter(({ replicas }) => replicas.includes(nodeId));
    const count = own.filter(({ groupId }) => this.#isAwaited(groupId, sinceMs, nowMs)).length;
    this.#wasReady = count === 0 && isOtherwiseReady;
    return count;
  }

  #isAwaited(groupId: number, sinceMs: number, nowMs: number): boolean {
    const { host, routes } = this.#parts;
    const partition = host.get(groupId);
    if (partition === undefined || partition.catchUp.isDone || partition.status.damage.length > 0) return false;
    const { progressAtMs } = partition.catchUp;
    // A replica that has heard from a leader is also awaited through the election of the next one.
    if (progressAtMs === undefined && routes.leader(groupId) === undefined) return nowMs - sinceMs < LEADER_MS;
    return nowMs - Math.max(sinceMs, progressAtMs ?? 0) < PROGRESS_MS;
  }
}
