/** Invariants of a topic, one function each. They run for each change of a topic in the catalog. */
import { assertEach, type Invariant } from '../invariants.ts';
import type { CatalogTopic } from './types.ts';

interface TopicChange {
  readonly before: CatalogTopic;
  readonly after: CatalogTopic;
}

function compactionStays({ before, after }: TopicChange): string | undefined {
  return before.compaction && !after.compaction ? 'compaction was turned off' : undefined;
}

function keepsEmptyIsFixed({ before, after }: TopicChange): string | undefined {
  if (!before.compaction || !after.compaction) return undefined;
  const kept = Boolean(before.compaction.keepsEmpty);
  return kept === Boolean(after.compaction.keepsEmpty) ? undefined : `keepsEmpty was ${kept}`;
}

function archiveStays({ before, after }: TopicChange): string | undefined {
  return before.archive && !after.archive ? 'the archive was turned off' : undefined;
}

const INVARIANTS: readonly Invariant<TopicChange>[] = [compactionStays, keepsEmptyIsFixed, archiveStays];

/** @throws AssertionError for the first broken invariant. */
export function assertTopicChange(before: CatalogTopic, after: CatalogTopic): void {
  assertEach(`topic ${before.name}`, INVARIANTS, { before, after });
}
