/**
 * Load shedding: an overloaded node refuses one more kind of request each second, and recovers in reverse order. It
 * first sheds what costs most and is available from other nodes. Settlements, saved positions, consumer groups and
 * other nodes are always served, because others would otherwise repeat work. If the only cause is the appends in
 * flight of one topic, such as one that has lost its majority, only requests for that topic are refused.
 *
 * Kafka's clients are refused only for lack of memory, because their retry of a refused batch lands behind later ones.
 * Their listener slows them down instead. Their load can keep the ticks slow indefinitely, so each slow second in which
 * only they were exempt is followed by a second in which all callers are exempt.
 */

import type { Env } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import { reportLimit } from '../../base/shares.ts';
import type { HealthCheck } from '../../node/index.ts';
import { LogError } from '../../protocol/index.ts';
import type { Caller } from '../api.ts';
import type { InflightUse } from '../appends/admission.ts';

/** The kinds of requests that are shed, in this order. */
const STEPS = ['reads from disk', 'new subscriptions', 'appends of clients with low priority', 'appends'] as const;
export type ShedWork = (typeof STEPS)[number];

const STEP_MS = 1_000;
/** The longest tolerated event-loop tick, on average over a step. */
const TICK_MS_MAX = 100;
/** The highest tolerated use of the limit on bytes in flight, or of the memory. */
const USAGE_MAX = 0.8;

export interface SheddingParts {
  readonly env: Env;
  readonly metrics: Metrics;
  inflightUse(): InflightUse;
  /** The used fraction of the memory, from 0 to 1. */
  memoryShare(): number;
}

export class Shedding {
  readonly #parts: SheddingParts;
  /** How many of STEPS are refused for any topic, and for all topics. */
  #refused = 0;
  #refusedForAll = 0;
  /** How many of STEPS are refused even for exempt callers. */
  #refusedForMemory = 0;
  /** In this second, a Kafka client got work done that other callers were refused. */
  #hasFavoredKafka = false;
  #areAllExempt = false;
  /** The topic that last dominated the appends in flight. It alone gets the steps beyond #refusedForAll. */
  #topicId: number | undefined;
  #sinceMs: number;
  #ticks = 0;
  #lastTickAtMs: number;

  constructor(parts: SheddingParts) {
    this.#parts = parts;
    this.#sinceMs = parts.env.clock.monotonicMs();
    this.#lastTickAtMs = this.#sinceMs;
  }

  /**
   * @param topicId The topic of the request, if it has a single one.
   * @param applies Whether the request is of this kind. It is only called while this kind is shed.
   * @throws LogError OVERLOADED while the node refuses such work.
   */
  expect(work: ShedWork, topicId?: number, protocol?: Caller['protocol'], applies: () => boolean = () => true): void {
    const refused = topicId !== undefined && topicId === this.#topicId ? this.#refused : this.#refusedForAll;
    if (refused === 0 || STEPS.indexOf(work) >= refused || !applies()) return;
    if (STEPS.indexOf(work) >= this.#refusedForMemory && (this.#areAllExempt || protocol === 'kafka')) {
      this.#hasFavoredKafka = !this.#areAllExempt;
      return;
    }
    const what = `This node is overloaded, and refuses ${work} for now.`;
    throw new LogError('OVERLOADED', what, { details: { retryAfterMs: STEP_MS } });
  }

  get isShedding(): boolean {
    return this.#refused > 0;
  }

  check(): HealthCheck {
    const refused = STEPS.slice(0, this.#refused);
    const detail = refused.length === 0 ? 'the node keeps up' : `refused for now: ${refused.join(', ')}`;
    return { name: 'load', isOk: refused.length === 0, isCounted: false, code: 'OVERLOADED', detail };
  }

  /** Counts ticks that an idle node has slept through, so that the sleep does not look like a slow event loop. */
  skip(ticks: number): void {
    this.#ticks += ticks;
  }

  /** Called at every tick that the node runs. */
  tick(): void {
    const { env, metrics } = this.#parts;
    const nowMs = env.clock.monotonicMs();
    // A tick that lasts a whole step is a pause of the process that has already ended, so the average omits it.
    const isPause = nowMs - this.#lastTickAtMs >= STEP_MS;
    const tookMs = (isPause ? this.#lastTickAtMs : nowMs) - this.#sinceMs;
    if (!isPause) this.#ticks += 1;
    this.#lastTickAtMs = nowMs;
    if (nowMs - this.#sinceMs < STEP_MS) return;
    const { fraction, dominantTopicId } = this.#parts.inflightUse();
    reportLimit(metrics, 'NODE_INFLIGHT_BYTES_MAX', fraction);
    const tickMs = tookMs / Math.max(1, this.#ticks);
    const memory = this.#parts.memoryShare();
    const causes = this.#causes(tickMs, fraction, memory);
    const topicId = fraction > USAGE_MAX ? dominantTopicId : undefined;
    this.#topicId = topicId ?? this.#topicId;
    this.#sinceMs = nowMs;
    this.#ticks = 0;
    this.#areAllExempt = this.#hasFavoredKafka && tickMs > TICK_MS_MAX;
    this.#hasFavoredKafka = false;
    this.#refusedForMemory = nextStep(this.#refusedForMemory, memory > USAGE_MAX);
    const before = this.#refused;
    this.#refused = nextStep(before, causes.length > 0);
    this.#refusedForAll = nextStep(this.#refusedForAll, causes.length > (topicId === undefined ? 0 : 1));
    if (this.#refused === before) return;
    metrics.set('logdrive_shedding_step', this.#refused);
    if (this.#refused > before) {
      env.logger.warn({ refused: STEPS[before], causes, topicId }, 'this node is overloaded, and refuses some work');
    } else {
      env.logger.info({ accepted: STEPS[this.#refused] }, 'this node accepts work again');
    }
  }

  #causes(tickMs: number, inflight: number, memory: number): readonly string[] {
    const percent = (fraction: number): string => `${Math.round(fraction * 100)} %`;
    return [
      ...(tickMs > TICK_MS_MAX ? [`an event-loop tick takes ${Math.round(tickMs)} ms`] : []),
      ...(inflight > USAGE_MAX ? [`appends in flight use ${percent(inflight)} of their limit`] : []),
      ...(memory > USAGE_MAX ? [`${percent(memory)} of the memory is in use`] : []),
    ];
  }
}

function nextStep(step: number, isOverloaded: boolean): number {
  return Math.min(STEPS.length, Math.max(0, step + (isOverloaded ? 1 : -1)));
}
