/**
 * Continues a copy whose source has accepted a loss of records that were never copied. The stored state is exported
 * ahead of the records, so it may describe lost jobs. A promotion would then skip the new jobs at their offsets.
 *
 *   1. Fence the earlier mirror, and check that the copy ends at or below the fork.
 *   2. Withdraw the recovery point if the topic has stored state.
 *   3. Store the forks. A promotion cuts the state there, until a complete round has replaced it and deletes them.
 *   4. The caller gives the copy the new history. Until then nothing is copied, and a new mirror repeats all steps.
 *
 * No item is deleted, because the copy may have no other record of a carried job.
 */
import type { Client, Timeline, TopicInfo } from '../../src/client/index.ts';
import { followsLoss, forkOf, isSameTimeline, NEVER } from '../../src/protocol/index.ts';
import type { MirrorState } from './state.ts';
import { tailOf } from './topics.ts';

/** The offsets from which the source has other records than before, by partition. */
export type Forks = ReadonlyMap<number, number>;

/** @returns undefined unless the history of the source is that of the copy, followed only by accepted losses. */
export function lossesSince(own: readonly Timeline[], { timelines = [], partitions }: TopicInfo): Forks | undefined {
  const at = timelines.findIndex((timeline) => isSameTimeline(timeline, own.at(-1)!));
  if (at === -1 || !timelines.slice(at + 1).every(followsLoss)) return undefined;
  const forks = partitions.map(({ partition }) => [partition, forkOf(own, timelines, partition)!] as const);
  return new Map(forks.filter(([, fork]) => fork < NEVER));
}

export async function hasLostRecords(target: Client, { name, partitions }: TopicInfo, forks: Forks): Promise<boolean> {
  for (const [partition, fork] of forks) {
    if (partition < partitions.length && (await tailOf(target, name, partition)) > fork) return true;
  }
  return false;
}

/** Runs steps 2 and 3, and lowers the tails of the source that the rows remember. */
export async function forgetLost(state: MirrorState, topic: string, forks: Forks): Promise<void> {
  await state.rows.refresh();
  const report = state.reportOf(topic);
  if (report !== undefined) {
    const progress = report.progress.map((one) => {
      return { ...one, tail: Math.min(one.tail, forks.get(one.partition) ?? NEVER) };
    });
    const stateAtMs = state.itemsOf(topic).length === 0 ? report.stateAtMs : undefined;
    await state.writeReports(new Map([[topic, { ...report, progress, stateAtMs }]]));
  }
  for (const [partition, fork] of forks) {
    await state.setFork(topic, partition, Math.min(fork, state.forksOf(topic).get(partition) ?? NEVER));
    const trim = state.trimOf(topic, partition);
    if (trim === undefined) continue;
    // A trim beyond the fork was lost too.
    if (trim.before > fork) await state.setTrim(topic, partition, undefined);
    else if ((trim.tail ?? 0) > fork) await state.setTrim(topic, partition, { ...trim, tail: fork });
  }
}
