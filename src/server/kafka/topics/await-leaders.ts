/** logdrive waits ten seconds for the first leaders of new partitions. A Kafka client may allow more time. */
import { sleep } from '../../../base/sleep.ts';
import { LogError, type TopicInfo } from '../../../protocol/index.ts';
import type { Call } from '../call.ts';
import { findTopic } from './find-topic.ts';

const POLL_MS = 100;
/** The client should hear which partition has no leader before it gives up. */
const USED_FRACTION = 0.9;

export interface NewPartitions {
  readonly name: string;
  /** The partitions from `first` up to `count` are new. */
  readonly first: number;
  readonly count: number;
  readonly deadlineMs: number;
}

export function deadlineOf({ timeoutMs }: { readonly timeoutMs: number }, { env }: Call): number {
  return env.clock.monotonicMs() + USED_FRACTION * timeoutMs;
}

/** Continues to wait after a change has timed out. @throws the error, unless the partitions exist and get leaders. */
export async function awaitLeadersAfter(error: unknown, wanted: NewPartitions, call: Call): Promise<TopicInfo> {
  const { api, env, signal } = call;
  const { name, first, count, deadlineMs } = wanted;
  if (!LogError.is(error) || error.code !== 'TIMEOUT') throw error;
  while (env.clock.monotonicMs() < deadlineMs && !signal.aborted) {
    const topic = await findTopic(api, { name });
    if (topic?.partitions.length !== count) break;
    if (topic.partitions.slice(first).every(({ leader }) => leader !== undefined)) return topic;
    await sleep(env.timers, POLL_MS, signal);
  }
  throw error;
}
