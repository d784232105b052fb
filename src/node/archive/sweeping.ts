/**
 * Schedules a node's claims and sweeps. Each has its own loop, because a sweep may outlast many renewals.
 *
 * Both run only while the catalog has an archived topic, or a deleted one whose objects are not swept yet. Afterward
 * the node withdraws its claim, and makes no further request. Nothing runs before the catalog is current, because a
 * catalog that is being replayed passes through states in which the claim would be made or withdrawn wrongly.
 */
import { claimsIn } from '../../base/archive-claims.ts';
import { Backoff } from '../../base/backoff.ts';
import { sleep } from '../../base/sleep.ts';
import type { Store } from '../../base/store.ts';
import { CATALOG_GROUP, type CatalogCommand } from '../../machines/index.ts';
import type { DataDirectory } from '../../partition/index.ts';
import type { NodeContext } from '../context.ts';
import { Claims } from './claims.ts';
import { type Blockage, BlockedError, blockageOf } from './stalls.ts';
import { Sweeper } from './sweeper.ts';

export interface SweepingParts extends Pick<NodeContext, 'env' | 'metrics' | 'host'> {
  readonly directory: DataDirectory;
  readonly deleteAfterMs: number;
  store(): Store;
  /** See ReplicaCreation. */
  isCatalogCurrent(): boolean;
  change(command: CatalogCommand): Promise<unknown>;
}

interface Loop {
  readonly failure: string;
  readonly backoff: Backoff;
  /** When the loop runs next. Infinity while it runs. */
  dueMs: number;
  /** When the latest attempt began. */
  startedMs: number;
  /** Present from a failure until the next success. */
  blockage: Blockage | undefined;
}

/** How often the catalog is searched for an archived topic. */
const LOOK_MS = 250;
const RETRY_MS = 3_000;
const RETRY_MS_MAX = 60_000;
/** Claims are renewed, and the store is swept, at least this often within `deleteAfterMs`. */
const PERIODS_PER_DELAY = 6;
const PERIOD_MS_MAX = 600_000;
/** A gap of so many periods between two renewals restarts the delay. The minimum allows for slow requests. */
const GAP_PERIODS = 3;
const GAP_MS_MIN = 5_000;
/** The locked claims that a node may have, besides those of two delays. With the default delay, that is two days. */
const LOCKED_CLAIMS_MAX = 300;
/** How long the first upload waits for the first claims of the other members. */
const FIRST_CLAIMS_MS = 5_000;

export class Sweeping {
  readonly #parts: SweepingParts;
  readonly #periodMs: number;
  readonly #claims: Claims;
  readonly #sweeper: Sweeper;
  readonly #claiming: Loop;
  readonly #sweeping: Loop;
  readonly #stopped = new AbortController();
  #lookMs = 0;
  /** Since when this node has needed the store. Undefined while it does not. */
  #usedSinceMs: number | undefined;

