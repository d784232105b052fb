/**
 * The topics to which a group commits output. Mirrors and restores need them to keep a position behind its output.
 *
 * Invariant: a group has the targets of a commit before any of its records or positions is visible. The coordinator
 * stores them before it reports the verdict `held`, and a home publishes only after that report. After a crash on
 * either side, the home asks for the verdict again. Commits from before feature level 15 have left no targets.
 *
 * The targets end with their group. The name of a deleted target stays, so that a restore of that topic finds the
 * group, until the group has more than DELETED_TARGETS_MAX such names.
 */
import type { GroupTarget } from '../../machines/index.ts';
import type { KnownTopics } from './known-topics.ts';
import type { CoordinatorCommand, Group } from './machine/index.ts';

export const DELETED_TARGETS_MAX = 100;

/** @returns the command that gives the group these targets, or undefined if the group has them. */
export function targetsCommand(
  { name: group, targets }: Group,
  wanted: readonly GroupTarget[],
  topics: Pick<KnownTopics, 'idOf' | 'isDeleted'>,
): CoordinatorCommand | undefined {
  const added = wanted.filter(({ name, topicId }) => {
    const known = targets.find((target) => target.name === name);
    return known === undefined || (topicId !== 0 && topicId !== known.topicId);
  });
  if (added.length === 0) return undefined;
  // A topic that is newer than this node's catalog has no id here either.
  const isGone = ({ name, topicId }: GroupTarget): boolean =>
    topics.idOf(name) === undefined && (topicId === 0 || topics.isDeleted(topicId));
  const forgotten = [...targets, ...added].filter(isGone).slice(0, -DELETED_TARGETS_MAX);
  return { kind: 'add-targets', group, added, forgotten };
}
