/** What the rest of the feature uses of the stored attempts. */
export { Attempts } from './attempts.ts';
export { newestOffsets, SEARCHED_MAX } from './leader.ts';
export { ATTEMPTS_TOPIC, attemptIn, jobsIn, topicIdIn } from './records.ts';
export { expiredAttempts, reportedAttempts } from './reported.ts';
export { checkedAttempts, withAttempts } from './transfer.ts';
