/**
 * A restore fills its topics as copies. The `source` of their mark names the backup, which tells nodes and tools that
 * the topic is incomplete.
 */
import { LogError } from './errors.ts';
import type { MirrorMark } from './topics.ts';

/** The client id that may use a closed topic. It grants no permission. */
export const RESTORE_CLIENT_ID = 'logdrive-restore';

/** The source in restores before 0.7.0. They read their records back like any client, so their topics stay readable. */
export const UNNAMED_BACKUP = 'a backup that is being restored';

const NAMED_BACKUP = 'the backup of ';

interface Marked {
  readonly mirror?: MirrorMark | undefined;
}

export function backupSourceOf(topic: string, takenAtMs: number): string {
  return `${NAMED_BACKUP}${topic} from ${new Date(takenAtMs).toISOString()}`;
}

/** The source of a restore from the archive alone. Nodes close the topic for it, as for any backup. */
export function archiveSourceOf(topic: string): string {
  return `${NAMED_BACKUP}${topic} in the archive`;
}

export function hasRestoreMark({ mirror }: Marked): boolean {
  return mirror?.source.startsWith(NAMED_BACKUP) === true;
}

/** Whether only the restore may use the topic. */
export function isClosedForRestore(topic: Marked): boolean {
  return hasRestoreMark(topic) && topic.mirror!.isPromoted !== true;
}

/** Whether a restore of any release is filling the topic, or has died while it did. */
export function isBeingRestored(topic: Marked): boolean {
  return isClosedForRestore(topic) || (topic.mirror?.source === UNNAMED_BACKUP && topic.mirror.isPromoted !== true);
}

/** The clients of every release retry after this error. */
export function beingRestored(topic: string, remedy = 'delete the topic'): LogError {
  const advice = `If that restore has died, repeat it with the same backup, or ${remedy}.`;
  const details = { topic, retryAfterMs: 250 };
  return new LogError('NOT_YET', `Topic "${topic}" is being restored. ${advice}`, { details });
}
