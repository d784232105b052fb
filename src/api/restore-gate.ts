/** Keeps other callers away from a topic until its restore is complete. */
import type { Catalog } from '../machines/index.ts';
import type { OperationName, TopicRef } from '../protocol/index.ts';
import { beingRestored, isClosedForRestore } from '../protocol/restores.ts';

const UNGATED: ReadonlySet<OperationName> = new Set([
  // An operator can watch a restore, abandon it, and manage the replicas meanwhile.
  'describeTopic',
  'deleteTopic',
  'deleteTopicWithRelated',
  'transferLeader',
  'takeSnapshot',
  'moveReplica',
  'setReplicas',
  'reduceReplicas',
  // A backup releases its holds by name.
  'holdRetention',
  // These need no permission on the topic, so the error could reveal it. No schedule is stored for a copy.
  'listSchedules',
  'storeSchedule',
  // The handler leaves out the closed topics, so that a consumer keeps its others.
  'syncConsumer',
] as const);

export function waitsForRestore(operation: OperationName): boolean {
  return !UNGATED.has(operation);
}

/** @throws LogError NOT_YET */
export function expectRestored(catalog: Pick<Catalog, 'topic' | 'topicById'>, topics: readonly TopicRef[]): void {
  for (const ref of topics) {
    const topic = 'name' in ref ? catalog.topic(ref.name) : catalog.topicById(ref.id);
    if (topic !== undefined && isClosedForRestore(topic)) throw beingRestored(topic.name);
  }
}
