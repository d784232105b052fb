/** Schedules a node's claims and sweeps. */
import type { Store } from '../../base/store.ts';
import type { DataDirectory } from '../../partition/index.ts';
import { Claims, claimsIn } from './claims.ts';
import { Sweeper, type SweeperParts } from './sweeper.ts';

export interface SweepingParts extends SweeperParts {
  readonly directory: DataDirectory;
  store(): Store;
}

const RETRY_MS = 3_000;
/** Claims are renewed this often within `deleteAfterMs`. */
const SWEEPS_PER_DELAY = 6;
const SWEEP_MS_MAX = 600_000;

export class Sweeping {
  readonly #parts: SweepingParts;
  readonly #claims: Claims;
  readonly #sweeper: Sweeper;
  /** When the next sweep begins. Infinity while one runs. */
  #dueMs = 0;

  constructor(parts: SweepingParts) {
    this.#parts = parts;
    this.#claims = new Claims(parts.directory, parts.env.random);
    this.#sweeper = new Sweeper(parts);
  }

  tick(): void {
    const { env, metrics, directory, host } = this.#parts;
    if (directory.clusterId === undefined || host.catalog.nodes.length === 0) return;
    if (env.clock.monotonicMs() < this.#dueMs) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    void this.#sweep()
      .catch((err: unknown) => {
        metrics.add('logdrive_archive_failures_total');
        env.logger.warn({ err }, 'archiving failed; retrying');
        return RETRY_MS;
      })
      .then((delayMs) => {
        this.#dueMs = env.clock.monotonicMs() + delayMs;
      });
  }

  /**
   * A folder that each node has for itself would turn three copies into one.
   * @throws unless a majority of the members is seen to use the store now.
   */
  async expectShared(): Promise<void> {
    const store = this.#parts.store();
    const { nodes } = this.#parts.host.catalog;
    const claims = await claimsIn(store);
    const missing = nodes.filter(({ diskUuid }) => !claims.has(diskUuid ?? '')).map(({ id }) => id);
    if (missing.length < nodes.length / 2) return;
    throw new Error(`${store.location} is not used by ${missing.join(', ')}: give all nodes the same archive.url`);
  }

  async #sweep(): Promise<number> {
    const { env, store, deleteAfterMs } = this.#parts;
    await this.#claims.renew(store());
    await this.#sweeper.sweep(store());
    return Math.min(SWEEP_MS_MAX, deleteAfterMs / SWEEPS_PER_DELAY) * (0.5 + env.random.next() / 2);
  }
}
