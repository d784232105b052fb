/** Records when nodes could talk to each other, so that the oracle can tell an isolated node from a careless one. */
import type { SimCluster } from '../world/cluster.ts';

/** No fault of the network is shorter. */
const SAMPLE_MS = 20;
/** A process that runs nothing for longer is paused. Inline flushes are shorter. */
const PAUSE_MS = 100;
/** Time for the links of a process to open after its start or pause. */
const DIAL_MS = 100;
/** With so much jitter, the round trips of an announcement can exceed its time limit. */
const JITTER_MS = 200;

export class Contact {
  readonly #cluster: SimCluster;
  /** When each node was last down or paused, and each link (`from>to`) was last impaired. */
  readonly #failedMs = new Map<string, number>();
  readonly #ranMs = new Map<string, number>();
  /** The number of each node's process, and the id of each link, at the last sample. */
  readonly #identities = new Map<string, number | undefined>();

  constructor(cluster: SimCluster, isOver: () => boolean) {
    this.#cluster = cluster;
    const next = (): void => {
      this.#sample();
      if (!isOver()) cluster.scheduler.in(SAMPLE_MS, 'world', undefined, next);
    };
    next();
  }

  /**
   * Whether `from` has been running since that time, with a working path to `to`: directly, or through one running
   * node that receives the catalog. Pauses and restarts of `to` do not count, because it knows of them.
   */
  hasReached(from: string, to: string, sinceMs: number): boolean {
    this.#sample();
    const { nodes, network } = this.#cluster;
    const reaches = (a: string, b: string): boolean =>
      nodes.has(a) && this.#haveWorked([a, `${a}>${b}`, `${b}>${a}`], sinceMs);
    if (from === to) return this.#haveWorked([from], sinceMs);
    const relays = [...nodes.keys()].filter((id) => id !== network.staleNode);
    return reaches(from, to) || relays.some((relay) => reaches(from, relay) && reaches(relay, to));
  }

  #haveWorked(parts: readonly string[], sinceMs: number): boolean {
    return parts.every((part) => (this.#failedMs.get(part) ?? Number.POSITIVE_INFINITY) < sinceMs);
  }

  #sample(): void {
    const { nodes, network, peers, scheduler } = this.#cluster;
    const { nowMs } = scheduler;
    for (const { id, process, broker, isStopping } of nodes.values()) {
      if (process?.isPaused === false) this.#ranMs.set(id, nowMs);
      const isRunning = broker !== undefined && !isStopping && nowMs - (this.#ranMs.get(id) ?? 0) <= PAUSE_MS;
      if (this.#hasChanged(id, process?.number) || !isRunning) this.#failedMs.set(id, nowMs);
    }
    for (const from of nodes.keys()) {
      for (const to of nodes.keys()) {
        if (from === to) continue;
        const wire = `${from}>${to}`;
        const link = peers.node(from)?.linkTo(to);
        const isClosed = this.#hasChanged(wire, link) || link === undefined;
        const isDialing = [from, to].some((id) => nowMs - this.#failedMs.get(id)! <= DIAL_MS);
        const isSlow = network.blockedUntilMs(from, to) > nowMs || network.jitterMs >= JITTER_MS;
        const isImpaired = network.isCut(from, to) || isSlow || (isClosed && !isDialing);
        if (isImpaired || !this.#failedMs.has(wire)) this.#failedMs.set(wire, nowMs);
      }
    }
  }

  #hasChanged(part: string, identity: number | undefined): boolean {
    const before = this.#identities.get(part);
    this.#identities.set(part, identity);
    return identity !== before;
  }
}
