/** An archive cannot be turned off, so a failback can meet a source that has got what an archived copy cannot have. */
import type { TopicInfo } from '../../client/index.ts';
import { LogError } from '../../protocol/index.ts';
import { startOverFlag } from './topics.ts';

export const AWAITS_QUEUES = 'the copy is not archived while a copied queue uses it';

/** Why the records of the source cannot be copied. */
export function archiveConflict(source: TopicInfo, copy: TopicInfo): LogError | undefined {
  const excluded = source.streams === true ? 'streams' : source.compaction && 'compaction';
  return copy.archive && excluded && errorOf(copy, `it cannot get the ${excluded} of its source.`);
}

export function lostQueuesError(copy: TopicInfo): LogError {
  return errorOf(copy, 'a promotion would lose the queues of its source. Delete the queues.');
}

function errorOf(copy: TopicInfo, consequence: string): LogError {
  const how = `To delete the copy and start over, add --discard-from ${startOverFlag(copy)}`;
  return new LogError('INVALID', `The copy of topic "${copy.name}" is archived, so ${consequence} ${how}`);
}
