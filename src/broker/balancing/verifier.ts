/**
 * Verifies the replicas of a partition that is about to keep only one, because no peer can repair damage afterward.
 * Logs are read one at a time, at the rate of a copy. The results live in memory: after a restart a log is read again.
 */
import { SerialQueue } from '../../base/serial-queue.ts';
import { sleep } from '../../base/sleep.ts';
import type { Partition } from '../../partition/index.ts';
import type { Context } from '../feature.ts';

/** How long a log that was read without an error counts as intact. */
const INTACT_MS = 600_000;
/** Delay before a log that failed is read again. Its damage is usually repaired from a peer by then. */
const RETRY_MS = 5_000;

interface Result {
  readonly isIntact: boolean;
  readonly expiresAtMs: number;
  /** The end of the partition's last move. A result is valid for one reduction only. */
  readonly movedAt: number | undefined;
}

export class Verifier {
  readonly #context: Pick<Context, 'options' | 'env' | 'host'>;
  readonly #queue = new SerialQueue();
  readonly #queued = new WeakSet<Partition>();
  readonly #results = new WeakMap<Partition, Result>();

  constructor(context: Pick<Context, 'options' | 'env' | 'host'>) {
    this.#context = context;
  }

  /** Whether the replica is intact. Undefined: it is being read, and the caller has to ask again. */
  poll(partition: Partition): boolean | undefined {
    const { env, host } = this.#context;
    if (partition.status.damage.length > 0) return false;
    const movedAt = host.catalog.partitionOf(partition.groupId)?.movedAt;
    const last = this.#results.get(partition);
    const result = last?.movedAt === movedAt ? last : undefined;
    if (result !== undefined && env.clock.monotonicMs() < result.expiresAtMs) return result.isIntact;
    if (!this.#queued.has(partition)) {
      this.#queued.add(partition);
      // A rejection means a broken invariant, and ends the process.
      void this.#queue
        .run(() => this.#verify(partition))
        .then((isIntact) => this.#record(partition, isIntact, movedAt));
    }
    return result?.isIntact === false ? false : undefined;
  }

  #verify(partition: Partition): Promise<boolean> {
    const { env, options } = this.#context;
    const bytesPerSecond = options.snapshots?.bytesPerSecond ?? Number.POSITIVE_INFINITY;
    return partition.damage.verify((bytes) => sleep(env.timers, (1_000 * bytes) / bytesPerSecond));
  }

  #record(partition: Partition, isIntact: boolean, movedAt: number | undefined): void {
    const expiresAtMs = this.#context.env.clock.monotonicMs() + (isIntact ? INTACT_MS : RETRY_MS);
    this.#results.set(partition, { isIntact, expiresAtMs, movedAt });
    this.#queued.delete(partition);
  }
}
