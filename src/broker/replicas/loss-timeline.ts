/**
 * Starts a timeline in a partition whose only voter has lost its end, so that new records get new ids.
 *
 *   1. Accepting the loss stores the file `forked`, and then removes the doubt (storage/log/doubt.ts).
 *   2. A log with that file stays closed, so its tail is final. A catalog entry starts a timeline there.
 *   3. The file is removed, and the log opens.
 *
 * After a crash during 1, the loss is either still unaccepted or has the file. After a crash before 3, step 2 is
 * repeated at the same tail, which only leaves an empty timeline. The entry names the timeline that it follows, so one
 * that arrives after 3 changes nothing.
 */

import { sleep } from '../../base/sleep.ts';
import { type CatalogCommand, type CatalogOutcome, isPlacedOn } from '../../machines/index.ts';
import { historyOf, LOSS_NUMBER_MIN, LogError, timelinesOf } from '../../protocol/index.ts';
import { randomTimelineNumber } from '../copies/promotion.ts';
import { type CatalogContext, expectCurrentCatalog } from '../nodes/catalog-sync.ts';

export interface LossTimelineParts extends CatalogContext {
  readonly nodeId: string;
  change(command: CatalogCommand): Promise<CatalogOutcome>;
}

type Fork = { readonly groupId: number; readonly firstOffset: number; readonly number: number };

const RETRY_MS = 250;

/** Runs step 2, and waits for the catalog's leader as long as necessary. */
export async function startLossTimeline(
  parts: LossTimelineParts,
  groupId: number,
  firstOffset: number,
  isGivenUp: () => boolean,
): Promise<void> {
  const { env, host } = parts;
  if (host.internalTopicOf(groupId) !== undefined) return;
  const fork = { groupId, firstOffset, number: randomTimelineNumber(env.random, LOSS_NUMBER_MIN) };
  let hasWarned = false;
  for (; !isGivenUp(); await sleep(env.timers, RETRY_MS)) {
    try {
      const outcome = await propose(parts, fork);
      if (outcome === 'changed') continue;
      if (outcome === 'too-many')
        env.logger.warn({ group: groupId }, 'the topic has too many timelines: new jobs reuse the ids of lost ones');
      return;
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (!hasWarned) env.logger.warn({ group: groupId, err: error }, 'an accepted loss waits for the catalog');
      hasWarned = true;
    }
  }
}

/** @returns undefined if there is nothing to propose. */
async function propose(parts: LossTimelineParts, fork: Fork): Promise<CatalogOutcome | undefined> {
  const { groupId, firstOffset, number } = fork;
  await expectCurrentCatalog(parts);
  const { catalog } = parts.host;
  const [topic, placed] = [catalog.topicOfGroup(groupId), catalog.partitionOf(groupId)];
  // The lost entries may have moved the partition to another node, where nothing is lost.
  if (topic === undefined || placed === undefined || !isPlacedOn(placed, parts.nodeId)) return undefined;
  const { partition } = placed;
  const after = timelinesOf(historyOf(topic, catalog.clusterId), partition).at(-1)!.number;
  // An attempt that may have succeeded is repeated too, because the other nodes must know the timeline before step 3.
  return await parts.change({ kind: 'fork-partition', topicId: topic.id, partition, firstOffset, number, after });
}
