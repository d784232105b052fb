/**
 * Keeps empty values without `isNull` out of compacted topics. Nodes do that too, but a list may be partly stored by
 * then, and an embedded broker does not check its own client.
 */
import { isUnmarked, unmarkedError } from '../../protocol/empty-values.ts';
import type { NewRecord, TopicInfo } from '../../protocol/index.ts';
import type { TopicDirectory } from '../connection/topic-directory.ts';

/** @throws LogError INVALID */
export function expectMarked({ name, compaction }: TopicInfo, records: readonly NewRecord[]): void {
  if (compaction !== undefined && records.some(isUnmarked)) throw unmarkedError(name);
}

/** Checks a topic that is about to get an unmarked value. @throws LogError INVALID, or the failure of the lookup. */
export async function expectUncompacted(directory: TopicDirectory, topic: string): Promise<void> {
  if ((await directory.lookup(topic)).compaction !== undefined) throw unmarkedError(topic);
}
