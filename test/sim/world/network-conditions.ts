/** Latency, loss and cuts of the network between all processes. Each direction has its own. */
import type { Prng } from '../../raft/support/prng.ts';
import type { Scheduler } from './scheduler.ts';

/** TCP repeats a lost packet after this time; later packets wait for it. */
const RETRANSMIT_MS = 200;

export class NetworkConditions {
  readonly #scheduler: Scheduler;
  readonly #random: Prng;
  readonly #latencyMs: number;
  /** By "from>to": since when this direction loses everything. */
  readonly #cutSinceMs = new Map<string, number>();
  /** By "from>to": until when this direction delivers nothing. */
  readonly #stalledUntilMs = new Map<string, number>();
  /** The directions that only heal() restores. */
  readonly #lastingCuts = new Set<string>();
  /** The node that receives no entries of the catalog. */
  staleNode: string | undefined;
  /** The groups whose followers receive no entries. */
  readonly stalledGroups: Set<number> = new Set();
  /** The nodes with slow links: how many bytes per millisecond each peer's bulk lane carries to them. */
  readonly slowNodes: Map<string, number> = new Map();
  /** Probability that a packet is lost and repeated. */
  loss = 0;
  /** Maximum random delay in addition to the latency, ms. */
  jitterMs = 0;

  constructor(scheduler: Scheduler, random: Prng, latencyMs: number) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.#latencyMs = latencyMs;
  }

  latencyMs(_from: string, _to: string): number {
    const base = this.#latencyMs * (0.5 + this.#random.next()) + this.jitterMs * this.#random.next();
    return this.loss > 0 && this.#random.chance(this.loss) ? base + RETRANSMIT_MS : base;
  }

  cut(from: string, to: string): void {
    const wire = `${from}>${to}`;
    if (!this.#cutSinceMs.has(wire)) this.#cutSinceMs.set(wire, this.#scheduler.nowMs);
  }

  cutUntilHealed(a: string, b: string): void {
    this.cut(a, b);
    this.cut(b, a);
    this.#lastingCuts.add(`${a}>${b}`).add(`${b}>${a}`);
  }

  get hasLastingCut(): boolean {
    return this.#lastingCuts.size > 0;
  }

  restore(from: string, to: string): void {
    if (!this.#lastingCuts.has(`${from}>${to}`)) this.#cutSinceMs.delete(`${from}>${to}`);
  }

  isCut(from: string, to: string): boolean {
    return this.#cutSinceMs.size > 0 && this.#cutSinceMs.has(`${from}>${to}`);
  }

  /** For how long this direction has been cut, ms; 0: it is not. */
  cutForMs(from: string, to: string): number {
    if (this.#cutSinceMs.size === 0) return 0;
    const sinceMs = this.#cutSinceMs.get(`${from}>${to}`);
    return sinceMs === undefined ? 0 : Math.max(this.#scheduler.nowMs - sinceMs, Number.MIN_VALUE);
  }

  stall(from: string, to: string, forMs: number): void {
    this.#stalledUntilMs.set(`${from}>${to}`, this.#scheduler.nowMs + forMs);
  }

  blockedUntilMs(from: string, to: string): number {
    return this.#stalledUntilMs.size === 0 ? 0 : (this.#stalledUntilMs.get(`${from}>${to}`) ?? 0);
  }

  /** Removes all cuts, delays and losses. */
  heal(): void {
    this.#cutSinceMs.clear();
    this.#stalledUntilMs.clear();
    this.#lastingCuts.clear();
    this.staleNode = undefined;
    this.stalledGroups.clear();
    this.slowNodes.clear();
    this.loss = 0;
    this.jitterMs = 0;
  }
}
