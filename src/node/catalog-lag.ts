/**
 * Whether this node's catalog may decide a client's request. Every node reports its catalog's last change in its
 * heartbeats, and a change is announced to all nodes before its call returns (catalog-peers.ts). So a node knows when
 * it lacks an entry:
 *
 *   current   requests run at once
 *   lagging   a peer has applied more; new requests wait for those entries, usually for a millisecond or two
 *   behind    an entry is still missing after a second; the node refuses its clients, and gives up its leaderships
 *
 * A node that has just started or was paused may have missed an announcement. Its requests wait until it has heard
 * from a majority, for at most a second. A node that hears of no newer catalog serves with its own, so the node with
 * the newest catalog always serves.
 */
import type { Env } from '../base/env.ts';
import { Fifo } from '../base/fifo.ts';
import type { Metrics } from '../base/metrics.ts';
import { LogError } from '../protocol/index.ts';
import { NO_LEADER_RETRY_MS } from './routes.ts';

export interface CatalogLagParts {
  readonly env: Pick<Env, 'clock' | 'logger'>;
  readonly metrics: Metrics;
  readonly tickMs: number;
  /** The number of nodes in the cluster, or 0 if this node has left it. */
  members(): number;
  /** The node has fallen behind, or has caught up. */
  onChange(): void;
}

/** How long a node may lack an entry, or wait to hear from a majority. */
const LAG_MS_MAX = 1_000;
/** A pause after which the node may have missed an announcement. It is well below the time limit of one. */
const PAUSE_MS = 500;
/** How long the node remembers missing entries that no peer offers. It outlasts a restart of the other nodes. */
const REMEMBERED_MS = 5_000;

interface Waiter {
  index: number;
  resolve(): void;
  reject(error: LogError): void;
}

export class CatalogLag {
  readonly #parts: CatalogLagParts;
  /** Durations are counted in ticks, so that a pause of the process does not count as lag. */
  #ticks = 0;
  #tickedMs: number;
  #applied = 0;
  #changed = 0;
  /** The index of the last change that another node is known to have applied. */
  #known = 0;
  /** The last tick at which a peer reported more than this node has. */
  #reportedTick = 0;
  /** The value of `#known` at each tick of the last second at which it was not applied. */
  readonly #missing = new Fifo<{ readonly index: number; readonly tick: number }>();
  /** The highest index that has been missing for a second. */
  #overdue = 0;
  #isBehind = false;
  /** Set after a start or a pause: the peers that were heard since, and the tick at which requests stop waiting. */
  #contact: { readonly heard: Set<string>; readonly untilTick: number } | undefined;
  readonly #waiters = new Fifo<Waiter>();

  constructor(parts: CatalogLagParts) {
    this.#parts = parts;
    this.#tickedMs = parts.env.clock.monotonicMs();
    this.#awaitContact();
    parts.metrics.set('logdrive_catalog_behind', 0);
  }

  get appliedIndex(): number {
    return this.#applied;
  }

  /** No later entry has changed this node's catalog. */
  get changedIndex(): number {
    return this.#changed;
  }

