import { waitingReasonOf } from '../../../protocol/index.ts';

const WAITS_FOR: string = waitingReasonOf([]);
/** A string as JSON.stringify() writes a valid name. */
const QUOTED = /"(?:[^"\\\p{Cc}]|[\u007f-\u009f]|\\["\\bfnrt]|\\u00[01][\da-f])+"/gu;

/** Parses the complete names out of a waitingReasonOf(), which may be truncated. Any other reason has none. */
export function awaitedIn(reason: string | undefined): readonly string[] {
  if (reason?.startsWith(`${WAITS_FOR}"`) !== true) return [];
  return (reason.match(QUOTED) ?? []).map((quoted) => JSON.parse(quoted) as string);
}
