/**
 * How far ahead a worker requests jobs, and how long it keeps them. Both follow from the round trip of its requests.
 *
 * Only one request at a time carries settlements, so the jobs that it brings must last until the response to the next
 * one: two round trips. A late job is returned with the next request, up to one round trip after its wait has ended.
 * So it leaves the worker within 50 ms plus three round trips, and within RETURN_MS. That is well within PREFETCH_MS,
 * the time for which the leader does not count the delivery if the worker dies.
 */

/** How long a job may wait beyond the lead time before it is returned. */
export const GRACE_MS = 50;
/** Upper bound of a job's wait plus one round trip. */
const RETURN_MS = 500;

/** The lead time: how much work a worker requests beyond its free slots. */
export function leadMsOf(roundTripMs: number): number {
  return Math.max(0, Math.min(2 * roundTripMs, RETURN_MS - GRACE_MS - roundTripMs));
}