  constructor(parts: SweepingParts) {
    const { host, deleteAfterMs } = parts;
    this.#parts = parts;
    const periodMs = Math.min(PERIOD_MS_MAX, deleteAfterMs / PERIODS_PER_DELAY);
    this.#periodMs = periodMs;
    this.#claims = new Claims({
      ...parts,
      gapMsMax: Math.max(GAP_MS_MIN, GAP_PERIODS * periodMs),
      claimsMax: LOCKED_CLAIMS_MAX + 2 * Math.ceil(deleteAfterMs / periodMs),
      catalog: () => host.catalog,
      leadsCatalog: () => host.get(CATALOG_GROUP)?.isReadyLeader === true,
    });
    this.#sweeper = new Sweeper({ ...parts, claims: this.#claims, signal: this.#stopped.signal });
    const loop = (failure: string): Loop => {
      const backoff = new Backoff(Math.min(RETRY_MS, periodMs), Math.min(RETRY_MS_MAX, periodMs));
      return { failure, backoff, dueMs: 0, startedMs: 0, blockage: undefined };
    };
    this.#claiming = loop('claiming the archive failed; retrying');
    this.#sweeping = loop('sweeping the archive failed; retrying');
  }

  /** When the running renewal began. A mount that hangs fails no request, and a sweep may take long anyway. */
  get silentSinceMs(): number | undefined {
    const { dueMs, startedMs } = this.#claiming;
    return dueMs === Number.POSITIVE_INFINITY ? startedMs : undefined;
  }

  /** What keeps this node from deleting objects, other than a contested archive. */
  get blockages(): readonly Blockage[] {
    const { blockage } = this.#claiming;
    const sinceMs = this.silentSinceMs;
    const silence: Blockage | undefined =
      sinceMs === undefined ? undefined : { work: 'deletion', cause: 'unavailable', sinceMs };
    const sweep = this.#usedSinceMs === undefined ? undefined : this.#sweeping.blockage;
    return [blockage ?? silence, sweep, this.#claims.blockage].filter((each) => each !== undefined);
  }

  tick(): void {
    const { env, isCatalogCurrent } = this.#parts;
    if (!isCatalogCurrent()) return;
    const nowMs = env.clock.monotonicMs();
    if (nowMs >= this.#lookMs) this.#look(nowMs);
    if (this.#usedSinceMs !== undefined) {
      if (nowMs >= this.#claiming.dueMs) this.#run(this.#claiming, this.#claims.renew());
      if (nowMs >= this.#sweeping.dueMs) this.#run(this.#sweeping, this.#sweeper.sweep());
    } else if (nowMs >= this.#claiming.dueMs) this.#run(this.#claiming, this.#claims.withdraw());
  }

  /** Does not wait for the store. The closed data directory refuses the next step of a renewal that still runs. */
  stop(): void {
    this.#stopped.abort();
  }

  /**
   * A folder that each node has for itself would turn three copies into one.
   * @throws unless a majority of the members is seen to use the store now.
   */
  async expectShared(): Promise<void> {
    const { env, host } = this.#parts;
    const store = this.#parts.store();
    const untilMs = (this.#usedSinceMs ?? env.clock.monotonicMs()) + FIRST_CLAIMS_MS;
    for (;;) {
      const claims = await claimsIn(store);
      const { nodes } = host.catalog;
      const absent = nodes.filter(({ diskUuid }) => !claims.some(({ disk }) => disk === diskUuid)).map(({ id }) => id);
      if (absent.length < nodes.length / 2) return;
      if (env.clock.monotonicMs() >= untilMs) {
        const remedy = 'Give all nodes the same archive.url, and check that a shared folder is mounted on each.';
        const what = `Nothing is uploaded, because ${store.location} has no claim of ${absent.join(', ')}`;
        throw new BlockedError('unshared', `${what}. ${remedy}`, absent);
      }
      await sleep(env.timers, LOOK_MS, this.#stopped.signal);
      this.#stopped.signal.throwIfAborted();
    }
  }

  #look(nowMs: number): void {
    const { host, directory, metrics } = this.#parts;
    const { catalog } = host;
    this.#lookMs = nowMs + LOOK_MS;
    const hasObjects = catalog.deletedArchives.length > 0 || catalog.topics().some(({ archive }) => archive);
    const isUsed = hasObjects && catalog.node(directory.nodeId) !== undefined;
    if (isUsed === (this.#usedSinceMs !== undefined)) return;
    // A renewal or withdrawal that still runs would postpone its successor by a whole period.
    if (this.#claiming.dueMs === Number.POSITIVE_INFINITY) return;
    this.#usedSinceMs = isUsed ? nowMs : undefined;
    this.#claiming.dueMs = nowMs;
    if (!isUsed) metrics.set('logdrive_archive_missing_objects', 0);
  }

  #run(loop: Loop, work: Promise<void>): void {
    const { env, metrics } = this.#parts;
    loop.dueMs = Number.POSITIVE_INFINITY;
    loop.startedMs = env.clock.monotonicMs();
    work.then(
      () => {
        loop.blockage = undefined;
        loop.backoff.reset();
        loop.dueMs = env.clock.monotonicMs() + this.#periodMs;
      },
      (err: unknown) => {
        if (this.#stopped.signal.aborted) return;
        loop.blockage = blockageOf('deletion', err, loop.blockage?.sinceMs ?? loop.startedMs);
        metrics.add('logdrive_archive_failures_total');
        env.logger.warn({ err }, loop.failure);
        loop.dueMs = env.clock.monotonicMs() + loop.backoff.next();
      },
    );
  }
}
