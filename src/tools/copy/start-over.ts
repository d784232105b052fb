/**
 * What restores and promotions say about the state that no copy carries. They cannot tell whether an application relies
 * on it, because a named producer looks like any other.
 */
export const PRODUCERS_START_OVER: string =
  'producer ids start over, so a producer that replays its input stores the records again';
