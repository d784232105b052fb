/** Stores the growths of a source in its copy. tools/copy/growths.ts explains when they are sent. */
import { lastTimelineOf, mirrorOf } from '../../machines/index.ts';
import { checkedGrowths, type FieldsOf, LogError } from '../../protocol/index.ts';
import type { PromotionParts } from './promotion.ts';

export async function setGrowths(
  parts: Pick<PromotionParts, 'topic' | 'change'>,
  fields: FieldsOf<'setGrowths'>,
): Promise<void> {
  const { topic: name, partitions } = fields;
  const source = { partitions, growths: checkedGrowths(fields.growths, partitions) };
  const copy = parts.topic();
  const command = { kind: 'set-growths', topicId: copy.id, timeline: lastTimelineOf(copy), source } as const;
  const outcome = mirrorOf(copy) === undefined ? 'changed' : await parts.change(command);
  if (outcome === 'done') return;
  const options = { details: { topic: name } };
  if (outcome === 'not-found') throw new LogError('TOPIC_NOT_FOUND', `Topic "${name}" was deleted.`, options);
  throw new LogError('FORBIDDEN', `Topic "${name}" is no copy, or its history was replaced meanwhile.`, options);
}
