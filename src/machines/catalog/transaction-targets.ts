/**
 * The flag of a topic that transactions append to. A closed stream would refuse its part of a committed transaction
 * forever, so a topic never has both the flag and streams.
 *
 * Clearing the flag takes two entries, between which all homes drain the topic. A new use cancels the drain, so a drain
 * that its caller has abandoned blocks nothing.
 */
import type { CatalogOutcome, CatalogTopic } from './types.ts';

export type TargetCommand =
  | { readonly kind: 'flag-target'; readonly topicId: number }
  | { readonly kind: 'drain-target'; readonly topicId: number }
  | { readonly kind: 'clear-target'; readonly topicId: number; readonly drainIndex: number };

/** @returns the changed topic, or why it stays as it is. */
export function applyToTarget(
  topic: CatalogTopic,
  command: TargetCommand,
  index: number,
): CatalogTopic | CatalogOutcome {
  const flag = topic.transactionTarget;
  switch (command.kind) {
    case 'flag-target':
      return (topic.streams ?? topic.wasSwitched) ? 'invalid' : { ...topic, transactionTarget: {} };
    case 'drain-target':
      return admitsNewCommits(topic) ? { ...topic, transactionTarget: { drainIndex: index } } : 'exists';
    case 'clear-target':
      return flag?.drainIndex === command.drainIndex ? { ...topic, transactionTarget: undefined } : 'changed';
    default:
      return command satisfies never;
  }
}

/** Whether a home may begin a commit that appends to the topic: it has the flag, and is not being drained. */
export function admitsNewCommits({ transactionTarget }: CatalogTopic): boolean {
  return transactionTarget !== undefined && transactionTarget.drainIndex === undefined;
}
