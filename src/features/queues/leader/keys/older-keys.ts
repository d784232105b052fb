/** Asks the other partitions of an ordered queue which keys have unfinished jobs below given tails. */
import { REQUEST_MS } from '../../../../broker/leaders/leader-requests.ts';
import type { QueueContext } from '../../context.ts';
import type { Queue } from '../../machine/index.ts';
import type { QueueLog, QueuePartition } from '../queue-log.ts';
import type { OlderKeys } from './waiting-keys.ts';

/** If more keys than this have older jobs, all keys wait. */
const KEYS_MAX = 1_000_000;
/** The ticks between two checks while no job waits in this partition. */
export const IDLE_TICKS = 40;

export interface KeySearch {
  readonly tails: readonly number[];
  /** Whether a key has waited so far. */
  isWaiting(keyHash: number): boolean;
  /** The partitions that are not asked. Those without older jobs are added. */
  readonly cleared: Set<number>;
  onExtraPage(): void;
}

/** @returns those of the waiting keys that still have older jobs, or undefined if that is unknown. */
export async function findOlderKeys(
  { env, host, ask, nextTick }: QueueContext,
  { topicId, name: queue }: QueuePartition,
  log: Pick<QueueLog, 'isEnded'>,
  { tails, isWaiting, cleared, onExtraPage }: KeySearch,
): Promise<OlderKeys | undefined> {
  const keys = new Set<number>();
  let hasDeferred = false;
  for (const [at, keysBefore] of tails.entries()) {
    if (cleared.has(at)) continue;
    const groupId = host.catalog.topicById(topicId)?.partitions[at]?.groupId;
    if (groupId === undefined) return undefined;
    let isClear = true;
    for (let from = 0; ; onExtraPage()) {
      const call = { groupId, queue, from, keysBefore, tails };
      const { head } = await ask(groupId, 'unfinished-keys', call, env.clock.monotonicMs() + REQUEST_MS);
      if (head.keyHashes === undefined || keys.size > KEYS_MAX || log.isEnded) return undefined;
      for (const keyHash of head.keyHashes) if (isWaiting(keyHash)) keys.add(keyHash);
      hasDeferred ||= head.hasDeferred === true;
      isClear &&= head.keyHashes.length === 0 && head.hasDeferred !== true;
      if (head.next === undefined) break;
      from = head.next;
      await nextTick();
    }
    if (isClear) cleared.add(at);
  }
  return { keys, hasDeferred };
}

/** Whether a job of this partition may be waiting for other partitions. */
export function mayHaveWaitingJobs({ log }: QueuePartition, { next, postponed }: Queue): boolean {
  return next < log.reads.tail || postponed.size > 0;
}
