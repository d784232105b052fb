/** The clock, timers and intervals of a mirror. Tests replace them. */
import type { Env } from '../../base/env.ts';

/** A pending timer must keep the process alive, as those of the client's platform do. */
export type MirrorEnv = Pick<Env, 'clock' | 'timers'>;

export interface Intervals {
  /** The time between two polls of a topic. With more topics than this, it is one millisecond per topic. */
  readonly pollMs: number;
  /** The pause before a round of state for topics that have had none, and between two checks for new problems. */
  readonly firstStateMs: number;
  /** Time between the starts of two rounds of state. A round also searches for new topics. */
  readonly stateMs: number;
  /** The delay before a partition that failed is copied again. */
  readonly partitionRetryMs: number;
  /** The delay before a topic that failed is polled again. */
  readonly topicRetryMs: number;
  /** The delay before a topic that needs an operator's decision is polled again. */
  readonly decisionRetryMs: number;
  /** Session timeout of the lock, after which another mirror takes over. */
  readonly sessionMs: number;
  /** How long a mirror waits for the lock before it logs that another one has it. */
  readonly lockNoticeMs: number;
}

export const INTERVALS: Intervals = {
  pollMs: 100,
  firstStateMs: 1_000,
  stateMs: 10_000,
  partitionRetryMs: 1_000,
  topicRetryMs: 5_000,
  decisionRetryMs: 60_000,
  sessionMs: 10_000,
  lockNoticeMs: 3_000,
};

/** A mirror reports at least this often, also while a round of state takes longer. */
export function reportMs({ stateMs }: Intervals): number {
  return 1.5 * stateMs;
}

/** What a mirror reported longer ago than this says nothing about the present. */
export function staleMs({ stateMs }: Intervals): number {
  return 3 * stateMs;
}

/** An older recovery point is a problem. The alert in docs/deploy/alerts.yaml has the same limit. */
export function recoveryAgeMsMax({ stateMs }: Intervals): number {
  return 6 * stateMs;
}
