/**
 * Logs that a topic was deleted while this node was cut off from the catalog, and still committed records for it. The
 * catalog does not store when a topic was deleted, so the node cannot tell whether the records came before or after.
 */
import type { Env } from '../base/env.ts';
import type { Host } from './host.ts';

/** A shorter time without a leader of the catalog is an election. */
const OUTAGE_MS_MIN = 2_000;
/** A deletion that arrives this soon after the outage counts as one that the node has missed. */
const CATCH_UP_MS = 5_000;
const WARNING = 'records were acknowledged for a topic that was deleted while this node was cut off, or just afterward';

interface Outage {
  readonly beganAtMs: number;
  endedAtMs: number | undefined;
  /** The ends of the logs at the beginning, by group. After the end, only the partitions that have grown remain. */
  readonly tails: Map<number, { readonly topic: string; readonly tail: number }>;
}

export class CutOffAppends {
  readonly #env: Pick<Env, 'clock' | 'logger'>;
  readonly #host: Pick<Host, 'catalog' | 'get' | 'open'>;
  #outage: Outage | undefined;

  constructor(env: Pick<Env, 'clock' | 'logger'>, host: Pick<Host, 'catalog' | 'get' | 'open'>) {
    this.#env = env;
    this.#host = host;
  }

  tick(hasCatalogLeader: boolean): void {
    const nowMs = this.#env.clock.monotonicMs();
    const outage = this.#outage;
    if (outage === undefined) {
      if (!hasCatalogLeader) this.#begin(nowMs);
    } else if (outage.endedAtMs !== undefined) {
      if (nowMs - outage.endedAtMs > CATCH_UP_MS) this.#outage = undefined;
    } else if (hasCatalogLeader) this.#end(outage, nowMs);
  }

  /** Must be called before the partitions of deleted topics are closed. */
  catalogChanged(): void {
    if (this.#outage === undefined) return;
    const { beganAtMs, tails } = this.#outage;
    if (this.#env.clock.monotonicMs() - beganAtMs < OUTAGE_MS_MIN) return;
    for (const [group, { topic, tail }] of tails) {
      if (!this.#host.catalog.isDeleted(group)) continue;
      tails.delete(group);
      if (this.#hasGrown(group, tail)) this.#env.logger.warn({ topic, group, fromOffset: tail }, WARNING);
    }
  }

  #begin(nowMs: number): void {
    this.#outage = { beganAtMs: nowMs, endedAtMs: undefined, tails: new Map() };
    for (const { groupId, storedTail } of this.#host.open()) {
      const topic = this.#host.catalog.topicOfGroup(groupId)?.name;
      if (topic !== undefined) this.#outage.tails.set(groupId, { topic, tail: storedTail });
    }
  }

  #end(outage: Outage, nowMs: number): void {
    outage.endedAtMs = nowMs;
    for (const [group, { tail }] of outage.tails) if (!this.#hasGrown(group, tail)) outage.tails.delete(group);
    if (nowMs - outage.beganAtMs < OUTAGE_MS_MIN || outage.tails.size === 0) this.#outage = undefined;
  }

  /** Only a leader acknowledges records. */
  #hasGrown(group: number, tail: number): boolean {
    const partition = this.#host.get(group);
    return partition?.role === 'leader' && partition.reads.tail > tail;
  }
}
