/**
 * What restores and promotions say about the state that no copy carries. They cannot tell whether an application relies
 * on it, because a named producer looks like any other.
 */
export const PRODUCERS_START_OVER: string =
  'producer ids start over, so a producer that replays its input stores the records again';

/** Below TOKEN_FLOOR_LEVEL, a restore or promotion cannot raise the fencing tokens. */
export const TOKENS_START_OVER: string =
  'the fencing tokens of locks, groups and jobs start over. Reset any storage that compares them';

/** The same for a restore into the backup's own cluster, whose locks and groups keep their tokens. */
export const JOB_TOKENS_START_OVER: string =
  'the fencing tokens of the restored jobs start over. Reset any storage that compares job.grant';
