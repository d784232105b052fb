/**
 * Sends clients away while this node cannot serve them. A load balancer takes an unready node out of service, but keeps
 * its connections, so they must end here.
 *
 * During an outage, every connection is either asked to leave, or has learned of the outage when it began. New ones are
 * still served, because without a majority no node is better. They may have come from a balancer that has not noticed
 * the outage yet, so HTTP clients, which cannot look for another node meanwhile, are asked to leave later.
 *
 * A node cannot tell whether it is cut off or the majority is down. In the second case, a balancer admits no new
 * connection. A client that cannot keep its connection while it looks for another one therefore leaves only once it is
 * *unserved*: a request has failed for lack of a leader, or has found no new records.
 */
import type { Env, TimerHandle } from '../base/env.ts';

/** An outage begins when the node has been unable to serve for this long. An election takes less. */
const GRACE_MS = 2_000;
/** The pause between two clients, which is about what a new TLS connection costs, and the limit for all together. */
const STEP_MS = 2;
const SWEEP_MS_MAX = 3_000;
/** How long a movable connection stays. With many clients it is longer, so that at most 100 reconnect per second. */
const STAY_MS_MIN = 2_000;
const STAY_MS_PER_CLIENT = 10;

export interface OutageClient {
  /** Whether it may be asked to leave a connection that began during the outage. */
  readonly isMovable: boolean;
  leave(): void;
}

export interface OutageWatch {
  /** Whether there is an outage now. */
  isUnready(): boolean;
  stop(): void;
}

export class Outages {
  readonly #env: Pick<Env, 'clock' | 'timers' | 'logger'>;
  /** Each client, with the timer that sends it away. */
  readonly #clients = new Map<OutageClient, TimerHandle | undefined>();
  /** The monotonic time since which the node has been unable to serve. */
  #sinceMs: number | undefined;
  #isOngoing = false;

  constructor(env: Pick<Env, 'clock' | 'timers' | 'logger'>) {
    this.#env = env;
  }

  tick(canServe: boolean): void {
    if (canServe) {
      this.#sinceMs = undefined;
      this.#isOngoing = false;
      return;
    }
    const nowMs = this.#env.clock.monotonicMs();
    this.#sinceMs ??= nowMs;
    if (this.#isOngoing || nowMs - this.#sinceMs < GRACE_MS) return;
    this.#isOngoing = true;
    const clients = this.#clients.size;
    if (clients > 0) this.#env.logger.warn({ clients }, 'the catalog has no leader; clients are asked to reconnect');
    const stepMs = Math.min(STEP_MS, SWEEP_MS_MAX / clients);
    for (const [at, client] of [...this.#clients.keys()].entries()) this.#dismiss(client, at * stepMs);
  }

  watch(client: OutageClient): OutageWatch {
    this.#clients.set(client, undefined);
    if (this.#isOngoing && client.isMovable) {
      this.#dismiss(client, Math.max(STAY_MS_MIN, this.#clients.size * STAY_MS_PER_CLIENT));
    }
    const stop = (): void => {
      this.#clients.get(client)?.cancel();
      this.#clients.delete(client);
    };
    return { isUnready: () => this.#isOngoing, stop };
  }

  #dismiss(client: OutageClient, afterMs: number): void {
    this.#clients.get(client)?.cancel();
    const timer = this.#env.timers.after(afterMs, () => client.leave());
    this.#clients.set(client, timer);
  }
}