  /** The index that this node needs in order to be current. */
  get knownIndex(): number {
    return Math.max(this.#known, this.#changed);
  }

  /** Whether a request may run without wait(). */
  get isCurrent(): boolean {
    if (this.#contact === undefined && this.#wasPaused()) this.#awaitContact();
    return this.#applied >= this.#known && !this.#lacksContact();
  }

  get isBehind(): boolean {
    return this.#isBehind;
  }

  /** Whether the node waits for no entry and no peer, so that ticks change nothing. */
  get isIdle(): boolean {
    return this.#applied >= this.#known && this.#contact === undefined;
  }

  /** How long the oldest missing entry has been missing, up to a second. */
  get lagMs(): number {
    if (this.#isBehind) return LAG_MS_MAX;
    const oldest = this.#missing.peek();
    return oldest === undefined ? 0 : this.#msSince(oldest.tick);
  }

  /** @throws LogError NO_LEADER while the node is behind. */
  expectNotBehind(): void {
    if (this.#isBehind) throw behind();
  }

  /**
   * Resolves once the catalog has every entry that is known now, in the order of the calls.
   * @throws LogError NO_LEADER, as a rejection, if the node is behind or falls behind.
   */
  wait(): Promise<void> {
    if (this.#isBehind) return Promise.reject(behind());
    if (this.isCurrent) return Promise.resolve();
    return new Promise((resolve, reject) => this.#waiters.push({ index: this.#known, resolve, reject }));
  }

  /** This node's catalog has applied the entries up to `index`. */
  applied(index: number, hasChanged: boolean): void {
    this.#applied = index;
    if (hasChanged) this.#changed = index;
    while ((this.#missing.peek()?.index ?? Number.POSITIVE_INFINITY) <= index) this.#missing.shift();
    this.#update();
  }

  /** Another node has applied a change at or before `index`. */
  learn(index: number): void {
    if (index <= this.#applied) return;
    this.#known = Math.max(this.#known, index);
    this.#reportedTick = this.#ticks;
  }

  /** A heartbeat has arrived. After a pause it counts only once the input that waited meanwhile has been handled. */
  heardFrom(peer: string): void {
    if (this.#contact === undefined || this.#wasPaused()) return;
    this.#contact.heard.add(peer);
    this.#update();
  }

  tick(): void {
    this.#ticks += 1;
    // A founder can dial no peer before its catalog is loaded, so its wait begins only then.
    const isLoading = this.#applied === 0 && this.#parts.members() === 1;
    if (isLoading) this.#contact = undefined;
    if (isLoading || this.#wasPaused()) this.#awaitContact();
    this.#tickedMs = this.#parts.env.clock.monotonicMs();
    if (this.#known > this.#applied) this.#trackMissing();
    this.#update();
  }

  #trackMissing(): void {
    if (this.#msSince(this.#reportedTick) >= REMEMBERED_MS) {
      this.#known = 0;
      this.#overdue = 0;
      this.#missing.takeAll();
      return;
    }
    this.#missing.push({ index: this.#known, tick: this.#ticks - 1 });
    while (this.#msSince(this.#missing.peek()?.tick ?? this.#ticks) >= LAG_MS_MAX) {
      this.#overdue = this.#missing.shift()!.index;
    }
  }

  #update(): void {
    if (this.#isBehind !== this.#overdue > this.#applied) this.#setBehind(!this.#isBehind);
    if (this.#lacksContact()) return;
    // A node that has founded its cluster alone learns of the other members only when its catalog is loaded.
    if (this.#contact !== undefined && (this.#parts.members() !== 1 || this.#ticks >= this.#contact.untilTick)) {
      this.#contact = undefined;
      for (const waiter of this.#waiters.takeAll()) this.#waiters.push({ ...waiter, index: this.#known });
    }
    while (this.#waiters.length > 0 && this.#waiters.peek()!.index <= this.#applied) this.#waiters.shift()!.resolve();
  }

  #setBehind(isBehind: boolean): void {
    const { env, metrics, onChange } = this.#parts;
    this.#isBehind = isBehind;
    metrics.set('logdrive_catalog_behind', isBehind ? 1 : 0);
    const fields = { appliedIndex: this.#applied, knownIndex: this.knownIndex };
    if (isBehind) env.logger.warn(fields, 'the catalog is behind: clients and leaderships go to other nodes');
    else env.logger.info(fields, 'the catalog is no longer behind');
    if (isBehind) for (const { reject } of this.#waiters.takeAll()) reject(behind());
    onChange();
  }

  #awaitContact(): void {
    // A process that is paused again and again must not extend the wait.
    const untilTick = this.#contact?.untilTick ?? this.#ticks + LAG_MS_MAX / this.#parts.tickMs;
    this.#contact = { heard: new Set(), untilTick };
  }

  #lacksContact(): boolean {
    if (this.#contact === undefined) return false;
    const { heard, untilTick } = this.#contact;
    return this.#ticks < untilTick && 2 * (heard.size + 1) <= this.#parts.members();
  }

  #wasPaused(): boolean {
    const { env, tickMs } = this.#parts;
    return env.clock.monotonicMs() - this.#tickedMs >= tickMs + PAUSE_MS;
  }

  #msSince(tick: number): number {
    return (this.#ticks - tick) * this.#parts.tickMs;
  }
}

function behind(): LogError {
  const what = "This node's catalog is behind that of the other nodes: use another node.";
  return new LogError('NO_LEADER', what, { details: { retryAfterMs: NO_LEADER_RETRY_MS } });
}
