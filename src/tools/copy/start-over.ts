/**
 * What restores and promotions say about the state that no copy carries. They cannot tell whether an application relies
 * on it: a token may hide the locks, and a named producer looks like any other.
 */
export const PRODUCERS_START_OVER: string =
  'producer ids start over, so a producer that replays its input stores the records again';

export const TOKENS_START_OVER: string =
  'the fencing tokens of locks, groups and jobs start over. Reset any storage that compares them';

export const JOB_TOKENS_START_OVER: string =
  'the fencing tokens of the restored jobs start over. Reset any storage that compares job.grant';
