import { waitingReasonOf } from '../../protocol/index.ts';

const WAITS_FOR: string = waitingReasonOf([]);
/** A string as JSON.stringify() writes a valid name. */
const QUOTED = /"(?:[^"\\\p{Cc}]|[\u007f-\u009f]|\\["\\bfnrt]|\\u00[01][\da-f])+"/gu;

/** The names in a waitingReasonOf(), as far as it was not cut off. None for any other reason. */
export function awaitedIn(reason: string | undefined): readonly string[] {
  if (reason?.startsWith(`${WAITS_FOR}"`) !== true) return [];
  return (reason.match(QUOTED) ?? []).map((quoted) => JSON.parse(quoted) as string);
}
