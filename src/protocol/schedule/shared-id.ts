/**
 * Producer ids that all users of a schedule share. Nodes give a user with only stream permissions producer ids of its
 * own, so two such users would each append every run. An id with this prefix is exempt, and is a secret instead: only
 * users with `names` on the schedule can read it, and they control its runs anyway.
 */

/** This prefix leaves 88 random bits. */
const PREFIX = '5c4ed01e1d';

export function sharedIdOf(randomId: string): string {
  return PREFIX + randomId.slice(PREFIX.length);
}

export function isSharedId(id: string): boolean {
  return id.startsWith(PREFIX);
}
