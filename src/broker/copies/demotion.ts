/**
 * Demotes a topic, so that another cluster can take over from a state that no longer changes.
 *
 *   1. A catalog entry refuses appends, trims, work on queues, and new delayed and prepared records. It suspends
 *      retention and the senders of delayed records and dead letters (delivery.ts).
 *   2. The homes of transactions finish the commits that read or write the topic, and begin no further ones.
 *   3. The leader of each partition commits an entry after it has applied the catalog entry, as in a promotion. The
 *      tails are final from here on.
 *   4. The leaders of `.later` finish the writes that they have admitted, and complete or abort each batch in flight.
 *      Every delayed record is then either in the topic or pending, and never both. The API runs this step.
 *
 * After a crash the topic stays demoted, and a repeated call runs the remaining steps. A transaction that was prepared
 * earlier can still be committed, because its database has decided already. Its records wait like other due records.
 *
 * The other cluster continues at the final tails. Before applications return from it without its records, a demotion
 * with `skipOffsets` raises the floor of fencing tokens after step 3, and then starts a timeline that skips the offsets
 * of those records. That entry applies only while the same demotion lasts, so the timeline starts exactly at the tails.
 * The topic stays demoted, so a crash changes nothing for applications. A repeated call adds an empty timeline,
 * once the clock is far enough beyond the previous one.
 */

import type { CatalogOutcome } from '../../machines/index.ts';
import { LOST_OFFSETS_LEVEL } from '../../protocol/feature-level.ts';
import { type Demotion, type FieldsOf, LATER_NUMBER_MIN, LogError } from '../../protocol/index.ts';
import { clockOffsetAt, resumeOffsetAt, SKIPPED_MIN } from '../../protocol/lost-offsets.ts';
import { failAsUnknown } from '../leaders/leader-requests.ts';
import { expectLevel } from '../nodes/feature-level.ts';
import type { CatalogHooks } from '../topics/topic-changes.ts';
import { type PromotionParts, randomTimelineNumber } from './promotion.ts';
import { raiseTokenFloor } from './token-floor.ts';

const REASONS: readonly Demotion['reason'][] = ['switch', 'failback', 'restore'];
/** Covers SKIPPED_MIN, and a second of difference between the clocks of two nodes. */
const CLOCK_WAIT_MS_MAX = 2_000;
/** A timer can fire slightly before the wall clock has advanced as far. */
const TIMER_MARGIN_MS = 50;

/** Runs steps 1 to 3, or reinstates the topic. */
export async function setDemotion(
  parts: PromotionParts,
  fields: FieldsOf<'setDemotion'>,
  features: readonly CatalogHooks[],
): Promise<void> {
  const { topic, topicId, epoch } = fields;
  const demotion = demotionOf(fields);
  if (fields.skipOffsets === true) {
    if (demotion === undefined) throw new LogError('INVALID', 'skipOffsets needs a reason and clusterId.');
    expectLevel({ level: parts.level() }, LOST_OFFSETS_LEVEL, 'Skipping the offsets of another cluster');
  }
  const command = { kind: 'set-demotion', topicId, epoch, demotion, atMs: parts.nowMs() } as const;
  expectApplied(topic, parts.topic().id === topicId ? await parts.change(command) : 'not-found');
  if (demotion === undefined) return;
  for (const feature of features) await feature.afterDemotion?.(parts.topic()).catch(failAsUnknown);
  const tails = parts.topic().partitions.map(({ groupId }) => parts.finalTail(groupId));
  const firstOffsets = await Promise.all(tails).catch(failAsUnknown);
  if (fields.skipOffsets !== true) return;
  await raiseTokenFloor(parts).catch(failAsUnknown);
  // This is the last wait, because the skip of a concurrent call can be applied during any other.
  await waitForClock(parts);
  const number = randomTimelineNumber(parts.random, LATER_NUMBER_MIN);
  const resumesAt = resumeOffsetAt(parts.nowMs(), parts.topic(), firstOffsets);
  const skip = { kind: 'skip-offsets', topicId, epoch, number, firstOffsets, resumesAt } as const;
  expectApplied(topic, await parts.change(skip).catch(failAsUnknown));
}

/**
 * A skip right after another one would find the clock too close, and jump 71 minutes ahead of it. Until the clock has
 * caught up, all restores of one backup would then resume at the same offset. A clock that is further behind is wrong.
 */
async function waitForClock(parts: PromotionParts): Promise<void> {
  const previous = Math.max(0, ...(parts.topic().timelines ?? []).map(({ resumesAt = 0 }) => resumesAt));
  const leftMs = (previous + SKIPPED_MIN - clockOffsetAt(parts.nowMs())) / 1000;
  if (leftMs > 0 && leftMs <= CLOCK_WAIT_MS_MAX) await parts.sleep(Math.ceil(leftMs) + TIMER_MARGIN_MS);
}

function expectApplied(topic: string, outcome: CatalogOutcome): void {
  const options = { details: { topic } };
  if (outcome === 'not-found') throw new LogError('TOPIC_NOT_FOUND', `Topic "${topic}" was deleted.`, options);
  if (outcome === 'invalid') throw new LogError('INVALID', `Topic "${topic}" is internal, and never demoted.`, options);
  if (outcome === 'changed') {
    throw new LogError('VERSION_CONFLICT', `Topic "${topic}" was demoted, reinstated or promoted meanwhile.`, options);
  }
}

function demotionOf({ reason: given, clusterId }: FieldsOf<'setDemotion'>): Demotion | undefined {
  if (given === undefined && clusterId === undefined) return undefined;
  const reason = REASONS.find((known) => known === given);
  if (reason !== undefined && clusterId !== undefined) return { reason, clusterId };
  throw new LogError('INVALID', `A demotion needs clusterId and one of the reasons ${REASONS.join(', ')}.`);
}
